package httpapi

import (
	"net/http"
	"strconv"
	"strings"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/julep"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// These routes serve package julep, which has the forms of Julep's API.

const pathJulep = "/julep"

// julepRoutes are not in openapi.json: Julep describes them.
func julepRoutes() []route {
	// The SDK's types have connection_pool. It means nothing.
	pool := []string{"connection_pool"}
	embeddings := []string{"include_embeddings"}
	list := []string{wire.ParamLimit, "offset", "sort_by", "direction", "include_embeddings", "metadata_filter."}
	out := []route{
		{Method: "GET", Path: pathJulep + "/docs/:id", Kind: onAnyNode, Class: classRead, Role: roleRead, Read: getJulepDoc, Params: embeddings},
		{Method: "POST", Path: pathJulep + "/embed", Kind: onAnyNode, Class: classRead, Role: roleRead, Serve: embedJulep, Body: commandJSON},
	}
	for _, owner := range []string{pathJulep + "/agents/:owner", pathJulep + "/users/:owner"} {
		docs, doc, search := owner+"/docs", owner+"/docs/:id", owner+"/search"
		out = append(out, []route{
			{Method: "POST", Path: docs, Kind: byProposal, Class: classWrite, Role: roleWrite, Serve: createJulepDoc, Body: commandJSON, Params: pool, Creates: true},
			{Method: "GET", Path: docs, Kind: onAnyNode, Class: classRead, Role: roleRead, Read: listJulepDocs, Params: list},
			{Method: "DELETE", Path: docs, Kind: bySteps, Class: classWrite, Role: roleWrite, Serve: deleteJulepDocs, Body: optionalJSON},
			{Method: "DELETE", Path: doc, Kind: byProposal, Class: classWrite, Role: roleWrite, Serve: deleteJulepDoc},
			{Method: "POST", Path: search, Kind: onAnyNode, Class: classRead, Role: roleRead, Serve: searchJulepDocs, Body: searchJSON, Params: pool},
		}...)
	}
	for i := range out {
		out[i].Collection = julep.Collection
	}
	return out
}

// julepOwner returns the agent or the user with that id.
func (r *route) julepOwner(id string) (snippet.Owner, error) {
	owner := snippet.Owner{Type: "agent", ID: id}
	if strings.HasPrefix(r.Path, pathJulep+"/users/") {
		owner.Type = "user"
	}
	return owner, snippet.ValidateOwner("owner", owner)
}

func createJulepDoc(c *call) (*reply, error) {
	created, err := julep.Create(c.ctx(), c.write, c.body)
	if err != nil {
		return nil, err
	}
	return &reply{status: http.StatusCreated, body: created, etag: created.Revision}, nil
}

func getJulepDoc(c *call, v View) (*reply, error) {
	coll, doc, err := julep.Find(c.ctx(), v, c.lookup(), c.id)
	if err != nil {
		return nil, err
	}
	w := julepResponse{newContentWriter(c, v, coll, wire.TypeJSON)}
	if err := julep.WriteDoc(w, doc, c.query.julepVectors); err != nil {
		return nil, err
	}
	return w.end()
}

func listJulepDocs(c *call, v View) (*reply, error) {
	q, err := c.filter()
	if err != nil {
		return nil, err
	}
	coll, found, err := julep.List(c.ctx(), v, q, julep.Page{
		SortBy: c.params.Get("sort_by"), Direction: c.params.Get("direction"),
		Offset: c.query.offset, Limit: c.query.limit,
	})
	if err != nil {
		return nil, err
	}
	w := julepResponse{newContentWriter(c, v, coll, wire.TypeJSON)}
	if err := julep.WriteList(w, found, c.query.julepVectors); err != nil {
		return nil, err
	}
	return w.end()
}

func deleteJulepDoc(c *call) (*reply, error) {
	deleted, err := julep.Delete(c.ctx(), c.write, c.id, c.s.opts.Now)
	return &reply{status: http.StatusAccepted, body: deleted}, err
}

func deleteJulepDocs(c *call) (*reply, error) {
	deleted, err := julep.DeleteMany(c.ctx(), c.write, c.body, c.requestHash(), c.s.opts.Now)
	return &reply{status: http.StatusAccepted, body: deleted}, err
}

func searchJulepDocs(c *call) (*reply, error) {
	r, err := c.searchRequest()
	if err != nil {
		return nil, err
	}
	found, err := julep.Search(c.ctx(), c.s.searcher, r, c.body)
	if err != nil {
		return nil, err
	}
	c.index, c.term = found.Index, found.Term
	w := julepResponse{newContentWriter(c, nil, nil, wire.TypeJSON)}
	if err := julep.WriteHits(w, found); err != nil {
		return nil, err
	}
	return w.end()
}

func embedJulep(c *call) (*reply, error) {
	vectors, err := julep.Embed(c.ctx(), c.s.searcher, c.body)
	return &reply{status: http.StatusOK, body: vectors}, err
}

// julepResponse implements julep.Response.
type julepResponse struct{ *contentWriter }

func (w julepResponse) Text(piece string) { w.text(piece) }

func (w julepResponse) Open(head any) error {
	if err := w.flush(contentPiece); err != nil {
		return err
	}
	return w.open(head)
}

func (w julepResponse) List(
	name string, d *snippet.Document, withVectors bool, render func([]byte, *snippet.Snippet) ([]byte, error),
) error {
	return w.list(name, d, withVectors, render)
}

// tellJulep tells Julep's SDK whether to retry. By default it retries 409, 429 and 5xx
// up to five times, even if that can't help or would create a document twice.
func (c *call) tellJulep(waitingHelps bool, outcome string) {
	if !strings.HasPrefix(c.route.Path, pathJulep+"/") {
		return
	}
	twice := c.route.Creates && outcome == contract.OutcomeUnknown && c.g.GetHeader(wire.HeaderIdempotencyKey) == ""
	c.g.Writer.Header().Set("X-Should-Retry", strconv.FormatBool(waitingHelps && !twice))
}
