package textindex

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// answer is all that a search gets from the index.
type answer struct {
	Unknown  []text.UnknownWord
	Counts   *text.Counts
	Scores   map[uint64]float64
	Expected float64
}

// answer runs a query in an index that open has returned, and that may be older than texts. texts is indexed by number.
func (f *fixture) answer(ix *text.Index, query string, texts []Text) (a answer) {
	ix.Text = func(number uint64) (string, error) { return texts[number].Content, nil }
	ix.Title = func(number uint64) (string, error) { return texts[number].Title, nil }
	var err error
	a.Unknown, err = ix.UnknownWords(f.tb.Context(), query)
	f.must(err)
	q := text.Parse(ix.Analyzer, text.Correct(query, a.Unknown))
	f.must(ix.AddForms(q))
	a.Counts, err = ix.Count(f.tb.Context(), q)
	f.must(err)
	a.Scores = map[uint64]float64{}
	f.must(ix.Search(f.tb.Context(), q, math.MaxInt, func(hits []text.Hit) {
		for _, hit := range hits {
			a.Scores[hit.Number] = hit.Score
		}
	}))
	a.Expected = ix.Expected
	return a
}

// openSegments is open without the indexes of small owners.
func (f *fixture) openSegments(owners []snippet.Owner) *text.Index {
	cache := f.smallOwners
	defer func() { f.smallOwners = cache }()
	f.smallOwners = newOwnerCache(newPostingsCache(0))
	return f.open(owners)
}

// usesOwnerIndexes reports whether a search has the indexes of its owners instead of segments and deltas.
func usesOwnerIndexes(ix *text.Index) bool { return ix.Tombstones == noTombstones }

// write commits a text of an owner.
func (f *fixture) write(o snippet.Owner, content string) {
	f.add(1, func(uint64) (snippet.Owner, string) { return o, content })
}

// searchOften searches until a small owner has requested its index, and reports whether the next search has it.
func (f *fixture) searchOften(o snippet.Owner) bool {
	s, err := f.Search(memoryView{db: f.db}, new(f.coll), []snippet.Owner{o})
	f.must(err)
	for range 2 * s.searchesBeforeLoad(1) {
		if usesOwnerIndexes(f.open([]snippet.Owner{o})) || len(f.ownerRequests) > 0 {
			break
		}
	}
	f.loadOwners()
	return usesOwnerIndexes(f.open([]snippet.Owner{o}))
}

// Owners write, delete and search in turns, while segments are flushed and merged, which drops their tombstones. Some
// commits happen during a load, and each search runs only after the next commit.
func TestOwnerIndexesChangeNoResult(t *testing.T) {
	words := strings.Fields("the paint paints painted painting paining faint saint child children went go " +
		"Martin martins marten café cafe x 42 mp3 getUserName user 東京都 garden gardens warden pardon")
	typos := strings.Fields(`pianting gardn Marten childern wardens pain* 4* +paint -garden "the-paint" 東京`)
	for _, analyzer := range []string{text.Standard, "english"} {
		f, r := newFixture(t, Options{SegmentSnippets: 16, CacheBytes: 64 << 20}), rand.New(rand.NewPCG(3, 3))
		f.coll.ID++
		f.commit(&Changes{Collections: []Collection{{ID: f.coll.ID, Analyzer: analyzer}}})
		sentence := func(from []string, n int) (s string) {
			for range n {
				s += from[r.IntN(len(from))] + " "
			}
			return s
		}
		var texts []Text
		change := func() error {
			changes := &Changes{}
			for range r.IntN(3) {
				changes.Added = append(changes.Added, Text{Collection: f.coll.ID, Owner: numberedOwner(r.IntN(8)),
					Number: f.coll.NextSnippet, Title: sentence(words, r.IntN(2)), Content: sentence(words, r.IntN(6))})
				f.coll.NextSnippet++
			}
			if live := slices.Concat(f.db.texts, changes.Added); len(live) > 30 {
				changes.Removed = []Text{live[r.IntN(len(live))]}
			}
			texts = append(texts, changes.Added...)
			f.commit(changes)
			return nil
		}
		f.db.afterTexts = change
		used, corrected := 0, 0
		for step := range 1000 {
			var owners []snippet.Owner
			for range 1 + r.IntN(4)/3*2 {
				owners = append(owners, numberedOwner(r.IntN(9))) // the last has no snippets
			}
			query := sentence(words, r.IntN(3)) + sentence(typos, 1) + sentence(words, 1)
			want, ix := f.answer(f.openSegments(owners), query, texts), f.open(owners)
			f.must(change())
			if got := f.answer(ix, query, texts); !reflect.DeepEqual(got, want) {
				t.Fatalf("%s, step %d, %q for %v:\n got %+v\nwant %+v", analyzer, step, query, owners, got, want)
			}
			if usesOwnerIndexes(ix) {
				used++
				corrected += min(len(want.Unknown), 1)
			}
			if f.loadOwners(); step%100 == 99 {
				f.smallOwners.dropCollection(f.coll.ID)
			}
			f.must(f.maintain(t.Context()))
		}
		if used < 700 || corrected < 100 {
			t.Errorf("%s: only %d searches have used owners' indexes, %d with typos", analyzer, used, corrected)
		}
	}
}

