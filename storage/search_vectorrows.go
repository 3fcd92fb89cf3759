package storage

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"iter"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/snipdb/snipdb/storage/search/vectorcache"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file gives the vector cache access to the stored vectors and their digests. The number by which the cache
// identifies a collection is the space of its vectors (see generations.go), which may differ from the collection's id.

// vectorOptions returns the options of the vector cache.
func (db *DB) vectorOptions() vectorcache.Options {
	return vectorcache.Options{
		LimitBytes: db.opts.vectorBytes(),
		Dir:        db.dir,
		SpareBytes: db.Reclaimer.SpareBytes,
		OutOfSpace: OutOfSpace,
		NewQueue:   db.opts.NewSearchQueue,
		Log:        db.log.With("component", "storage"),
	}
}

// commitVectors passes the vectors of a batch to the cache.
func (db *DB) commitVectors(b *Batch, at Position) error {
	if len(b.indexed.vectors) == 0 && len(b.indexed.retiredSpaces) == 0 && len(b.indexed.droppedSpaces) == 0 {
		return nil
	}
	db.vectors.Retire(b.indexed.retiredSpaces)
	return db.vectors.Commit(at.Index, func(yield func(vectorcache.Change) bool) {
		for _, c := range b.indexed.vectors {
			change := vectorcache.Change{Collection: c.space, Owner: c.owner, Number: c.number}
			if c.len > 0 {
				change.Vector = b.values[c.off : c.off+c.len]
			}
			if !yield(change) {
				return
			}
		}
	}, b.indexed.droppedSpaces)
}

// warm loads the vocabularies and the vectors of all collections in the background, and then the phrase signatures.
func (db *DB) warm() {
	v, err := db.View()
	if err != nil {
		return
	}
	colls, err := v.Collections("", 0)
	v.Close()
	if err != nil {
		db.log.Error("can't load the vectors after the start; the first searches will", "component", "storage",
			"err", err)
		return
	}
	// Load the waiting generations too, so that the first searches after the switch to a new model needn't wait.
	for _, c := range colls {
		if c.Changing() {
			colls = append(colls, *c.Waiting())
		}
	}
	words := db.words // tests replace the field meanwhile
	words.LoadVocabularies()
	db.vectors.Warm(colls, words.BuildSignatures)
}

// Loading returns the number of collections whose vectors are still to be loaded after the start.
func (st *Store) Loading() int {
	db, release := st.DB()
	defer release()
	if db == nil {
		return 0
	}
	return int(db.vectors.Stats().Warming)
}

// Unheld returns, by collection name, how many bytes of vectors are not resident in memory. A search of the whole
// collection reads them from disk. The number includes what the approximate index of such a collection lacks.
func (st *Store) Unheld() (map[string]uint64, error) {
	return byCollection(st, (*vectorcache.Cache).NotResident)
}

// Unspilled returns the collections whose vectors aren't cached because their spill files can't be written, usually for
// lack of disk space. The values are the sizes that these files would have.
func (st *Store) Unspilled() (map[string]uint64, error) {
	return byCollection(st, (*vectorcache.Cache).LackDisk)
}

// ExactScanLoads returns, by collection name, the recent share of the time that was spent on exact scans which the
// setting approximate would replace.
func (st *Store) ExactScanLoads() (map[string]float64, error) {
	return byCollection(st, (*vectorcache.Cache).ExactScanLoads)
}

// byCollection asks the vector cache for a figure of each collection.
func byCollection[T any](
	st *Store, figures func(*vectorcache.Cache, []snippet.Collection) map[string]T,
) (map[string]T, error) {
	v, err := st.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	colls, err := v.Collections("", 0)
	if err != nil {
		return nil, err
	}
	return figures(v.db.vectors, colls), nil
}

// MakeRoom removes the spill files of the vector cache, which only save time. They are written again when the disk has
// room.
func (st *Store) MakeRoom() error {
	db, release := st.DB()
	defer release()
	if db == nil {
		return nil
	}
	return db.vectors.RemoveFiles()
}

// vectorDB is a database as the vector cache sees it.
type vectorDB struct{ db *DB }

func (d vectorDB) View() (vectorcache.View, error) {
	// The lock waits for a commit that has told the cache, but isn't in the database yet (V1).
	d.db.commits.Lock()
	defer d.db.commits.Unlock()
	v, err := d.db.View()
	if err != nil {
		return nil, err
	}
	return vectorView{v}, nil
}

func (d vectorDB) Index() uint64 { return d.db.Position().Index }

