package textindex

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/snipdb/snipdb/storage/text"
)

// segmentBatchBytes is how much of a segment is written at once, while commits wait.
const segmentBatchBytes = 1 << 20

// segmentWriter writes the rows of a segment. The key of a term's last row depends only on the term. Most terms have a
// single row, which a search can therefore read with a point lookup. The first byte of the last row's value says
// whether the term has other rows.
type segmentWriter struct {
	x      *Index
	record *SegmentRecord
	rows   Rows
	key    []byte
	err    error
}

func (w *Indexes) newSegment(x *Index, record *SegmentRecord) *segmentWriter {
	x.segments++
	record.Id = x.segments
	return &segmentWriter{x: x, record: record, rows: w.db.NewRows()}
}

// chunkKeySuffix is the length of what follows the term in the key of a row with postings.
const chunkKeySuffix = 1 + 4 + 8

// appendChunkKey appends the key of a row with postings.
func (x *Index) appendChunkKey(dst []byte, segment uint32, term string, owner uint32, number uint64) []byte {
	dst = append(append(x.segmentKey(dst, segment), term...), 0)
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint32(dst, owner), number)
}

func (out *segmentWriter) writeTerm(term string, groups []text.Group) error {
	// The last chunk gets a special key, so each chunk waits until it is known whether another one follows.
	var waiting text.Chunk
	var flag byte // 1 if the term has several rows
	text.EncodeChunks(groups, func(c text.Chunk) {
		if waiting.Value != nil {
			out.put(term, waiting.LastOwner, waiting.LastNumber, 0, waiting.Value)
			flag = 1
		}
		waiting = c
		waiting.Value = bytes.Clone(c.Value)
	})
	if waiting.Value != nil {
		out.put(term, math.MaxUint32, math.MaxUint64, flag, waiting.Value)
	}
	return out.err
}

func (out *segmentWriter) put(term string, owner uint32, number uint64, flag byte, value []byte) {
	out.key = out.x.appendChunkKey(out.key[:0], out.record.Id, term, owner, number)
	out.rows.Put(out.key, []byte{flag}, value)
	out.record.Bytes += uint64(len(out.key) + len(value))
	if out.rows.Len() >= segmentBatchBytes {
		out.flush()
	}
}

func (out *segmentWriter) flush() {
	if out.err == nil {
		out.err = out.rows.Write()
	}
}

func (out *segmentWriter) close() error {
	out.flush()
	return out.err
}
