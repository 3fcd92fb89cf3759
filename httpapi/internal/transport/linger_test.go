package transport

import (
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// silentClient has stopped sending without ending its body, as Go's does at an error. It is the request's body and the
// writer of the response.
type silentClient struct {
	http.ResponseWriter
	deadline time.Time
}

func (c *silentClient) SetReadDeadline(deadline time.Time) error {
	c.deadline = deadline
	return nil
}

func (c *silentClient) Read([]byte) (int, error) {
	time.Sleep(time.Until(c.deadline))
	return 0, os.ErrDeadlineExceeded
}

// In HTTP/2, the client sees the end of the error only when Linger returns.
func TestAnErrorOverHTTP2HardlyWaitsForASilentClient(t *testing.T) {
	for version, want := range map[int]time.Duration{1: time.Second, 2: 100 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			client := &silentClient{ResponseWriter: httptest.NewRecorder()}
			r := httptest.NewRequest(http.MethodPost, "/", client)
			r.ProtoMajor = version
			start := time.Now()
			Linger(t.Context(), client, r, http.StatusServiceUnavailable)
			if got := time.Since(start); got != want {
				t.Errorf("HTTP/%d lingers for %v, want %v", version, got, want)
			}
		})
	}
}
