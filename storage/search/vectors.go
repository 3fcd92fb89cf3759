package search

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"

	"github.com/snipdb/snipdb/storage/internal/vector"
	"github.com/snipdb/snipdb/storage/internal/vectorcache"
	"github.com/snipdb/snipdb/storage/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// manyVectors is the number of vectors from which a search uses all processors, and manySigns that from which it does
// so for their signs, which the background has made. Fewer take one processor about 2 ms. On a busy machine, waiting
// for the others would take longer.
const (
	manyVectors = 20_000
	manySigns   = 2_000_000
)

func workersFor(count, many int) int {
	if count < many {
		return 1
	}
	return runtime.GOMAXPROCS(0)
}

// maxStoredBytes bounds the vectors that a search reads from disk if the cache has no room for them. That takes up to
// ten seconds.
const maxStoredBytes = 4 << 30

// prepareVectors takes the cached vectors of the searched owners. If they are not in the cache and there is room, it
// loads them first.
func (x *searcher) prepareVectors() error {
	if x.coll.Dimension == 0 {
		return nil // there are no vectors
	}
	if n := x.q.Vector.Dimension(); n != x.coll.Dimension {
		return &snippet.DimensionError{Have: n, Want: x.coll.Dimension}
	}
	x.query = vector.NewQuery(x.coll.Metric, x.q.Vector)
	if x.q.Mode == snippet.ByText {
		return nil // the vector only says how similar the hits are
	}
	owners := int64(len(x.known))
	if x.known == nil {
		owners = x.counts.Owners()
	}
	need := x.counts.Embedded*vector.BytesPerVector(x.coll.Dimension) + min(owners, x.counts.Embedded)*vectorcache.BytesPerOwner
	cached, err := x.sources.Vectors.Get(x.ctx, x.coll, x.known, need, x.view.Index())
	if err != nil && !errors.Is(err, vectorcache.ErrStale) {
		return fmt.Errorf("storage: load vectors: %w", err)
	}
	x.cached = cached
	return err
}

// nearest returns the want snippets with the nearest vectors, or all if there are fewer;
// then all is true.
func (x *searcher) nearest(want int) (best []rank.Scored, all bool, err error) {
	switch {
	case x.query == nil:
		return nil, true, nil
	case x.selected != nil && len(x.likely) == 0: // else the order would change in the middle of the search
		best, err = x.nearestSelected(want)
	case x.cached == nil:
		best, err = x.nearestStored(want)
	default:
		best, err = x.nearestCached(want)
	}
	return best, len(best) < want, err
}

// nearestSelected compares the vectors of all snippets that the filter keeps.
func (x *searcher) nearestSelected(want int) ([]rank.Scored, error) {
	top := rank.NewTop(want)
	for number := range x.selected.all() {
		if err := x.ctx.Err(); err != nil {
			return nil, err
		}
		score, ok, err := x.similarity(number)
		if err != nil {
			return nil, err
		}
		if ok && x.similarEnough(score) {
			top.Add(rank.Scored{Number: number, Score: score})
		}
	}
	return x.first(top, want)
}

