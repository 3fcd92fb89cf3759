package text

import (
	"cmp"
	"math"
	"math/bits"
	"slices"
)

// The ranking is a variant of block-max MaxScore (Turtle and Flood, 1995; Chakrabarti, Chaudhuri and Ganti, 2011) that
// evaluates each block of snippet numbers term at a time. In a block, a term is dense if it has a denseBlock, and
// otherwise sparse. There are three phases:
//
//  1. For each block, the snippets that have a sparse term are scored. The sparse posting lists are summed in
//     accumulators. The dense terms are then looked up, highest bound first, only for the snippets that can still reach
//     the threshold. With a required clause or a selective filter, that clause or filter supplies the candidates
//     instead.
//  2. For each block, the snippets that have only dense terms are scored, in the same way. Only the essential terms are
//     summed: the others can't reach the threshold even together. Phase 1 has seen the rare terms of all blocks, so
//     the threshold is usually high enough that no term is essential.
//  3. The few snippets that are still above the threshold get their exact scores.
//
// Phases 1 and 2 work with float32 estimates, which they add up in any order. Phase 3 adds float64 values in an order
// that depends only on the query and the statistics, so that every node computes the same bits.

// slack is the fraction of the k-th best estimate that becomes the threshold. It covers the rounding errors of the
// estimates: less than 0.0002 with maxClauses terms.
const slack = 0.999

// The limits of the work that waits for phases 2 and 3. They bound the memory of a search.
const (
	maxPendingCursors    = 1 << 13
	maxPendingCandidates = 1 << 16
)

// ranker is the state of the ranking. Later searches reuse its buffers.
type ranker struct {
	rankerQuery

	// best is a min-heap of the k best estimates.
	best []float32
	// pending are the blocks that have passed phase 1. cursors is the storage for their cursors.
	pending []pendingBlock
	cursors []cursor

	// accumulators and slots are indexed by offsets in a block. They are all zero between uses. slots has the index of
	// a candidate, plus one.
	accumulators [blockSize]float32
	slots        [blockSize]uint16

	// Scratch space.
	candidates []candidate
	values     []float32
	dense      []*cursor
	hits       []Hit
}

// rankerQuery is the part of a ranker that belongs to one search.
type rankerQuery struct {
	*Index
	k    int
	emit func([]Hit)
	// norm is the factor of a snippet's length in BM25.
	norm float64
	// required is the number of required terms, and operators says that there are required or excluded terms.
	required  int
	operators bool
	// threshold is the estimate below which a snippet can't be among the best k. It is always positive.
	threshold float32
	// pendingCandidates is the number of candidates in all pending blocks.
	pendingCandidates int
}

// cursor has the postings of a term in one block.
type cursor struct {
	blockPostings
	term *term
	// bound is the most that a dense term adds to an estimate in this block.
	bound float32
}

// candidate is a snippet of a block with the estimate of its score, which may still lack some terms.
type candidate struct {
	at       uint16
	estimate float32
}

// pendingBlock is the state of one block of one part between the phases.
type pendingBlock struct {
	base uint64 // the block's first snippet number
	// cursors are those of the terms that occur in the block, in the order of search.terms.
	cursors []cursor
	// denseBound is the highest estimate of a snippet that is left for phase 2.
	denseBound float32
	// found are the matches that reached the threshold at the time.
	found []candidate
}

// rank ranks all parts. s.terms are complete and in order.
func (s *search) rank(k int, emit func([]Hit)) error {
	r := &s.ranker
	r.rankerQuery = rankerQuery{Index: s.Index, k: max(k, 1), emit: emit, norm: k1 * b / s.average,
		threshold: math.SmallestNonzeroFloat32}
	r.best = r.best[:0]
	for i := range s.terms {
		t := &s.terms[i]
		r.operators = r.operators || t.Must || t.Not
		if t.Must {
			r.required++
		}
	}
	// The last parts are the smallest. They raise the threshold for the others.
	for i := range slices.Backward(s.Parts) {
		if err := s.rankPart(i); err != nil {
			return err
		}
	}
	r.finishPending()
	return nil
}

