package qdrant

import (
	"context"
	"encoding/json/jsontext"
	"iter"
	"slices"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/internal/qdrantname"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// point is a document of a collection of points, with the vector of its first snippet. In any other collection it is a
// snippet, and its payload has the snippet's text and the document's title and metadata.
type point struct {
	id       pointID
	document *snippet.Document
	payload  jsontext.Value
	embedded bool
	vector   snippet.Vector // nil unless it was asked for
}

// textKey is where the payload of an ordinary collection has the text. LangChain.js, and so n8n and Flowise, expect it
// at contentKey, so a request may use that name instead. A whole payload has only textKey, because a second copy would
// double its size. The payloads of a collection of points are the user's, and have no such alias.
var textKey, contentKey = step{name: "text"}, step{name: "content"}

// resolved returns the path at which a payload has the values that a request means by p. points says that the
// collection is one of points.
func (p path) resolved(points bool) path {
	if !points && len(p) == 1 && p[0] == contentKey {
		return path{textKey}
	}
	return p
}

// snippetPiece is how many snippets of a document are read at once.
const snippetPiece = 64

// reader reads the points of one collection that a request may see.
type reader struct {
	view   View
	coll   *snippet.Collection
	lookup query.Lookup
}

// open returns the reader of the request's collection.
func (r *Request) open(v View) (*reader, error) {
	coll, err := v.Collection(r.Collection)
	if err == nil && coll == nil {
		err = r.noCollection()
	}
	// Each view has its own time, or a change would be repeated for a point that has expired since the request began.
	lookup := query.Lookup{Owner: r.Scope, NowMs: r.Searcher.Now().UnixMilli()}
	return &reader{view: v, coll: coll, lookup: lookup}, err
}

// noCollection has Qdrant's words, because applications look for them.
func (r *Request) noCollection() error {
	name := qdrantname.Shown(r.Collection)
	return apierr.New(wire.CodeNotFound, "", "Not found: Collection `%s` doesn't exist!", name)
}

// read is view for a request about points.
func (r *Request) read(ctx context.Context, read func(*reader) error) error {
	return r.view(ctx, func(v View) error {
		rd, err := r.open(v)
		if err != nil {
			return err
		}
		if r.lacksOwner(rd.coll) {
			return apierr.New(wire.CodeForbidden, "",
				"the ids of collection %q are per owner, so its points need a token for one owner", r.Collection)
		}
		return read(rd)
	})
}

// lacksOwner reports whether the request can't use a collection's points, because their ids are per owner.
func (r *Request) lacksOwner(coll *snippet.Collection) bool {
	return coll.IDsPerOwner && r.Scope.IsZero()
}

// newPoint returns the point of a snippet.
func (r *reader) newPoint(d *snippet.Document, s *snippet.Snippet) *point {
	p := &point{
		id: pointID{d.Key().ID(), s.Index}, document: d, payload: jsontext.Value(jsonbody.Metadata(d.Metadata)),
		embedded: s.Embedded, vector: s.Vector,
	}
	if !r.coll.Points {
		b := jsonbody.AppendText([]byte(`{"text":`), s.Content)
		b = jsonbody.AppendText(append(b, `,"title":`...), d.Title)
		b = jsonbody.AppendText(append(b, `,"document_id":`...), p.id.document)
		p.payload = append(append(append(b, `,"metadata":`...), snippet.WithoutOrigin(p.payload)...), '}')
	}
	return p
}

// selected yields the selected points from an id on, in the order of their ids, without their vectors. The zero id is
// the beginning. expected is how many the caller will probably take. An error is the last value.
// The points are charged only while they are yielded, so the caller must not keep them.
func (r *reader) selected(ctx context.Context, s selection, from pointID, expected int) iter.Seq2[*point, error] {
	return func(yield func(*point, error) bool) {
		rows := budget.RowsOf(ctx)
		defer rows.Rewind(rows.Used())
		for d, err := range r.documents(ctx, s, from.document, expected) {
			if err != nil {
				yield(nil, err)
				return
			}
			index := 0
			end := r.pointsIn(d)
			if d.Key().ID() == from.document {
				index = from.index
			}
			for ; index < end; index += snippetPiece {
				used := rows.Used()
				piece, err := r.points(ctx, d, index, min(snippetPiece, end-index))
				if err != nil {
					yield(nil, err)
					return
				}
				for _, p := range piece {
					if err := ctx.Err(); err != nil { // a long filter is slow
						yield(nil, err)
						return
					}
					if s.holds(p) && !yield(p, nil) {
						return
					}
				}
				rows.Rewind(used)
			}
		}
	}
}

// pointsIn returns the number of a document's points.
func (r *reader) pointsIn(d *snippet.Document) int {
	if r.coll.Points {
		return 1
	}
	return d.SnippetCount
}

// points returns n points of a document, without their vectors.
func (r *reader) points(ctx context.Context, d *snippet.Document, from, n int) (all []*point, err error) {
	if r.coll.Points && d.SnippetCount <= 1 { // the document says all that is needed
		return []*point{r.newPoint(d, &snippet.Snippet{Embedded: d.EmbeddedCount > 0})}, nil
	}
	snippets, err := query.Snippets(ctx, r.view, r.coll.ID, d, from, n, false)
	for i := range snippets {
		all = append(all, r.newPoint(d, &snippets[i]))
	}
	return all, err
}

// loadVector sets the vector of a point that has one.
func (r *reader) loadVector(ctx context.Context, p *point) error {
	if !p.embedded || p.vector != nil {
		return nil
	}
	found, err := query.Snippets(ctx, r.view, r.coll.ID, p.document, p.id.index, 1, true)
	if len(found) > 0 {
		p.vector = found[0].Vector
	}
	return err
}

// documents yields the documents that may have selected points, from an id on.
func (r *reader) documents(
	ctx context.Context, s selection, from string, expected int,
) iter.Seq2[*snippet.Document, error] {
	if s.documents != nil {
		first, _ := slices.BinarySearch(s.documents, from)
		return r.named(ctx, s.documents[first:])
	}
	return func(yield func(*snippet.Document, error) bool) {
		q := snippet.ListQuery{
			Owner: r.lookup.Owner, Filter: s.filter, NowMs: r.lookup.NowMs, Order: snippet.ByID,
			Limit: min(expected, snippet.MaxPage),
		}
		if from != "" { // a listing begins after a key, not at it
			q.After = string(r.lookup.Key(r.coll, from))
			for d, err := range r.named(ctx, []string{from}) {
				if !yield(d, err) || err != nil {
					return
				}
			}
		}
		rows := budget.RowsOf(ctx)
		used := rows.Used()
		for {
			rows.Rewind(used)
			page, err := query.Documents(ctx, r.view, r.coll, q)
			if err != nil {
				yield(nil, err)
				return
			}
			for i := range page.Documents {
				if !yield(&page.Documents[i], nil) {
					return
				}
			}
			if page.NextCursor == "" {
				return
			}
			q.After = ""
			q.Cursor = page.NextCursor
			// The caller needs more documents than it expected, so the pages grow.
			q.Limit = min(4*q.Limit, snippet.MaxPage)
		}
	}
}

// named yields the documents with these ids, in that order, without the missing ones.
func (r *reader) named(ctx context.Context, ids []string) iter.Seq2[*snippet.Document, error] {
	return func(yield func(*snippet.Document, error) bool) {
		rows := budget.RowsOf(ctx)
		used := rows.Used()
		for some := range slices.Chunk(ids, snippet.MaxPage) {
			rows.Rewind(used)
			keys := make([]snippet.Key, len(some))
			for i, id := range some {
				keys[i] = r.lookup.Key(r.coll, id)
			}
			if err := query.Gather(ctx, r.view, keys); err != nil {
				yield(nil, err)
				return
			}
			for _, key := range keys {
				d, err := query.Document(r.view, r.coll.ID, key)
				if err != nil {
					yield(nil, err)
					return
				}
				if !r.lookup.Missing(d) && !yield(d, nil) {
					return
				}
			}
		}
	}
}

// eachByID calls use for the points with these ids, in that order, without the missing ones. It holds only one point at
// a time, so use must not keep it. The caller bounds the number of ids.
func (r *reader) eachByID(ctx context.Context, ids []pointID, use func(*point) error) error {
	var keys []snippet.Key
	for _, id := range ids {
		if key := r.lookup.Key(r.coll, id.document); !slices.Contains(keys, key) {
			keys = append(keys, key)
		}
	}
	if err := query.Gather(ctx, r.view, keys); err != nil {
		return err
	}
	rows := budget.RowsOf(ctx)
	used := rows.Used()
	for _, id := range ids {
		rows.Rewind(used)
		d, err := query.Document(r.view, r.coll.ID, r.lookup.Key(r.coll, id.document))
		if err != nil {
			return err
		}
		if r.lookup.Missing(d) || id.index >= r.pointsIn(d) {
			continue
		}
		if err := budget.ChargeRows(ctx, d.MemoryBytes()); err != nil {
			return err
		}
		one, err := r.points(ctx, d, id.index, 1)
		if err != nil {
			return err
		}
		for _, p := range one {
			if err := use(p); err != nil {
				return err
			}
		}
	}
	return nil
}

// byID returns the points with these ids. The caller bounds their number.
func (r *reader) byID(ctx context.Context, ids []pointID) (map[pointID]*point, error) {
	return budget.Read(ctx, func(ctx context.Context) (map[pointID]*point, error) { return r.readByID(ctx, ids) })
}

func (r *reader) readByID(ctx context.Context, ids []pointID) (map[pointID]*point, error) {
	meter := snippet.MeterOf(ctx)
	var names []string
	indexes := map[string][]int{}
	for _, id := range ids {
		if indexes[id.document] == nil {
			names = append(names, id.document)
		}
		indexes[id.document] = append(indexes[id.document], id.index)
	}
	found := make(map[pointID]*point, len(ids))
	for d, err := range r.named(ctx, names) {
		if err != nil {
			return nil, err
		}
		for _, index := range indexes[d.Key().ID()] {
			if index >= r.pointsIn(d) {
				continue
			}
			if err := meter.Charge(ctx, d.MemoryBytes()); err != nil { // each point's payload has the metadata
				return nil, err
			}
			one, err := r.points(ctx, d, index, 1)
			if err != nil {
				return nil, err
			}
			for _, p := range one {
				found[p.id] = p
			}
		}
	}
	return found, nil
}
