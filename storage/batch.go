package storage

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
)

var errCommitted = errors.New("the batch is already committed")

// Batch collects writes that are committed together. Its reads see them as if they were
// committed already. It belongs to one goroutine. Results are Go-owned copies. Every
// batch must be destroyed, committed or not.
//
// Invariant S3: a read returns the batch's newest write of that key, or the database's
// value if there is none.
type Batch struct {
	*buffers     // nil once destroyed
	db       *DB // nil once destroyed
	// base is the number of commits that the batch has seen.
	base uint64
	// failed is the first error. After it, all calls fail, including Commit.
	failed error
	// makeRoom is nil or the function of OnGrowth. It is called again when Bytes and readBytes together have reached
	// nextGrowth. What was read counts because the caller may keep it, as in the results of a command.
	// It is a pointer because a func field would make Batch incomparable, which importers may notice.
	makeRoom              *func(bytes int64, mayWait bool)
	readBytes, nextGrowth int
	// isLarge is set once the batch has grown by keptBytes. Its buffers are then never reused.
	isLarge bool
	// droppedDocuments counts the documents of the collections that the batch deletes.
	droppedDocuments int
}

// buffers are the contents of a batch, reused by later ones. The Batch itself is not
// reused, so a stale pointer to it is harmless.
type buffers struct {
	// rep is what the commit writes. It is made from the overlays.
	rep      rep
	values   []byte // of the written rows; not nil, because a missing value is
	overlays [familyCount]overlay
	seq      int
	// undo is what a rollback restores, newest last. It is empty without a savepoint.
	undo     []undo
	saves    []savepointState
	idem     idemState
	accounts accounts
	// indexed is what a commit adds to the search indexes.
	indexed indexed
	// hashKey is scratch space, because keyBuf may hold the key being written.
	hashKey [5]byte

	keyBuf, valueBuf, rowBuf, scanBuf []byte

	// collection is the last one that was written, and collectionRow its row. The next command
	// usually reads the same, and needn't decode it.
	collection    snippet.Collection
	collectionRow []byte
	serving       servingSpace

	collectionRecord CollectionRecord
	documentRecord   DocumentRecord
	snippetRecord    SnippetRecord
}

// undo is the inverse of one write.
type undo struct {
	cf int
	// rowIndex is the index in overlay.rows, or rangeDeletion to undo the family's newest range deletion.
	rowIndex int32
	before   row
}

const rangeDeletion = -1

// savepointState is the state at a savepoint.
type savepointState struct {
	values int // the length of values
	undos  int
	idem   idemState
	total  snippet.Sum
	// journal is the length of accounts.journal.
	journal int
	indexed indexedLen
}

// NewBatch starts a batch. On a closed database every method of the batch
// returns ErrClosed.
func (db *DB) NewBatch() *Batch {
	if !db.pins.acquire() {
		return &Batch{failed: ErrClosed}
	}
	in, _ := db.batches.Get().(*buffers)
	if in == nil {
		in = &buffers{keyBuf: make([]byte, 0, keyBytes), values: make([]byte, 0, keyBytes)}
	}
	if s := db.idem.Load(); s != nil {
		in.idem = *s
	}
	h := db.hash.Load()
	in.accounts.total = h.total
	in.accounts.points = h.points
	in.accounts.off = db.opts.NoStateHash
	return &Batch{buffers: in, db: db, base: db.commitCount.Load(), nextGrowth: keptBytes}
}

// keptBytes is the size of the largest buffer that is kept for the next batch.
const keptBytes = 4 << 20

