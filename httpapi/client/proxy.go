package client

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// explainRefusal recognizes two responses that have no problem details: a proxy's 413, and the refusal of plain HTTP on
// a TLS port. It gives the error a helpful message. No node has received the whole request in either case, so it also
// marks a write as not applied.
func explainRefusal(e *Error, requestBytes int) {
	switch {
	case e.tooLargeForProxy():
		e.Problem.Detail = fmt.Sprintf("a proxy refused a request of %d bytes as too large; "+
			"raise its limit, which in nginx is client_max_body_size", requestBytes)
	case e.Status == http.StatusBadRequest && strings.Contains(e.Problem.Detail, "HTTP request to an HTTPS server"):
		e.Problem.Detail = "the node uses TLS; write its address with https://"
	default:
		return
	}
	if e.mayBeApplied() {
		e.Problem.Outcome = OutcomeNotApplied
	}
}

func (e *Error) tooLargeForProxy() bool {
	return e.Status == http.StatusRequestEntityTooLarge && e.Problem.Code == ""
}

// within returns the longest prefix of l that fits into a body of limit bytes, and the size of that body. The first
// line is always included, even if it is too large. A limit of 0 means no limit.
func (l lines) within(limit int64) (_ lines, size int64) {
	for i, line := range l {
		next := size + int64(len(line)+len("\n"))
		if i > 0 && limit > 0 && next > limit {
			return l[:i], size
		}
		size = next
	}
	return l, size
}

// tooLargeResult returns the import result for a line that is too large for a proxy even in a request of its own.
func tooLargeResult(line []byte, refusal *Error) wire.ImportResult {
	var doc struct {
		ID string `json:"id"`
	}
	_ = decode(line, &doc) // without an id, the line's number identifies it
	return wire.ImportResult{
		ID:      doc.ID,
		Status:  refusal.Status,
		Code:    string(wire.CodeBodyTooLarge),
		Detail:  refusal.Problem.Detail,
		Outcome: OutcomeNotApplied,
	}
}
