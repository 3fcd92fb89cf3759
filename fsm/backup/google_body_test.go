package backup

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
)

// earlyResponder accepts a resumable upload without reading the bodies of its requests, which it keeps.
type earlyResponder struct{ bodies []io.Reader }

func (e *earlyResponder) RoundTrip(r *http.Request) (*http.Response, error) {
	response := &http.Response{StatusCode: http.StatusOK, Header: http.Header{}, Body: http.NoBody}
	if r.Method == http.MethodPost {
		response.Header.Set("Location", r.URL.String())
		return response, nil
	}
	e.bodies = append(e.bodies, r.Body)
	if strings.HasSuffix(r.Header.Get("Content-Range"), "/*") {
		response.StatusCode = http.StatusPermanentRedirect
		response.Header.Set("Range", fmt.Sprintf("bytes=0-%d", len(e.bodies)*googleChunk-1))
	}
	return response, nil
}

// An http.RoundTripper may read a request's body after it has returned the response. Later chunks must not overwrite
// that body.
func TestGoogleDoesNotReuseRequestBodies(t *testing.T) {
	var object []byte
	for _, b := range []byte("abc") {
		object = append(object, bytes.Repeat([]byte{b}, googleChunk)...)
	}
	transport := &earlyResponder{}
	b := &googleBucket{client: watchdog{transport.RoundTrip, stallLimit}, host: "http://storage.invalid", name: "b"}
	if err := b.put(t.Context(), "key", sourceOf(object)); err != nil {
		t.Fatal(err)
	}
	sent, err := io.ReadAll(io.MultiReader(transport.bodies...))
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(sent, object) {
		t.Error("the body of a request has changed after its response")
	}
}