// rankPart runs phase 1 for the blocks of one part.
func (s *search) rankPart(part int) error {
	from, to := s.Parts[part].Numbers()
	if to <= from {
		return nil
	}
	first, end := from/blockSize, (to-1)/blockSize+1
	// Lists that were too large to keep are read again for each window of blocks, and only the window is kept.
	dropped := 0
	for i := range s.terms {
		dropped += s.terms[i].parts[part].dropped
	}
	window := max((end-first)/uint64(1+dropped/s.maxKept), 1)
	for ; first < end; first += window {
		if err := s.ctx.Err(); err != nil {
			return err
		}
		windowEnd := min(first+window, end)
		for i := range s.terms {
			if err := s.open(&s.terms[i], part, first, windowEnd); err != nil {
				return err
			}
		}
		for number := first; number < windowEnd; number++ {
			s.ranker.beginBlock(s.terms, number)
		}
		if dropped > 0 {
			s.ranker.finishPending() // the cursors would keep the window alive
		}
	}
	return nil
}

// open positions a term at the start of the blocks [first, end) of a part.
func (s *search) open(t *term, part int, first, end uint64) error {
	kept := &t.parts[part]
	t.list, t.next = &kept.PostingList, 0
	if kept.dropped > 0 {
		before := s.arena.size()
		list, err := s.read(s.Parts[part], t.Terms[0])
		if err != nil {
			return err
		}
		t.list = new(list.between(first, end))
		s.arena.truncate(before)
	}
	for t.next < len(t.list.blocks) && t.list.blocks[t.next].number < first {
		t.next++
	}
	return nil
}

// beginBlock advances the terms to a block, and runs phase 1 for it.
func (r *ranker) beginBlock(terms []term, number uint64) {
	if len(r.cursors) > maxPendingCursors || r.pendingCandidates > maxPendingCandidates {
		r.finishPending()
	}
	first, required := len(r.cursors), 0
	for i := range terms {
		t := &terms[i]
		if t.next == len(t.list.blocks) || t.list.blocks[t.next].number != number {
			continue
		}
		c := cursor{blockPostings: t.list.block(t.next), term: t}
		if c.dense != nil && !t.Not {
			for _, peak := range c.dense.peaks {
				c.bound = max(c.bound, r.estimator(t).of(peak))
			}
		}
		r.cursors = append(r.cursors, c)
		t.next++
		if t.Must {
			required++
		}
	}
	if len(r.cursors) == first || required < r.required {
		r.cursors = slices.Delete(r.cursors, first, len(r.cursors))
		return
	}
	r.pending = slices.Grow(r.pending, 1)[:len(r.pending)+1]
	block := &r.pending[len(r.pending)-1]
	*block = pendingBlock{base: number * blockSize, cursors: r.cursors[first:], found: block.found[:0]}
	r.rankSparse(block)
}

// rankSparse is phase 1.
func (r *ranker) rankSparse(block *pendingBlock) {
	dense, denseBound := r.denseCursors(block)
	candidates, given := r.givenCandidates(block)
	if given && len(candidates) == 0 {
		return
	}
	for i := range block.cursors {
		if c := &block.cursors[i]; c.dense == nil && !c.term.Not {
			r.accumulate(c)
		}
	}
	if given {
		for i := range candidates {
			candidates[i].estimate = r.accumulators[candidates[i].at%blockSize]
		}
		r.resetSparse(block)
	} else {
		block.denseBound = denseBound
		for i := range block.cursors {
			if c := &block.cursors[i]; c.dense == nil && !c.term.Not {
				candidates = r.collect(candidates, c, r.threshold-denseBound)
			}
		}
	}
	r.complete(block, candidates, dense, denseBound)
}

// rankDense is phase 2.
func (r *ranker) rankDense(block *pendingBlock) {
	if block.denseBound < r.threshold {
		return
	}
	dense, _ := r.denseCursors(block)
	essential, rest := len(dense), float32(0)
	for essential > 0 && rest+dense[essential-1].bound < r.threshold {
		essential--
		rest += dense[essential].bound
	}
	for _, c := range dense[:essential] {
		r.accumulate(c)
	}
	r.resetSparse(block) // phase 1 has dealt with these snippets
	candidates := r.candidates[:0]
	for _, c := range dense[:essential] {
		candidates = r.collect(candidates, c, r.threshold-rest)
	}
	r.complete(block, candidates, dense[essential:], rest)
}

