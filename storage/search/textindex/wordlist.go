package textindex

import (
	"context"
	"strings"

	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// A segment's terms are interleaved with its posting lists, so listing the terms takes a scan of the whole segment. To
// avoid that scan, a segment also has a word list: one row with the terms that belong in a vocabulary, in order, each
// followed by a zero byte.
//
// The word list is optional, and a segment without one is scanned. The list's key lies between the term index and the
// first row of postings. Every release with format level 9, even one that knows no word lists, skips that key range
// when it reads the postings, and deletes the range with the segment.

const (
	// A segment smaller than minListedBytes gets no word list, because scanning the segment is quick enough.
	minListedBytes = 1 << 20
	// maxWordListBytes limits a word list, because it is read and written in one piece. The limit allows about three
	// million words.
	maxWordListBytes = 32 << 20
)

// wordList is the encoded word list of a segment.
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

// eachWord calls fn for each word of a segment. If the segment has no word list, fn also gets the terms that
// aren't words.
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
	if s.Bytes < minListedBytes {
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
