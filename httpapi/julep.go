package httpapi

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The routes under /julep are what Julep's official SDK calls for documents. They
// are another form of the routes of one collection: an agent or a user is the owner
// of its documents, and need not exist. The shapes are those of @julep/sdk 2.7.2;
// `jobs` and `snippets` are Julep 1.0's.

const (
	pathJulep = "/julep"
	// julepCollection is created by the first document.
	julepCollection = "julep"
)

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
		out[i].Collection = julepCollection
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

// julepDoc is a document without its texts and vectors.
type julepDoc struct {
	ID        string          `json:"id"`
	Title     string          `json:"title"`
	Metadata  json.RawMessage `json:"metadata"`
	CreatedAt wire.Time       `json:"created_at"`
}

// julepCreated is a new document. It has no embeddings yet.
type julepCreated struct {
	julepDoc
	Content    []string    `json:"content"`
	Embeddings [][]float32 `json:"embeddings"`
	Jobs       []string    `json:"jobs"`
}

func createJulepDoc(c *call) (*reply, error) {
	var in struct {
		Title    string          `json:"title"`
		Content  wire.Content    `json:"content"`
		Metadata json.RawMessage `json:"metadata"`
		// Instruction is for Julep's own model.
		Instruction *string `json:"embed_instruction"`
	}
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	id, err := c.write.NewID(renderOwner(c.scope))
	if err != nil {
		return nil, err
	}
	if len(in.Content) == 0 {
		return nil, apierr.Field("content", "is missing")
	}
	result, err := c.propose(c.write.Build.PutDocument(id, &wire.DocumentInput{
		Owner:    renderOwner(c.scope),
		Title:    in.Title,
		Metadata: in.Metadata,
		Content:  in.Content,
	}))
	if err != nil {
		return nil, err
	}
	doc := result.GetDocument()
	created := julepCreated{
		julepDoc: julepDoc{
			ID:        snippet.DocumentID(doc.GetId()),
			Title:     doc.GetTitle(),
			Metadata:  metadataOf(doc.GetMetadata()),
			CreatedAt: timeOf(doc.GetCreatedMs()),
		},
		Content: in.Content,
		Jobs:    []string{},
	}
	return &reply{status: http.StatusCreated, body: created, etag: doc.GetRevision()}, nil
}

// julepDocument writes a document as Julep's Doc: texts and vectors are two lists.
// The second one is null until every snippet has its vector.
func (w *contentWriter) julepDocument(d *snippet.Document) error {
	head := julepDoc{
		ID: snippet.DocumentID(d.ID), Title: d.Title, Metadata: metadataOf(d.Metadata), CreatedAt: timeOf(d.CreatedMs),
	}
	if err := w.open(head); err != nil {
		return err
	}
	if err := w.list("content", d, false, func(b []byte, s *snippet.Snippet) ([]byte, error) {
		return appendText(b, s.Content), nil
	}); err != nil {
		return err
	}
	if !w.c.query.julepVectors || d.SnippetCount == 0 || d.EmbeddedCount < d.SnippetCount {
		w.text(`,"embeddings":null}`)
		return nil
	}
	if err := w.list("embeddings", d, true, func(b []byte, s *snippet.Snippet) ([]byte, error) {
		return wire.Floats(s.Vector.Floats()).AppendJSON(b), nil
	}); err != nil {
		return err
	}
	w.text("}")
	return nil
}

// openJulepDocument is openDocument for a path that can't name an owner. With ids per owner, it finds the document of
// any owner, provided that only one has the id. That holds for the ids that createJulepDoc generates.
func (c *call) openJulepDocument(v View) (*snippet.Collection, *snippet.Document, error) {
	coll, err := c.openCollection(v)
	if err != nil {
		return nil, nil, err
	}
	if coll.IDsPerOwner && c.scope.IsZero() {
		page, err := query.Documents(c.ctx(), v, coll, snippet.ListQuery{IDs: []string{c.id}, Limit: 2, NowMs: c.nowMs()})
		if err != nil {
			return nil, nil, err
		}
		if len(page.Documents) == 1 {
			return coll, &page.Documents[0], nil
		}
	}
	return c.openDocument(v)
}

func getJulepDoc(c *call, v View) (*reply, error) {
	coll, doc, err := c.openJulepDocument(v)
	if err != nil {
		return nil, err
	}
	w := newContentWriter(c, v, coll, wire.TypeJSON)
	if err := w.julepDocument(doc); err != nil {
		return nil, err
	}
	return w.end()
}

func listJulepDocs(c *call, v View) (*reply, error) {
	q, err := c.julepQuery()
	if err != nil {
		return nil, err
	}
	coll, err := v.Collection(julepCollection)
	if err != nil {
		return nil, err
	}
	var found []snippet.Document
	if coll != nil {
		if found, err = documentsFrom(c.ctx(), v, coll, q, c.query.offset); err != nil {
			return nil, err
		}
	}
	w := newContentWriter(c, v, coll, wire.TypeJSON)
	w.text(`{"items":[`)
	for i := range found {
		w.comma(i)
		if err := w.julepDocument(&found[i]); err != nil {
			return nil, err
		}
	}
	w.text("]}\n")
	return w.end()
}

