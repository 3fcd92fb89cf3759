package storage

import (
	"slices"
	"testing"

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
	for _, l := range []MemoryLimits{{CacheShare: 0.5, IndexShare: 1}, {IndexShare: 1}, {}, {CacheShare: 1, IndexShare: 1}} {
		l.MemoryBytes = minMemoryBytes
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
		if capacity != uint64(max(l.CacheShare*minMemoryBytes/2, minBlockCacheBytes)) {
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
