package storage

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestMemoryLimitsChangeNoResult(t *testing.T) {
	o := small()
	o.SegmentSnippets = 100
	st := openStore(t, t.TempDir(), o)
	db, release := st.DB()
	defer release()
	embed(t, db, "c", 500, 5, 64)
	must(t, db.Flush())
	search := func() (ids []string) {
		for _, q := range []snippet.Search{
			{Text: "snippet"},
			{Vector: testVector(64, 1)},
			{Vector: testVector(64, 2), Owners: []snippet.Owner{owner(1)}},
		} {
			ids = append(ids, idsOf(mustSearch(t, db, "c", q))...)
		}
		return ids
	}
	want := search()
	limits := []MemoryLimits{{CacheShare: 0.5, IndexShare: 1}, {IndexShare: 1}, {}, {CacheShare: 1, IndexShare: 1}}
	for _, l := range limits {
		l.MemoryBytes = rocks.MinMemoryBytes
		must(t, st.SetMemoryLimits(l))
		if got := search(); len(got) == 0 || !slices.Equal(got, want) {
			t.Errorf("%+v: found %v, want %v", l, got, want)
		}
		if cached := db.vectors.Stats().Bytes; (cached > 0) != (l.IndexShare > 0) {
			t.Errorf("%+v: %d bytes of vectors", l, cached)
		}
		if l.CacheShare == 0 {
			eventually(t, "no postings are cached", func() bool { return db.words.Stats().WordCacheBytes == 0 })
		}
		capacity := st.shared.Stats().BlockCacheCapacityBytes
		if capacity != uint64(max(l.CacheShare*rocks.MinMemoryBytes/2, minBlockCacheBytes)) {
			t.Errorf("%+v: the block cache may take %d bytes", l, capacity)
		}
	}
}

func TestAnInstalledDatabaseKeepsTheMemoryLimits(t *testing.T) {
	st := openStore(t, t.TempDir(), small())
	must(t, st.SetMemoryLimits(MemoryLimits{VectorBytes: 8 * mib, IndexShare: 0.5}))
	must(t, install(st, scratchOf(t, st, "new", Position{500, 7})))
	s, err := st.Stats()
	must(t, err)
	if s.VectorLimitBytes != 4*mib || s.Filters.LimitBytes != 2*mib || s.Options["vector_bytes"].Value != "8MiB" {
		t.Errorf("vectors: %d of %v, filters: %d", s.VectorLimitBytes, s.Options["vector_bytes"], s.Filters.LimitBytes)
	}
}

// A merge of segments writes more than all memtables of a small node hold.
func TestABusyColumnFamilyDoesNotFlushTheOthers(t *testing.T) {
	st := openStore(t, t.TempDir(), Options{})
	must(t, st.SetMemoryLimits(MemoryLimits{MemoryBytes: rocks.MinMemoryBytes, CacheShare: 0.5}))
	db, release := st.DB()
	defer release()
	embed(t, db, "c", 1, 1, 4)
	for i := range 40 {
		putWords(t, db, map[string][]byte{wordsKey(9, fmt.Sprint(i)): make([]byte, mib)})
		eventually(t, "the flush has ended", func() bool { return db.rocks.FamilyStats(cfWords).ImmutableMemtables == 0 })
	}
	if words, docs := db.rocks.FileBytes(cfWords), db.rocks.FileBytes(cfDocs); words == 0 || docs > 0 {
		t.Errorf("the text index has %d bytes in files, and the documents have %d", words, docs)
	}
}

func TestCompactionsLeaveTheVectorsInTheirFiles(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	r := rand.New(rand.NewPCG(1, 1))
	c := embedEach(t, db, "c", 10, func(int) snippet.Vector { return randomVector(r, 256) })
	must(t, db.Flush())
	oldest := one(t, db.dir, "*.blob")
	for i := range 7 {
		commit(t, db, func(b *Batch) { // the files overlap, so they are merged and not moved
			put(t, b, c, fmt.Sprint("low", i), snippet.Owner{}, 1, 256)
			put(t, b, c, fmt.Sprint("high", i), snippet.Owner{Type: "zzzzzzzz", ID: "z"}, 1, 256)
		})
		must(t, db.Flush())
		eventually(t, "level 0 is compacted", func() bool { return db.rocks.FamilyStats(cfVectors).L0Files < 4 })
	}
	if _, err := os.Stat(oldest); err != nil {
		t.Errorf("a file without garbage was rewritten: %v", err)
	}
}

func TestAnExplicitThresholdOfBlobGarbageHasFilesToApplyTo(t *testing.T) {
	o := Options{Overrides: map[string]string{"embeddings.blob_garbage_collection_force_threshold": "0.3"}}
	if got := o.Effective()["embeddings.blob_garbage_collection_age_cutoff"]; got.Value != "0.25" {
		t.Errorf("the cutoff is %+v", got)
	}
}
