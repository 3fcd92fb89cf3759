package vector

// #cgo noescape snip_fast_scan
// #cgo nocallback snip_fast_scan
// #include "binary.h"
import "C"

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"unsafe"

	"github.com/snipdb/snipdb/storage/internal/bitset"
)

// Effort says how hard an approximate search tries.
type Effort struct {
	// deviations is by how many standard deviations of its error an estimate may be below the k-th best score, for its
	// vector to be a candidate.
	deviations float32
	// share ends the search when the later half of the scanned entries has at most this share of the candidates.
	share float64
}

var (
	// Thorough finds more than 99 % of the k nearest vectors.
	Thorough = Effort{deviations: 2.75, share: 0.08}
	// Quick is for a list of about 100 of which mainly the head counts, as in a hybrid search. It finds nearly all of
	// the ten nearest vectors, and most of the others.
	Quick = Effort{deviations: 1.25, share: 0.14}
)

const (
	// A search scans at least minScanned entries, of which minEligible pass the filter. Before that, the candidates are
	// too few to tell whether it may end.
	minScanned  = 14_000
	minEligible = 2000
	// gatherCost is the cost of comparing a row out of order, relative to comparing it in a scan of all rows.
	gatherCost = 4
)

// selective reports whether a filter keeps so few of some rows that gathering these is quicker than probing lists. The
// entries that a search scans grow about with the square root of the rows, and with that of rows/selected.
func selective(selected, rows int) bool {
	root := math.Cbrt(float64(rows))
	return float64(selected) <= 2.5*root*root
}

// scanCost returns the cost of scanning entries, as a number of int8 rows.
func scanCost(entries, dim int) int { return entries * blockBytes(dim) / (C.SNIP_BLOCK * dim) }

// Approximate returns the k nearest vectors that it finds in the index of the only scope, and any others whose exact
// scores may be as high, in the order of their quantized scores. The result has fewer than k only if it finds no more.
//
// ok is false if an exact search is the better choice: there is no index, the filter is selective, the index doesn't
// save work for this query, or very many vectors are about equally near.
//
// The search probes the inverted lists in the order of their centroids. An entry is a candidate if the upper end of
// its estimate's confidence interval reaches the k-th best score so far. Candidates are rescored with their int8 rows.
// The number of lists isn't fixed: the search ends when further lists have ceased to yield new candidates. So it goes
// on for longer if the data has no clusters, or if the filter drops the query's neighbourhood.
func (s *Search) Approximate(ctx context.Context, k int, effort Effort) (matches []Match, ok bool, err error) {
	if len(s.Scopes) != 1 || s.Scopes[0].Index == nil || s.Scopes[0].Spans != nil {
		return nil, false, nil
	}
	scope, selected := &s.Scopes[0], s.selected()
	// The index lacks the rows that were deleted before they were indexed, which an older view may still see.
	if selective(selected, scope.Rows) || scope.index < scope.Index.logIndex {
		return nil, false, nil
	}
	// An exact search costs as much as comparing this many rows in order.
	budget := min(scope.Rows, gatherCost*selected)
	rows, share := float64(scope.Rows), scope.Index.minShare
	if s.Filter != nil || s.Only != nil {
		// The hits of a filtered search are farther from the query, so more of them are in distant lists.
		share = min(scope.Index.minShareFiltered*math.Sqrt(max(rows/float64(selected), 1)), 2)
	}
	calibrated := int(share * rows)
	if scanCost(calibrated, scope.Index.dim) > budget {
		return nil, false, nil
	}
	p := probers.Get().(*prober)
	defer p.release()
	if !p.begin(s, k, effort) {
		return nil, false, nil
	}
	p.minScanned = max(p.minScanned, calibrated)
	for span := range scope.spans(scope.Index.end) {
		p.sc.scanSpan(scope, span)
	}
	if ok, err = p.run(ctx, budget); !ok || err != nil {
		return nil, false, err
	}
	floor := p.floor()
	if p.sc.best.full() && p.sc.best.floor() >= floor {
		return nil, false, nil
	}
	if p.sc.nearest.full() {
		p.sc.best.matches = slices.DeleteFunc(p.sc.best.matches, func(m Match) bool { return m.Score < floor })
	}
	return p.sc.best.sorted(), true, nil
}

