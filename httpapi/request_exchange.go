package httpapi

import (
	"encoding/binary"
	"math/rand/v2"
	"net/http"
	"time"
	"uuid"

	"github.com/snipdb/snipdb/storage/snippet"
)

// exchange is one request from its header to its response. Besides the call that handlers get, it has the state that
// only the code before and after the handler needs.
type exchange struct {
	call
	// reserved is set for a client's request on a reserved connection.
	reserved bool
	// sent is the request as net/http has it. The one in g may be a copy whose
	// body is unzipped.
	sent  *http.Request
	start time.Time
	// pathOwner is the owner in Julep's paths.
	pathOwner snippet.Owner

	// freeBody gives the body's memory back; nil: it has not been read.
	freeBody func()
	received int64
	bodyRead bool // nothing of the body is left on the connection
}

// requestID returns the client's request id if it is well formed, or else a new one. The id is no secret, so
// non-cryptographic random numbers are good enough.
func requestID(requested string) string {
	if requested != "" && len(requested) <= 64 && visible(requested) {
		return requested
	}
	var id uuid.UUID // version 4
	binary.BigEndian.PutUint64(id[:8], rand.Uint64()&^0xf000|0x4000)
	binary.BigEndian.PutUint64(id[8:], rand.Uint64()>>2|1<<63)
	return id.String()
}
