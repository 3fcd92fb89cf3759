package rank

import (
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Source has the snippets that a search ranks.
type Source interface {
	// Match returns the best want hits by text. If there are fewer, it returns all of them, and all is true. near are the
	// hits by vector, whose text scores the fusion needs as well.
	Match(want int, near []Scored) (best []Scored, all bool, err error)
	// Near returns the best want hits by vector, in the same way.
	Near(want int) (best []Scored, all bool, err error)
	// TextScore and Similarity return the scores of a hit, or false if it has none.
	TextScore(number uint64) (float64, bool)
	Similarity(number uint64) (float64, bool)
	Facts() Facts
	// First returns the first want hits of a sorted list, with ties broken by document id and index.
	First(hits []Scored, want int) ([]Scored, error)
	// Document returns the id of a hit's document.
	Document(hit Scored) (string, error)
	// Vector returns the vector of a hit, or nil.
	Vector(hit Scored) (snippet.Vector, error)
}

// Facts are the statistics of a search that TrustText and TrustVector need besides the scores.
type Facts struct {
	// Snippets are searched, and Embedded of them have a vector.
	Snippets, Embedded int64
	// Highest is the upper bound of BM25 for the query. Perfect is the score of a vector that equals the query's.
	Highest, Perfect float64
}

// fusedDepth is how many hits of each side a hybrid search joins at first.
const fusedDepth = 100

// diverseBlock is how many hits at a time are reordered for diversity.
const diverseBlock = 100

// Ranking ranks the hits of one search.
type Ranking struct {
	Source
	Search *snippet.Search
	Metric snippet.Metric
}

// Best returns at least the first want hits, or all if there are fewer.
//
// Invariant: the order of hits doesn't depend on want, here and in everything that Best calls. That is why pages neither
// repeat nor skip a hit.
func (r *Ranking) Best(want int) ([]Scored, error) {
	if r.Search.Diversity > 0 {
		want = (want + diverseBlock - 1) / diverseBlock * diverseBlock
	}
	for depth := want; ; depth *= 4 {
		hits, all, err := r.find(depth)
		if err != nil {
			return nil, err
		}
		if r.Search.OneADocument {
			if hits, err = r.oneADocument(hits); err != nil {
				return nil, err
			}
		}
		if len(hits) < want && !all {
			continue // many hits were of the same documents
		}
		if r.Search.Diversity > 0 {
			return r.diversify(hits[:min(len(hits), want)])
		}
		return hits, nil
	}
}

// find returns at least the best want hits, or all if there are fewer; then all is true.
func (r *Ranking) find(want int) (hits []Scored, all bool, err error) {
	switch r.Search.Mode {
	case snippet.ByText:
		return r.Match(want, nil)
	case snippet.ByVector:
		return r.Near(want)
	default:
		return r.hybrid(want)
	}
}

// hybrid fuses the best fusedDepth hits of each side. Fused scores depend on the length of the two lists, so that length
// must not depend on want. If more hits are wanted, lists of ten times the length are fused, and their new hits follow,
// and so on. The scores of one round are 0 to 1, and each round lowers them by one more, which keeps the result sorted.
func (r *Ranking) hybrid(want int) (hits []Scored, all bool, err error) {
	seen := map[uint64]bool{}
	lower := 0.0
	for depth := fusedDepth; ; depth *= 10 {
		fused, all, err := r.fused(depth)
		if err != nil {
			return nil, false, err
		}
		for _, hit := range fused {
			if !seen[hit.Number] {
				seen[hit.Number] = true
				hit.Score -= lower
				hits = append(hits, hit)
			}
		}
		if all || len(hits) >= want {
			all = all && len(hits) <= want
			hits, err = r.First(hits, want)
			return hits, all, err
		}
		lower++
	}
}

// fused fuses the best depth hits of each side.
func (r *Ranking) fused(depth int) (hits []Scored, all bool, err error) {
	near, allNear, err := r.Near(depth)
	if err != nil {
		return nil, false, err
	}
	match, allMatch, err := r.Match(depth, near)
	if err != nil {
		return nil, false, err
	}
	facts := r.Facts()
	byText, byVector := Side{Best: match, Score: r.TextScore}, Side{Best: near, Score: r.Similarity}
	if len(match) > 0 {
		if !allMatch { // else the other snippets have none of the words
			byText.Floor = match[len(match)-1].Score
		}
		byText.Trust = TrustText(match[0].Score-byText.Floor, facts.Highest, uint64(facts.Snippets))
	}
	if len(near) > 0 {
		byVector.Floor = near[len(near)-1].Score
		// When only some snippets have a vector, their shares are larger than they would be among all. Compensate.
		byVector.Trust = TrustVector(near[0].Score, byVector.Floor, facts.Perfect) *
			float64(facts.Embedded) / float64(facts.Snippets)
	}
	return Fuse(r.Search.Fusion, byText, byVector, *r.Search.Alpha), allNear && allMatch, nil
}

// oneADocument keeps the first hit of each document.
func (r *Ranking) oneADocument(hits []Scored) ([]Scored, error) {
	seen := map[string]bool{}
	var kept []Scored
	for _, hit := range hits {
		id, err := r.Document(hit)
		if err != nil {
			return nil, err
		}
		if !seen[id] {
			seen[id] = true
			kept = append(kept, hit)
		}
	}
	return kept, nil
}

// diversify reorders each block of hits so that neighbours aren't too much alike.
func (r *Ranking) diversify(hits []Scored) ([]Scored, error) {
	var all []Scored
	for block := range slices.Chunk(hits, diverseBlock) {
		vectors := make([]snippet.Vector, len(block))
		for i, hit := range block {
			var err error
			if vectors[i], err = r.Vector(hit); err != nil {
				return nil, err
			}
		}
		relevance := func(hit Scored) float64 { return hit.Score }
		if r.Search.Mode != snippet.ByVector || r.Metric != snippet.Cosine {
			relevance = Relative(block)
		}
		all = append(all, Diversify(block, vectors, relevance, r.Search.Diversity)...)
	}
	return all, nil
}