// denseCursors returns the block's dense terms that add to a score, highest bound first, and the sum of their bounds.
func (r *ranker) denseCursors(block *pendingBlock) (dense []*cursor, bound float32) {
	dense = r.dense[:0]
	for i := range block.cursors {
		if c := &block.cursors[i]; c.bound > 0 {
			dense, bound = append(dense, c), bound+c.bound
		}
	}
	slices.SortFunc(dense, func(a, b *cursor) int { return cmp.Compare(b.bound, a.bound) })
	r.dense = dense
	return dense, bound
}

// givenCandidates returns a superset of the block's matches, if it is cheaper to look these snippets up than to find
// the candidates in the posting lists. The superset is the smallest of the rarest required term's postings, Only and
// Filter.
func (r *ranker) givenCandidates(block *pendingBlock) (candidates []candidate, given bool) {
	candidates = r.candidates[:0]
	// limit is the largest useful superset. A snippet of the superset costs about twice as much as a sparse posting.
	// Dense postings count less, because phase 2 skips most of them.
	limit := 0
	for i := range block.cursors {
		if c := &block.cursors[i]; c.dense == nil {
			limit += len(c.postings) / 2
		} else {
			limit += len(c.postings) / 16
		}
	}
	if r.required > 0 {
		limit = len(block.cursors[0].postings)
	}
	if only := inBlock(r.Only, block.base); r.Only != nil && len(only) <= limit {
		for _, number := range only {
			candidates = append(candidates, candidate{at: uint16(number % blockSize)})
		}
		return candidates, true
	}
	if r.Filter != nil && limit >= len(blockBitmap{})/8 { // otherwise counting costs more than it can save
		var allowed blockBitmap
		r.Filter.CopyWords(allowed[:], block.base)
		count := 0
		for _, word := range &allowed {
			count += bits.OnesCount64(word)
		}
		if count <= limit {
			for i, word := range &allowed {
				for ; word != 0; word &= word - 1 {
					candidates = append(candidates, candidate{at: uint16(64*i + bits.TrailingZeros64(word))})
				}
			}
			return candidates, true
		}
	}
	if r.required > 0 {
		for _, p := range block.cursors[0].postings {
			candidates = append(candidates, candidate{at: p.at})
		}
	}
	return candidates, r.required > 0
}

// inBlock returns those of the sorted numbers that are in the block that begins at base.
func inBlock(numbers []uint64, base uint64) []uint64 {
	first, _ := slices.BinarySearch(numbers, base)
	end, _ := slices.BinarySearch(numbers, base+blockSize)
	return numbers[first:end]
}

// estimator computes the BM25 score of one term in float32.
type estimator struct{ weight, norm float32 }

func (r *ranker) estimator(t *term) estimator { return estimator{float32(t.weight), float32(r.norm)} }

func (e estimator) of(k impact) float32 {
	f := float32(k.count)
	return e.weight * f / (f + k1*(1-b) + float32(e.norm*float32(k.length)))
}

// exact computes the BM25 score of one term. The conversions prevent fused operations, which round differently on some
// processors (Go's specification, "Floating-point operators").
func (r *ranker) exact(t *term, k impact) float64 {
	f := float64(k.count)
	return float64(t.weight * f / (f + float64(k1*(1-b)) + float64(r.norm*float64(k.length))))
}

// accumulate adds a term's estimates to the accumulators of all its postings.
func (r *ranker) accumulate(c *cursor) {
	e, values, accumulators := r.estimator(c.term), r.values[:0], &r.accumulators
	for _, k := range c.impacts {
		values = append(values, e.of(k))
	}
	for _, p := range c.postings {
		accumulators[p.at%blockSize] += values[p.impact]
	}
	r.values = values
}

