package workload

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// searchWait is for the searches of one node at the end.
const searchWait = 15 * time.Second

// search finds all snippets of a register by a word that each of them has. It is
// a read of the register through the indexes, and must show the same.
func (w *worker) search() {
	o := w.begin(KindSearch, w.key())
	in := wire.SearchInput{Text: everywhere, Owners: &wire.Only[wire.Owner]{{Type: ownerRegister, ID: o.Key}}}
	if w.rng.IntN(2) == 0 {
		in.Vector = vectorOf(o.Key)
		in.WithEmbeddings = true
	}
	w.look(o, func(ctx context.Context, opts []client.ReadOption) (*Seen, client.Meta, error) {
		r, meta, err := w.session.Search(ctx, Registers, in, opts...)
		if err != nil {
			return nil, meta, err
		}
		// A search with local consistency may see a document in both shards while the document moves. The search
		// returns the document once, but BM25's statistics count both copies.
		mayCountTwice := w.load.o.Shards && o.Level == client.LevelLocal
		return seeHits(in, r.Hits, o.Key, mayCountTwice), meta, nil
	})
}

// seeHits rebuilds the document from the hits, and notes what is wrong. The model
// is missing: hits do not show it.
func seeHits(in wire.SearchInput, hits []wire.Hit, id string, mayCountTwice bool) *Seen {
	if len(hits) == 0 {
		return nil
	}
	first := hits[0]
	d := &wire.Document{
		Collection:   Registers,
		ID:           first.ID,
		Owner:        first.Owner,
		Title:        first.Title,
		Metadata:     first.Metadata,
		Revision:     first.Revision,
		SnippetCount: len(hits),
	}
	damage := checkScores(in, hits, mayCountTwice)
	for _, hit := range hits {
		if hit.ID != first.ID || hit.Revision != first.Revision || hit.Title != first.Title {
			damage = fmt.Sprintf("a hit is of %s at %d, another of %s at %d",
				first.ID, first.Revision, hit.ID, hit.Revision)
		}
		d.Snippets = append(d.Snippets, wire.Snippet{Index: hit.Index, Content: hit.Content})
	}
	slices.SortFunc(d.Snippets, func(a, b wire.Snippet) int { return cmp.Compare(a.Index, b.Index) })
	s := see(d, Registers, id)
	s.Found = true
	if s.Damage == "" {
		s.Damage = damage
	}
	return s
}

// checkScores compares the scores with the BM25 formula. The hits are all
// snippets of the owner, and each has the word once.
func checkScores(in wire.SearchInput, hits []wire.Hit, mayCountTwice bool) string {
	isSeparator := func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsNumber(r) }
	words := func(hit wire.Hit) float64 { return float64(len(strings.FieldsFunc(hit.Content, isSeparator))) }
	n := float64(len(hits))
	total := 0.0
	for _, hit := range hits {
		total += words(hit)
	}
	for i, hit := range hits {
		want := math.Log(1+0.5/(n+0.5)) * 2.2 / (1 + 1.2*(0.25+0.75*words(hit)*n/total))
		if hit.TextScore == nil || !mayCountTwice && math.Abs(*hit.TextScore-want) > 1e-9 {
			return fmt.Sprintf("snippet %d has the text score %v, the formula says %v", hit.Index, value(hit.TextScore), want)
		}
		if i > 0 && (hit.Score > hits[i-1].Score || hit.Score == hits[i-1].Score && hit.Index < hits[i-1].Index) {
			return fmt.Sprintf("snippet %d with %v comes after snippet %d with %v",
				hit.Index, hit.Score, hits[i-1].Index, hits[i-1].Score)
		}
		if in.Vector == nil {
			continue
		}
		if (hit.Similarity == nil) != (len(hit.Vector) == 0) {
			return fmt.Sprintf("snippet %d has a vector of %d numbers and the similarity %v",
				hit.Index, len(hit.Vector), value(hit.Similarity))
		}
		product := 0.0
		for j, x := range hit.Vector {
			product += float64(x) * float64(in.Vector[j])
		}
		if hit.Similarity != nil && math.Abs(*hit.Similarity-product) > 1e-5 {
			return fmt.Sprintf("snippet %d has the similarity %v, its vector gives %v", hit.Index, *hit.Similarity, product)
		}
	}
	return ""
}

func value(p *float64) any {
	if p == nil {
		return "none"
	}
	return *p
}

// searches records what a node finds in a whole collection, to be compared like
// documents.
func (s *NodeState) searches(ctx context.Context, c *client.Client, coll string, opts []client.ReadOption) error {
	limit := 50
	// The client retries what fails, and a damaged index fails every time.
	ctx, cancel := context.WithTimeout(ctx, searchWait)
	defer cancel()
	for _, mode := range []string{"text", "vector", "hybrid"} {
		in := wire.SearchInput{Text: everywhere, Vector: vectorOf(mode), Mode: mode, Limit: &limit}
		r, _, err := c.Search(ctx, coll, in, opts...)
		if err != nil {
			return fmt.Errorf("search %s by %s: %w", coll, mode, err)
		}
		s.Facts["what a search finds: "+coll+" by "+mode] = asJSON(r.Hits)
	}
	return nil
}
