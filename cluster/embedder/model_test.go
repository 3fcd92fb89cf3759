package embedder

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/embedder/bert"
)

func modelAt(t *testing.T, options Options, answer http.HandlerFunc) *model {
	t.Helper()
	server := httptest.NewServer(answer)
	t.Cleanup(server.Close)
	options.URL = server.URL
	m := newModel("e", options.WithDefaults(), newMetrics(nil))
	t.Cleanup(m.client.CloseIdleConnections)
	return m
}

func ask(t *testing.T, m *model) error {
	_, err := m.call(t.Context(), bert.Background, m.Timeout, []string{"a text"})
	if err == nil {
		t.Fatal("the call succeeded")
	}
	return err
}

// A message that is too long is cut. No part of the key may be left then.
func TestNoPartOfTheKeyIsShown(t *testing.T) {
	const key = "sk-0123456789"
	m := modelAt(t, Options{Dimensions: 2, Key: key}, func(w http.ResponseWriter, _ *http.Request) {
		message := strings.Repeat("x", messageBytes-5) + key
		http.Error(w, `{"error":{"message":"`+message+`"}}`, http.StatusTooManyRequests)
	})
	if err := ask(t, m); strings.Contains(err.Error(), "sk-") || !strings.Contains(err.Error(), "429") {
		t.Error(err)
	}
}

func TestVectorsOfAnotherLengthAreExplained(t *testing.T) {
	m := modelAt(t, Options{Dimensions: 2}, func(w http.ResponseWriter, _ *http.Request) {
		vector := make([]float32, 3072)
		for i := range vector {
			vector[i] = -0.012345678
		}
		data := []map[string]any{{"embedding": vector}}
		_ = json.NewEncoder(w).Encode(map[string]any{"data": data})
	})
	if err := ask(t, m); !strings.Contains(err.Error(), "3072") || !strings.Contains(err.Error(), "send_dimensions") {
		t.Error(err)
	}
}

// A call that works takes longer than one that fails. So with parallel calls, several failures in a
// row don't mean that the server is down.
func TestFewFailuresDoNotPauseParallelCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const parallel = 3
		b := newBreaker(parallel)
		fail := &callError{text: "status 500"}
		for range parallel {
			b.failed(fail)
		}
		if err := b.openError(); err != nil {
			t.Errorf("%d failures opened the breaker: %v", parallel, err)
		}
		if b.failed(fail); b.openError() == nil {
			t.Error("the breaker stays closed, though no call works")
		}
		time.Sleep(time.Until(b.openUntil()))
		if b.failed(fail); b.openError() != nil {
			t.Error("after the pause, the first failure opens the breaker, before any call had time to succeed")
		}
	})
}

func TestErrorBodiesAreExplained(t *testing.T) {
	for body, want := range map[string]string{
		`{"error":{"message":"no such model","type":"x"}}`:              "no such model",
		`{"error":"no such model"}`:                                     "no such model",
		`{"object":"error","message":"no such model"}`:                  "no such model",
		`{"statusCode":404,"error":"Not Found","message":"no route"}`:   "no route",
		`{"detail":"no such model"}`:                                    "no such model",
		`{"detail":[{"msg":"too short","input":"secret"},{"msg":"b"}]}`: "too short; b",
		`[{"error":{"code":400,"message":"no such model"}}]`:            "no such model",
		`{"errors":[{"code":7,"message":"no such model"}]}`:             "no such model",
		`{"error":["a","b"]}`:                                           "a; b",
		"404 page\x1b not found\n":                                      "404 page not found",
		`{"other":1}`:                                                   "",
	} {
		if got := explanation("text/plain; charset=utf-8", []byte(body)); got != want {
			t.Errorf("%s is explained as %q, want %q", body, got, want)
		}
	}
	if got := explanation("text/html", []byte("<html>Bad Gateway</html>")); got != "" {
		t.Errorf("a page is explained as %q", got)
	}
}
