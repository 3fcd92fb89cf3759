package text

import (
	"math/bits"
	"slices"
	"sync"
)

// table ranks the snippets of one page. Its sets have a bit for each.
type table struct {
	candidates set
	// allowed are the snippets that pass the filter.
	allowed set
	// has are the candidates with the current term, spared those that no excluded word drops.
	has, spared set
	// asked are those whose score is wanted in any case.
	asked set
	// scores are those of the candidates; the others' mean nothing.
	scores [blockSize]float64
	// values are what the kinds of the page add to a score, for all terms.
	values []float64
	hits   []Hit
}

type set [blockSize / 64]uint64

func (s *set) add(at uint16)      { s[at/64%uint16(len(s))] |= 1 << (at % 64) }
func (s *set) has(at uint16) bool { return s[at/64%uint16(len(s))]>>(at%64)&1 == 1 }

func (s *set) count() (n int) {
	for _, word := range s {
		n += bits.OnesCount64(word)
	}
	return n
}

// each calls fn for all members in order, until it returns false.
func (s *set) each(fn func(at uint16) bool) {
	for i, word := range s {
		for ; word != 0; word &= word - 1 {
			if !fn(uint16(i*64 + bits.TrailingZeros64(word))) {
				return
			}
		}
	}
}

// mark adds the snippets of a page that are in a sorted list of numbers.
func (s *set) mark(numbers []uint64, page uint64) {
	first, _ := slices.BinarySearch(numbers, page*blockSize)
	for _, number := range numbers[first:] {
		if number/blockSize != page {
			return
		}
		s.add(uint16(number % blockSize))
	}
}

var tables = sync.Pool{New: func() any { return new(table) }}

// rank calls fn with the hits of one part.
func (s *search) rank(at int, part Part, fn func([]Hit) float64) error {
	from, to := part.Numbers()
	if to <= from {
		return nil
	}
	t := tables.Get().(*table)
	defer tables.Put(t)
	first, end := from/blockSize, (to-1)/blockSize+1
	// The lists that were too large to keep are read again, and of each as many pages are kept as fit.
	again := 0
	for i := range s.terms {
		again += s.terms[i].parts[at].again
	}
	pages := max((end-first)/uint64(1+again/s.maxKept), 1)
	for ; first < end; first += pages {
		last := min(first+pages, end)
		for i := range s.terms {
			if err := s.terms[i].open(s, at, part, first, last); err != nil {
				return err
			}
		}
		for number := first; number < last; number++ {
			s.page(t, at, number-from/blockSize, number)
			if len(t.hits) > 0 {
				s.floor = fn(t.hits)
			}
		}
	}
	return nil
}

// open makes the pages of a part with numbers in [first, last) the term's current ones.
func (t *term) open(s *search, at int, part Part, first, last uint64) error {
	kept := &t.parts[at]
	t.list = kept.PostingList
	if kept.again > 0 {
		before := s.arena.size()
		list, err := s.read(part, t.Terms[0])
		if err != nil {
			return err
		}
		t.list = list.between(first, last)
		s.arena.truncate(before)
	}
	t.next = 0
	return nil
}

// page finds the hits of one page, which is the index-th of its part.
func (s *search) page(t *table, part int, index, number uint64) {
	t.hits, t.values = t.hits[:0], t.values[:0]
	clear(t.candidates[:])
	clear(t.asked[:])
	allowed := s.allow(&t.allowed, number)
	if allowed == 0 {
		return
	}
	for i := range s.terms {
		s.weighPage(t, &s.terms[i], number)
	}
	leading := s.leading()
	if len(leading) > 0 && s.terms[0].Must {
		leading = []*term{&s.terms[0]} // the rarest required one
	}
	postings := 0
	for _, term := range leading {
		postings += len(term.postings)
	}
	t.asked.mark(s.AlwaysScored, number)
	if allowed < postings/2 && allowed < blockSize {
		t.candidates = t.allowed
	} else {
		for _, term := range leading {
			for _, p := range term.postings {
				t.candidates.add(p.at)
			}
		}
		for i, word := range t.asked {
			t.candidates[i] = (t.candidates[i] | word) & t.allowed[i]
		}
	}
	if removed := s.removed[part]; removed != nil {
		for i, word := range removed[index*uint64(len(t.candidates)):][:len(t.candidates)] {
			t.candidates[i] &^= word
		}
	}
	t.candidates.each(func(at uint16) bool { t.scores[at%blockSize] = 0; return true })
	clear(t.spared[:])
	for i := range s.terms {
		count := t.candidates.count()
		if count == 0 {
			return
		}
		t.add(&s.terms[i], count)
	}
	for i, word := range t.candidates {
		for ; word != 0; word &= word - 1 {
			at := uint16(i*64 + bits.TrailingZeros64(word))
			if score := t.scores[at%blockSize]; score > 0 && (score >= s.floor || t.asked.has(at)) {
				t.hits = append(t.hits, Hit{Number: number*blockSize + uint64(at), Score: score})
			}
		}
	}
}

