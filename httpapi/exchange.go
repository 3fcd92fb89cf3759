package httpapi

import (
	"encoding/binary"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/google/uuid"

	"github.com/snipdb/snipdb/storage/snippet"
)

// exchange is one request from its header to its answer, with what only the way to the handler and back needs.
type exchange struct {
	call
	// sent is the request as net/http has it. The one in g may be a copy whose
	// body is unzipped.
	sent    *http.Request
	start   time.Time
	timeout time.Duration
	// pathOwner is the owner in Julep's paths.
	pathOwner snippet.Owner

	// freeBody gives the body's memory back; nil: it has not been read.
	freeBody func()
	received int64
	bodyRead bool // nothing of the body is left on the connection
}

// setDeadlines bounds the time on the connection. The read deadline is later
// than the context's, because net/http cancels the request when it passes.
func (x *exchange) setDeadlines() {
	control := http.NewResponseController(x.g.Writer)
	now := time.Now()
	// Only a writer without a connection, as in tests, returns an error.
	if x.g.Request.ContentLength != 0 { // else there is nothing to read
		_ = control.SetReadDeadline(now.Add(x.timeout + time.Second))
	}
	_ = control.SetWriteDeadline(now.Add(x.timeout + answerGrace))
}

// requestID returns the client's id if it is well formed, or a new one. It is no secret, so the
// cheap random numbers are good enough.
func requestID(wish string) string {
	if wish != "" && len(wish) <= 64 && visible(wish) {
		return wish
	}
	var id uuid.UUID // version 4
	binary.BigEndian.PutUint64(id[:8], rand.Uint64()&^0xf000|0x4000)
	binary.BigEndian.PutUint64(id[8:], rand.Uint64()>>2|1<<63)
	return id.String()
}