// julepQuery parses the parameters of a listing.
func (c *call) julepQuery() (q snippet.ListQuery, err error) {
	if q, err = c.filter(); err != nil {
		return q, err
	}
	q.Limit = c.query.limit
	by := cmp.Or(c.params.Get("sort_by"), "created_at")
	if by != "created_at" && by != "updated_at" {
		return q, apierr.Param("sort_by", "must be created_at or updated_at")
	}
	switch c.params.Get("direction") {
	case "asc":
		q.Order = snippet.Order(by)
	case "desc", "":
		q.Order = snippet.Order("-" + by)
	default:
		return q, apierr.Param("direction", "must be asc or desc")
	}
	return q, nil
}

// documentsFrom returns query.Limit documents after the first offset ones. It reads
// those too, which is why snipdb's own listings have cursors.
func documentsFrom(
	ctx context.Context, v View, coll *snippet.Collection, q snippet.ListQuery, offset int,
) ([]snippet.Document, error) {
	var found []snippet.Document
	for limit := q.Limit; ; {
		q.Limit = min(offset+limit-len(found), snippet.MaxPage)
		page, err := query.Documents(ctx, v, coll, q)
		if err != nil {
			return nil, err
		}
		skipped := min(offset, len(page.Documents))
		offset -= skipped
		found = append(found, page.Documents[skipped:]...)
		q.Cursor = page.NextCursor
		if q.Cursor == "" || len(found) == limit {
			return found, nil
		}
	}
}

// julepDeleted is the response for each deleted document.
type julepDeleted struct {
	ID        string    `json:"id"`
	DeletedAt wire.Time `json:"deleted_at"`
	Jobs      []string  `json:"jobs"`
}

func (c *call) julepDeleted(id string) julepDeleted {
	return julepDeleted{ID: id, DeletedAt: timeOf(c.s.opts.Now().UnixMilli()), Jobs: []string{}}
}

func deleteJulepDoc(c *call) (*reply, error) {
	_, err := c.propose(c.write.Build.DeleteDocument(c.id), nil)
	return &reply{status: http.StatusAccepted, body: c.julepDeleted(c.id)}, err
}

// deleteJulepDocs deletes all documents of an owner, or those that a filter finds.
// Julep's answer can't say that some are left, so it goes on until there are none.
func deleteJulepDocs(c *call) (*reply, error) {
	filter, more, err := c.julepDeletion()
	if err != nil {
		return nil, err
	}
	deleted := []julepDeleted{}
	for more {
		var ids []string
		ids, more, err = c.write.DeleteFound(c.ctx(), snippet.ListQuery{Owner: c.scope, Filter: filter}, c.requestHash())
		if err != nil && len(deleted) > 0 {
			return nil, &contract.OutcomeUnknownError{
				Cause:  err,
				Detail: fmt.Sprintf("%d documents are deleted, and some may be left; repeat the request", len(deleted)),
			}
		}
		if err != nil {
			return nil, err
		}
		for _, id := range ids {
			deleted = append(deleted, c.julepDeleted(id))
		}
	}
	return &reply{status: http.StatusAccepted, body: map[string][]julepDeleted{"items": deleted}}, nil
}

// julepDeletion returns the filter of a bulk deletion. Without a filter and
// without delete_all there is nothing to delete, as at Julep.
func (c *call) julepDeletion() (filter *snippet.Filter, some bool, err error) {
	var in struct {
		Filter map[string]json.RawMessage `json:"metadata_filter"`
		All    bool                       `json:"delete_all"`
	}
	if err := c.decode(&in); err != nil {
		return nil, false, err
	}
	if in.All && len(in.Filter) > 0 {
		return nil, false, apierr.Field("delete_all", "would delete what metadata_filter spares; send one of the two")
	}
	if len(in.Filter) == 0 {
		return nil, in.All, nil
	}
	raw, err := json.Marshal(in.Filter)
	if err != nil {
		return nil, false, &contract.NotAppliedError{Cause: err}
	}
	filter, err = snippet.ParseFilter("metadata_filter", raw)
	return filter, true, err
}

type julepSnippet struct {
	Index     int         `json:"index"`
	Content   string      `json:"content"`
	Embedding wire.Floats `json:"embedding,omitempty"`
}

// julepHit is Julep's DocReference. Julep 1.0 has Snippets, later releases Snippet.
type julepHit struct {
	ID    string `json:"id"`
	Title string `json:"title"`
	Owner struct {
		ID   string `json:"id"`
		Role string `json:"role"`
	} `json:"owner"`
	Metadata json.RawMessage `json:"metadata"`
	Snippet  julepSnippet    `json:"snippet"`
	Snippets []julepSnippet  `json:"snippets"`
	// Distance orders the hits: the nearest is first.
	Distance float64 `json:"distance"`
}

