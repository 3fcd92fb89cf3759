package storage

import (
	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/search/textindex"
)

// MemoryLimits.CacheShare doesn't shrink the caches below these sizes. With less, RocksDB would read its index blocks
// again for each row, and flush after every few writes.
const (
	minBlockCacheBytes = 8 * mib
	minMemtableBytes   = 16 * mib
	minDeltaBytes      = 4 * mib
)

// SearchBytes returns the most Go memory that the indexes and caches of searches take together.
func (o Options) SearchBytes() int64 {
	return o.vectorBytes() + o.filterBytes() + o.postingsBytes() + o.deltaBytes()
}

// filterBytes is the memory limit of the filter indexes. A document takes about half as much memory in a filter index
// as a vector of 384 dimensions takes in the vector cache, so both fill up at about the same time.
func (o Options) filterBytes() int64 { return o.vectorBytes() / 2 }

// postingsBytes is the memory limit of the text index's caches.
func (o Options) postingsBytes() int64 { return max(o.vectorBytes()/8, 16*mib) }

// deltaBytes is the memory limit of the new texts that the text index hasn't written yet.
func (o Options) deltaBytes() int64 {
	return min(max(o.vectorBytes()/8, 8*mib), textindex.MaxDeltaBytes)
}

// RowCacheBytes returns the memory limit of the cached rows of hits, which are outside Go's heap.
func (o Options) RowCacheBytes() int64 { return min(o.vectorBytes()/16, 128*mib) }

// MemoryLimits resize the caches of an open store. They change what reads cost, and not their results.
type MemoryLimits struct {
	// MemoryBytes and VectorBytes override the fields of Options with the same names. They must not exceed the values
	// with which the store was opened.
	MemoryBytes, VectorBytes int64
	// CacheShare, from 0 to 1, scales what is cheap to give up: the block cache, the memtables, the text index's caches
	// and deltas, the row cache, and the vectors that are also in a spill file.
	CacheShare float64
	// IndexShare, from 0 to 1, scales the structures that only a scan of a collection can rebuild: the filter indexes,
	// and the rest of the vector cache.
	IndexShare float64
}

// SetMemoryLimits shrinks the caches to the limits, and keeps them there from now on. It also resizes the block cache
// and the memtable budget in Shared. Memtables shrink with the next write or Flush. It returns the same errors as
// Options.Validate.
func (st *Store) SetMemoryLimits(l MemoryLimits) error {
	st.resizing.Lock()
	defer st.resizing.Unlock()
	o := l.applyTo(st.opts)
	r, err := o.resolve()
	if err != nil {
		return err
	}
	st.memoryLimits = &l
	blocks := scaled(int64(r.Number("block_cache_bytes", -1)), l.CacheShare, minBlockCacheBytes)
	// Memtables shrink only once CacheShare is below 0.5, because smaller memtables make more files to compact.
	memtableShare := min(2*l.CacheShare, 1)
	memtables := scaled(int64(r.Number("write_buffer_manager_bytes", -1)), memtableShare, minMemtableBytes)
	st.shared.Resize(blocks, memtables)
	db, release := st.DB()
	defer release()
	if db != nil {
		db.resize(l)
	}
	return nil
}

// inheritMemoryLimits applies the store's current memory limits to a database that has just become the live one.
func (st *Store) inheritMemoryLimits(db *DB) {
	st.resizing.Lock()
	defer st.resizing.Unlock()
	if st.memoryLimits != nil {
		db.resize(*st.memoryLimits)
	}
}

func (l MemoryLimits) applyTo(o Options) Options {
	o.MemoryBytes = l.MemoryBytes
	o.VectorBytes = l.VectorBytes
	return o
}

func (db *DB) resize(l MemoryLimits) {
	o := l.applyTo(db.opts)
	effective := o.Effective()
	if before := db.effective.Swap(&effective); (*before)["memory_bytes"] != effective["memory_bytes"] {
		db.resizeMemtables(o)
	}
	db.hitRows.SetLimit(scaled(o.RowCacheBytes(), l.CacheShare, 0))
	db.words.SetLimits(textindex.Limits{
		CacheBytes: scaled(o.postingsBytes(), l.CacheShare, 0),
		DeltaBytes: scaled(o.deltaBytes(), l.CacheShare, minDeltaBytes),
	})
	db.vectors.SetLimit(scaled(o.vectorBytes(), l.IndexShare, 0), l.CacheShare)
	db.filters.SetLimit(scaled(o.filterBytes(), l.IndexShare, 0))
}

// resizeMemtables gives each column family the size of memtables that suits a new budget.
func (db *DB) resizeMemtables(o Options) {
	const name = "write_buffer_size"
	r, _ := o.resolve() // SetMemoryLimits has validated the options
	for cf := range familyCount {
		if err := db.rocks.SetOption(cf, name, r.Text(name, cf)); err != nil {
			db.log.Warn("can't resize the memtables", "component", "storage", "family", rocks.FamilyName(cf),
				"err", err)
		}
	}
	db.rocks.NoteMemtableSizes(r)
}

// scaled returns share*limit, but at least floor. A limit that is already below floor is returned unchanged.
func scaled(limit int64, share float64, floor int64) int64 {
	return max(int64(share*float64(limit)), min(limit, floor))
}

// MemoryUse is the memory that a store holds now, in bytes. It leaves out the buffers of writes and the row cache.
type MemoryUse struct {
	// Caches is what MemoryLimits can free.
	Caches int64
	// Required is the memory that searches can't do without: the vocabularies, and the blocks that RocksDB has pinned.
	// It grows with the data and has no limit.
	Required int64
}

// MemoryUse returns the memory of the live database and of the block cache; zero once the store is closed.
func (st *Store) MemoryUse() MemoryUse {
	db, release := st.DB()
	defer release()
	if db == nil {
		return MemoryUse{}
	}
	shared := st.shared.Stats()
	words := db.words.Stats()
	cached := shared.BlockCacheBytes + words.WordCacheBytes + db.vectors.Stats().Bytes + db.filters.Stats().Bytes
	return MemoryUse{
		Caches:   int64(cached) - int64(shared.BlockCachePinnedBytes),
		Required: int64(words.VocabularyBytes + shared.BlockCachePinnedBytes),
	}
}
