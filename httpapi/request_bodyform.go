package httpapi

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Each route that takes ids or a filter in its query has a body form: a POST route with these two in a JSON body, for
// values that are too long for a URL. The body form is translated into the query form before the handler runs. So both
// forms share their handler, their cursors, their sweeps and their idempotency hash, and a client may switch between
// them in a retry. Only the body forms of a list and a count can name several owners.

// bodyForm describes the query form that a route stands for.
type bodyForm struct {
	// method and segment, the last one of the path, name the route of the query form.
	method, segment string
	// translate moves the ids and the filter from c.body to c.params, and returns the body of the query form.
	translate func(c *call) (body []byte, err error)
}

var (
	listForm   = &bodyForm{http.MethodGet, "docs", translateList}
	deleteForm = &bodyForm{http.MethodDelete, "docs", translateDelete}
	patchForm  = &bodyForm{http.MethodPatch, "docs", translatePatch}
	countForm  = &bodyForm{http.MethodGet, "count", translateCount}
	exportForm = &bodyForm{http.MethodGet, "export", translateExport}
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

func translateDelete(c *call) ([]byte, error) {
	var in struct { // wire.SelectionInput without owners, so that the decoder refuses them
		IDs    jsonbody.Optional[[]string] `json:"ids"`
		Filter json.RawMessage             `json:"filter"`
	}
	if err := c.decode(&in, idList); err != nil {
		return nil, err
	}
	c.setFilter(in.Filter)
	return nil, c.setIDs(in.IDs)
}

func translateList(c *call) ([]byte, error) {
	var in struct {
		wire.SelectionInput
		IDs jsonbody.Optional[[]string] `json:"ids"`
	}
	if err := c.decode(&in, idList, ownerList); err != nil {
		return nil, err
	}
	if err := c.setOwners(in.Owners); err != nil {
		return nil, err
	}
	c.setFilter(in.Filter)
	return nil, c.setIDs(in.IDs)
}

func translateCount(c *call) ([]byte, error) {
	var in wire.FilterInput
	if err := c.decode(&in, ownerList); err != nil {
		return nil, err
	}
	c.setFilter(in.Filter)
	return nil, c.setOwners(in.Owners)
}

func translateExport(c *call) ([]byte, error) {
	var in struct { // wire.FilterInput without owners, so that the decoder refuses them
		Filter json.RawMessage `json:"filter"`
	}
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

func (c *call) setIDs(given jsonbody.Optional[[]string]) error {
	if !given.Present {
		return nil
	}
	ids := given.Value
	// Neither an empty list nor null may select all documents.
	if len(ids) == 0 || len(ids) > snippet.MaxPage {
		return apierr.Field("ids", "must have 1 to %d entries, it has %d", snippet.MaxPage, len(ids))
	}
	c.params[wire.ParamID] = ids
	return nil
}

func (c *call) setFilter(filter json.RawMessage) {
	if filter != nil {
		c.params.Set(wire.ParamFilter, string(filter))
	}
}
