package storage

import (
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The state hash is the same on two nodes if and only if they have the same replicated state,
// except for collisions with a probability of at most 2^-64.
//
// Invariant S7: the row "h" of meta is the sum of rowSum over all counted rows at the current
// position. All rows count except:
//
//   - the format, the position and the rows of the hash itself;
//   - texts and vectors: their snippet's meta row has a digest of each, so that changing them
//     needs no read of the old ones;
//   - idempotency rows: the queue has their digests;
//   - the text index, which each node derives from the texts.
//
// Each collection has a sum of its documents' rows, and each document one of its snippets' meta
// rows. So a range deletion subtracts a single number.
//
// The hash protects against faults (bugs, disks, lost writes), not against attackers. So it
// uses XXH64 twice instead of a cryptographic hash, which would take eight times as long.

// HashScheme is the version of the state hash. Nodes only compare hashes of the same version.
const HashScheme = 1

// Point is the state hash at one position of the log.
type Point struct {
	Position
	Sum snippet.Sum
}

// MaxPoints is how many points a database keeps. With one every ten seconds, they cover ten
// minutes and take 2 KiB.
const MaxPoints = 64

const pointBytes = positionBytes + snippet.SumBytes

// uncounted reports whether a row isn't part of the hash.
func uncounted(cf int, key []byte) bool {
	switch cf {
	case cfMeta:
		return len(key) == 0 || key[0] == metaFormat || key[0] == metaPosition || key[0] == metaHash ||
			key[0] == metaPoints
	case cfIdempotency:
		return len(key) > 0 && key[0] == idemRow
	case cfText, cfVectors, cfWords:
		return true
	}
	return false
}

// ofCollection reports whether the rows of a family belong to collections. Their keys then
// start with the collection's id.
func ofCollection(cf int) bool { return cf == cfDocs || cf == cfListing || cf == cfSnippetMeta }

// hasher is scratch memory for hashing rows.
type hasher struct{ buf []byte }

// hashSalt is the prefix for the second half of a sum. It is one block of XXH64, so it has the
// effect of another seed. The library's own seeds take three times as long.
const hashSalt = "snipdb state hash, second half \x01"

// rowSum returns a row's part of the hash: XXH64 of the family's number (1 byte), the key's
// length (varint), key and value, without and with the salt.
func rowSum[V []byte | string](h *hasher, cf int, key []byte, value V) snippet.Sum {
	h.buf = binary.AppendUvarint(append(append(h.buf[:0], hashSalt...), byte(cf)), uint64(len(key)))
	h.buf = append(append(h.buf, key...), value...)
	return snippet.Sum{Hi: xxhash.Sum64(h.buf), Lo: xxhash.Sum64(h.buf[len(hashSalt):])}
}

// idemDigest returns the digest of an idempotency row that the queue has.
func (h *hasher) idemDigest(keyHash, row []byte) uint64 {
	h.buf = append(append(h.buf[:0], keyHash...), row...)
	return xxhash.Sum64(h.buf)
}

// accounts are the sums including the batch's writes.
type accounts struct {
	hasher
	off    bool // Options.NoStateHash
	total  snippet.Sum
	points []Point
	colls  map[uint32]*collectionSum
	order  []*collectionSum // in order of first use
	// journal is what a rollback restores, newest last.
	journal []collectionSum
	epoch   uint64 // grows with each savepoint and rollback
}

// collectionSum is the sum of one collection's rows.
type collectionSum struct {
	id         uint32
	sum        snippet.Sum
	stored     snippet.Sum // as it is in the database
	journalled uint64      // the epoch of its last entry in the journal
}

func (a *accounts) reset() {
	clear(a.colls)
	clear(a.order)
	a.order, a.journal = a.order[:0], a.journal[:0]
	a.total = snippet.Sum{}
	a.points = nil
	a.epoch = 0
}

// counts reports whether a row is part of the hash.
func (b *Batch) counts(cf int, key []byte) bool { return !b.accounts.off && !uncounted(cf, key) }

// oldSum returns the current row's part of the hash.
func (b *Batch) oldSum(cf int, key []byte) snippet.Sum {
	if !b.counts(cf, key) {
		return snippet.Sum{}
	}
	if r := b.overlays[cf].lookup(key); r.state != unknown {
		return r.sum // zero if it is deleted
	}
	v, err := b.db.rocks.Get(cf, nil, key, b.valueBuf)
	if err != nil {
		b.fail(fmt.Errorf("read %s for the state hash: %w", rocks.FamilyName(cf), err))
		return snippet.Sum{}
	}
	if v == nil {
		return snippet.Sum{}
	}
	return rowSum(&b.accounts.hasher, cf, key, v)
}

// change adds and subtracts the sums of changed rows.
func (b *Batch) change(cf int, key []byte, plus, minus snippet.Sum) {
	if plus == minus {
		return
	}
	b.accounts.total = b.accounts.total.Add(plus).Sub(minus)
	if ofCollection(cf) {
		c := b.collectionSum(binary.BigEndian.Uint32(key))
		c.sum = c.sum.Add(plus).Sub(minus)
	}
}

// collectionSum returns a collection's sum for changing it, and records it in the journal.
func (b *Batch) collectionSum(id uint32) *collectionSum {
	a := &b.accounts
	c := a.colls[id]
	if c == nil {
		v, err := b.db.rocks.Get(cfMeta, nil, appendHashKey(b.hashKey[:0], id), b.valueBuf)
		var sum snippet.Sum
		if err == nil {
			sum, err = snippet.ParseSum(v)
		}
		if err != nil {
			b.fail(fmt.Errorf("read the sum of collection %d: %w", id, err))
		}
		c = &collectionSum{id: id, sum: sum, stored: sum}
		if a.colls == nil {
			a.colls = map[uint32]*collectionSum{}
		}
		a.colls[id] = c
		a.order = append(a.order, c)
	}
	if len(b.saves) > 0 && c.journalled != a.epoch {
		c.journalled = a.epoch
		a.journal = append(a.journal, *c)
	}
	return c
}

// rollBack restores the collections' sums from the time when the journal had n entries.
func (a *accounts) rollBack(n int) {
	for i := len(a.journal) - 1; i >= n; i-- {
		a.colls[a.journal[i].id].sum = a.journal[i].sum
	}
	a.journal = a.journal[:n]
	a.epoch++
}

// StateSum returns the state hash including the batch's writes.
func (b *Batch) StateSum() snippet.Sum {
	if b.buffers == nil {
		return snippet.Sum{}
	}
	return b.accounts.total
}

// MarkPoint records the current state hash for a position. Call it after the last write of that
// position. All nodes must record the same positions, because they compare them.
func (b *Batch) MarkPoint(at Position) {
	if b.failed != nil {
		return
	}
	old := b.accounts.points
	if len(old) >= MaxPoints {
		old = old[len(old)-MaxPoints+1:]
	}
	b.accounts.points = append(slices.Clone(old), Point{Position: at, Sum: b.accounts.total})
}

// Points returns the latest points, oldest first. The caller must not change them.
func (b *Batch) Points() []Point {
	if b.buffers == nil {
		return nil
	}
	return b.accounts.points
}

// writeSums writes the rows of the hash that have changed.
func (b *Batch) writeSums(had *hashState) {
	meta := b.db.rocks.FamilyID(cfMeta)
	var row [snippet.SumBytes]byte
	if b.accounts.total != had.total {
		b.rep.put(meta, keyHash, b.accounts.total.Append(row[:0]))
	}
	for _, c := range b.accounts.order {
		switch key := appendHashKey(b.hashKey[:0], c.id); {
		case c.sum == c.stored:
		case c.sum.IsZero():
			b.rep.delete(meta, key)
		default:
			b.rep.put(meta, key, c.sum.Append(row[:0]))
		}
	}
	if n := len(b.accounts.points); n > 0 &&
		(len(had.points) == 0 || had.points[len(had.points)-1] != b.accounts.points[n-1]) {
		b.rep.put(meta, keyPoints, encodePoints(b.accounts.points))
	}
}

// hashState is the hash of the last commit, kept in memory.
type hashState struct {
	total  snippet.Sum
	points []Point
}

// encodePoints encodes the row "t".
func encodePoints(points []Point) []byte {
	row := make([]byte, 0, len(points)*pointBytes)
	for _, p := range points {
		row = p.Sum.Append(appendPosition(row, p.Position))
	}
	return row
}

func decodePoints(row []byte) ([]Point, error) {
	if len(row)%pointBytes != 0 || len(row) > MaxPoints*pointBytes {
		return nil, fmt.Errorf("storage: read points of the state hash: %d bytes: %w", len(row), ErrCorrupt)
	}
	points := make([]Point, 0, len(row)/pointBytes)
	for ; len(row) > 0; row = row[pointBytes:] {
		at, err := parsePosition(row[:positionBytes])
		if err != nil {
			return nil, err
		}
		sum, err := snippet.ParseSum(row[positionBytes:pointBytes])
		if err != nil {
			return nil, err
		}
		points = append(points, Point{Position: at, Sum: sum})
	}
	return points, nil
}

// loadHash reads the rows of the hash.
func loadHash(get func(key []byte) ([]byte, error)) (hashState, error) {
	var s hashState
	row, err := get(keyHash)
	if err != nil {
		return s, fmt.Errorf("storage: read state hash: %w", err)
	}
	if s.total, err = snippet.ParseSum(row); err != nil {
		return s, fmt.Errorf("storage: read state hash: %w: %v", ErrCorrupt, err)
	}
	if row, err = get(keyPoints); err != nil {
		return s, fmt.Errorf("storage: read points of the state hash: %w", err)
	}
	s.points, err = decodePoints(row)
	return s, err
}

// StateHash returns the state hash at the view's position, and the latest points, oldest first.
func (v *View) StateHash() (snippet.Sum, []Point, error) {
	s, err := v.begin()
	if err != nil {
		return snippet.Sum{}, nil, err
	}
	defer s.end()
	h, err := loadHash(func(key []byte) ([]byte, error) { return s.get(cfMeta, key) })
	return h.total, h.points, err
}
