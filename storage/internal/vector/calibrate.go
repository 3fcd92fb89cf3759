package vector

import (
	"context"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// A search ends when candidates have become rare. That overlooks neighbours that are spread thinly over all lists, as
// they are if the data has many more topics than the index has lists. No single search can notice those. So a new index
// is calibrated: some of its own vectors are searched for, and each search then goes on through the remaining lists, to
// see where the neighbours are that it would have missed.
const (
	calibrationQueries = 300
	calibrationHits    = 10
	// maxMissed is the share of the hits that the calibration may miss. It is below 1 %, because it is measured with
	// few queries, and real queries differ from the indexed vectors. Filtered searches get a wider margin, because the
	// calibration has no filter. The last few misses are by far the most expensive to find.
	maxMissed, maxMissedFiltered = 0.004, 0.002
)

// calibrate sets the least shares in the codebook of a new index, whose view has so many vectors.
func (x *Index) calibrate(ctx context.Context, v *View, vectors int, stored StoredVectors) error {
	random := rand.New(rand.NewPCG(1, 2))
	var missed []int
	tried, declined := 0, 0
	// If most searches decline to use the index, it isn't worth the time that they take.
	for draw := 0; draw < 100*calibrationQueries && tried < calibrationQueries && declined < 10+tried/2; draw++ {
		row := Row(random.Uint32N(uint32(max(v.end, 1))))
		if row >= v.end {
			continue
		}
		c, i := v.at(row)
		if i >= c.Len() || !v.sees(row) { // a small chunk leaves a gap in the row numbers
			continue
		}
		query, err := stored(c.states[i].owner, c.numbers[i])
		if err != nil {
			return err
		}
		if padded(query.Dimension()) != x.dim { // it was deleted since
			continue
		}
		s := &Search{Query: NewQuery(snippet.Cosine, query), Scopes: []Scope{{View: *v, Rows: vectors, Index: x}},
			MinBound: math.Inf(-1)}
		depths, ok, err := s.missedHits(ctx, row)
		if err != nil {
			return err
		}
		if tried++; !ok {
			declined++
		}
		missed = append(missed, depths...)
	}
	slices.Sort(missed)
	share := func(mayMiss float64) float64 {
		allowed := int(mayMiss * calibrationHits * float64(tried))
		if len(missed) <= allowed {
			return 0
		}
		return float64(missed[len(missed)-1-allowed]) / float64(vectors)
	}
	x.minShare, x.minShareFiltered = share(maxMissed), share(maxMissedFiltered)
	return nil
}

// missedHits searches for the neighbours of a row. For each one that the search misses, it returns how many entries it
// would have had to scan. ok is that of Approximate.
func (s *Search) missedHits(ctx context.Context, self Row) (depths []int, ok bool, err error) {
	p := probers.Get().(*prober)
	defer p.release()
	p.begin(s, calibrationHits, Thorough)
	p.mark(self, markSeen|markRescored) // so it is no hit
	if ok, err = p.run(ctx, p.scope.Rows); !ok || err != nil {
		return nil, false, err
	}
	foundAt := map[uint64]int{}
	for _, m := range p.sc.nearest.matches {
		foundAt[m.Number] = 0
	}
	for p.refineLists(p.probed, len(p.order)); p.probed < len(p.order); p.probed++ {
		p.candidates = p.candidates[:0]
		if p.scanList(p.probed); len(p.candidates) == 0 {
			continue
		}
		for i := range p.candidates {
			p.rescore(&p.candidates[i])
		}
		if err := p.sc.finish(ctx); err != nil {
			return nil, false, err
		}
		for _, m := range p.sc.nearest.matches {
			if _, known := foundAt[m.Number]; !known {
				foundAt[m.Number] = p.scanned
			}
		}
	}
	for _, m := range p.sc.nearest.matches {
		if depth := foundAt[m.Number]; depth > 0 {
			depths = append(depths, depth)
		}
	}
	return depths, true, nil
}