// prober is the state of an approximate search.
type prober struct {
	workspace
	sc     *scanner
	scope  *Scope
	effort Effort
	// filter has the words of the filter's bitset, or is nil.
	filter []uint64
	// base is <query,mean>, which the estimates lack, and square is the squared norm of the centred query.
	base   float64
	square float32
	// order has the ids of the lists that aren't empty, the most promising first. The first refined of them are
	// ranked by the int8 rows of their centroids, and the others by the bit codes. sorting is scratch space.
	order   []int32
	refined int
	sorting []int32
	dots    []float32
	found   []C.snip_candidate
	// candidates are those that still reach the floor, in the order in which they were found.
	candidates []candidate
	promising  []*candidate
	// marks has two bits for each row: seen and rescored. marked lists the rows that have any.
	marks  []uint8
	marked []Row
	// eligible is about how many scanned entries pass the filter, scanned counts all, and rescored the rescored rows.
	eligible, scanned, rescored int
	// probed is the number of scanned lists, and minScanned the least number of entries to scan.
	probed, minScanned int
}

// candidate is an entry whose vector may be among the nearest.
type candidate struct {
	row             Row
	estimate, upper float32
	// eligible is prober.eligible when it was found.
	eligible int32
	// repeated: the vector was a candidate in its other list before. hidden: the view doesn't see it.
	repeated, hidden, rescored bool
}

// The marks of a row.
const (
	markSeen = 1 << iota
	markRescored
)

var probers = sync.Pool{New: func() any { return new(prober) }}

// begin prepares the search. It returns false if the filter is too wide for the kernel.
func (p *prober) begin(s *Search, k int, effort Effort) bool {
	p.scope, p.effort = &s.Scopes[0], effort
	p.minScanned = min(minScanned, p.scope.Rows/4)
	p.sc = newScanner(s, 4*k+24)
	p.sc.best.byScore, p.sc.nearest.depth = true, k
	p.sc.enter(p.scope)
	p.marks = resized(p.marks, int(p.scope.end)/4+1)
	p.use(p.scope.Index.codebook)

	filter := s.Filter
	if filter == nil && s.Only != nil {
		first, last := s.Only[0], s.Only[len(s.Only)-1]
		if (last-first)/64 > uint64(p.scope.Rows) {
			return false
		}
		filter = bitset.New(first, last+1)
		for _, number := range s.Only {
			filter.Add(number)
		}
	}
	if filter != nil {
		var base uint64
		if base, p.filter = filter.Words(); 64*len(p.filter) > math.MaxUint32 {
			return false
		}
		p.probe.filter_base, p.probe.filter_bits = C.uint32_t(base), C.uint32_t(64*len(p.filter))
	}

	clear(p.x)
	p.base = 0
	for i, value := range s.Query.values {
		p.x[i] = float32(value)
		p.base += float64(value * float64(p.mean[i]))
	}
	p.rotate()
	p.prepare()
	p.square = squaredNorm(p.x[:p.dim])
	p.rankLists()
	return true
}

func (p *prober) release() {
	for _, row := range p.marked {
		p.marks[row/4] = 0
	}
	p.sc.release()
	p.sc, p.scope, p.codebook, p.filter = nil, nil, nil, nil
	p.candidates, p.marked = p.candidates[:0], p.marked[:0]
	p.eligible, p.scanned, p.rescored, p.probed = 0, 0, 0, 0
	probers.Put(p)
}

// rankLists sets p.scores and p.order from the bit codes of the centroids.
func (p *prober) rankLists() {
	p.estimateCentroids()
	p.order, p.refined = p.order[:0], 0
	for id := range p.scope.Index.lists {
		if p.scope.Index.lists[id].entries > 0 {
			p.order = append(p.order, int32(id))
		}
	}
	p.sortLists(p.order)
}