// Destroy frees the batch. It may be called again.
func (b *Batch) Destroy() {
	in, db := b.buffers, b.db
	if in == nil {
		return
	}
	b.buffers = nil
	b.db = nil
	b.failed = ErrClosed
	for i := range in.overlays {
		in.overlays[i].reset()
	}
	in.values = in.values[:0]
	in.accounts.reset()
	in.indexed.reset()
	in.seq = 0
	in.serving = servingSpace{}
	clear(in.undo)
	in.undo = in.undo[:0]
	in.saves = in.saves[:0]
	in.idem = idemState{}
	if !b.isLarge && max(cap(in.rep.b), cap(in.values)) <= keptBytes {
		db.batches.Put(in)
	}
	db.pins.release()
}

// Savepoint records the state of the batch for Rollback.
func (b *Batch) Savepoint() int {
	if b.failed != nil {
		return 0
	}
	b.saves = append(b.saves, savepointState{
		values:  len(b.values),
		undos:   len(b.undo),
		idem:    b.idem,
		total:   b.accounts.total,
		journal: len(b.accounts.journal),
		indexed: b.indexed.lengths(),
	})
	b.accounts.epoch++
	return len(b.saves) - 1
}

// Rollback undoes every write since the savepoint. The savepoint stays valid; later ones
// are gone.
func (b *Batch) Rollback(savepoint int) {
	if b.failed != nil {
		return
	}
	if savepoint < 0 || savepoint >= len(b.saves) {
		b.fail(fmt.Errorf("roll back to savepoint %d of %d", savepoint, len(b.saves)))
		return
	}
	s := b.saves[savepoint]
	for i := len(b.undo) - 1; i >= s.undos; i-- {
		u := &b.undo[i]
		o := &b.overlays[u.cf]
		if u.rowIndex == rangeDeletion {
			o.ranges = o.ranges[:len(o.ranges)-1]
		} else {
			o.rows[u.rowIndex] = u.before
		}
	}
	clear(b.undo[s.undos:])
	b.undo = b.undo[:s.undos]
	b.values = b.values[:s.values]
	b.idem = s.idem
	b.accounts.total = s.total
	b.accounts.rollBack(s.journal)
	b.indexed.cut(s.indexed)
	b.serving = servingSpace{}
	b.saves = b.saves[:savepoint+1]
}

// failRead fails the batch after a read has failed, and returns the error. Even a caller that mistakes the error for a
// missing row can then commit nothing.
func (b *Batch) failRead(verb string, cf int, err error) error {
	err = fmt.Errorf("storage: %s %s: %w", verb, rocks.FamilyName(cf), err)
	b.fail(err)
	return err
}

// fail records the first error.
func (b *Batch) fail(err error) {
	if b.failed == nil {
		b.failed = err
	}
}

// usable returns an error if the batch can't be used any more.
func (b *Batch) usable() error {
	if b.failed != nil {
		return fmt.Errorf("storage: use batch: %w", b.failed)
	}
	return nil
}

// keyBytes is the size of the key buffers. It is more than the longest key of a document
// or snippet: two owner fields, two zeros, 16 bytes of numbers.
const keyBytes = 1024

// key returns an empty slice for building a key. Don't keep it: the next key is built in
// the same memory.
func (b *Batch) key() []byte {
	if b.buffers == nil {
		return nil
	}
	return b.keyBuf[:0]
}

// get reads a value from the batch or else from the database. The result is valid until
// the next call.
func (b *Batch) get(cf int, key []byte) ([]byte, error) {
	if err := b.usable(); err != nil {
		return nil, err
	}
	own := b.overlays[cf].lookup(key)
	switch own.state {
	case deleted:
		return nil, nil
	case written:
		return b.value(&own), nil
	}
	v, err := b.db.rocks.Get(cf, nil, key, b.valueBuf)
	if err != nil {
		return nil, b.failRead("read", cf, err)
	}
	b.readBytes += len(v)
	b.checkGrowth(2 * len(v)) // the reader may copy and decode the value
	if cap(v) > cap(b.valueBuf) && cap(v) <= maxKeptValue {
		b.valueBuf = v
	}
	if own.state == unknown && b.counts(cf, key) {
		r := &b.overlays[cf].rows[b.overlays[cf].rowIndex(key)]
		r.state = readSum
		if v != nil {
			r.sum = rowSum(&b.accounts.hasher, cf, key, v)
		}
	}
	return v, nil
}

