package hub

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestADownloadThatMakesProgressIsNotGivenUp(t *testing.T) {
	const step = 50_000
	for _, resumes := range []bool{true, false} {
		h := startHub(t)
		h.download = func(w http.ResponseWriter, r *http.Request) bool {
			from, status := 0, http.StatusOK
			if _, err := fmt.Sscanf(r.Header.Get("Range"), "bytes=%d-", &from); err == nil && resumes {
				status = http.StatusPartialContent
			} else {
				from = 0
			}
			w.Header().Set("Content-Length", strconv.Itoa(len(weightsContent)-from))
			w.WriteHeader(status)
			fmt.Fprint(w, weightsContent[from:from+step])
			return true
		}
		got, err := h.read(t, model, weights)
		downloads := len(h.take("GET /blob"))
		if resumes && got != weightsContent || !resumes && (err == nil || downloads != resumeAttempts) {
			t.Errorf("resumes is %v: %d bytes after %d downloads, %v", resumes, len(got), downloads, err)
		}
	}
}

func TestARateLimitIsWaitedOut(t *testing.T) {
	for _, test := range []struct {
		header, value string
		refusals      int
		wait          time.Duration
		succeeds      bool
	}{
		{"RateLimit", `"resolvers";r=0;t=200`, 4, 800 * time.Second, true},
		{"Retry-After", "30", 1, 30 * time.Second, true},
		{"RateLimit", `"resolvers";r=0;t=200`, 100, 800 * time.Second, false},
		{"RateLimit", `"resolvers";r=0;t=99999999999999999999`, 1, 0, false},
		{"RateLimit", "soon", 100, 0, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			response := &http.Response{StatusCode: http.StatusTooManyRequests, Header: http.Header{}}
			response.Header.Set(test.header, test.value)
			var announced time.Duration
			s := &Source{o: Options{RateLimited: func(_ string, wait time.Duration) { announced += wait }}}
			start, refusals := time.Now(), 0
			_, err := s.retry(t.Context(), func(*int64) (File, error) {
				if refusals++; refusals > test.refusals {
					return File{}, nil
				}
				return File{}, s.statusError(response)
			})
			if waited := time.Since(start).Truncate(time.Second); waited != test.wait ||
				announced.Truncate(time.Second) != waited || (err == nil) != test.succeeds {
				t.Errorf("%+v: waited %v and announced %v: %v", test, waited, announced, err)
			}
		})
	}
}

func TestTheWaitForARateLimitCanBeCancelled(t *testing.T) {
	h := startHub(t)
	h.download = func(w http.ResponseWriter, _ *http.Request) bool {
		w.Header().Set("RateLimit", `"resolvers";r=0;t=300`)
		w.WriteHeader(http.StatusTooManyRequests)
		return true
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	h.options.RateLimited = func(string, time.Duration) { cancel() }
	_, err := h.open(t, model).File(ctx, weights)
	if !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "status 429") {
		t.Errorf("got %v", err)
	}
}
