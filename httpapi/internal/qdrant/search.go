package qdrant

import (
	"cmp"
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"math"
	"slices"
	"strconv"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// maxSearches bounds the searches of one request.
const maxSearches = 1_000

// searchTuning are the members of params that only tune Qdrant's index. They are accepted and ignored.
var searchTuning = []string{"hnsw_ef", "quantization", "indexed_only", "acorn"}

// searchInput is the body of a query, which has Query and Using, or of a search, its older form, which has Vector.
type searchInput struct {
	Query  queryInput `json:"query"`
	Using  string     `json:"using"`
	Vector queryInput `json:"vector"`

	Filter    *filter  `json:"filter"`
	Limit     *uint64  `json:"limit"`
	Top       *uint64  `json:"top"` // another name of limit
	Offset    uint64   `json:"offset"`
	Threshold *float32 `json:"score_threshold"`
	// WithPrefetchScores is accepted if it is false, which some clients send with every query.
	WithPrefetchScores bool `json:"with_prefetch_scores"`
	Params             struct {
		Exact bool   `json:"exact"`
		Rest  others `json:",embed"`
	} `json:"params"`
	withParts
	Rest others `json:",embed"`
}

// queryInput is a vector, or an object that has one.
type queryInput struct {
	given  bool
	vector wire.Floats
	name   string
	mmr    *mmr
	// unserved is the error of any other kind of query.
	unserved error
}

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (q *queryInput) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	kind := d.PeekKind()
	q.given = kind != 'n'
	if kind != '{' {
		raw, err := d.ReadValue()
		if err != nil {
			return err
		}
		if kind == '[' || kind == 'n' {
			return parseDense(raw, &q.vector)
		}
		q.unserved = unserved("query", "queries by the id of a point")
		return nil
	}
	var in struct {
		Nearest queryInput `json:"nearest"`
		MMR     *mmr       `json:"mmr"`
		Name    string     `json:"name"`
		Vector  queryInput `json:"vector"`
		Rest    others     `json:",embed"`
	}
	err := json.UnmarshalDecode(d, &in)
	q.name = in.Name
	q.mmr = in.MMR
	// A query has {"nearest": …}, and the older search {"name": …, "vector": …}.
	q.vector = in.Nearest.vector
	if q.vector == nil {
		q.vector = in.Vector.vector
	}
	q.unserved = cmp.Or(in.Rest.refuse("query."), in.Nearest.unserved, in.Vector.unserved)
	return err
}

// Query finds the points that are nearest to a vector.
func (r *Request) Query(ctx context.Context) error { return r.searchOne(ctx, true) }

// Search is the older form of Query, whose result is a bare list.
func (r *Request) Search(ctx context.Context) error { return r.searchOne(ctx, false) }

func (r *Request) searchOne(ctx context.Context, isQuery bool) error {
	var in searchInput
	if err := r.decode(ctx, &in, &in.Rest); err != nil {
		return err
	}
	return r.read(ctx, func(rd *reader) error { return r.writeSearch(ctx, rd, &in, isQuery) })
}

// QueryBatch is Query for several vectors.
func (r *Request) QueryBatch(ctx context.Context) error { return r.searchBatch(ctx, true) }

// SearchBatch is Search for several vectors.
func (r *Request) SearchBatch(ctx context.Context) error { return r.searchBatch(ctx, false) }

func (r *Request) searchBatch(ctx context.Context, isQuery bool) error {
	var in struct {
		Searches []searchInput `json:"searches"`
		Rest     others        `json:",embed"`
	}
	if err := r.decode(ctx, &in, &in.Rest); err != nil {
		return err
	}
	if len(in.Searches) > maxSearches {
		return apierr.Field("searches", "may have at most %d entries, it has %d", maxSearches, len(in.Searches))
	}
	return r.read(ctx, func(rd *reader) error {
		account := budget.Of(ctx)
		used := account.Used()
		// All are checked before the response begins. They are parsed twice, so that only one is in memory.
		for i := range in.Searches {
			account.Rewind(used)
			if _, err := in.Searches[i].parse(ctx, rd.coll, isQuery); err != nil {
				return err
			}
		}
		r.text("[")
		for i := range in.Searches {
			account.Rewind(used)
			if i > 0 {
				r.text(",")
			}
			if err := r.writeSearch(ctx, rd, &in.Searches[i], isQuery); err != nil {
				return err
			}
		}
		r.text("]")
		return nil
	})
}

// search is a checked search.
type search struct {
	selection
	// vector is nil for a query that only filters.
	vector        snippet.Vector
	limit, offset int
	// above is the similarity that a hit must exceed.
	above float32
	exact bool
	mmr   *mmr
	with  parts
}

