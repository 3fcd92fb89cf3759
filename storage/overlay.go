package storage

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sort"
	"strings"

	"github.com/snipdb/snipdb/storage/internal/reclaim"
	"github.com/snipdb/snipdb/storage/snippet"
)

// rep is a write batch in RocksDB's own encoding (db/write_batch.cc). It is built here so
// that a commit needs one cgo call, whatever its size:
//
//	8 bytes  sequence number, set by RocksDB
//	4 bytes  number of operations, little-endian
//	then each operation: type, [varint column family], varstring key, [varstring value]
//
// It is the format of RocksDB's log, so it can't change within a major version.
type rep struct {
	b     []byte
	count uint32
	// deletions goes to the Reclaimer once the batch is written.
	deletions reclaim.Deletions
}

// Operation types; the first of each pair is for column family 0.
const (
	opDelete, opDeleteCF           = 0x0, 0x4
	opPut, opPutCF                 = 0x1, 0x5
	opDeleteRange, opDeleteRangeCF = 0xF, 0xE

	repHeader = 12
)

func newRep(buf []byte) rep { return rep{b: append(buf[:0], make([]byte, repHeader)...)} }

func (r *rep) op(plain, withCF byte, cf uint32, key []byte) {
	r.count++
	if cf == 0 {
		r.b = append(r.b, plain)
	} else {
		r.b = binary.AppendUvarint(append(r.b, withCF), uint64(cf))
	}
	r.b = binary.AppendUvarint(r.b, uint64(len(key)))
	r.b = append(r.b, key...)
}

// appendPut appends a put and returns where the value begins.
func appendPut[V []byte | string](r *rep, cf uint32, key []byte, value V) int {
	r.op(opPut, opPutCF, cf, key)
	r.b = binary.AppendUvarint(r.b, uint64(len(value)))
	r.b = append(r.b, value...)
	return len(r.b) - len(value)
}

func (r *rep) put(cf uint32, key, value []byte) int { return appendPut(r, cf, key, value) }

// putTwo puts a value that consists of two pieces.
func (r *rep) putTwo(cf uint32, key, head, tail []byte) {
	r.op(opPut, opPutCF, cf, key)
	r.b = binary.AppendUvarint(r.b, uint64(len(head)+len(tail)))
	r.b = append(append(r.b, head...), tail...)
}

func (r *rep) delete(cf uint32, key []byte) { r.op(opDelete, opDeleteCF, cf, key) }

func (r *rep) deleteRange(cf uint32, lo, hi []byte) {
	r.op(opDeleteRange, opDeleteRangeCF, cf, lo)
	r.b = binary.AppendUvarint(r.b, uint64(len(hi)))
	r.b = append(r.b, hi...)
}

// bytes returns the finished batch.
func (r *rep) bytes() []byte {
	binary.LittleEndian.PutUint32(r.b[8:], r.count)
	return r.b
}

// overlay is what a batch knows of one column family: its own writes, so that it reads them, and
// the sums of rows that it has read, so that it needn't read them again to replace them.
type overlay struct {
	// rows are in the order in which the batch first used their keys, and byKey finds them.
	rows  []row
	byKey map[string]int32
	// sorted has indexes into rows, in key order. It lacks the rows added since the last call of between.
	sorted []int32
	ranges []tombstone
	// keys is an arena for the keys of rows, which saves an allocation for each. It outlives a reset.
	keys strings.Builder
}

// keyArenaBytes is the size of one block of overlay.keys.
const keyArenaBytes = 4 << 10

// row is the newest state of a row.
type row struct {
	key   string
	state rowState
	sum   snippet.Sum // its part of the state hash
	// off and len are the extent of a written value in buffers.values.
	off, len int
	seq      int // the write's number, to compare with range deletions
}

// rowState is what a batch knows of a row.
type rowState uint8

const (
	unknown rowState = iota
	readSum          // only the stored row's sum is known, which is zero if there is no such row
	written
	deleted
)

// tombstone is a deletion of the keys in [lo, hi).
type tombstone struct {
	lo, hi []byte
	seq    int
}

// rowIndex returns a key's index in rows.
func (o *overlay) rowIndex(key []byte) int32 {
	if i, ok := o.byKey[string(key)]; ok { // doesn't copy key
		return i
	}
	if o.byKey == nil {
		o.byKey = make(map[string]int32)
	}
	i := int32(len(o.rows))
	k := o.copyKey(key)
	o.byKey[k] = i
	o.rows = append(o.rows, row{key: k})
	return i
}

// copyKey returns a key as a string in the arena.
func (o *overlay) copyKey(key []byte) string {
	if o.keys.Cap()-o.keys.Len() < len(key) {
		o.keys.Reset() // earlier keys keep their block
		o.keys.Grow(max(len(key), keyArenaBytes))
	}
	start := o.keys.Len()
	o.keys.Write(key)
	return o.keys.String()[start:]
}

// lookup returns what the batch knows of a row.
func (o *overlay) lookup(key []byte) row {
	var r row
	if i, ok := o.byKey[string(key)]; ok {
		r = o.rows[i]
	}
	if o.covers(key, r.seq) {
		return row{state: deleted}
	}
	return r
}

// covers reports whether a range deletion has deleted a key since a write.
func (o *overlay) covers(key []byte, seq int) bool {
	for i := len(o.ranges) - 1; i >= 0 && o.ranges[i].seq > seq; i-- {
		if t := &o.ranges[i]; bytes.Compare(t.lo, key) <= 0 && bytes.Compare(key, t.hi) < 0 {
			return true
		}
	}
	return false
}

// fewNew is the number of new keys up to which they are inserted one by one.
const fewNew = 64

// between returns the indexes of the keys in [lo, hi), in order; an empty hi is no bound.
func (o *overlay) between(lo, hi []byte) []int32 {
	few := len(o.rows)-len(o.sorted) <= fewNew
	for i := len(o.sorted); i < len(o.rows); i++ {
		at := i
		if few {
			at = o.search(o.rows[i].key)
		}
		o.sorted = slices.Insert(o.sorted, at, int32(i))
	}
	if !few {
		slices.SortFunc(o.sorted, func(a, b int32) int { return strings.Compare(o.rows[a].key, o.rows[b].key) })
	}
	from, to := o.search(string(lo)), len(o.sorted)
	if len(hi) > 0 {
		to = o.search(string(hi))
	}
	return o.sorted[from:max(from, to)]
}

// search returns how many sorted keys are before a key.
func (o *overlay) search(key string) int {
	return sort.Search(len(o.sorted), func(i int) bool { return o.rows[o.sorted[i]].key >= key })
}

// largeOverlay is the number of keys above which an overlay's memory isn't reused.
const largeOverlay = 4096

func (o *overlay) reset() {
	if len(o.rows) > largeOverlay {
		*o = overlay{}
		return
	}
	// Clearing a map takes time in proportion to its largest size, which small batches would pay for a large one.
	if len(o.rows) <= fewNew {
		for i := range o.rows {
			delete(o.byKey, o.rows[i].key)
		}
	} else {
		clear(o.byKey)
	}
	clear(o.rows)
	clear(o.ranges)
	o.rows = o.rows[:0]
	o.sorted = o.sorted[:0]
	o.ranges = o.ranges[:0]
}
