package embedder

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
)

// secondPerCall is a model server that needs a second for each call. It records the first text of each.
type secondPerCall struct {
	mu    sync.Mutex
	calls []string
}

func (s *secondPerCall) RoundTrip(r *http.Request) (*http.Response, error) {
	var in embeddingsRequest
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		return nil, err
	}
	s.mu.Lock()
	s.calls = append(s.calls, in.Input[0])
	s.mu.Unlock()
	time.Sleep(time.Second)
	body, err := json.Marshal(map[string]any{"data": slices.Repeat([]any{map[string]any{"embedding": []int{1}}}, len(in.Input))})
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(bytes.NewReader(body))}, err
}

func TestAModelServerIsOfferedOnlyIfAllowed(t *testing.T) {
	e := newEmbedders(nil, map[string]Options{
		"paid": {Model: "large", Dimensions: 2}, "free": {Model: "org/small:latest", Dimensions: 3, Offer: true},
	}, slog.New(slog.DiscardHandler), nil)
	for requested, want := range map[string]string{"org/small:latest": "free", "paid": "", "large": "", "": ""} {
		if name, _, err := e.Offered(requested); name != want || (err == nil) != (want != "") {
			t.Errorf("%q means %q, %v", requested, name, err)
		}
	}
	if names := e.OfferedNames(); !slices.Equal(names, []string{"org/small:latest"}) {
		t.Errorf("%q are listed", names)
	}
}

// Any other name could mean another model after the next restart.
func TestAClientGetsAModelOnlyByItsWholeName(t *testing.T) {
	e := newEmbedders(nil, map[string]Options{
		"local":    {Model: "tuned/small" + settingsSeparator + "1" + weightsSeparator + "2", Offer: true},
		"previous": {Model: "org/small", Offer: true},
		"private":  {Model: "org/small"},
		"short":    {Model: "shared", Dimensions: 2, Offer: true},
		"long":     {Model: "shared", Dimensions: 4, Offer: true},
	}, slog.New(slog.DiscardHandler), nil)
	offered := map[string]string{"org/small": "previous", "tuned/small": "local", "short": "short", "long": "long"}
	for requested, want := range offered {
		if name, _, err := e.Offered(requested); name != want {
			t.Errorf("%q means %q, %v", requested, name, err)
		}
	}
	const listed = "long, org/small, short, tuned/small"
	if names := strings.Join(e.OfferedNames(), ", "); names != listed {
		t.Errorf("%s are listed", names)
	}
	for _, requested := range []string{"local", "previous", "small", "other/small", "org/Small", "shared"} {
		if name, _, err := e.Offered(requested); err == nil || !strings.HasSuffix(err.Error(), listed) {
			t.Errorf("%q means %q, %v", requested, name, err)
		}
	}
}

func TestClientsTakeTurnsAtAModel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		options := Options{URL: "http://model.invalid", Dimensions: 1, Batch: 2, Concurrency: 1, DocumentPrefix: "passage: "}
		e := newEmbedders(nil, map[string]Options{"e": options}, slog.New(slog.DiscardHandler), nil)
		server := &secondPerCall{}
		e.models["e"].client.Transport = server
		var requests sync.WaitGroup
		embed := func(owner string, texts int) {
			requests.Go(func() {
				ctx := fair.WithOwner(t.Context(), fair.Token(owner))
				if vectors, _, err := e.Embed(ctx, "e", slices.Repeat([]string{owner}, texts)); len(vectors) != texts {
					t.Errorf("%d vectors for %d texts: %v", len(vectors), texts, err)
				}
			})
			synctest.Wait()
		}
		for range 10 {
			embed("busy", 5)
		}
		embed("quiet", 1)
		requests.Wait()
		if at := slices.Index(server.calls, "quiet"); at < 0 || at > 2 {
			t.Errorf("the calls were %s", strings.Join(server.calls, " "))
		}
	})
}

// offering returns embedders whose model server takes perText for each text, and stops when its caller hangs up.
func offering(perText time.Duration) (*Embedders, *slowServer) {
	options := Options{URL: "http://model.invalid", Dimensions: 1, Concurrency: 1}
	e := newEmbedders(nil, map[string]Options{"e": options}, slog.New(slog.DiscardHandler), nil)
	server := &slowServer{perText: perText}
	e.models["e"].client.Transport = server
	return e, server
}

type slowServer struct {
	perText time.Duration
	calls   int
}

func (s *slowServer) RoundTrip(r *http.Request) (*http.Response, error) {
	var in embeddingsRequest
	if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
		return nil, err
	}
	s.calls++
	if !contract.Pause(r.Context(), s.perText*time.Duration(len(in.Input))) {
		return nil, r.Context().Err()
	}
	body := `{"data":[` + strings.Repeat(`{"embedding":[1]},`, len(in.Input)-1) + `{"embedding":[1]}]}`
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader(body))}, nil
}

func TestAnErrorNamesOnlyATimeoutThatWasReached(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		texts := slices.Repeat([]string{"text"}, 1000)
		e, _ := offering(65 * time.Millisecond)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, _, err := e.Embed(ctx, "e", texts); !errors.Is(err, errRequestDeadline) {
			t.Errorf("at the request's deadline: %v", err)
		}

		e, _ = offering(time.Second)
		for range 2 { // the second failure trips the circuit breaker
			_, _, err := e.Embed(t.Context(), "e", texts)
			if text := fmt.Sprint(err); !strings.Contains(text, "within 30s") || !strings.Contains(text, "fewer") {
				t.Errorf("at the call's timeout: %v", err)
			}
		}
		_, _, err := e.Embed(t.Context(), "e", texts)
		if text := fmt.Sprint(err); strings.Contains(text, "30s") || !strings.Contains(text, "try again in 1s") {
			t.Errorf("without a call: %v", err)
		}
	})
}

func TestAClientThatGoesAwayStopsTheWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, server := offering(100 * time.Millisecond)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(5*time.Second, cancel)
		_, _, err := e.Embed(ctx, "e", slices.Repeat([]string{"text"}, 1000))
		blamed := e.models["e"].batches.last()
		if err == nil || server.calls != 2 || blamed != nil {
			t.Errorf("%d calls, the error %v, and the server's failure %v", server.calls, err, blamed)
		}
	})
}
