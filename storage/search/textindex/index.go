package textindex

import (
	"context"
	"encoding/binary"
	"fmt"
	"log/slog"
	"math"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The kinds of rows. In a key, the kind follows the collection's id and the build number.
const (
	rowRecord    = 'a' // WordsRecord
	rowOldTitles = 'n' // exists if some texts are indexed with an old title
	rowOwner     = 'o' // an owner's counts
	rowTombstone = 'r' // see tombstones.go
	rowSegment   = 's' // see segments.go
	rowTotal     = 't' // the counts of all owners
)

// appendCollection appends the prefix of all keys of a collection.
func appendCollection(dst []byte, coll uint32) []byte {
	return binary.BigEndian.AppendUint32(dst, coll)
}

func appendRowKey(dst []byte, coll, build uint32, kind byte) []byte {
	return append(binary.BigEndian.AppendUint32(appendCollection(dst, coll), build), kind)
}

func (x *Index) key(dst []byte, kind byte) []byte {
	return appendRowKey(dst, x.coll, x.build, kind)
}

func (x *Index) ownerKey(dst []byte, o snippet.Owner) []byte {
	return snippet.AppendOwner(x.key(dst, rowOwner), o)
}

func (x *Index) tombstoneKey(dst []byte, number uint64) []byte {
	return binary.BigEndian.AppendUint64(x.key(dst, rowTombstone), number)
}

func (x *Index) segmentKey(dst []byte, segment uint32) []byte {
	return binary.BigEndian.AppendUint32(x.key(dst, rowSegment), segment)
}

// Counts are the statistics of one owner, or of all owners together.
type Counts struct {
	// number identifies the owner in posting lists, starting at 1. In the total, it is the highest number given to an
	// owner.
	number uint32
	// These may be negative while the index is being built.
	Snippets, tokens, Embedded int64
}

// Owners returns at least the number of the owners that have a snippet. It is only meaningful for the total.
func (c *Counts) Owners() int64 { return int64(c.number) }

// empty reports whether an owner has nothing but a number.
func (c *Counts) empty() bool { return *c == Counts{number: c.number} }

func (c *Counts) append(dst []byte) []byte {
	dst = binary.AppendUvarint(dst, uint64(c.number))
	dst = binary.AppendVarint(dst, c.Snippets)
	dst = binary.AppendVarint(dst, c.tokens)
	return binary.AppendVarint(dst, c.Embedded)
}

func parseCounts(row []byte) (c Counts, err error) {
	number, n := binary.Uvarint(row)
	at := n
	for _, field := range []*int64{&c.Snippets, &c.tokens, &c.Embedded} {
		if n <= 0 {
			break
		}
		*field, n = binary.Varint(row[at:])
		at += n
	}
	if n <= 0 || at != len(row) || number > math.MaxUint32 {
		return Counts{}, fmt.Errorf("textindex: read the counts %x: %w", row, snippet.ErrCorrupt)
	}
	c.number = uint32(number)
	return c, nil
}

func (c *Counts) add(d Counts) {
	c.Snippets += d.Snippets
	c.tokens += d.tokens
	c.Embedded += d.Embedded
}

// Options are for Open.
type Options struct {
	Log *slog.Logger
	// SegmentSnippets is the number of snippets at which a delta becomes a segment. With 0, that number is usually
	// deltaSnippets, but up to burstDeltaSnippets in a burst of writes.
	SegmentSnippets int
	// LargeOwnerSnippets is the size from which an owner is searched like a collection; 0 means 10,000.
	LargeOwnerSnippets int64
	// DeltaBytes limits the deltas of all collections together; 0 means MaxDeltaBytes.
	DeltaBytes int
	// CacheBytes limits the total size of the cached posting lists, dictionaries, owner filters, indexes of small
	// owners and phrase signatures.
	CacheBytes int64
	// ReindexesTitles says that the database's format level gives a document's snippets new numbers when its title
	// changes, so that they are indexed again with the new title.
	ReindexesTitles bool
	// HasRoom reports whether the disk has room for the segment that a merge or a rewrite would produce. freesSpace is
	// true for a rewrite, whose purpose is to drop deleted snippets. If HasRoom is nil, there is always room.
	HasRoom func(bytes uint64, freesSpace bool) bool
}

// Indexes are the text indexes of a database.
type Indexes struct {
	db                 Database
	log                *slog.Logger
	segmentSnippets    int   // see Options
	burstSnippets      int   // replaces segmentSnippets in a burst of writes
	largeOwnerSnippets int64 // see Options
	deltaLimit         atomic.Int64
	postings           *postingsCache
	smallOwners        *ownerCache
	// reindexesTitles is Options.ReindexesTitles. While it is false, snippets stay indexed with their old title.
	reindexesTitles atomic.Bool
	// totalDeltaBytes is the approximate size of all deltas.
	totalDeltaBytes atomic.Int64
	// flushingBytes is the size of the deltas that are being flushed, which totalDeltaBytes no longer counts.
	flushingBytes atomic.Int64
	// swaps counts the state changes of all indexes. If it has the same value before and after a view is opened, the
	// current states match the view (W2).
	swaps atomic.Uint64
	// invalidatedBefore is the Raft index for which invalidateViewsBefore last incremented swaps.
	invalidatedBefore atomic.Uint64

	// analyzers are those of the commits, by name. The indexes share them, because each caches megabytes of words that
	// no limit counts. Only newIndex uses the map.
	analyzers map[string]*text.Analyzer

	mu    sync.RWMutex
	colls map[uint32]*collectionIndexes
	// dropped has the ids of deleted collections. The background goroutine may have written rows for them since, which
	// it must sweep.
	dropped []uint32

	// work wakes the background goroutine.
	work chan struct{}
	// sweepWork wakes it only for dropped, so that a deletion causes no visit to the other collections.
	sweepWork chan struct{}
	// recheck wakes the background goroutine while a merge or a rewrite waits for disk space, or a rewrite waits for
	// deletions to end. Only that goroutine uses this field.
	recheck <-chan time.Time
	// hasRoom is Options.HasRoom.
	hasRoom func(bytes uint64, freesSpace bool) bool
	// purgeRequests passes the calls of Purge to the background goroutine.
	purgeRequests chan purgeRequest
	// signatureRequests queues the blocks of phrase signatures for the background goroutine to build. All blocks
	// together take at most signatureLimit bytes.
	signatureRequests chan signatureRequest
	signatureLimit    atomic.Int64
	// countedSignatureBytes is the last result of signatureBytes, plus the blocks that were added since.
	countedSignatureBytes atomic.Int64
	// These channels ask the background goroutine to build owner filters and dictionaries, and to load the indexes of
	// small owners and the vocabularies.
	ownerFilterRequests chan segmentRequest
	dictionaryRequests  chan segmentRequest
	ownerRequests       chan ownerOfIndex
	vocabularyRequests  chan *Index
	// singlesRequests queues the calls of checkSingles.
	singlesRequests chan *Index
	// vocabularyLimit and vocabulariesChecked, a time in Unix seconds, are for dropIdleVocabularies.
	vocabularyLimit     atomic.Int64
	vocabulariesChecked atomic.Int64

	stop context.CancelFunc
	done chan struct{}
}

// collectionIndexes are the text indexes of a collection. Indexes.mu guards the fields.
type collectionIndexes struct {
	name     string // of the collection; it never changes
	analyzer string // of the collection; an index may still have the previous one
	// damaged is true if a verification found that current doesn't match the texts, or it runs out of owner numbers.
	damaged bool
	// current is used by searches. It is nil until an index is complete.
	current *Index
	// building will replace current.
	building *Index
	// After a failed rebuild, the next one waits until rebuildAfter. rebuildPause is the length of that wait.
	rebuildAfter time.Time
	rebuildPause time.Duration
}

// all returns the indexes that commits update.
func (c *collectionIndexes) all() []*Index {
	var list []*Index
	for _, x := range []*Index{c.current, c.building} {
		if x != nil {
			list = append(list, x)
		}
	}
	return list
}

// Index is one index of one collection.
type Index struct {
	coll, build uint32
	analyzer    *text.Analyzer // only for commits; see Indexes.analyzers
	name        string
	// version is the text.Version of the texts in segments.
	version uint32
	// oldTitles is true if some texts are indexed with an old title.
	oldTitles atomic.Bool
	// building is true while old texts are missing and the counts are wrong.
	building atomic.Bool
	// A rebuild must index the texts with numbers below old, and has indexed those below done.
	old  uint64
	done atomic.Uint64
	// rebuiltAt is the Raft index of the last commit before the rebuild ended, or 0 if this process hasn't rebuilt the
	// index. It is set before searches get the index.
	rebuiltAt uint64
	// removed counts the snippets that were deleted since the index was opened.
	removed atomic.Uint64
	// deletions records the last deletion, and searches the last search that read the segments. Both decide how soon
	// segments are rewritten without their deleted snippets. A recent search also keeps the delta at its usual size.
	deletions, searches activity
	// queries records the last search by text, even if that search read no segment. After a recent search, commits
	// invert their texts at once instead of queueing them.
	queries activity
	// preloadFailures records the last failed attempt to load the vocabulary in the background.
	preloadFailures activity

	singles    singles
	signatures signatureCache
	vocabulary atomic.Pointer[vocabulary] // nil until a search needs it

	// mu is held to replace the state, and to change its last delta or its tombstones.
	mu    sync.Mutex
	state atomic.Pointer[indexState]
	// total and owners belong to the last commit. Only commits use them.
	total  Counts
	owners uint32 // the last number given to an owner
	// segments is the last id given to a segment. Only the background goroutine uses it.
	segments uint32
}

// indexState lists the parts of an index. It is copy-on-write, except that commits add to the last delta and to the
// tombstones.
type indexState struct {
	segments   []*Segment
	deltas     []*delta // new texts are added to the last one
	tombstones *text.Tombstones
}

// newIndex returns an empty index. No other commit may run meanwhile.
func (w *Indexes) newIndex(coll, build uint32, analyzer string, first uint64) (*Index, error) {
	a := w.analyzers[analyzer]
	if a == nil {
		var err error
		if a, err = text.New(analyzer); err != nil {
			return nil, fmt.Errorf("textindex: create the index of collection %d: %w", coll, err)
		}
		w.analyzers[analyzer] = a
	}
	x := &Index{coll: coll, build: build, analyzer: a, name: analyzer, version: text.Version}
	x.state.Store(&indexState{deltas: []*delta{newDelta(first)}, tombstones: text.NewTombstones()})
	return x, nil
}

// outdated reports whether x is missing or must be rebuilt. x may come from another release, which tokenizes some texts
// differently. Searches use it until the rebuild is complete, and warn that they may miss such texts.
func (w *Indexes) outdated(x *Index, analyzer string) bool {
	if x == nil || x.name != analyzer || x.version != text.Version {
		return true
	}
	// Old titles are a reason only once commits keep titles up to date. Until then, the next new title would make the
	// rebuilt index outdated again.
	return x.oldTitles.Load() && w.reindexesTitles.Load()
}

// swap replaces the state. The caller holds x.mu.
func (w *Indexes) swap(x *Index, next *indexState) {
	w.swaps.Add(1) // before the new state can be seen
	x.state.Store(next)
}

// putRecord writes the row that describes the index in a state.
func (x *Index) putRecord(rows Rows, s *indexState, complete bool) error {
	record := &WordsRecord{Analyzer: x.name, Version: x.version, Complete: complete, Covered: s.deltas[0].First}
	for _, segment := range s.segments {
		record.Segments = append(record.Segments, segment.SegmentRecord)
	}
	row, err := proto.Marshal(record)
	if err != nil {
		return fmt.Errorf("textindex: encode a record: %w", err)
	}
	rows.Put(x.key(nil, rowRecord), nil, row)
	return nil
}

func parseRecord(row []byte) (*WordsRecord, error) {
	r := &WordsRecord{}
	if err := proto.Unmarshal(row, r); err != nil {
		return nil, fmt.Errorf("textindex: decode a record: %w: %v", snippet.ErrCorrupt, err)
	}
	return r, nil
}

// of returns the indexes of a collection.
func (w *Indexes) of(coll uint32) []*Index {
	w.mu.RLock()
	defer w.mu.RUnlock()
	if c := w.colls[coll]; c != nil {
		return c.all()
	}
	return nil
}

// all returns the indexes of all collections.
func (w *Indexes) all() (indexes []*Index) {
	w.mu.RLock()
	defer w.mu.RUnlock()
	for _, c := range w.colls {
		indexes = append(indexes, c.all()...)
	}
	return indexes
}

// Stats are statistics of all text indexes.
type Stats struct {
	// WordSegments is the number of segments, and WordDeltaBytes the size of the deltas. The names follow the released
	// metrics, which call the inverted index "words".
	WordSegments, WordDeltaBytes uint64
	// WordCacheBytes is the current size of the caches that Options.CacheBytes limits.
	WordCacheBytes uint64
	// VocabularyBytes is the size of the vocabularies, which aren't part of that cache.
	VocabularyBytes uint64
	// Reindexing is the number of collections whose text index is being rebuilt.
	Reindexing uint64
}

// Stats returns the statistics.
func (w *Indexes) Stats() Stats {
	s := Stats{WordCacheBytes: w.postings.size() + uint64(w.signatureBytes(false))}
	w.mu.RLock()
	defer w.mu.RUnlock()
	s.VocabularyBytes = uint64(w.vocabularyBytes())
	for _, c := range w.colls {
		for _, x := range c.all() {
			state := x.state.Load()
			s.WordSegments += uint64(len(state.segments))
			for _, delta := range state.deltas {
				s.WordDeltaBytes += uint64(delta.Bytes())
			}
		}
		if w.outdated(c.current, c.analyzer) {
			s.Reindexing++
		}
	}
	return s
}
