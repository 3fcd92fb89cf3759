package query

import (
	"cmp"
	"context"
	"strings"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A long document is represented by its beginning, so that a search by example costs about as much as any other.
const (
	exampleSnippets  = 100
	exampleTextBytes = 2_000
)

// searchLike turns q into a search for what the request's example has: the mean of its vectors, its words, or both.
func (s *Searcher) searchLike(ctx context.Context, r Request, q *snippet.Search) error {
	if q.Text != "" || len(q.Vector) > 0 {
		return apierr.Field("like", "takes the place of text and vector: send it without them")
	}
	rows := budget.RowsOf(ctx)
	defer rows.Rewind(rows.Used())
	v, err := Open(ctx, s.Backend, r.Consistency)
	if err != nil {
		return err
	}
	defer v.Close()
	coll, err := OpenCollection(v, r.Collection)
	if err != nil {
		return err
	}
	doc, err := findExample(v, coll, r, q)
	if err != nil {
		return err
	}
	from := 0
	limit := exampleSnippets
	if index := r.Like.Index; index != nil {
		if *index < 0 || *index >= doc.SnippetCount {
			return apierr.New(wire.CodeNotFound, "like.index", "document %s has no snippet %d; it has %d snippets",
				doc.Key(), *index, doc.SnippetCount)
		}
		from = *index
		limit = 1
	}
	byVector := q.Mode != snippet.ByText && !hasOldVectors(coll)
	snippets, err := Snippets(ctx, v, coll.ID, doc, from, limit, byVector)
	if err != nil {
		return err
	}
	q.Without = doc.Key()
	q.Vector = meanVector(snippets)
	if q.Vector != nil && q.Mode != snippet.Hybrid {
		return nil
	}
	// These words are no question, so they have no operators, no typos and no speakers to prefer.
	q.Text = beginningOf(snippets)
	q.Syntax = snippet.Plain
	q.Typos = false
	q.Understand = false
	if q.Text == "" {
		return apierr.Field("like", "names the document %s, which has no text to search for", doc.Key())
	}
	return nil
}

// findExample returns the document that the request names as its example. Hits and explanations reveal that document's
// words, so it must be one that the search could find, unless the request names its owner.
func findExample(v View, coll *snippet.Collection, r Request, q *snippet.Search) (*snippet.Document, error) {
	if err := snippet.ValidateID("like.id", r.Like.ID); err != nil {
		return nil, err
	}
	owner := r.Scope
	var among []snippet.Owner
	switch named := r.Like.Owner; {
	case named != nil:
		owner = snippet.Owner{Type: named.Type, ID: named.ID}
		if owner.IsZero() {
			return nil, apierr.Field("like.owner", "needs a type and an id")
		}
		if err := cmp.Or(snippet.ValidateOwner("like.owner", owner), apierr.AllowOwner(r.Scope, owner)); err != nil {
			return nil, err
		}
	case owner.IsZero() && coll.IDsPerOwner && len(q.Owners) == 1:
		owner = q.Owners[0]
	case owner.IsZero():
		among = q.Owners
	}
	return Lookup{Owner: owner, Among: among, NowMs: q.NowMs, IsExample: true}.Document(v, coll, r.Like.ID)
}

// meanVector returns the mean of the vectors that the snippets have. It returns nil if they have none, or cancel out.
func meanVector(snippets []snippet.Snippet) snippet.Vector {
	var mean []float32
	var count float64
	for _, s := range snippets {
		if len(s.Vector) == 0 {
			continue
		}
		if mean == nil {
			mean = make([]float32, s.Vector.Dimension())
		}
		count++
		for i, sofar := range mean { // a running mean, because a sum may overflow
			mean[i] = float32(float64(sofar) + (float64(s.Vector.At(i))-float64(sofar))/count)
		}
	}
	if v := snippet.VectorOf(mean); v.Validate() == nil {
		return v
	}
	return nil
}

// beginningOf returns the first exampleTextBytes of the snippets' texts.
func beginningOf(snippets []snippet.Snippet) string {
	var b strings.Builder
	for i := 0; i < len(snippets) && b.Len() < exampleTextBytes; i++ {
		content := snippets[i].Content
		b.WriteString(content[:min(len(content), exampleTextBytes-b.Len())] + "\n")
	}
	return strings.TrimSpace(strings.ToValidUTF8(b.String(), "")) // the cut may be inside a character
}
