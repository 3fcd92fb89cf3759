package embedder

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/storage/snippet"
)

// queueingServer works on some requests at a time, in the order of their arrival, also if the caller has hung up.
type queueingServer struct {
	workers chan struct{}
	each    time.Duration
	body    any
	running sync.WaitGroup
}

func newQueueingServer(t *testing.T, workers int, each time.Duration, body string) *queueingServer {
	s := &queueingServer{workers: make(chan struct{}, workers), each: each, body: json.RawMessage(body)}
	t.Cleanup(s.running.Wait)
	return s
}

func (s *queueingServer) RoundTrip(r *http.Request) (*http.Response, error) {
	done := make(chan struct{})
	s.running.Go(func() {
		s.workers <- struct{}{}
		time.Sleep(s.each)
		<-s.workers
		close(done)
	})
	select {
	case <-done:
		w := httptest.NewRecorder()
		err := json.NewEncoder(w).Encode(s.body)
		return w.Result(), err
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

// outcomes counts calls. late are those that failed after more than a second.
type outcomes struct{ ok, failed, late atomic.Int64 }

func (o *outcomes) String() string {
	return fmt.Sprintf("%d succeeded, %d failed, %d of these late", o.ok.Load(), o.failed.Load(), o.late.Load())
}

// underFlood lets some clients of one owner and one client of another make calls for two minutes. It returns the
// outcomes of those that began in the second minute.
func underFlood(t *testing.T, clients int, call func(ctx context.Context, text string) error) (flood, other *outcomes) {
	flood, other = &outcomes{}, &outcomes{}
	var running sync.WaitGroup
	start := time.Now()
	for client := range clients + 1 {
		owner, counts := fair.Owner("a"), flood
		if client == clients {
			owner, counts = "b", other
		}
		running.Go(func() {
			time.Sleep(time.Duration(client) * time.Millisecond)
			for i := 0; time.Since(start) < 2*time.Minute; i++ {
				began := time.Now()
				err := call(fair.WithOwner(t.Context(), owner), fmt.Sprint(owner, client, " ", i))
				switch {
				case began.Sub(start) < time.Minute:
				case err == nil:
					counts.ok.Add(1)
				case time.Since(began) > time.Second:
					counts.late.Add(1)
					fallthrough
				default:
					counts.failed.Add(1)
				}
				time.Sleep(500 * time.Millisecond)
			}
		})
	}
	running.Wait()
	t.Logf("the flood: %v; the other owner: %v", flood, other)
	return flood, other
}

func TestAFloodOfQueriesLeavesAnotherOwnerItsTurn(t *testing.T) {
	for _, server := range []struct {
		name    string
		workers int
		each    time.Duration
		atLeast int64 // of the flood's calls succeed
	}{
		{"one worker", 1, 100 * time.Millisecond, 450},
		{"a hosted model", 1000, 300 * time.Millisecond, 64 * 74},
	} {
		t.Run(server.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				e, _ := embedding(t, &memory{}, &fakeModel{}, Options{})
				e.models["e"].client.Transport = newQueueingServer(t, server.workers, server.each,
					`{"data":[{"embedding":[1,2]}]}`)
				flood, other := underFlood(t, 64, func(ctx context.Context, text string) error {
					_, err := e.Query(ctx, &snippet.Collection{Embedder: "e"}, text)
					return err
				})
				if other.failed.Load() > 0 || flood.ok.Load() < server.atLeast {
					t.Error("the server is not shared, or not used")
				}
			})
		})
	}
}

func TestAFloodOfRerankingsLeavesAnotherOwnerItsTurn(t *testing.T) {
	for _, server := range []struct {
		name    string
		workers int
		each    time.Duration
		atLeast int64 // of the flood's calls succeed
	}{
		{"one worker", 1, 500 * time.Millisecond, 85},
		{"one slow worker", 1, 3 * time.Second, 8},
		{"a hosted model", 1000, 500 * time.Millisecond, 32 * 59},
	} {
		t.Run(server.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := NewRemoteReranker(RerankerOptions{URL: "http://model/v1/rerank"})
				r.endpoint.client.Transport = newQueueingServer(t, server.workers, server.each,
					`{"results":[{"index":0,"relevance_score":8}]}`)
				flood, other := underFlood(t, 32, func(ctx context.Context, text string) error {
					ctx, cancel := context.WithTimeout(ctx, 8*time.Second)
					defer cancel()
					_, err := r.Score(ctx, text, []string{"a text"})
					return err
				})
				if other.failed.Load() > 0 || flood.ok.Load() < server.atLeast {
					t.Error("the server is not shared, or not used")
				}
				if flood.late.Load() > flood.failed.Load()/20 {
					t.Error("too many calls wait in vain")
				}
			})
		})
	}
}

func TestAQueryThatAServerFailsOnHoldsBackNoOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, _ := embedding(t, &memory{}, &fakeModel{fault: func(texts []string, w http.ResponseWriter) bool {
			return strings.HasPrefix(texts[0], "a") && refuse(w, 500, "unsupported value: NaN")
		}}, Options{})
		_, other := underFlood(t, 4, func(ctx context.Context, text string) error {
			_, err := e.Query(ctx, &snippet.Collection{Embedder: "e"}, text)
			return err
		})
		if other.failed.Load() > 0 {
			t.Error("one owner's queries have tripped the circuit breaker")
		}
	})
}
