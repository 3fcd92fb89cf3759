package backup

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// slowReader takes nearly the stall limit for each byte.
type slowReader struct{ io.Reader }

func (r slowReader) Read(p []byte) (int, error) {
	time.Sleep(stallLimit - time.Second)
	return r.Reader.Read(p[:1])
}

func TestSlowTransfersAreNotEnded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		send := func(r *http.Request) (*http.Response, error) {
			_, _ = io.CopyN(io.Discard, slowReader{r.Body}, 10)
			_, _ = io.Copy(io.Discard, r.Body)
			time.Sleep(2 * stallLimit) // the socket's buffers drain
			return &http.Response{Request: r, Body: io.NopCloser(slowReader{strings.NewReader("content")})}, nil
		}
		request := httptest.NewRequest(http.MethodPut, "/", strings.NewReader(strings.Repeat("x", bufferedBytes)))
		response, err := watchdog{send, stallLimit}.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		defer response.Body.Close()
		for err == nil {
			time.Sleep(time.Hour) // as if the caller were waiting for its rate limit
			_, err = response.Body.Read(make([]byte, 1))
		}
		if err := response.Request.Context().Err(); err != nil {
			t.Error(err)
		}
	})
}