// value returns the value of a row that the batch has written.
func (b *Batch) value(r *row) []byte { return b.values[r.off : r.off+r.len : r.off+r.len] }

// maxKeptValue is the largest value buffer that is kept between reads.
const maxKeptValue = 64 << 10

// put writes a row.
func (b *Batch) put(cf int, key, value []byte) {
	if b.failed == nil {
		write(b, cf, key, value, b.oldSum(cf, key))
	}
}

// putNew writes a row that doesn't exist yet.
func putNew[V []byte | string](b *Batch, cf int, key []byte, value V) {
	if b.failed == nil {
		write(b, cf, key, value, snippet.Sum{})
	}
}

// write writes a row. old is the old row's part of the state hash.
func write[V []byte | string](b *Batch, cf int, key []byte, value V, old snippet.Sum) {
	r := row{state: written, off: len(b.values), len: len(value)}
	if b.counts(cf, key) {
		r.sum = rowSum(&b.accounts.hasher, cf, key, value)
	}
	b.values = append(b.values, value...)
	b.set(cf, key, r, old)
}

// delete deletes a row.
func (b *Batch) delete(cf int, key []byte) {
	if b.failed == nil {
		b.set(cf, key, row{state: deleted}, b.oldSum(cf, key))
	}
}

// deleteKnown deletes a row whose value the caller knows.
func (b *Batch) deleteKnown(cf int, key []byte, value string) {
	if b.failed == nil {
		var old snippet.Sum
		if b.counts(cf, key) {
			old = rowSum(&b.accounts.hasher, cf, key, value)
		}
		b.set(cf, key, row{state: deleted}, old)
	}
}

// deleteCounted deletes a row that is already removed from the state hash.
func (b *Batch) deleteCounted(cf int, key []byte) {
	if b.failed == nil {
		b.set(cf, key, row{state: deleted}, snippet.Sum{})
	}
}

// set replaces a row, and its old part of the state hash.
func (b *Batch) set(cf int, key []byte, r row, old snippet.Sum) {
	b.change(cf, key, r.sum, old)
	o := &b.overlays[cf]
	rowIndex := o.rowIndex(key)
	at := &o.rows[rowIndex]
	if len(b.saves) > 0 {
		b.undo = append(b.undo, undo{cf: cf, rowIndex: rowIndex, before: *at})
	}
	b.seq++
	r.key, r.seq = at.key, b.seq
	*at = r
	b.checkGrowth(0)
}

// deleteRange deletes the keys in [lo, hi), which are already removed from the state
// hash. The batch keeps both slices.
func (b *Batch) deleteRange(cf int, lo, hi []byte) {
	if b.failed != nil {
		return
	}
	b.seq++
	o := &b.overlays[cf]
	o.ranges = append(o.ranges, tombstone{lo: lo, hi: hi, seq: b.seq})
	if len(b.saves) > 0 {
		b.undo = append(b.undo, undo{cf: cf, rowIndex: rangeDeletion})
	}
}

