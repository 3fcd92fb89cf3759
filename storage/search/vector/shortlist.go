package vector

import (
	"cmp"
	"context"
	"slices"
)

// An index of the kind FlatOnly is for sets whose rows are mostly on disk, where rescoring a candidate costs a read.
// So a search of such an index first scans all codes for a shortlist, without rescoring anything. It then rescores the
// shortlist from the best candidate down, until no further candidate can reach the k-th best score.
const (
	// The shortlist has at least shortlistBase candidates, and shortlistPerHit more for each wanted hit.
	shortlistBase   = 8192
	shortlistPerHit = 32
	// shortlistConfidence narrows the confidence interval by scaling Effort.deviations. That saves reads, because the
	// outer part of the interval contributes most of the candidates but hardly any hits.
	shortlistConfidence = 0.75
	// shortlistReads is the number of rows that are read from the disk at the same time.
	shortlistReads = 32
)

// searchShortlist finds the nearest vectors in an index of the kind FlatOnly.
func (p *prober) searchShortlist(ctx context.Context) error {
	p.effort.deviations *= shortlistConfidence
	length := shortlistBase + shortlistPerHit*p.sc.nearest.depth
	byUpper := func(a, b candidate) int { return cmp.Compare(b.upper, a.upper) }
	floor := p.estimateOf(p.floor())
	err := p.scanCodes(func(int) (float32, error) {
		if len(p.candidates) >= 2*length {
			selectBest(p.candidates, length)
			p.candidates = p.candidates[:length]
			floor = slices.MaxFunc(p.candidates, byUpper).upper // the lowest upper bound on the shortlist
		}
		return floor, ctx.Err()
	})
	if err != nil {
		return err
	}
	slices.SortFunc(p.candidates, byUpper)
	for batch := range slices.Chunk(p.candidates, shortlistReads) {
		if batch[0].upper < p.estimateOf(p.floor()) {
			break
		}
		for _, found := range batch {
			c, i := p.scope.at(found.row)
			c.prefetch(i, i+1)
		}
		for _, found := range batch {
			p.rescore(found.row)
		}
		if err := p.sc.finish(ctx); err != nil {
			return err
		}
	}
	return p.sc.finish(ctx)
}