// refineLists makes the scores and the order of the lists exact well beyond those that are probed next, [from, to).
func (p *prober) refineLists(from, to int) {
	const minRefined = 256
	if p.refined >= min(5*to/2, len(p.order)) {
		return
	}
	ids := p.order[p.refined:min(max(minRefined, 7*to/2), len(p.order))]
	p.dots = resized(p.dots, len(ids))
	p.centroidDots(ids, p.dots)
	for i, id := range ids {
		p.scores[id] = p.dots[i]
	}
	p.refined += len(ids)
	p.sortLists(p.order[from:p.refined])
}

// sortLists sorts lists by falling score. A counting sort is exact enough, and much quicker than comparing.
func (p *prober) sortLists(ids []int32) {
	const buckets = 1024
	// The scores are within ± the norm of the query.
	scale, scores := float32(buckets/2/(math.Sqrt(float64(p.square))+1e-20)), p.scores
	bucket := func(id int32) int { return min(max(int(buckets/2-float32(scores[id]*scale)), 0), buckets-1) }
	var starts [buckets + 1]uint16
	for _, id := range ids {
		starts[bucket(id)+1]++
	}
	for i := range buckets {
		starts[i+1] += starts[i]
	}
	p.sorting = append(p.sorting[:0], ids...)
	for _, id := range p.sorting {
		start := &starts[bucket(id)]
		ids[*start] = id
		*start++
	}
}

// floor returns the quantized score that a vector needs to be among the k nearest: that of the k-th best so far, less
// five standard deviations of the error of scalar quantization.
func (p *prober) floor() float64 {
	if !p.sc.nearest.full() {
		return p.sc.minBound
	}
	last := &p.sc.nearest.matches[0]
	return last.Score - 5*(last.Bound-last.Score)/math.Sqrt(float64(len(p.sc.search.Query.values)))
}

// run probes lists until the search may end. It returns false if that would cost more than comparing budget rows.
func (p *prober) run(ctx context.Context, budget int) (ok bool, err error) {
	// Between two rounds, the likely candidates are rescored, which raises the floor.
	for p.probed < len(p.order) {
		from, end := len(p.candidates), min(p.probed+2+p.probed/6, len(p.order))
		if p.probed == 0 {
			end = 1 // without a floor, every entry is a candidate
		}
		// A round also ends at minScanned, where the search may end for the first time.
		early := p.scanned < p.minScanned
		for p.refineLists(p.probed, end); p.probed < end && !(early && p.scanned >= p.minScanned); p.probed++ {
			p.scanList(p.probed)
		}
		if err := p.rescoreLikely(ctx, from); err != nil {
			return false, err
		}
		late, waiting := p.progress()
		cost := scanCost(p.scanned, p.dim) + gatherCost*(p.rescored+waiting)
		// If new candidates come at an undiminished rate, the search would use up its budget in vain.
		if cost > budget || cost > budget/3 && late >= 0.5 {
			return false, nil
		}
		if late <= p.effort.share {
			break
		}
	}
	floor := float32(p.floor() - p.base)
	for i := range p.candidates {
		if c := &p.candidates[i]; c.upper >= floor {
			p.rescore(c)
		}
	}
	return true, p.sc.finish(ctx)
}

// scanList appends the candidates of the list at an index of p.order.
func (p *prober) scanList(at int) {
	lists, id := p.scope.Index.lists, p.order[at]
	list, next := &lists[id], &lists[p.order[min(at+1, len(p.order)-1)]]
	// The error of an estimate is the entry's factor times two independent parts. Binary quantization adds the norm of
	// the query's part that is orthogonal to the centroid, times √(1 − 2/π). Rounding adds step/√12 for each table.
	along, step := p.scores[id], float32(p.probe.step)
	variance := float32(max(p.square-float32(along*along), 0)*(1-2/math.Pi)) + float32(step*step/12*float32(p.dim/4))
	p.probe.spread = C.float(p.effort.deviations * float32(math.Sqrt(float64(variance))))
	p.probe.centroid, p.probe.floor = C.float(along), C.float(p.floor()-p.base)
	p.found = resized(p.found, list.entries)
	n := C.snip_fast_scan(level, (*C.uint8_t)(&list.blocks[0]), C.int(list.entries), (*C.uint8_t)(&next.blocks[0]),
		C.int(p.dim), (*C.uint8_t)(&p.tables[0]), &p.probe, (*C.uint64_t)(unsafe.SliceData(p.filter)), &p.found[0])
	p.scanned += list.entries
	p.eligible += int(p.probe.eligible)
	for _, found := range p.found[:n] {
		if row := Row(found.row); row < p.scope.end {
			p.candidates = append(p.candidates, candidate{row: row, estimate: float32(found.estimate),
				upper: float32(found.upper), eligible: int32(p.eligible),
				repeated: p.mark(row, markSeen), hidden: !p.scope.sees(row)})
		}
	}
}