// writeRows writes each changed row to rep once. It writes them in key order, because RocksDB needs no memtable search
// to insert a row right after the previous one.
//
// It also invalidates the rows in the row cache (invariant C1), as of the commit's log index at. Range deletions need
// no invalidation: in the cached families they only delete whole collections or documents, and no later view asks for
// their rows.
func (b *Batch) writeRows(at uint64) {
	b.rep = newRep(b.rep.b)
	b.rep.deletions.DroppedDocuments = b.droppedDocuments
	if b.isLarge {
		b.rep.b = slices.Grow(b.rep.b, b.encodedBytes()) // growing by appends would leave several copies as garbage
	}
	for cf := range b.overlays {
		o, id := &b.overlays[cf], b.db.rocks.FamilyID(cf)
		for _, t := range o.ranges {
			b.rep.deleteRange(id, t.lo, t.hi)
			b.rep.deletions.Ranges[cf]++
		}
		for _, rowIndex := range o.between(nil, nil) {
			r := &o.rows[rowIndex]
			key := append(b.key(), r.key...)
			if r.state < written || o.covers(key, r.seq) {
				continue
			}
			switch cf {
			case cfDocs, cfText, cfVectors:
				b.db.hitRows.Invalidate(cf, key, at)
			case cfSnippetMeta:
				b.db.hitRows.Invalidate(cf, numbersKey(key), at)
			}
			if r.state == written {
				b.rep.put(id, key, b.value(r))
			} else {
				b.rep.delete(id, key)
				b.rep.deletions.Add(cf, key)
			}
		}
	}
}

// counter reads a row that is one number.
func (b *Batch) counter(cf int, what string, key []byte) (uint64, error) {
	v, err := b.get(cf, key)
	if err != nil {
		return 0, err
	}
	return parseCounter(what, v)
}

func (b *Batch) putCounter(cf int, key []byte, n uint64) {
	var row [8]byte
	binary.BigEndian.PutUint64(row[:], n)
	b.put(cf, key, row[:])
}

// scanMerged calls fn for the rows in [lo, hi) in order, including the batch's own
// writes, until fn returns false. fn must not use the batch, and must copy what it keeps.
func (b *Batch) scanMerged(cf int, lo, hi []byte, fn func(key, value []byte) (bool, error)) error {
	if err := b.usable(); err != nil {
		return err
	}
	o := &b.overlays[cf]
	own := o.between(lo, hi)
	sc := b.db.rocks.NewScan(cf, nil, lo, hi, 0, b.scanBuf)
	b.scanBuf = sc.Buf
	defer sc.Close()
	more := true
	var err error
	dbKey, dbValue, dbOK := sc.Next()
	for more && err == nil {
		switch {
		case !dbOK && sc.Err != nil: // first, because the batch's next row may follow rows that weren't read
			return b.failRead("scan", cf, sc.Err)
		case len(own) > 0 && (!dbOK || o.rows[own[0]].key <= string(dbKey)):
			key := []byte(o.rows[own[0]].key)
			own = own[1:]
			r := o.lookup(key)
			if r.state < written {
				continue // the database may have a row for the key
			}
			if dbOK && string(key) == string(dbKey) {
				dbKey, dbValue, dbOK = sc.Next()
			}
			if r.state == written {
				more, err = fn(key, b.value(&r))
			}
		case dbOK:
			if o.lookup(dbKey).state != deleted { // a range deletion in this batch may cover the row
				more, err = fn(dbKey, dbValue)
			}
			dbKey, dbValue, dbOK = sc.Next()
		default:
			return nil
		}
	}
	return err
}

// System returns a system row, or nil.
func (b *Batch) System(key string) ([]byte, error) { return readSystem(b, key) }

// PutSystem writes a system row.
func (b *Batch) PutSystem(key string, value []byte) {
	b.put(cfMeta, appendSystemKey(b.key(), key), value)
}

// DeleteSystem deletes a system row.
func (b *Batch) DeleteSystem(key string) { b.delete(cfMeta, appendSystemKey(b.key(), key)) }

// DeleteSystemPrefix deletes the system rows whose keys begin with prefix.
func (b *Batch) DeleteSystemPrefix(prefix string) error {
	lo := appendSystemKey(nil, prefix)
	var keys []string
	err := b.scanMerged(cfMeta, lo, prefixEnd(lo), func(key, _ []byte) (bool, error) {
		keys = append(keys, string(key))
		return true, nil
	})
	for _, key := range keys {
		b.delete(cfMeta, []byte(key))
	}
	return cmp.Or(err, b.usable())
}