// weighPage makes the postings of a page the term's current ones, and computes what they add to a score.
func (s *search) weighPage(t *table, term *term, number uint64) {
	term.postings, term.values, term.most = nil, nil, 0
	pages := term.list.blocks
	for term.next < len(pages) && pages[term.next].number < number {
		term.next++
	}
	if term.next == len(pages) || pages[term.next].number > number {
		return
	}
	var kinds []impact
	term.postings, kinds = term.list.block(term.next)
	if term.Not {
		return
	}
	before, norm := len(t.values), k1*b/s.average
	for _, k := range kinds {
		// The conversions prevent fused operations, which round differently on some processors (Go's
		// specification, "Floating-point operators").
		f := float64(k.count)
		value := float64(term.weight * f / (f + float64(k1*(1-b)) + float64(norm*float64(k.length))))
		term.most = max(term.most, value)
		t.values = append(t.values, value)
	}
	term.values = t.values[before:]
}

// leading returns terms of which every hit in the page has at least one: all but those that reach less than the floor
// even together (Turtle and Flood's MaxScore).
func (s *search) leading() []*term {
	const rounding = 1 + 1e-9 // more than the additions can be off
	sum := 0.0
	for i, t := range s.byWeight {
		if sum += t.most; sum*rounding >= s.floor {
			return s.byWeight[i:]
		}
	}
	return nil
}

// lookUpCost is how many postings are read in the time in which one is looked up.
const lookUpCost = 8

// add adds a term's score to the candidates that have it, of which there are so many. It drops those that must not have
// it, or must have it and don't.
func (t *table) add(term *term, count int) {
	if term.Must {
		clear(t.has[:])
	}
	list := term.postings
	if len(list) > count*lookUpCost {
		t.candidates.each(func(at uint16) bool {
			if list = list[seek(list, at):]; len(list) > 0 && list[0].at == at {
				t.addOne(term, list[0])
			}
			return len(list) > 0
		})
	} else if term.Not || term.Must || term.OverridesNot {
		for _, p := range list {
			if t.candidates.has(p.at) {
				t.addOne(term, p)
			}
		}
	} else {
		for _, p := range list {
			if t.candidates.has(p.at) {
				t.scores[p.at%blockSize] += term.values[p.impact]
			}
		}
	}
	if term.Must {
		t.candidates, t.has = t.has, t.candidates
	}
}

// addOne adds one posting of a candidate.
func (t *table) addOne(term *term, p packed) {
	if term.Not {
		if !t.spared.has(p.at) {
			t.candidates[p.at/64] &^= 1 << (p.at % 64)
		}
		return
	}
	if term.OverridesNot {
		t.spared.add(p.at)
	}
	if term.Must {
		t.has.add(p.at)
	}
	t.scores[p.at%blockSize] += term.values[p.impact]
}

// allow sets allowed to the snippets of a block that pass the filter, and returns how many they are.
func (s *search) allow(allowed *set, block uint64) int {
	for i := range allowed {
		allowed[i] = ^uint64(0)
	}
	if s.Filter != nil {
		s.Filter.CopyWords(allowed[:], block*blockSize)
	}
	if s.Only != nil {
		var only set
		only.mark(s.Only, block)
		for i := range allowed {
			allowed[i] &= only[i]
		}
	}
	return allowed.count()
}
