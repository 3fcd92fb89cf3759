package filterindex

import "slices"

// span is a run of consecutive snippet numbers. Its low countBits bits are the count, and the other 48 bits are the
// first number. The zero span is empty. Most documents need only one span. For a document that needs several,
// columns.snippets holds a marker instead: its count is the constant listed, and its first number is an index into
// columns.spanLists.
//
// 48 bits last for 89 years at 100,000 new snippets a second.
type span uint64

const (
	countBits = 16
	listed    = 1<<countBits - 1 // more than snippet.MaxSnippets
)

func newSpan(first, count uint64) span { return span(first<<countBits | count) }

func (s span) first() uint64 { return uint64(s >> countBits) }
func (s span) count() uint64 { return uint64(s & listed) }
func (s span) end() uint64   { return s.first() + s.count() }

// appendSpans appends ascending numbers as spans.
func appendSpans(spans []span, numbers []uint64) []span {
	for _, number := range numbers {
		if last := len(spans) - 1; last >= 0 && spans[last].end() == number {
			spans[last]++
		} else {
			spans = append(spans, newSpan(number, 1))
		}
	}
	return spans
}

// spansOf returns the spans, in ascending order, for which one element of columns.snippets stands. It takes that
// element as a slice, so that it need not allocate.
func (c *columns) spansOf(s []span) []span {
	switch s[0].count() {
	case 0:
		return nil
	case listed:
		return c.spanLists[s[0].first()]
	}
	return s
}

func (c *columns) spansOfRow(row uint32) []span { return c.spansOf(c.snippets[row : row+1]) }

// snippetBase is the number that the first bit of a bitmap of snippets stands for, and snippetBits is its length.
func (c *columns) snippetBase() uint64 { return c.firstSnippet &^ 63 }
func (c *columns) snippetBits() uint64 { return c.endSnippet - c.snippetBase() }

// changeSnippets returns the snippets of a document's new version. before are those of the previous version, which
// snapshots may still read. The added numbers are above all numbers of before.
func (x *index) changeSnippets(before span, added, removed []uint64) span {
	if len(added)+len(removed) == 0 {
		return before
	}
	if before.count() == listed && len(removed) == 0 {
		x.cover(added)
		// The versions of a document that only grows, such as a conversation, share one array.
		return x.list(appendCounted(x, x.spanLists[before.first()], appendSpans(nil, added)...))
	}
	var numbers []uint64
	spans := x.spansOf([]span{before})
	for _, s := range spans {
		for number := s.first(); number < s.end(); number++ {
			numbers = append(numbers, number)
		}
	}
	if before.count() == listed {
		x.garbage += capBytes(spans)
	}
	return x.snippetsOf(slices.DeleteFunc(append(numbers, added...), func(number uint64) bool {
		_, gone := slices.BinarySearch(removed, number)
		return gone
	}))
}

// snippetsOf returns the element of columns.snippets for ascending numbers.
func (x *index) snippetsOf(numbers []uint64) span {
	x.cover(numbers)
	n := uint64(len(numbers))
	switch {
	case n == 0:
		return 0
	case numbers[n-1]-numbers[0] == n-1:
		return newSpan(numbers[0], n)
	}
	return x.list(appendCounted(x, nil, appendSpans(nil, numbers)...))
}

// cover widens the range of all snippet numbers to include some ascending ones.
func (x *index) cover(numbers []uint64) {
	if len(numbers) == 0 {
		return
	}
	if x.endSnippet == 0 || numbers[0] < x.firstSnippet {
		x.firstSnippet = numbers[0]
		// The bits of the snippets move. Each term gets new bitmaps with its next row.
		clear(x.frequent)
		x.frequentBytes = 0
	}
	x.endSnippet = max(x.endSnippet, numbers[len(numbers)-1]+1)
}

func (x *index) list(spans []span) span {
	x.spanLists = append(x.spanLists, spans)
	return newSpan(uint64(len(x.spanLists)-1), listed)
}