// collect appends the snippets of a term whose accumulators have reached least, and resets the accumulators of all the
// term's postings. So a snippet with several terms is collected once.
func (r *ranker) collect(candidates []candidate, c *cursor, least float32) []candidate {
	// Positive floats are ordered like their bits. Comparing integers lets the loop compile without a branch.
	leastBits := math.Float32bits(max(least, math.SmallestNonzeroFloat32))
	n, accumulators := len(candidates), &r.accumulators
	candidates = slices.Grow(candidates, len(c.postings))[:n+len(c.postings)]
	for _, p := range c.postings {
		estimate := accumulators[p.at%blockSize]
		accumulators[p.at%blockSize] = 0
		candidates[n] = candidate{p.at, estimate}
		if math.Float32bits(estimate) >= leastBits {
			n++
		}
	}
	return candidates[:n]
}

// resetSparse resets the accumulators of the snippets that have a sparse term.
func (r *ranker) resetSparse(block *pendingBlock) {
	accumulators := &r.accumulators
	for i := range block.cursors {
		if c := &block.cursors[i]; c.dense == nil && !c.term.Not {
			for _, p := range c.postings {
				accumulators[p.at%blockSize] = 0
			}
		}
	}
}

// completeBatch is how many candidates are completed with the same threshold.
const completeBatch = 128

// complete adds the dense terms to the candidates' estimates, and records the matches that reach the threshold. bound
// is the sum of the bounds of these terms.
func (r *ranker) complete(block *pendingBlock, candidates []candidate, dense []*cursor, bound float32) {
	r.candidates = candidates[:0]
	if r.Filter != nil {
		n := 0
		for _, c := range candidates {
			candidates[n] = c
			if r.Filter.Has(block.base + uint64(c.at)) {
				n++
			}
		}
		candidates = candidates[:n]
	}
	for batch := range slices.Chunk(candidates, completeBatch) {
		rest := bound
		for _, c := range dense {
			batch = reaching(batch, r.threshold-rest)
			if len(batch) == 0 {
				break
			}
			batch = r.lookUp(c, batch)
			// Subtracting could cancel a small bound that follows a large one, so leave a margin.
			rest = rest - c.bound + float32((1-slack)/16*rest)
		}
		for _, c := range batch {
			if c.estimate >= r.threshold && r.matches(block, c.at) {
				block.found = append(block.found, c)
				r.pendingCandidates++
				r.raiseThreshold(c.estimate)
			}
		}
	}
}

// reaching keeps the candidates whose estimates have reached least.
func reaching(candidates []candidate, least float32) []candidate {
	leastBits, n := math.Float32bits(max(least, 0)), 0
	for _, c := range candidates {
		candidates[n] = c
		if math.Float32bits(c.estimate) >= leastBits {
			n++
		}
	}
	return candidates[:n]
}

// lookUp adds a dense term to the estimates of the candidates that have it. If the term is required, it drops the other
// candidates.
func (r *ranker) lookUp(c *cursor, candidates []candidate) []candidate {
	// First find the candidates with the term, without a branch that would be mispredicted half of the time.
	var having [completeBatch]uint8
	n, dense := 0, c.dense
	for i, candidate := range candidates {
		having[n%completeBatch] = uint8(i)
		n += int(dense.bits[candidate.at%blockSize/64] >> (candidate.at % 64) & 1)
	}
	e := r.estimator(c.term)
	for _, i := range having[:n] {
		index, _ := dense.find(candidates[i].at)
		candidates[i].estimate += e.of(c.impacts[c.postings[index].impact])
	}
	if !c.term.Must {
		return candidates
	}
	for to, from := range having[:n] {
		candidates[to] = candidates[from]
	}
	return candidates[:n]
}

// matches reports whether a snippet is in Only, is not deleted, and satisfies the required and excluded clauses.
func (r *ranker) matches(block *pendingBlock, at uint16) bool {
	number := block.base + uint64(at)
	if r.Only != nil {
		if _, found := slices.BinarySearch(r.Only, number); !found {
			return false
		}
	}
	if r.operators {
		overridden := false
		for i := range block.cursors {
			c := &block.cursors[i]
			if !c.term.Must && !c.term.Not && !c.term.OverridesNot {
				continue
			}
			_, found := c.find(at)
			if c.term.Must && !found || c.term.Not && found && !overridden {
				return false
			}
			overridden = overridden || found && c.term.OverridesNot
		}
	}
	return !r.Tombstones.Has(number, r.Position)
}

