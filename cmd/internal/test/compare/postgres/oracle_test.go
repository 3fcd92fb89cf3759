package postgres

import (
	"context"
	"fmt"
	"math"
	"runtime"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
)

// oracle knows the stored snippets, and finds the nearest vectors by brute force.
type oracle struct {
	vectorOf map[hit]vector
	byOwner  map[string][]vector // "" has those of all owners
}

func newOracle(docs []document) *oracle {
	o := &oracle{vectorOf: map[hit]vector{}, byOwner: map[string][]vector{}}
	for _, d := range docs {
		for i, v := range d.vectors {
			o.vectorOf[d.hit(i)] = v
		}
		o.byOwner[d.owner] = append(o.byOwner[d.owner], d.vectors...)
		o.byOwner[""] = append(o.byOwner[""], d.vectors...)
	}
	return o
}

// check returns an error unless the hits of each query are distinct snippets of its owner, as they were stored. Only a
// search by text alone may have fewer than it asked for.
func (o *oracle) check(queries []query, found [][]hit) error {
	for i, q := range queries {
		hits := found[i]
		tooFew := q.vector != nil && len(hits) < limit
		if tooFew || len(hits) > limit {
			return fmt.Errorf("a search has %d hits", len(hits))
		}
		for rank, h := range hits {
			switch {
			case o.vectorOf[h] == nil:
				return fmt.Errorf("a search returns %+v, which wasn't stored", h)
			case q.owner != "" && h.owner != q.owner:
				return fmt.Errorf("a search of owner %s returns %+v", q.owner, h)
			case slices.Contains(hits[:rank], h):
				return fmt.Errorf("a search returns %+v twice", h)
			}
		}
	}
	return nil
}

// cutoffs returns for each query the cosine of the last hit that an exact search has.
func (o *oracle) cutoffs(ctx context.Context, queries []query) []float32 {
	cutoffs := make([]float32, len(queries))
	parallel := bench.Load{Workers: runtime.NumCPU(), Jobs: int64(len(queries))}
	parallel.Run(ctx, func(_ context.Context, _ int, i int64, _ time.Time) {
		best := slices.Repeat([]float32{-math.MaxFloat32}, limit) // in ascending order
		for _, v := range o.byOwner[queries[i].owner] {
			if cosine := v.dot(queries[i].vector); cosine > best[0] {
				best[0] = cosine
				slices.Sort(best)
			}
		}
		cutoffs[i] = best[0]
	}, nil)
	return cutoffs
}

// recall returns the share of the nearest vectors that the queries have found. The hits must have passed check.
func (o *oracle) recall(queries []query, cutoffs []float32, found [][]hit) float64 {
	const rounding = 1e-5
	var right int
	for i, q := range queries {
		for _, h := range found[i] {
			if o.vectorOf[h].dot(q.vector) >= cutoffs[i]-rounding {
				right++
			}
		}
	}
	return float64(right) / float64(limit*len(queries))
}
