package client

import (
	"fmt"
	"net/http"
	"strings"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// explainRefusal completes the error for a response without problem details, if it shows that no node has got the whole
// request.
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

// within returns the first lines that fit into a body of limit bytes, but at least one, and the size of their body. A
// limit of 0 is none.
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

// tooLargeResult returns the result of a line that a proxy refuses even alone.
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
