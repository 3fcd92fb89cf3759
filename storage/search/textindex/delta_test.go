package textindex

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

func (f *fixture) delta() *delta { return f.index().state.Load().deltas[0] }

func sameText(uint64) (snippet.Owner, string) { return snippet.Owner{}, "same" }

func TestCommitsInvertOnlyAfterARecentSearch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t, Options{})
		for i, want := range []int{3, 0, 3} {
			f.add(3, sameText)
			if queued := len(f.delta().backlog); queued != want {
				t.Errorf("commit %d has queued %d texts, want %d", i, queued, want)
			}
			if got := f.found("same"); len(got) != len(f.db.texts) {
				t.Errorf("after commit %d, a search finds %v", i, got)
			}
			time.Sleep(time.Duration(i) * recentSearchTime)
		}
	})
}

func TestScoresDoNotDependOnWhenTextsAreInverted(t *testing.T) {
	scores := func(searchEvery int) (hits []text.Hit) {
		r := rand.New(rand.NewPCG(1, 1))
		f := newFixture(t, Options{SegmentSnippets: 700})
		for round := 1; round <= 20; round++ {
			f.add(100, func(uint64) (snippet.Owner, string) {
				return numberedOwner(r.IntN(5)), strings.Repeat("kq ", r.IntN(3)) + randomWord(r)
			})
			f.remove(func(uint64) bool { return r.IntN(10) == 0 })
			if round%searchEvery == 0 {
				f.checkWord("kq")
			}
		}
		f.must(f.verify())
		ix := f.open(nil)
		f.must(ix.Search(t.Context(), text.ParsePlain(ix.Analyzer, "kq x"), 2000, func(some []text.Hit) {
			hits = append(hits, some...)
		}))
		slices.SortFunc(hits, func(a, b text.Hit) int { return int(a.Number) - int(b.Number) })
		return hits
	}
	if eager, lazy := scores(1), scores(20); len(eager) == 0 || !slices.Equal(eager, lazy) {
		t.Errorf("inverted at once: %v; later: %v", eager, lazy)
	}
}

// W5: a view from before a deletion either finds the text, or learns from Swaps that it is stale.
func TestSkippingADeletedTextMakesOlderViewsStale(t *testing.T) {
	for _, skipped := range []bool{false, true} {
		f := newFixture(t, Options{})
		f.add(1, sameText)
		swaps := f.Swaps()
		at := f.db.index
		s, err := f.Search(memoryView{db: f.db}, &f.coll, nil)
		f.must(err)
		f.remove(func(uint64) bool { return true })
		if skipped {
			f.found("same")
		}
		n, err := s.Text(t.Context(), nil, at).DocFreq(t.Context(), "same", nil)
		f.must(err)
		if stale := f.Swaps() != swaps; stale != skipped || (n == 0) != skipped {
			t.Errorf("skipped %t: the older view finds %d texts, and stale is %t", skipped, n, stale)
		}
	}
}

func TestCommitsGoOnWhileASearchInverts(t *testing.T) {
	f := newFixture(t, Options{})
	f.add(2, sameText)
	f.index().queries.note()
	f.delta().inverting.Lock()
	f.add(1, sameText)
	f.commit(&Changes{Removed: slices.Clone(f.db.texts[:1])})
	f.delta().inverting.Unlock()
	if got := f.found("same"); !slices.Equal(got, []uint64{1, 2}) {
		t.Errorf("a search finds %v", got)
	}
}

// Unique ids take many times as much memory in posting lists as they do in the backlog.
func TestABacklogReservesTheMemoryOfItsPostings(t *testing.T) {
	f := newFixture(t, Options{})
	f.add(4000, func(n uint64) (snippet.Owner, string) {
		return snippet.Owner{}, fmt.Sprint(8*n, 8*n+1, 8*n+2, 8*n+3, 8*n+4, 8*n+5, 8*n+6, 8*n+7)
	})
	reserved := f.Stats().WordDeltaBytes
	f.remove(func(number uint64) bool { return number == 0 })
	if left := f.Stats().WordDeltaBytes; left >= reserved {
		t.Errorf("%d bytes were reserved before a deletion, and %d after it", reserved, left)
	}
	f.found("1")
	// The bounds are wide because the estimate comes from a random sample, with a standard error of 6 %.
	if taken := f.Stats().WordDeltaBytes; reserved < taken/2 || reserved > 2*taken {
		t.Errorf("the backlog has reserved %d bytes, and its postings take %d", reserved, taken)
	}
}

func TestALargeDeltaIsFlushedWhenItsBurstEnds(t *testing.T) {
	for name, end := range map[string]func(*fixture){
		"a search":    func(f *fixture) { f.open(nil) },
		"a pause":     func(*fixture) { time.Sleep(maxBurstTime + time.Second) },
		"more texts":  func(f *fixture) { f.add(burstDeltaSnippets-deltaSnippets, sameText) },
		"less memory": func(f *fixture) { f.SetLimits(Limits{DeltaBytes: 1000}) },
	} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t, Options{})
			f.add(deltaSnippets, sameText)
			before := f.Stats().WordSegments
			for len(f.work) > 0 {
				<-f.work
			}
			end(f)
			<-f.work
			f.must(f.maintain(t.Context()))
			if after := f.Stats().WordSegments; before != 0 || after != 1 {
				t.Errorf("there are %d segments before %s, and %d after it", before, name, after)
			}
		})
	}
}

// Each swap makes the searches of all collections start again, and a search gives up after some tries.
func TestInvertingManyCollectionsCountsOneSwap(t *testing.T) {
	f := newFixture(t, Options{})
	changes := &Changes{}
	for id := uint32(2); id < 100; id++ {
		changes.Collections = append(changes.Collections, Collection{ID: id, Analyzer: text.Standard})
		changes.Added = append(changes.Added, Text{Collection: id, Content: "same"})
	}
	changes.Removed = changes.Added
	f.commit(changes)
	before := f.Swaps()
	f.invertAll()
	if swaps := f.Swaps() - before; swaps != 1 {
		t.Errorf("%d swaps were counted", swaps)
	}
}

func TestConcurrentInvertingKeepsEachTextOnce(t *testing.T) {
	const texts = 8 * invertBatch
	f := newFixture(t, Options{})
	d := f.delta()
	_, tokens := f.index().analyzer.AppendTokens(nil, "", "same")
	var searches sync.WaitGroup
	for number := range uint64(texts) {
		d.add(queuedText{number: number, owner: 1, tokens: tokens}, number%3 == 0)
		if length := d.length(number / 2); length != 1 {
			t.Errorf("text %d has the length %d", number/2, length)
		}
		if number%100 == 0 {
			searches.Go(func() {
				f.invert(d, noTombstones, 1)
				if !d.Signatures().Has(number) {
					t.Errorf("a search misses text %d", number)
				}
			})
		}
	}
	searches.Wait()
	f.coll.NextSnippet = texts
	n, err := f.open(nil).DocFreq(t.Context(), "same", nil)
	if err != nil || n != texts || d.Snippets() != texts {
		t.Errorf("a search finds %d of %d texts, want %d: %v", n, d.Snippets(), texts, err)
	}
}
