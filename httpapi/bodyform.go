package httpapi

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Each route that takes ids or a filter in its query has a body form: a POST route with these two in a JSON body, for
// values that are too long for a URL. The body form is translated into the query form before the handler runs. So both
// forms share their handler, their cursors, their sweeps and their idempotency hash, and a client may switch between
// them in a retry.

// bodyForm describes the query form that a route stands for.
type bodyForm struct {
	// method and segment, the last one of the path, name the route of the query form.
	method, segment string
	// translate moves the ids and the filter from c.body to c.params, and returns the body of the query form.
	translate func(c *call) (body []byte, err error)
}

var (
	listForm   = &bodyForm{http.MethodGet, "docs", translateSelection}
	deleteForm = &bodyForm{http.MethodDelete, "docs", translateSelection}
	patchForm  = &bodyForm{http.MethodPatch, "docs", translatePatch}
	countForm  = &bodyForm{http.MethodGet, "count", translateFilter}
	exportForm = &bodyForm{http.MethodGet, "export", translateFilter}
)

// shortParams returns the parameters that stay in the query of a body form.
func shortParams(params []string) []string {
	return slices.DeleteFunc(slices.Clone(params), func(name string) bool {
		return name == wire.ParamID || name == wire.ParamFilter
	})
}

// readInput reads the body, and translates a body form.
func (x *exchange) readInput() (err error) {
	if err = x.readBody(); err != nil {
		return err
	}
	if x.route.Body.hasTooManyTokens(x.body) {
		return apierr.New(wire.CodeInvalidJSON, "", "the body has more than %d JSON tokens: shorten its lists",
			maxTokens)
	}
	if x.route.BodyForm == nil {
		return nil
	}
	x.body, err = x.route.BodyForm.translate(&x.call)
	if x.body == nil && x.freeBody != nil {
		// An export may go on for hours, and must not keep memory that the bodies of writes need.
		x.freeBody()
		x.freeBody = func() {} // nil would mean that the body has not been read
	}
	return err
}

// maxTokens bounds the JSON tokens in a long body. Lists are checked against their limits only after they are
// decoded, and 16 MiB of empty objects would decode to hundreds of megabytes. A valid body has fewer tokens: most are
// those of its filter, at most one for each byte.
const maxTokens = 2 * snippet.MaxFilterBytes

// hasTooManyTokens checks a body that is longer than usual. A file is exempt, because a child process with a limit on
// its memory decodes it.
func (b *body) hasTooManyTokens(text []byte) bool {
	if b.File || b.Usual == 0 || int64(len(text)) <= b.Usual {
		return false
	}
	d := jsontext.NewDecoder(bytes.NewBuffer(bytes.TrimPrefix(text, []byte("\uFEFF"))),
		jsontext.AllowDuplicateNames(true))
	var tokens int
	var inSnippets bool
	for tokens <= maxTokens {
		token, err := d.ReadToken()
		if err != nil { // the end, or an error that decoding reports
			return false
		}
		if b.Vectors && d.StackDepth() == 1 && token.Kind() == '"' {
			inSnippets = strings.EqualFold(token.String(), "snippets")
		}
		// A valid body may have any number of these tokens: see body.Vectors and body.Depth.
		vectorValue := inSnippets && token.Kind() == '0'
		belowDepth := b.Depth != 0 && d.StackDepth() > b.Depth
		if !vectorValue && !belowDepth {
			tokens++
		}
	}
	return true
}

func translateSelection(c *call) ([]byte, error) {
	var in wire.SelectionInput
	// The body is decoded twice, because in can't tell "ids": null from a body without ids.
	var fields struct {
		IDs    json.RawMessage `json:"ids"`
		Filter json.RawMessage `json:"filter"`
	}
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	if err := c.decode(&fields); err != nil {
		return nil, err
	}
	if fields.IDs != nil {
		// Neither an empty list nor null may select all documents.
		if len(in.IDs) == 0 || len(in.IDs) > snippet.MaxPage {
			return nil, apierr.Field("ids", "must have 1 to %d entries, it has %d", snippet.MaxPage, len(in.IDs))
		}
		c.params[wire.ParamID] = in.IDs
	}
	c.setFilter(in.Filter)
	return nil, nil
}

func translateFilter(c *call) ([]byte, error) {
	var in wire.FilterInput
	err := c.decode(&in)
	c.setFilter(in.Filter)
	return nil, err
}

func translatePatch(c *call) ([]byte, error) {
	var in wire.FilteredPatch
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	c.setFilter(in.Filter)
	if in.Metadata == nil {
		return nil, nil
	}
	return fmt.Appendf(nil, `{"metadata":%s}`, in.Metadata), nil
}

func (c *call) setFilter(filter json.RawMessage) {
	if filter != nil {
		c.params.Set(wire.ParamFilter, string(filter))
	}
}
