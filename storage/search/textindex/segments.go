package textindex

import (
	"bytes"
	"context"
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"strings"
)

// A segment stores the chunks of its posting lists (text/postings.go) in term order. A row's key describes the last
// chunk in the row: the chunk's term, last owner and last snippet number. For a term's last chunk, the owner and the
// number have all bits set, so that a search can compute the key and use a point lookup.
//
// Most terms have only a few postings, and RocksDB's overhead per row far exceeds the cost of so few bytes. So
// neighbouring terms that have one chunk each share a packed row, like the keys in a block of an SSTable. A sparse
// index, the term index, finds the row of a term. The term index lists the terms in the rows' keys, separated by zero
// bytes. Its own key is the segment's key prefix, with nothing appended. A segment from before format level 9 has no
// packed rows.
//
// The word list (wordlist.go) comes after the term index. All other rows hold postings, and begin with one of the
// following bytes, which is called the row's form.
const (
	// formChunk is followed by one chunk. That is a term's only chunk or, if the term has several, any but the last.
	formChunk = 0
	// formLastChunk is followed by the last of a term's several chunks.
	formLastChunk = 1
	// formPacked is followed by pairs of a term and its only chunk. Each term and each chunk is prefixed with its
	// length as a uvarint.
	formPacked = 2
)

// Segment is an immutable part of an index.
type Segment struct {
	*SegmentRecord
	// termIndex has the distinct terms in the keys of the rows, sorted. It is nil if no row is packed.
	termIndex []string
	// preloaded says that preloadVocabulary has visited the segment. Only the background goroutine uses it.
	preloaded bool
}

const termIndexSeparator = "\x00"

// openSegment reads the term index of a segment, if it has one.
func (x *Index) openSegment(r Reader, record *SegmentRecord) (*Segment, error) {
	segment := &Segment{SegmentRecord: record}
	if !record.Packed {
		return segment, nil
	}
	row, err := r.Get(x.segmentKey(nil, record.Id))
	if err != nil {
		return nil, err
	}
	segment.termIndex = strings.Split(string(row), termIndexSeparator)
	if len(row) == 0 || !slices.IsSorted(segment.termIndex) {
		return nil, damaged("the term index of segment %d is missing or out of order", record.Id)
	}
	return segment, nil
}

// rowTerm finds the row that holds the given term's last chunk, if the segment has that term. It returns the term in
// that row's key, which may be a later term if rows are packed.
func (s *Segment) rowTerm(term string) string {
	if i, _ := slices.BinarySearch(s.termIndex, term); i < len(s.termIndex) {
		return s.termIndex[i]
	}
	return term
}

// In the key of a row with postings, chunkKeyPrefix bytes precede the term, and chunkKeySuffix bytes follow it.
const (
	chunkKeyPrefix = 4 + 4 + 1 + 4
	chunkKeySuffix = 1 + 4 + 8
)

// appendChunkKey appends the key of a row with postings.
func (x *Index) appendChunkKey(dst []byte, segment uint32, term string, owner uint32, number uint64) []byte {
	dst = append(append(x.segmentKey(dst, segment), term...), 0)
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(dst, owner), number)
}

// keyAfter returns a key that sorts after all rows of a term, and before the rows of the next term.
func (x *Index) keyAfter(segment uint32, term string) []byte {
	return append(append(x.segmentKey(nil, segment), term...), 1) // in the term's own keys, this byte is 0
}

func appendPacked(packed []byte, term string, postings []byte) []byte {
	packed = append(binary.AppendUvarint(packed, uint64(len(term))), term...)
	return append(binary.AppendUvarint(packed, uint64(len(postings))), postings...)
}

// cutPacked splits the first term and its chunk off the body of a packed row, which is the row without its first byte.
// ok is false if the body is damaged.
func cutPacked(packed []byte) (term, postings, rest []byte, ok bool) {
	size, n := binary.Uvarint(packed)
	if n <= 0 || size > uint64(len(packed)-n) {
		return nil, nil, nil, false
	}
	term, rest = packed[n:n+int(size)], packed[n+int(size):]
	size, n = binary.Uvarint(rest)
	if n <= 0 || size > uint64(len(rest)-n) {
		return nil, nil, nil, false
	}
	return term, rest[n : n+int(size)], rest[n+int(size):], true
}

// findPacked returns the chunk of a term from the body of a packed row, or nil if the row lacks the term.
func findPacked(packed []byte, wanted string) ([]byte, error) {
	for len(packed) > 0 {
		term, postings, rest, ok := cutPacked(packed)
		if !ok {
			return nil, damaged("the row of a segment with the term %q is cut off", wanted)
		}
		if string(term) == wanted {
			return postings, nil
		}
		packed = rest
	}
	return nil, nil
}

// storedChunk is a chunk that a scan has read. Its slices are valid until the scan reads the next chunk.
type storedChunk struct {
	term, postings []byte
	// rowTerm is the term in the key of the chunk's row, and form is the first byte of that row.
	rowTerm []byte
	form    byte
	// last says that the term has no further chunks.
	last bool
}

// allChunks yields the chunks of a segment in order. If an error ends the loop, it is stored in *failed.
func (x *Index) allChunks(ctx context.Context, r Reader, s *Segment, failed *error) iter.Seq[storedChunk] {
	lo := x.appendChunkKey(nil, s.Id, "", 0, 0) // after the term index and the word list
	return chunksOf(r.All(ctx, lo, x.segmentKey(nil, s.Id+1), failed), failed)
}

// chunksOf yields the chunks in some rows of a segment. If a row is damaged, it stores the error in *failed.
func chunksOf(rows iter.Seq2[[]byte, []byte], failed *error) iter.Seq[storedChunk] {
	return func(yield func(storedChunk) bool) {
		for key, row := range rows {
			if len(key) < chunkKeyPrefix+chunkKeySuffix || len(row) == 0 || row[0] > formPacked {
				*failed = damaged("the row %x of a segment is malformed", key)
				return
			}
			c := storedChunk{
				rowTerm: key[chunkKeyPrefix : len(key)-chunkKeySuffix],
				form:    row[0],
				last:    binary.BigEndian.Uint64(key[len(key)-8:]) == math.MaxUint64,
			}
			if c.form != formPacked {
				c.term = c.rowTerm
				c.postings = row[1:]
				if !yield(c) {
					return
				}
				continue
			}
			for rest := row[1:]; !bytes.Equal(c.term, c.rowTerm); {
				var ok bool
				c.term, c.postings, rest, ok = cutPacked(rest)
				if !ok {
					*failed = damaged("the row %x of a segment is cut off", key)
					return
				}
				if !yield(c) {
					return
				}
			}
		}
	}
}