// raiseThreshold adds the estimate of a match to the heap of the k best.
func (r *ranker) raiseThreshold(estimate float32) {
	switch {
	case len(r.best) < r.k:
		r.best = append(r.best, estimate)
		if len(r.best) < r.k {
			return
		}
		for i := r.k/2 - 1; i >= 0; i-- {
			siftDown(r.best, i, r.best[i])
		}
	case estimate > r.best[0]:
		siftDown(r.best, 0, estimate)
	}
	r.threshold = max(r.threshold, r.best[0]*slack)
}

// siftDown replaces element i of a min-heap of positive values.
func siftDown(heap []float32, i int, value float32) {
	for child := 2*i + 1; child < len(heap); child = 2*i + 1 {
		if child+1 < len(heap) {
			child += int((math.Float32bits(heap[child+1]) - math.Float32bits(heap[child])) >> 31)
		}
		if heap[child] >= value {
			break
		}
		heap[i], i = heap[child], child
	}
	heap[i] = value
}

// finishPending runs phases 2 and 3 for the pending blocks, and emits their hits.
func (r *ranker) finishPending() {
	scored := 0
	for i := range r.pending {
		r.rankDense(&r.pending[i])
		if r.pendingCandidates > maxPendingCandidates || i == len(r.pending)-1 {
			for ; scored <= i; scored++ {
				r.scoreExactly(&r.pending[scored])
			}
		}
	}
	r.dropPending()
}

// dropPending forgets the pending blocks, with all references to posting lists.
func (r *ranker) dropPending() {
	for i := range r.pending {
		block := &r.pending[i]
		block.cursors = nil
		if cap(block.found) > blockSize/16 {
			block.found = nil
		}
	}
	clear(r.cursors)
	clear(r.dense[:cap(r.dense)])
	r.pending, r.cursors, r.pendingCandidates = r.pending[:0], r.cursors[:0], 0
}

// binarySearchCost is how many postings can be scanned in the time of one binary search in a sparse block.
const binarySearchCost = 32

// scoreExactly is phase 3. It also scores the block's snippets in AlwaysScored.
func (r *ranker) scoreExactly(block *pendingBlock) {
	hits, slots := r.hits[:0], &r.slots
	add := func(at uint16) {
		hits = append(hits, Hit{Number: block.base + uint64(at)})
		slots[at%blockSize] = uint16(len(hits))
	}
	for _, c := range block.found {
		if c.estimate >= r.threshold {
			add(c.at)
		}
	}
	r.pendingCandidates -= len(block.found)
	for _, number := range inBlock(r.AlwaysScored, block.base) {
		at := uint16(number % blockSize)
		if slots[at] == 0 && (r.Filter == nil || r.Filter.Has(number)) && r.matches(block, at) {
			add(at)
		}
	}
	if len(hits) == 0 {
		return
	}
	for i := range block.cursors {
		switch c := &block.cursors[i]; {
		case c.term.Not:
		case c.dense != nil || len(c.postings) > len(hits)*binarySearchCost:
			for j := range hits {
				if k, found := c.find(uint16(hits[j].Number % blockSize)); found {
					hits[j].Score += r.exact(c.term, k)
				}
			}
		default:
			for _, p := range c.postings {
				if slot := slots[p.at%blockSize]; slot > 0 {
					hits[slot-1].Score += r.exact(c.term, c.impacts[p.impact])
				}
			}
		}
	}
	for _, hit := range hits {
		slots[hit.Number%blockSize] = 0
	}
	// A snippet of AlwaysScored may have none of the terms, or belong to another part.
	r.hits = slices.DeleteFunc(hits, func(hit Hit) bool { return hit.Score <= 0 })
	if len(r.hits) > 0 {
		r.emit(r.hits)
	}
}