func TestAnOwnerThatWritesAndSearchesInTurnsReadsNoSegmentAndFewTexts(t *testing.T) {
	const turns = 1000
	f, o, loads := newFixture(t, Options{SegmentSnippets: 50, CacheBytes: 64 << 20}), numberedOwner(1), 0
	f.db.afterTexts = func() error { loads++; return nil }
	f.db.iterators = 0
	for turn := range turns {
		f.write(o, fmt.Sprintf("painted wall%d", turn))
		f.write(numberedOwner(2), "paints")
		f.searchOften(o)
		if got := f.found(fmt.Sprintf("painting missing%d", turn), o); len(got) != turn+1 {
			t.Fatalf("turn %d finds %d snippets", turn, len(got))
		}
	}
	if reads := f.db.gets + f.db.iterators; reads > 0 || loads > 2 || f.index().vocabulary.Load() != nil {
		t.Errorf("%d turns take %d reads of segments and %d loads, or the whole vocabulary", turns, reads, loads)
	}
}

func TestAViewFromBeforeTheLoadDoesNotGetTheOwnersIndex(t *testing.T) {
	f, o := newFixture(t, Options{CacheBytes: 1 << 20}), numberedOwner(1)
	f.write(o, "old")
	f.invertAll() // otherwise the old view would become stale (W5)
	s, err := f.Search(memoryView{db: f.db}, new(f.coll), []snippet.Owner{o})
	f.must(err)
	at, texts := f.db.index, slices.Clone(f.db.texts)
	f.commit(&Changes{Removed: texts})
	if !f.searchOften(o) {
		t.Fatal("the owner has no index")
	}
	if got := f.answer(s.Text(t.Context(), f.index().analyzer, at), "old", texts); len(got.Scores) != 1 {
		t.Errorf("the old view finds %v, want the snippet that was deleted later", got.Scores)
	}
}

func TestOwnersWithoutAnIndex(t *testing.T) {
	o := numberedOwner(1)
	for name, prepare := range map[string]func(f *fixture){
		"many snippets": func(f *fixture) {
			f.add(smallOwnerSnippets, func(uint64) (snippet.Owner, string) { return o, "word" })
		},
		"many tokens":   func(f *fixture) { f.write(o, strings.Repeat("word ", smallOwnerTokens)) },
		"old titles":    func(f *fixture) { f.commit(&Changes{Retitled: []uint32{f.coll.ID}}) },
		"other version": func(f *fixture) { f.index().version-- },
		"little memory": func(f *fixture) { f.smallOwners.limit = 4 * ownerEntryBytes },
		"many changes during the load": func(f *fixture) {
			f.db.afterTexts = func() error {
				f.add(maxPendingTokens+1, func(uint64) (snippet.Owner, string) { return o, "" })
				return nil
			}
		},
		"a long text during the load": func(f *fixture) {
			f.db.afterTexts = func() error {
				f.write(o, strings.Repeat("word ", maxPendingTokens))
				return nil
			}
		},
	} {
		f := newFixture(t, Options{CacheBytes: 384 << 20})
		f.write(o, "word")
		if prepare(f); f.searchOften(o) {
			t.Errorf("%s: the owner has an index", name)
		}
	}
}

func TestAFailedLoadIsRepeatedOnlyAfterAWhile(t *testing.T) {
	f, o, failure := newFixture(t, Options{CacheBytes: 1 << 20}), numberedOwner(1), errors.New("the disk fails")
	f.write(o, "word")
	f.db.afterTexts = func() error { return failure }
	if err := f.loadOwner(t.Context(), ownerOfIndex{f.index(), o}); !errors.Is(err, failure) {
		t.Fatalf("the load returns %v", err)
	}
	f.db.afterTexts = nil
	if f.write(o, "word"); f.searchOften(o) || len(f.found("word", o)) != 2 {
		t.Error("the next search doesn't find both snippets in the delta")
	}
	if f.ageOwners(); !f.searchOften(o) {
		t.Error("the load is never repeated")
	}
}

// ageOwners lets so much time pass that all indexes of small owners are idle.
func (f *fixture) ageOwners() {
	for id, c := range f.smallOwners.candidates {
		f.smallOwners.candidates[id] = candidate{c.searches, c.since.Add(-ownerIdleTime - time.Second)}
	}
	for _, e := range f.smallOwners.entries {
		e.used = e.used.Add(-ownerIdleTime - time.Second)
	}
}

