package text

import (
	"slices"
	"strings"
)

// A union is several terms that are searched as one, like Lucene's SynonymQuery: its posting list has the snippets with
// any of the terms, and the sum of their frequencies. It is written as the terms with unionSeparator between them, so
// that it can be read and cached like a single term. No term contains the separator.
const unionSeparator = "\x00"

// Read builds the posting list of a term or of a union in the arena. appendPostings appends the postings of a single
// term, sorted by number.
func (m *Arena) Read(
	union string, appendPostings func(list []Posting, term string) ([]Posting, error),
) (_ PostingList, err error) {
	m.Scratch = m.Scratch[:0]
	for term := range strings.SplitSeq(union, unionSeparator) {
		n := len(m.Scratch)
		if m.Scratch, err = appendPostings(m.Scratch, term); err != nil {
			return PostingList{}, err
		}
		if n > 0 && len(m.Scratch) > n {
			// Scratch has two sorted lists. Merge them into the other buffer, and swap the buffers.
			m.merged = merge(m.merged[:0], m.Scratch[:n], m.Scratch[n:])
			m.Scratch, m.merged = m.merged, m.Scratch
		}
	}
	return m.List(m.Scratch), nil
}

// merge appends the union of two sorted posting lists to dst.
func merge(dst, a, b []Posting) []Posting {
	dst = slices.Grow(dst, len(a)+len(b))
	for len(a) > 0 && len(b) > 0 {
		switch {
		case a[0].Number < b[0].Number:
			dst = append(dst, a[0])
			a = a[1:]
		case a[0].Number > b[0].Number:
			dst = append(dst, b[0])
			b = b[1:]
		default:
			dst = append(dst, Posting{Number: a[0].Number, Count: a[0].Count + b[0].Count, Length: a[0].Length})
			a, b = a[1:], b[1:]
		}
	}
	return append(append(dst, a...), b...)
}