// parse checks the body of a query, or else that of a search.
func (in *searchInput) parse(ctx context.Context, coll *snippet.Collection, isQuery bool) (*search, error) {
	field := "query"
	q := &in.Query
	name := in.Using
	if !isQuery {
		field = "vector"
		q = &in.Vector
		name = in.Vector.name
	}
	if err := in.refuseUnserved(q); err != nil {
		return nil, err
	}
	// A query without a vector only filters. One that has its vector in the field of the older form is a mistake.
	onlyFilters := isQuery && !q.given && !in.Vector.given
	switch {
	case q.vector == nil && !onlyFilters:
		return nil, apierr.Field(field, "needs a vector")
	case q.vector != nil && !hasVector(coll, name):
		return nil, noVector("using", name, coll)
	}
	s := &search{offset: capped(in.Offset), above: float32(math.Inf(-1)), exact: in.Params.Exact, mmr: q.mmr}
	if in.Threshold != nil {
		s.above = scoreOf(coll.Metric, *in.Threshold)
	}
	if q.vector != nil {
		if err := checkDimension(field, q.vector, coll); err != nil {
			return nil, err
		}
		s.vector = snippet.VectorOf(q.vector)
	}
	var err error
	if s.limit, err = limitOf("limit", cmp.Or(in.Limit, in.Top)); err != nil {
		return nil, err
	}
	if s.with, err = in.withParts.parse(ctx, coll, false); err != nil {
		return nil, err
	}
	s.selection, err = in.Filter.selection(ctx, coll.Points)
	return s, err
}

// refuseUnserved returns an error for the first feature or value of the body that isn't served. q is its query.
func (in *searchInput) refuseUnserved(q *queryInput) error {
	if err := in.Rest.refuse(""); err != nil {
		return err
	}
	if in.WithPrefetchScores {
		return unserved("with_prefetch_scores", features["prefetch"])
	}
	if q.unserved != nil {
		return q.unserved
	}
	if err := q.mmr.validate(); err != nil {
		return err
	}
	return in.Params.Rest.refuse("params.", searchTuning...)
}

// scoreOf converts between snipdb's similarity and Qdrant's score, which for Euclid is the distance.
func scoreOf(metric snippet.Metric, x float32) float32 {
	if metric == snippet.Euclidean {
		return 0 - x // not -x, which would be -0 for 0
	}
	return x
}

func (r *Request) writeSearch(ctx context.Context, rd *reader, in *searchInput, isQuery bool) error {
	s, err := in.parse(ctx, rd.coll, isQuery)
	if err != nil {
		return err
	}
	rows := budget.RowsOf(ctx)
	defer rows.Rewind(rows.Used())
	hits, err := r.rank(ctx, rd, s)
	if err != nil {
		return err
	}
	hits = hits[min(s.offset, len(hits)):]
	largeBytes := 0
	for _, h := range hits {
		largeBytes += h.largeBytes
	}
	if err := snippet.CheckLargeHitBytes(largeBytes); err != nil {
		return err
	}
	if isQuery {
		r.text(`{"points":`)
		defer r.text("}")
	}
	return r.writePoints(ctx, rd, s.with, func(write func(*point, []byte) error) error {
		var more []byte
		for some := range slices.Chunk(hits, pointsAtOnce) {
			used := rows.Used()
			loaded, err := rd.load(ctx, some)
			if err != nil {
				return err
			}
			for _, h := range loaded {
				more = strconv.AppendUint(append(more[:0], `,"version":`...), h.point.document.Revision, 10)
				score := scoreOf(rd.coll.Metric, h.similarity)
				more = strconv.AppendFloat(append(more, `,"score":`...), float64(score), 'g', -1, 32)
				if err := write(h.point, more); err != nil {
					return err
				}
			}
			clear(some) // a long result isn't kept in memory
			rows.Rewind(used)
		}
		return nil
	})
}

// parseDense parses a dense vector. It is nil for null.
func parseDense(raw jsontext.Value, into *wire.Floats) error {
	if raw.Kind() == '[' && raw[1:].Kind() == '[' {
		return errors.New("snipdb doesn't serve multivectors")
	}
	return into.UnmarshalJSON(raw)
}

// checkDimension has Qdrant's words, because applications look for them.
func checkDimension(field string, v wire.Floats, coll *snippet.Collection) error {
	if len(v) == coll.Dimension || coll.Changing() && len(v) == coll.Next.Dimension {
		return nil
	}
	if coll.Dimension == 0 { // a collection of snipdb's own that has no vector yet
		return nil
	}
	return apierr.New(wire.CodeDimensionMismatch, field,
		"Wrong input: Vector dimension error: expected dim: %d, got %d, in %s", coll.Dimension, len(v), field)
}
