package httpapi

import (
	"encoding/json"
	"errors"
	"net/http"
	"strings"

	"github.com/snipdb/snipdb/cluster/contract"
)

// markIncomplete sets the body of a replayed response, without the fields that are no longer known.
func (c *call) markIncomplete(rep *reply, body any, unknown ...string) error {
	encoded, err := json.Marshal(body)
	if err != nil {
		return err
	}
	fields := map[string]json.RawMessage{"incomplete": json.RawMessage("true")}
	if err := json.Unmarshal(encoded, &fields); err != nil {
		return err
	}
	for _, name := range unknown {
		delete(fields, name)
	}
	rep.body = fields
	return c.checkIncomplete(true)
}

// checkIncomplete withholds an incomplete response from those clients of the last release that would give their caller
// empty values for the absent fields. Its Python client ignores the response to an append.
func (c *call) checkIncomplete(isIncomplete bool) error {
	r := c.g.Request
	isAppend := r.Method == http.MethodPost && c.id != ""
	isOldGo := strings.HasSuffix(r.UserAgent(), "snipdb-go")
	isOldPython := strings.HasPrefix(r.UserAgent(), "snipdb-python/0.1.")
	if isIncomplete && (isOldGo || isOldPython && !isAppend) {
		const detail = "the write was applied, but parts of its response are no longer known: " +
			"read the document, and upgrade the client"
		return &contract.OutcomeUnknownError{Cause: errors.New(detail), Detail: detail}
	}
	return nil
}