func searchJulepDocs(c *call) (*reply, error) {
	q, err := parseJulepSearch(c.body)
	if err != nil {
		return nil, err
	}
	result, took, err := c.search(q)
	if err != nil {
		return nil, err
	}
	if result == nil {
		result = &snippet.SearchResult{} // the first document will create the collection
	}
	hits := make([]julepHit, len(result.Hits))
	for i := range result.Hits {
		hits[i] = renderJulepHit(&result.Hits[i], q.Mode)
	}
	seconds := max(took.Seconds(), 1e-6) // the SDK wants it above 0
	return &reply{status: http.StatusOK, body: map[string]any{"docs": hits, "time": seconds}}, nil
}

// parseJulepSearch reads the body. A text without a vector searches the text only, even
// if the collection has an embedder.
func parseJulepSearch(body []byte) (*snippet.Search, error) {
	var in struct {
		Text              string          `json:"text"`
		Vector            wire.Floats     `json:"vector"`
		Limit             *int            `json:"limit"`
		Alpha             *float64        `json:"alpha"`
		Confidence        *float64        `json:"confidence"`
		MMRStrength       float64         `json:"mmr_strength"`
		MetadataFilter    json.RawMessage `json:"metadata_filter"`
		IncludeEmbeddings *bool           `json:"include_embeddings"`
		// These tune Julep's ranking and have no effect here.
		Lang             string   `json:"lang"`
		KMultiplier      int      `json:"k_multiplier"`
		TrigramThreshold *float64 `json:"trigram_similarity_threshold"`
	}
	if err := decodeJSON(body, &in); err != nil {
		return nil, err
	}
	if !(in.MMRStrength >= 0 && in.MMRStrength <= 1) {
		return nil, apierr.Field("mmr_strength", "must be 0 to 1, it is %v", in.MMRStrength)
	}
	mode := snippet.ByText
	if in.Vector != nil && in.Text == "" {
		mode = snippet.ByVector
	} else if in.Vector != nil {
		mode = snippet.Hybrid
	}
	q, err := query.NewSearch(&wire.SearchInput{
		Mode:           string(mode),
		Text:           in.Text,
		Syntax:         string(snippet.Plain),
		Vector:         in.Vector,
		GroupBy:        "document",
		Limit:          in.Limit,
		Alpha:          in.Alpha,
		MinSimilarity:  in.Confidence,
		Diversity:      in.MMRStrength,
		WithEmbeddings: in.IncludeEmbeddings == nil || *in.IncludeEmbeddings,
	})
	if err != nil {
		return nil, err
	}
	q.Filter, err = snippet.ParseFilter("metadata_filter", in.MetadataFilter)
	return q, err
}

func renderJulepHit(h *snippet.Hit, mode snippet.Mode) julepHit {
	out := julepHit{
		ID:       snippet.DocumentID(h.Document.ID),
		Title:    h.Document.Title,
		Metadata: metadataOf(h.Document.Metadata),
		Distance: 1 - h.Score,
	}
	if mode == snippet.ByText {
		out.Distance = -h.Score // the score of a text has no upper bound
	}
	out.Owner.ID = h.Document.Owner.ID
	out.Owner.Role = h.Document.Owner.Type
	out.Snippet = julepSnippet{Index: h.Index, Content: h.Content}
	out.Snippets = []julepSnippet{out.Snippet}
	out.Snippet.Embedding = h.Vector.Floats()
	return out
}

// maxJulepTexts bounds the texts of one call, as at Julep.
const maxJulepTexts = 100

// embedJulep makes vectors of texts with the collection's embedder.
func embedJulep(c *call) (*reply, error) {
	var in struct {
		Text wire.Content `json:"text"`
		// EmbedInstruction has no effect: the models here take none.
		EmbedInstruction string `json:"embed_instruction"`
	}
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	if len(in.Text) == 0 || len(in.Text) > maxJulepTexts {
		return nil, apierr.Field("text", "must be one text or 1 to %d of them, it is %d", maxJulepTexts, len(in.Text))
	}
	coll, err := c.julepEmbedder()
	if err != nil {
		return nil, err
	}
	vectors := make([][]float32, len(in.Text))
	for i, text := range in.Text {
		v, err := c.s.opts.Embedders.Query(c.ctx(), coll, text)
		if err != nil {
			return nil, &apierr.Error{Code: wire.CodeEmbedderFailed, Detail: err.Error()}
		}
		vectors[i] = v.Floats()
	}
	return &reply{status: http.StatusOK, body: map[string]any{"vectors": vectors}}, nil
}

// julepEmbedder returns the collection, or an error if it has no embedder.
func (c *call) julepEmbedder() (*snippet.Collection, error) {
	// Local state on a follower may not include an embedder that was set just now.
	view, _, err := c.s.backend.View(c.ctx(), contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return nil, err
	}
	defer view.Close()
	coll, err := view.Collection(julepCollection)
	if err != nil {
		return nil, err
	}
	if c.s.opts.Embedders == nil || coll == nil || coll.Embedder == "" {
		return nil, apierr.New(wire.CodeNoEmbedder, "",
			"collection %q has no embedder, so no vectors can be made of texts; "+
				"start the nodes with --model, or name a model under `embedders` in their configuration files, "+
				"and then PUT /v1/collections/%s {\"embedder\": \"NAME\"}", julepCollection, julepCollection)
	}
	return coll, nil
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