// Collection returns a collection by name, or nil.
func (b *Batch) Collection(name string) (*snippet.Collection, error) {
	row, err := b.get(cfMeta, appendCollectionKey(b.key(), name))
	if err != nil || row == nil {
		return nil, err
	}
	var c *snippet.Collection
	if name == b.collection.Name && bytes.Equal(row, b.collectionRow) {
		c = new(b.collection)
	} else if c, err = decodeCollection(name, row); err != nil {
		return nil, err
	}
	b.serving = servingSpace{c.ID, c.VectorSpace()}
	return c, nil
}

// PutCollection inserts or updates a collection.
func (b *Batch) PutCollection(c *snippet.Collection) error {
	old, err := b.get(cfMeta, appendCollectionKey(b.key(), c.Name))
	if err != nil {
		return err // also if the batch is destroyed
	}
	created := old == nil
	b.collectionRecord.set(c)
	if b.rowBuf, err = marshalRecord(b.rowBuf[:0], "collection", &b.collectionRecord); err != nil {
		return err
	}
	b.put(cfMeta, appendCollectionKey(b.key(), c.Name), b.rowBuf)
	b.collection, b.collectionRow = *c, append(b.collectionRow[:0], b.rowBuf...)
	b.indexed.sees(c)
	b.indexed.changes(c.Name)
	if created {
		return b.addCollections(1)
	}
	return b.usable()
}

// addCollections changes the number of collections.
func (b *Batch) addCollections(by int) error {
	n, err := b.counter(cfMeta, "number of collections", keyCollectionCount)
	if err != nil {
		return err
	}
	b.putCounter(cfMeta, keyCollectionCount, n+uint64(by))
	return b.usable()
}

// DeleteCollection deletes a collection with its contents. It uses range deletions, so
// the cost doesn't depend on their number.
func (b *Batch) DeleteCollection(c *snippet.Collection) error {
	old, err := b.get(cfMeta, appendCollectionKey(b.key(), c.Name))
	if err != nil || old == nil {
		return err
	}
	b.delete(cfMeta, appendCollectionKey(b.key(), c.Name))
	// deleteRange keeps the slices, so b.key() can't be used.
	lo, hi := appendCollectionPrefix(nil, c.ID), appendCollectionPrefix(nil, c.ID+1)
	for _, cf := range [...]int{cfDocs, cfListing, cfSnippetMeta, cfText} {
		b.deleteRange(cf, lo, hi)
	}
	for _, space := range spacesOf(c) {
		b.deleteRange(cfVectors, appendCollectionPrefix(nil, space), appendCollectionPrefix(nil, space+1))
		b.dropSpace(space)
	}
	b.droppedDocuments += int(c.Documents)
	b.deleteMapping(metaServing, c.ID)
	b.indexed.Dropped = append(b.indexed.Dropped, c.ID)
	b.indexed.changes(c.Name)
	if !b.accounts.off {
		sum := b.collectionSum(c.ID)
		b.accounts.total, sum.sum = b.accounts.total.Sub(sum.sum), snippet.Sum{}
	}
	return b.addCollections(-1)
}

// NewCollectionID returns a number that no collection ever had, starting at 1. The
// largest number is never used, so that id+1 is always valid in a key.
func (b *Batch) NewCollectionID() (uint32, error) {
	n, err := b.counter(cfMeta, "next collection id", keyNextID)
	if err != nil {
		return 0, err
	}
	n = max(n, 1)
	if n >= math.MaxUint32 {
		return 0, fmt.Errorf("storage: new collection: all %d ids are used up", uint32(math.MaxUint32))
	}
	b.putCounter(cfMeta, keyNextID, n+1)
	return uint32(n), b.usable()
}

// CollectionCount returns the number of collections.
func (b *Batch) CollectionCount() (int, error) {
	n, err := b.counter(cfMeta, "number of collections", keyCollectionCount)
	return int(n), err
}