// nearestStored compares all stored vectors, because there are too many for the cache.
func (x *searcher) nearestStored(want int) ([]rank.Scored, error) {
	if x.counts.Embedded*4*int64(x.coll.Dimension) > maxStoredBytes {
		return nil, &snippet.FieldError{Field: "vector", Reason: fmt.Sprintf("would be compared with %d vectors, which don't "+
			"fit into the memory for vectors of this node, and are too many to read from disk: search among owners, add a "+
			"filter that few documents meet, or give the nodes more with --vector-memory", x.counts.Embedded)}
	}
	end, err := x.sources.Vectors.BeginDatabaseScan(x.ctx)
	if err != nil {
		return nil, err
	}
	defer end()
	top := rank.NewTop(want)
	owners := []*snippet.Owner{nil}
	if x.known != nil {
		owners = nil
		for i := range x.known {
			owners = append(owners, &x.known[i])
		}
	}
	for _, owner := range owners {
		var err error
		for at, v := range x.view.Vectors(x.ctx, x.coll.ID, owner, &err) {
			score := x.query.Similarity(v)
			if score < top.Floor() || !x.similarEnough(score) {
				continue
			}
			ok, err := x.keeps(at.Number)
			if err != nil {
				return nil, err
			}
			if ok {
				x.similarities[at.Number] = score
				top.Add(rank.Scored{Number: at.Number, Score: score})
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return x.first(top, want)
}

// nearestCached compares the cached vectors, which are rounded, and then the stored ones of those that may be among the
// nearest.
func (x *searcher) nearestCached(want int) ([]rank.Scored, error) {
	parts, count := x.cached.Parts()
	if x.likely == nil && x.approximate(count) {
		x.likely = []vectorcache.Part{}
		if x.sources.Vectors.Sign(x.coll.ID) {
			x.likely, x.likelyCount = x.signed(parts, count)
		}
	}
	if len(x.likely) == 0 {
		best, _, err := x.nearestOf(parts, count, want, true)
		return best, err
	}
	x.approximated = true
	best, done, err := x.nearestOf(x.likely, x.likelyCount, want, false)
	if done || err != nil || len(best) == want {
		return best, err
	}
	// The filter keeps few of them. The other hits follow, so that the order doesn't depend on want.
	others, _, err := x.nearestOf(parts, count, want, true)
	if err != nil {
		return nil, err
	}
	found := map[uint64]bool{}
	for _, hit := range best {
		found[hit.Number] = true
	}
	for _, hit := range others {
		if len(best) < want && !found[hit.Number] {
			best = append(best, hit)
		}
	}
	return best, nil
}

// An approximate search compares only the vectors that are likely to be near: leastLikely, and one in likelyShare.
// Of vectors of all-MiniLM-L6-v2, more than 99 % of the ten nearest are among them, and 97 % of the hundred nearest.
const (
	likelyShare = 2000
	// leastNumbers is the dimension from which a search may be approximate: the signs of fewer numbers repeat each other,
	// and comparing these vectors is quick.
	leastNumbers = 64
	// manyTied is how many times as many there may be, because they are equally far by their signs. If there are more, the
	// search is exact.
	manyTied = 8
)

// approximate reports whether the search may miss some of the vectors. Within owners, there are few. And the signs say
// too little for another metric than the cosine.
func (x *searcher) approximate(count int) bool {
	return (x.q.Approximate || x.coll.Approximate) && !x.q.Exact && x.known == nil &&
		x.coll.Metric == snippet.Cosine && x.coll.Dimension >= leastNumbers && count >= x.sources.Vectors.Options().ApproximateFrom
}

// signed returns the vectors that are likely to be near, by their signs, and how many there are.
func (x *searcher) signed(parts []vectorcache.Part, count int) ([]vectorcache.Part, int) {
	want := x.sources.Vectors.Options().LeastLikely + count/likelyShare
	first := vector.NewNear(x.query, x.cached.Chunks(), want)
	for again := true; again && x.ctx.Err() == nil; again = first.Again() {
		searches := []*vector.Near{first}
		for len(searches) < workersFor(count, manySigns) {
			searches = append(searches, first.Fork())
		}
		x.spread(len(searches), (len(parts)+vector.ScanChunks-1)/vector.ScanChunks, func(worker, some int) {
			from := some * vector.ScanChunks
			searches[worker].Scan(from, min(from+vector.ScanChunks, len(parts)))
		})
		for _, search := range searches[1:] {
			first.Join(search)
		}
	}
	near := []vectorcache.Part{}
	rows := make([]int32, 0, 2*want)
	last, from := -1, 0
	some := first.Rows(func(part, row int) { // those of a chunk follow each other
		if part != last {
			near = append(near, parts[part])
			last, from = part, len(rows)
		}
		rows = append(rows, int32(row))
		near[len(near)-1].Some = rows[from:]
	})
	if some > manyTied*want {
		return []vectorcache.Part{}, 0
	}
	return near, some
}

// spread calls fn for each of n parts, in some goroutines, of which this is the first.
func (x *searcher) spread(workers, n int, fn func(worker, part int)) {
	var next atomic.Int64
	work := func(worker int) {
		for part := int(next.Add(1)) - 1; part < n && x.ctx.Err() == nil; part = int(next.Add(1)) - 1 {
			fn(worker, part)
		}
	}
	var wait sync.WaitGroup
	for worker := 1; worker < workers; worker++ {
		wait.Go(func() { work(worker) })
	}
	work(0)
	wait.Wait()
}

// nearestOf returns the want nearest vectors of some parts, or of all. done says that no other can be among them.
func (x *searcher) nearestOf(parts []vectorcache.Part, count, want int, all bool) (best []rank.Scored, done bool, err error) {
	depth := 4*want + 24
	if x.filtered() {
		depth = max(depth, maxPostFiltered)
	}
	for ; ; depth *= 8 {
		candidates := x.bounded(parts, count, depth)
		if err := x.ctx.Err(); err != nil {
			return nil, false, err
		}
		top, done, err := x.exact(candidates, want)
		if err != nil {
			return nil, false, err
		}
		if done || len(candidates) < depth {
			best, err := x.first(top, want)
			return best, done, err
		}
		if all && x.selected != nil { // keeps has asked the field index again
			best, err := x.nearestSelected(want)
			return best, true, err
		}
	}
}

// bounded returns the cached vectors with the highest bounds.
func (x *searcher) bounded(parts []vectorcache.Part, count, depth int) []rank.Scored {
	workers := workersFor(count, manyVectors)
	tops := make([]*rank.Top, workers)
	scanners := make([]*vector.Scanner, workers)
	for i := range tops {
		tops[i], scanners[i] = rank.NewTop(depth), vector.NewScanner(x.query)
	}
	x.spread(workers, len(parts), func(worker, part int) {
		p, top := &parts[part], tops[worker]
		for _, c := range p.Scan(scanners[worker], top.Floor()) {
			number, owner := p.Owner(int(c.Row))
			top.Add(rank.Scored{Number: number, Score: c.Bound, List: owner})
		}
	})
	for _, top := range tops[1:] {
		for _, hit := range top.Best() {
			tops[0].Add(hit)
		}
	}
	return tops[0].Best()
}

// exact compares the stored vectors of candidates, in the order of their bounds. done says
// that no other vector can be among the nearest.
func (x *searcher) exact(candidates []rank.Scored, want int) (top *rank.Top, done bool, err error) {
	top = rank.NewTop(want)
	seen := make(map[uint64]bool, 2*want)
	for _, c := range candidates {
		if c.Score < top.Floor() || !x.similarEnough(c.Score) {
			return top, true, nil
		}
		owner, known := x.cached.Owner(c.List)
		if !known {
			continue // it was committed after the search began, and is the first of its owner
		}
		if seen[c.Number] {
			continue // its vector was replaced, and both are cached
		}
		seen[c.Number] = true
		ok, err := x.keeps(c.Number)
		if err != nil {
			return nil, false, err
		}
		if !ok {
			continue
		}
		score, ok, err := x.compare(owner, c.Number)
		if err != nil {
			return nil, false, err
		}
		if ok && x.similarEnough(score) {
			top.Add(rank.Scored{Number: c.Number, Score: score})
		}
	}
	return top, false, nil
}

func (x *searcher) similarEnough(score float64) bool {
	return x.q.MinSimilarity == nil || score >= *x.q.MinSimilarity
}

// similarity compares the vector of a snippet; ok is false if the snippet or the query has
// none.
func (x *searcher) similarity(number uint64) (score float64, ok bool, err error) {
	if score, ok := x.similarities[number]; ok && score != farther {
		return score, true, nil
	}
	if x.query == nil {
		return 0, false, nil
	}
	if len(x.known) == 1 {
		return x.compare(x.known[0], number)
	}
	d, err := x.document(number)
	if err != nil || d == nil {
		return 0, false, err
	}
	return x.compare(d.Owner, number)
}

// compare is similarity for a snippet whose owner is known.
func (x *searcher) compare(o snippet.Owner, number uint64) (score float64, ok bool, err error) {
	if score, ok := x.similarities[number]; ok && score != farther {
		return score, true, nil
	}
	row, err := x.view.Vector(x.coll.ID, o, number)
	if err != nil || row == nil {
		return 0, false, err
	}
	score = x.query.Similarity(row)
	x.similarities[number] = score
	return score, true, nil
}
