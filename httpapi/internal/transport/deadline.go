package transport

import (
	"errors"
	"net/http"
	"time"
)

// SetDeadlines bounds the time on the connection. The read deadline is later
// than the context's, because net/http cancels the request when it passes.
func SetDeadlines(w http.ResponseWriter, r *http.Request, timeout time.Duration) {
	control := http.NewResponseController(w)
	now := time.Now()
	// Only a writer without a connection, as in tests, returns an error.
	if r.ContentLength != 0 { // else there is nothing to read
		_ = control.SetReadDeadline(now.Add(timeout + time.Second))
	}
	_ = control.SetWriteDeadline(now.Add(timeout + responseGrace))
}

// WriteWithin bounds the time of what is written until done is called. In HTTP/1 a
// deadline that has passed only matters to the next write; in HTTP/2 it ends the
// request at once, so it must be cleared while nothing is written.
func WriteWithin(w http.ResponseWriter, r *http.Request, d time.Duration) (done func()) {
	control := http.NewResponseController(w)
	_ = control.SetWriteDeadline(time.Now().Add(d))
	return func() {
		if r.ProtoMajor > 1 {
			_ = control.SetWriteDeadline(time.Time{})
		}
	}
}

// ErrClientGone marks a failed write of a streamed response. The client has hung up or stopped reading, which is no
// fault of the node.
var ErrClientGone = errors.New("httpapi: the client doesn't take the response")