func TestOwnerIndexesStayWithinTheirMemory(t *testing.T) {
	const owners = 100
	f := newFixture(t, Options{CacheBytes: 768 << 10})
	checkSize := func() {
		t.Helper()
		if c := f.smallOwners; c.bytes > c.limit || int64(f.Stats().WordCacheBytes) != c.bytes {
			t.Fatalf("they take %d of %d bytes, and %d are reported", c.bytes, c.limit, f.Stats().WordCacheBytes)
		}
	}
	loaded := 0
	for i := range owners {
		if f.write(numberedOwner(i), "word"); f.searchOften(numberedOwner(i)) {
			loaded++
		}
		checkSize()
	}
	first, last := numberedOwner(0), numberedOwner(owners-1)
	if loaded < 2 || loaded == owners {
		t.Fatalf("%d of %d owners have got an index", loaded, owners)
	}
	f.ageOwners()
	f.open([]snippet.Owner{first})
	if !f.searchOften(last) || !usesOwnerIndexes(f.open([]snippet.Owner{first})) {
		t.Error("an idle index isn't evicted for another, or one in use is")
	}
	for i := range 2000 {
		f.write(first, fmt.Sprint("word", i))
		checkSize()
	}
	f.searchOften(last)
	if f.commit(&Changes{Dropped: []uint32{f.coll.ID}}); f.Stats().WordCacheBytes != 0 {
		t.Errorf("%d bytes are left of a deleted collection", f.Stats().WordCacheBytes)
	}
}

func TestAnOwnerGetsItsIndexOnceItPays(t *testing.T) {
	for _, c := range []struct{ snippets, words, segments, collection, searches int }{
		{snippets: 4, words: 8, searches: 8},
		{snippets: 240, words: 32, searches: 483},
		{snippets: 240, words: 32, segments: 5, searches: 83},
		{snippets: 10, words: 3200, searches: 1013},
		{snippets: 100, words: 10, collection: 1 << 20, searches: 3},
	} {
		f, o := newFixture(t, Options{SegmentSnippets: 1000, CacheBytes: 384 << 20}), numberedOwner(1)
		for range c.segments {
			f.add(1000, func(uint64) (snippet.Owner, string) { return numberedOwner(2), "other" })
		}
		f.add(c.snippets, func(uint64) (snippet.Owner, string) { return o, strings.Repeat("word ", c.words) })
		f.coll.Snippets = uint64(c.collection)
		searches := 0
		for ; len(f.ownerRequests) == 0 && searches < 2000; searches++ {
			f.open([]snippet.Owner{o})
		}
		if searches != c.searches {
			t.Errorf("%+v: the index is requested by search %d", c, searches)
		}
	}
}

func TestOwnersThatSearchInTurnsDoNotEvictEachOther(t *testing.T) {
	const owners = 100
	f, loads := newFixture(t, Options{CacheBytes: 768 << 10}), 0
	f.add(owners, func(n uint64) (snippet.Owner, string) { return numberedOwner(int(n)), "word" })
	f.db.afterTexts = func() error { loads++; return nil }
	for range 20 {
		for i := range owners {
			f.open([]snippet.Owner{numberedOwner(i)})
			f.loadOwners()
			f.ageOwners()
		}
	}
	if cached := len(f.smallOwners.entries); cached < 2 || cached == owners || loads != cached {
		t.Errorf("%d of %d owners have an index, after %d loads", cached, owners, loads)
	}
}

func TestAnIndexInUseIsNotEvictedForABusierOwner(t *testing.T) {
	const owners = 100
	f := newFixture(t, Options{CacheBytes: 768 << 10})
	f.add(owners, func(n uint64) (snippet.Owner, string) { return numberedOwner(int(n)), "word" })
	for i := range owners {
		f.searchOften(numberedOwner(i))
	}
	if !usesOwnerIndexes(f.open([]snippet.Owner{numberedOwner(0)})) {
		t.Error("the first owner has lost its index")
	}
}

func TestTheSearchesOfFewOwnersAreCounted(t *testing.T) {
	c := newOwnerCache(newPostingsCache(1 << 20))
	const searchesForAnIndex = 2
	for number := range uint32(2 * maxCandidates) {
		if c.admits(ownerID{number: number}, searchesForAnIndex, time.Time{}) {
			t.Fatalf("owner %d gets an index at its first search", number)
		}
		if want := int(number)%maxCandidates + 1; len(c.candidates) != want {
			t.Fatalf("after %d owners, the searches of %d are counted; want %d", number+1, len(c.candidates), want)
		}
	}
	if !c.admits(ownerID{number: 2*maxCandidates - 1}, searchesForAnIndex, time.Time{}) {
		t.Error("the last owner's first search wasn't counted")
	}
	if c.admits(ownerID{number: 0}, searchesForAnIndex, time.Time{}) {
		t.Error("the first owner's count wasn't reset")
	}
}

func TestDeletedSnippetsLeaveTheOwnersIndex(t *testing.T) {
	f, o := newFixture(t, Options{CacheBytes: 384 << 20}), numberedOwner(1)
	for i := range 5000 {
		f.commit(&Changes{Removed: slices.Clone(f.db.texts)})
		f.write(o, fmt.Sprint("state", i))
		if !f.searchOften(o) || f.smallOwners.bytes > 2*ownerGrowthBytes {
			t.Fatalf("after %d replacements, the index is missing or takes %d bytes", i, f.smallOwners.bytes)
		}
	}
}