func (d vectorDB) HasVectors(coll uint32) (bool, error) {
	r := vectorRange(coll, nil)
	sc := d.db.rocks.NewScan(cfVectors, nil, r.lo, r.hi, scanKeysOnly, nil)
	defer sc.Close()
	sc.Fill = 1
	_, _, some := sc.Next()
	return some, sc.Failure()
}

// vectorView is a view as the vector cache sees it.
type vectorView struct{ *View }

func (v vectorView) Index() uint64 { return v.position.Index }

func (v vectorView) Vectors(coll uint32, owner *snippet.Owner, split bool) (
	scans []vectorcache.Scan[snippet.Vector], err error,
) {
	ranges := []keyRange{vectorRange(coll, owner)}
	if split {
		ranges, err = v.split(cfVectors, ranges[0], vectorcache.Splits)
	}
	for _, r := range ranges {
		scans = append(scans, scanOf(v.View, r, session.vectors))
	}
	return scans, err
}

func (v vectorView) VectorsFrom(coll uint32, from vectorcache.Key) vectorcache.Scan[snippet.Vector] {
	r := vectorRange(coll, nil)
	r.lo = appendVectorKey(nil, coll, from.Owner, from.Number)
	return scanOf(v.View, r, session.vectors)
}

func (v vectorView) Digests(space uint32, owner *snippet.Owner) (scans []vectorcache.Scan[uint64], err error) {
	coll, err := read(v.View, func(s session) (uint32, error) { return readCollectionOfSpace(s, space) })
	if err != nil {
		return nil, err
	}
	digests := func(s session, ctx context.Context, r keyRange, failed *error) iter.Seq2[vectorcache.Key, uint64] {
		return s.vectorDigests(ctx, coll, space, r, failed)
	}
	// The keys of meta rows begin like the keys of vectors, with the collection and the owner.
	ranges := []keyRange{vectorRange(coll, owner)}
	if owner == nil {
		ranges, err = v.split(cfSnippetMeta, ranges[0], vectorcache.Splits)
	}
	for _, r := range ranges {
		scans = append(scans, scanOf(v.View, r, digests))
	}
	return scans, err
}

func (v vectorView) Vector(coll uint32, key vectorcache.Key) (snippet.Vector, error) {
	return read(v.View, func(s session) (snippet.Vector, error) {
		row, err := s.get(cfVectors, appendVectorKey(s.key(), coll, key.Owner, key.Number))
		return bytes.Clone(row), err
	})
}

// scanOf returns a scan that reads a range in a session of its own.
func scanOf[Value any](
	v *View, r keyRange, rows func(session, context.Context, keyRange, *error) iter.Seq2[vectorcache.Key, Value],
) vectorcache.Scan[Value] {
	return func(ctx context.Context, failed *error) iter.Seq2[vectorcache.Key, Value] {
		return func(yield func(vectorcache.Key, Value) bool) {
			s, err := v.begin()
			if err != nil {
				*failed = err
				return
			}
			defer s.end()
			rows(s, ctx, r, failed)(yield)
		}
	}
}

// vectorRange returns the keys of an owner's vectors, or of all vectors of the collection if owner is nil.
func vectorRange(coll uint32, owner *snippet.Owner) keyRange {
	lo := appendCollectionPrefix(nil, coll)
	if owner != nil {
		lo = snippet.AppendOwner(lo, *owner)
	}
	return keyRange{lo, prefixEnd(lo)}
}

// ownerDecoder decodes the owners in consecutive keys, and allocates only when the owner changes.
type ownerDecoder struct {
	encoded []byte
	owner   snippet.Owner
}

func (d *ownerDecoder) decode(encoded []byte) snippet.Owner {
	if !bytes.Equal(encoded, d.encoded) {
		d.owner, _, _ = snippet.CutOwner(encoded)
		d.encoded = append(d.encoded[:0], encoded...)
	}
	return d.owner
}

// vectors yields the vectors with keys in a range, as rows does.
func (s session) vectors(ctx context.Context, r keyRange, failed *error) iter.Seq2[vectorcache.Key, snippet.Vector] {
	return func(yield func(vectorcache.Key, snippet.Vector) bool) {
		var owners ownerDecoder
		for key, row := range s.rows(ctx, cfVectors, r.lo, r.hi, scanPast, failed) {
			if len(key) < 14 { // 4 bytes of collection, at least 2 of owner, and 8 of number
				*failed = fmt.Errorf("storage: read a vector: key %x: %w", key, ErrCorrupt)
				return
			}
			owner := key[4 : len(key)-8]
			number := key[len(key)-8:]
			if !yield(vectorcache.Key{Owner: owners.decode(owner), Number: binary.BigEndian.Uint64(number)}, row) {
				return
			}
		}
	}
}

