package textindex

import (
	"math"
	"strings"

	"github.com/snipdb/snipdb/storage/search/text"
)

const (
	// segmentBatchBytes is how much of a segment is written in one batch. Commits wait while a batch is written.
	segmentBatchBytes = 1 << 20
	// packedRowBytes limits a row with several terms, because a lookup copies the row and scans it.
	packedRowBytes = 2 << 10
)

// segmentWriter writes the rows of a segment, as segments.go describes them.
type segmentWriter struct {
	x       *Index
	segment *Segment
	rows    Rows
	err     error
	// packed is the packed row that is being filled, and packedTerm its last term.
	packed     []byte
	packedTerm string
	// rowTerms become the term index.
	rowTerms   []string
	words      wordList
	key, chunk []byte // scratch space
}

// newSegment begins a segment for the snippet numbers in [from, to).
func (w *Indexes) newSegment(x *Index, from, to uint64) *segmentWriter {
	x.segments++
	segment := &Segment{SegmentRecord: &SegmentRecord{Id: x.segments, From: from, To: to}}
	return &segmentWriter{x: x, segment: segment, rows: w.db.NewRows()}
}

// writeTerm writes the posting list of a term. The caller must write the terms in ascending order.
func (out *segmentWriter) writeTerm(term string, groups []text.Group) error {
	// The last chunk gets a special key, so each chunk is held back until it is known whether another chunk follows.
	var waiting text.Chunk
	chunks := 0
	text.EncodeChunks(groups, func(c text.Chunk) {
		if chunks > 0 {
			out.endPackedRow()
			out.put(term, waiting.LastOwner, waiting.LastNumber, formChunk, waiting.Value)
		}
		chunks++
		out.chunk = append(out.chunk[:0], c.Value...)
		waiting = c
		waiting.Value = out.chunk
	})
	if chunks == 0 { // all snippets with the term are deleted
		return out.err
	}
	out.words.add(term)
	if chunks > 1 {
		out.putLast(term, formLastChunk, waiting.Value)
	} else {
		out.pack(term, waiting.Value)
	}
	return out.err
}

// pack adds the only chunk of a term to a packed row.
func (out *segmentWriter) pack(term string, postings []byte) {
	if len(out.packed)+len(term)+len(postings) > packedRowBytes {
		out.endPackedRow()
	}
	out.packed = appendPacked(out.packed, term, postings)
	out.packedTerm = term
}

func (out *segmentWriter) endPackedRow() {
	if len(out.packed) > 0 {
		out.putLast(out.packedTerm, formPacked, out.packed)
		out.packed = out.packed[:0]
		out.segment.Packed = true
	}
}

// putLast writes the row with a term's last chunk.
func (out *segmentWriter) putLast(term string, form byte, value []byte) {
	out.put(term, math.MaxUint32, math.MaxUint64, form, value)
	out.rowTerms = append(out.rowTerms, term)
}

func (out *segmentWriter) put(term string, owner uint32, number uint64, form byte, value []byte) {
	out.key = out.x.appendChunkKey(out.key[:0], out.segment.Id, term, owner, number)
	out.rows.Put(out.key, []byte{form}, value)
	out.segment.Bytes += uint64(len(out.key) + len(value))
	if out.rows.Len() >= segmentBatchBytes {
		out.flush()
	}
}

func (out *segmentWriter) flush() {
	if out.err == nil {
		out.err = out.rows.Write()
	}
}

// close writes what is left. Only then is the segment complete.
func (out *segmentWriter) close() error {
	out.endPackedRow()
	if out.segment.Packed {
		row := strings.Join(out.rowTerms, termIndexSeparator)
		out.rows.Put(out.x.segmentKey(nil, out.segment.Id), nil, []byte(row))
		// Substrings of one string lie close together in memory, which speeds up the binary search.
		out.segment.termIndex = strings.Split(row, termIndexSeparator)
	}
	out.x.putWordList(out.rows, out.segment, out.words)
	out.flush()
	return out.err
}
