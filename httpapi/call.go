package httpapi

import (
	"context"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/gin-gonic/gin"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/activity"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// call is a request that has passed all checks, with everything that its handler needs.
type call struct {
	s     *service
	g     *gin.Context
	route *route
	// requestID appears in the response and the log, and is stored with the Idempotency-Key.
	requestID string
	// timeout is the time that the request may take in all.
	timeout time.Duration

	// who sent the request, and whose documents it may touch; zero: everybody's.
	who   principal
	scope snippet.Owner

	collection string
	id         string // of the document, the node or the token
	snippet    int    // of the snippet
	params     url.Values
	query      parsedQuery // params, parsed
	condition  *command.Condition
	key        string // Idempotency-Key
	body       []byte
	// account is charged for what is decoded and built from the body. rows is charged for what the request reads.
	account budget.Account
	rows    budget.Rows
	// leave releases the request's permit early. Further calls do nothing.
	leave func()
	// activity records the request for the audit log, the log of slow requests and snipctl top.
	activity activity.Request
	// oldModelWarning caches what waitingVectorCounts has found out; nil before its first call.
	oldModelWarning *string

	// documentOwner is the owner whose documents a request by id or ids means, from the query or else the token. Zero
	// means any owner, or with ids per owner the ownerless document.
	documentOwner snippet.Owner
	// owners has the owners of a list or a count that names several, sorted. The request then has no single owner.
	owners []snippet.Owner

	// write is set for a request that changes something.
	write *write.Operation
	// begun is set before a write may reach the log. An error before that means
	// not_applied; after it, the error itself must say so.
	begun bool
	// index and term are the position that the response names; 0: the newest that
	// this node has applied.
	index, term uint64
}

// ctx is the context of the request. It ends at the request's deadline.
func (c *call) ctx() context.Context { return c.g.Request.Context() }

// decode decodes the body. It does nothing if an optional body is absent.
func (c *call) decode(into any, limits ...jsonbody.Limit) error {
	if len(c.body) == 0 {
		return nil
	}
	return jsonbody.Decode(c.ctx(), c.body, into, limits...)
}

// mediaType returns the body's media type, without parameters.
func (c *call) mediaType() string {
	media, _, _ := strings.Cut(c.g.GetHeader("Content-Type"), ";")
	return strings.ToLower(strings.TrimSpace(media))
}

// headers returns a header that may be sent in several lines, as one list.
func (c *call) headers(name string) string { return strings.Join(c.g.Request.Header.Values(name), ",") }

// notModified reports whether If-None-Match of a read names the revision.
func (c *call) notModified(revision uint64) bool {
	for tag := range strings.SplitSeq(c.headers("If-None-Match"), ",") {
		tag = strings.TrimSpace(tag)
		if known, ok := wire.ParseETag(tag); tag == "*" || ok && known == revision {
			return true
		}
	}
	return false
}

// head says whether the response is only its header.
func (c *call) head() bool { return c.g.Request.Method == http.MethodHead }

// writeWithin bounds the time of what is written until done is called.
func (c *call) writeWithin(d time.Duration) (done func()) {
	return transport.WriteWithin(c.g.Writer, c.g.Request, d)
}

// endConnection closes the connection after the response.
func (c *call) endConnection() { transport.EndConnection(c.g.Writer, c.g.Request) }