// vectorDigests scans a range of the snippets' meta rows, and yields the digest of each vector in the given space. Like
// session.rows, it reports an error in failed.
func (s session) vectorDigests(
	ctx context.Context, coll, space uint32, r keyRange, failed *error,
) iter.Seq2[vectorcache.Key, uint64] {
	return func(yield func(vectorcache.Key, uint64) bool) {
		var owners ownerDecoder
		for key, row := range s.rows(ctx, cfSnippetMeta, r.lo, r.hi, scanPast, failed) {
			m, err := vectorsOf(row)
			if err != nil {
				*failed = err
				return
			}
			digest, ok := m.vectorIn(coll, space)
			if ok && !yield(vectorcache.Key{Owner: owners.decode(key[4 : len(key)-12]), Number: m.Number}, digest) {
				return
			}
		}
	}
}

// vectorsOf decodes only those fields of a meta row that locate the snippet's vectors and hold their digests. Decoding
// every row in full would take most of a node's startup time.
func vectorsOf(row []byte) (m SnippetMeta, err error) {
	for rest := row; len(rest) > 0; {
		field, kind, n := protowire.ConsumeTag(rest)
		if n < 0 {
			return m, fmt.Errorf("storage: decode snippet: %w: %v", ErrCorrupt, protowire.ParseError(n))
		}
		rest = rest[n:]
		var value uint64
		switch kind {
		case protowire.VarintType:
			value, n = protowire.ConsumeVarint(rest)
		case protowire.Fixed64Type:
			value, n = protowire.ConsumeFixed64(rest)
		default:
			n = protowire.ConsumeFieldValue(field, kind, rest)
		}
		if n < 0 {
			return m, fmt.Errorf("storage: decode snippet: %w: %v", ErrCorrupt, protowire.ParseError(n))
		}
		rest = rest[n:]
		switch field { // as in record.proto
		case 4:
			m.Embedded = value != 0
		case 7:
			m.VectorDigest = value
		case 8:
			m.Number = value
		case 11:
			m.Space = uint32(value)
		case 12: // a second vector is rare, so decoding the whole row is cheap enough
			whole, err := decodeSnippetMeta(row)
			if err != nil {
				return m, err
			}
			return *whole, nil
		}
	}
	return m, nil
}

// keyRange is the keys from lo to hi, without hi.
type keyRange struct{ lo, hi []byte }

// split halves a range of keys the given number of times. The parts have about equally many rows, provided that the
// keys are spread evenly.
func (v *View) split(cf int, r keyRange, times int) ([]keyRange, error) {
	if times == 0 {
		return []keyRange{r}, nil
	}
	mid, err := read(v, func(s session) ([]byte, error) { return s.middle(cf, r) })
	if mid == nil || err != nil {
		return []keyRange{r}, err
	}
	left, err := v.split(cf, keyRange{r.lo, mid}, times-1)
	if err != nil {
		return nil, err
	}
	right, err := v.split(cf, keyRange{mid, r.hi}, times-1)
	return slices.Concat(left, right), err
}

// middle returns a key between the first and the last row of a range, or nil.
func (s session) middle(cf int, r keyRange) ([]byte, error) {
	ends := [2][]byte{}
	for i, flags := range []int{scanKeysOnly, scanKeysOnly | scanReverse} {
		sc := s.scan(cf, r.lo, r.hi, flags)
		sc.Fill = 1
		key, _, _ := sc.Next()
		ends[i] = bytes.Clone(key)
		err := sc.Failure()
		sc.Close()
		if key == nil || err != nil {
			return nil, err
		}
	}
	first, last := ends[0], ends[1]
	// After their common prefix, the next 8 bytes of both keys are read as numbers, and the result has their mean.
	same := 0
	for same < len(first) && same < len(last) && first[same] == last[same] {
		same++
	}
	number := func(key []byte) uint64 {
		var b [8]byte
		copy(b[:], key[same:])
		return binary.BigEndian.Uint64(b[:])
	}
	low, high := number(first), number(last)
	if high-low < 2 { // no number lies between them
		return nil, nil
	}
	return binary.BigEndian.AppendUint64(bytes.Clone(first[:same]), low+(high-low)/2), nil
}
