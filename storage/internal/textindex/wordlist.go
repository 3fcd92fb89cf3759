package textindex

import (
	"context"
	"strings"

	"github.com/snipdb/snipdb/storage/internal/lexicon"
)

// A segment stores its terms between its posting lists, so listing them takes a scan of the whole segment. Therefore a
// segment also has a word list: one row with the terms that belong in a vocabulary, in order, each followed by a 0.
//
// The row is optional, and a segment without it is scanned. Its key lies between the term index and the first postings.
// Every release with format level 9 skips that gap when it reads the segment, and deletes it with the segment.

const (
	// A segment below minListedBytes is scanned quickly enough.
	minListedBytes = 1 << 20
	// maxWordListBytes limits the row, which is read and written at once. It has room for about three million words.
	maxWordListBytes = 32 << 20
)

// wordList is the value of that row.
type wordList []byte

// add appends a term if it is a word. A list that is too long to be stored stops growing.
func (l *wordList) add(term string) {
	if len(*l) <= maxWordListBytes && lexicon.WordLength(term) > 0 {
		*l = append(append(*l, term...), 0)
	}
}

func (x *Index) wordListKey(s *Segment) []byte { return append(x.segmentKey(nil, s.Id), 0) }

// putWordList writes the word list of a segment, unless the segment is too small or the list too long.
func (x *Index) putWordList(rows Rows, s *Segment, words wordList) {
	if s.Bytes >= minListedBytes && len(words) <= maxWordListBytes {
		rows.Put(x.wordListKey(s), nil, words)
	}
}

// readWordList reads the word list of a segment. It uses a scan, so that the large row stays out of the block cache.
func (x *Index) readWordList(ctx context.Context, r Reader, s *Segment) (words string, found bool, err error) {
	for _, row := range r.All(ctx, x.wordListKey(s), append(x.wordListKey(s), 0), &err) {
		return string(row), true, nil
	}
	return "", false, err
}

// eachWord calls fn for each word of a segment, and perhaps for its other terms too.
func (s *Search) eachWord(ctx context.Context, segment *Segment, fn func(term string)) error {
	words, found, err := s.x.readWordList(ctx, s.r, segment)
	if err != nil {
		return err
	}
	if !found {
		part := segmentPart{Search: s, ctx: ctx, segment: segment}
		return part.eachTerm("", fn)
	}
	for word := range strings.SplitSeq(strings.TrimSuffix(words, "\x00"), "\x00") {
		fn(word)
	}
	return nil
}

// backfillWordList writes the word list of a segment that an earlier release has written, so that only the first start
// after an upgrade scans the segment. It runs in the background goroutine, so no merge deletes the segment meanwhile.
func (w *Indexes) backfillWordList(ctx context.Context, r Reader, x *Index, s *Segment) error {
	if !w.packsRows.Load() || s.Bytes < minListedBytes {
		return nil
	}
	_, found, err := x.readWordList(ctx, r, s)
	if found || err != nil {
		return err
	}
	var words wordList
	for c := range x.allChunks(ctx, r, s, &err) {
		if c.last {
			words.add(string(c.term))
		}
	}
	if err != nil {
		return err
	}
	rows := w.db.NewRows()
	x.putWordList(rows, s, words)
	return rows.Write()
}
