package storage

import (
	"encoding/binary"
	"unsafe"

	"github.com/snipdb/snipdb/storage/search/filterindex"
)

// A commit holds each written value several times: in Batch.values, in rep, as the tokens of the text index, in
// RocksDB's copy of rep, and in the memtable. This file keeps the copies of a large batch few, and lets the process
// free memory for them in time.

const (
	// CommitCopies is how many copies of a written value are in memory at once, at most. The values are released before
	// RocksDB makes its two.
	CommitCopies = 4
	// RowBytes is the memory that one written or deleted row takes besides its key and its value: in the overlay, the
	// undo log, the changes of the search indexes, and the memtable.
	RowBytes = 400
	// IndexPeak is how many times its size the in-memory text index takes while it grows and is flushed.
	IndexPeak = 2.2
	// A commit with less than fewTextBytes doesn't wait for the text index, whose flushes easily keep up with it.
	fewTextBytes = 64 << 10
)

// Bytes is roughly the memory that the batch holds now.
func (b *Batch) Bytes() int {
	if b.buffers == nil {
		return 0
	}
	return len(b.values) + RowBytes*b.seq
}

// OnGrowth sets a function that is called whenever the batch has grown by some MiB, before much text is added to an
// index that has a backlog, and before a large batch is handed to RocksDB. bytes is how much more memory the commit
// will take. mayWait is false in the last case, because the commit then holds a lock that the index needs to flush.
func (b *Batch) OnGrowth(makeRoom func(bytes int64, mayWait bool)) {
	b.makeRoom = nil
	if makeRoom != nil {
		b.makeRoom = &makeRoom
	}
}

// checkGrowth announces the memory that the batch will need, if it has grown enough since the last time. soon is what
// the caller is about to allocate.
func (b *Batch) checkGrowth(soon int) {
	if b.Bytes()+b.readBytes >= b.nextGrowth {
		b.announceGrowth(soon)
	}
}

func (b *Batch) announceGrowth(soon int) {
	b.isLarge = true
	b.nextGrowth = b.Bytes() + b.readBytes + keptBytes
	if b.makeRoom == nil {
		return
	}
	// Of the copies, rep takes the place of the values, and only texts have tokens.
	copies := (CommitCopies - 2) * len(b.values)
	for _, text := range b.indexed.stored {
		copies += text.len
	}
	(*b.makeRoom)(int64(copies+soon+keptBytes), true)
}

// IndexBacklog returns the memory that the text index may still take for texts that are committed already. It is
// usually 0, and returns to 0 once the index has flushed them.
func (st *Store) IndexBacklog() int64 {
	db, release := st.DB()
	defer release()
	if db == nil {
		return 0
	}
	return int64(IndexPeak * float64(db.words.Overflow()))
}

// yieldToIndex lets the process wait for the text index before the batch adds to its backlog. This is backpressure,
// like RocksDB's write stalls. The caller must not hold DB.commits, which a flush needs.
func (b *Batch) yieldToIndex() {
	if b.makeRoom == nil || b.failed != nil || b.db.words == nil || b.db.words.Overflow() == 0 {
		return
	}
	textBytes := 0
	for i := range b.indexed.Added {
		textBytes += len(b.indexed.Added[i].Title) + len(b.indexed.Added[i].Content)
	}
	if b.isLarge || textBytes >= fewTextBytes {
		(*b.makeRoom)(int64(b.Bytes()), true)
	}
}

// encodedBytes returns about the size of the batch's rep, with room for the rows that the commit adds.
func (b *Batch) encodedBytes() int {
	const framing = 2 + 2*binary.MaxVarintLen32
	n := keptBytes / 4
	for cf := range b.overlays {
		for i := range b.overlays[cf].rows {
			if r := &b.overlays[cf].rows[i]; r.state >= written {
				n += framing + len(r.key) + r.len
			}
		}
	}
	return n
}

// lendTexts gives the text index the texts of a large batch without copying them. The strings are immutable, because
// nothing is written after the commit has begun, and the buffers of a large batch aren't reused.
func (b *Batch) lendTexts() {
	for _, text := range b.indexed.stored {
		content := b.values[text.off : text.off+text.len]
		b.indexed.Added[text.added].Content = unsafe.String(unsafe.SliceData(content), len(content))
	}
}

// keepOnlyRep releases what the rest of a commit doesn't need, so that RocksDB's two copies of rep can take its place.
func (b *Batch) keepOnlyRep() {
	b.values = nil
	b.rowBuf = nil
	b.overlays = [familyCount]overlay{}
	b.undo = nil
	b.indexed.Added = nil
	b.indexed.Removed = nil
	b.indexed.Embedded = nil
	b.indexed.vectors = nil
	b.indexed.documents = filterindex.Changes{}
	if b.makeRoom != nil {
		(*b.makeRoom)(int64(2*len(b.rep.b)), false)
	}
}

// A map's key must be comparable, so this fails to compile if Batch is not.
var _ map[Batch]struct{}
