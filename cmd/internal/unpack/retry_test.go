package main

import (
	"errors"
	"log"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

func captureLog(t *testing.T) *strings.Builder {
	before := log.Writer()
	t.Cleanup(func() { log.SetOutput(before) })
	var text strings.Builder
	log.SetOutput(&text)
	return &text
}

func TestAThrottledDownloadIsRepeated(t *testing.T) {
	shown := captureLog(t)
	deb, list := makeDeb(t)
	var requests atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", "0")
		switch requests.Add(1) {
		case 1:
			w.WriteHeader(http.StatusTooManyRequests)
		case 2:
			w.WriteHeader(http.StatusServiceUnavailable)
		default:
			_, _ = w.Write(deb)
		}
	}))
	defer server.Close()
	if err := run(list, "amd64", filepath.Join(t.TempDir(), "x"), servers{byHash: server.URL}); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(shown.String(), "429 Too Many Requests; waiting 0s") {
		t.Errorf("the wait isn't shown: %s", shown)
	}
}

func TestTheWaitFollowsRetryAfter(t *testing.T) {
	captureLog(t)
	for _, row := range []struct {
		retryAfter string
		refusals   int
		urls       []string
		want       time.Duration
		fails      bool
	}{
		{retryAfter: "30", refusals: 2, want: time.Minute},
		{retryAfter: "Sat, 01 Jan 2000 00:00:45 GMT", refusals: 1, want: 45 * time.Second}, // synctest's first day
		{retryAfter: "soon", refusals: 3, want: (1 + 2 + 4) * time.Second},
		{retryAfter: "30", refusals: 1, urls: []string{"second"}, want: 0},
		{retryAfter: "1", refusals: maxAttempts, want: (maxAttempts - 1) * time.Second, fails: true},
		{retryAfter: "86400", refusals: 1, want: 0, fails: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			start := time.Now()
			requests := 0
			_, err := firstToDeliver(append([]string{"first"}, row.urls...), func(string) ([]byte, error) {
				requests++
				if requests <= row.refusals {
					return nil, temporaryError{errors.New("busy"), row.retryAfter}
				}
				return nil, nil
			})
			if waited := time.Since(start); waited != row.want || (err != nil) != row.fails {
				t.Errorf("%+v: waited %v, and got %v", row, waited, err)
			}
		})
	}
}