// mark sets a mark of a row, and reports whether it was set already.
func (p *prober) mark(row Row, mark uint8) bool {
	marks := &p.marks[row/4]
	if *marks == 0 {
		p.marked = append(p.marked, row)
	}
	mark <<= row % 4 * 2
	was := *marks&mark != 0
	*marks |= mark
	return was
}

// rescore queues a candidate for the int8 kernel.
func (p *prober) rescore(c *candidate) {
	if c.rescored || c.hidden {
		return
	}
	c.rescored = true
	if p.mark(c.row, markRescored) {
		return
	}
	// The kernel has tested only the low 32 bits of the number.
	if chunk, i := p.scope.at(c.row); p.filter == nil || p.sc.search.passes(chunk.numbers[i]) {
		p.sc.add(c.row)
		p.rescored++
	}
}

// rescoreLikely rescores the candidates, from an index on, whose estimate itself reaches the floor. If these are many,
// only the best are rescored: they will raise the floor above most of the others.
func (p *prober) rescoreLikely(ctx context.Context, from int) error {
	floor := float32(p.floor() - p.base)
	p.promising = p.promising[:0]
	for i := from; i < len(p.candidates); i++ {
		if c := &p.candidates[i]; c.estimate >= floor && !c.hidden {
			p.promising = append(p.promising, c)
		}
	}
	if most := 3 * p.sc.nearest.depth; len(p.promising) > most {
		selectBest(p.promising, most)
		p.promising = p.promising[:most]
	}
	for _, c := range p.promising {
		p.rescore(c)
	}
	err := p.sc.finish(ctx)
	if p.sc.nearest.full() {
		p.sc.minScore = p.floor()
	}
	return err
}

// selectBest moves the n candidates with the highest estimates to the front, by quickselect.
func selectBest(list []*candidate, n int) {
	for len(list) > 1 {
		pivot, i, j := list[len(list)/2].estimate, 0, len(list)-1
		for i <= j {
			for cmp.Less(pivot, list[i].estimate) {
				i++
			}
			for cmp.Less(list[j].estimate, pivot) {
				j--
			}
			if i <= j {
				list[i], list[j] = list[j], list[i]
				i, j = i+1, j-1
			}
		}
		switch {
		case n <= j:
			list = list[:j+1]
		case n > i:
			list, n = list[i:], n-i
		default:
			return
		}
	}
}

// progress drops the candidates that no longer reach the floor. It returns the share of the candidates that were found
// in the later half of the search, and how many are yet to be rescored; NaN and 0 if it is too early to tell.
//
// Candidates are many more than hits, so their rate is a usable sign of how many hits the remaining lists hold.
// Progress is measured in entries that pass the filter, because lists without any say nothing about the remaining ones.
// For the same reason, deleted rows only count against ending the search.
func (p *prober) progress() (lateShare float64, waiting int) {
	if p.scanned < p.minScanned || p.eligible < minEligible || math.IsInf(p.floor(), -1) {
		return math.NaN(), 0
	}
	floor := float32(p.floor() - p.base)
	kept, all, late := p.candidates[:0], 0, 0
	for _, c := range p.candidates {
		if c.upper < floor {
			continue
		}
		kept = append(kept, c)
		if c.repeated {
			continue
		}
		if 2*int(c.eligible) > p.eligible {
			late++
		}
		if !c.hidden {
			all++
			if !c.rescored {
				waiting++
			}
		}
	}
	p.candidates = kept
	return float64(late) / float64(max(all, 1)), waiting
}
