package filterindex

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// listingWork counts the places that the pages of a listing were offered, and the documents that they have read.
type listingWork struct{ places, reads int }

// compareFieldPages lists a snapshot in the order of a field, and compares each page with a sort of the state.
func compareFieldPages(
	t *testing.T, s *Snapshot, st state, selector *snippet.Selector, order snippet.Order, limit int,
) (work listingWork) {
	t.Helper()
	var want []string
	for _, d := range st.documents {
		if ok, _ := selector.Matches(t.Context(), &d.Document); ok {
			want = append(want, string(order.FieldOrder().AppendPlace(nil, &d.Document)))
		}
	}
	slices.Sort(want)
	page := FieldPage{Order: order, Limit: limit, Read: func(id string) (*snippet.Document, bool, error) {
		work.reads++
		d := st.documents[id].Document
		ok, err := selector.Matches(t.Context(), &d)
		return &d, ok, err
	}}
	for {
		m, err := s.Select(t.Context(), selector)
		must(t, err)
		var got []string
		must(t, m.EachPlace(t.Context(), page, func(_, place []byte) {
			work.places++
			if string(place) > string(page.After) {
				got = append(got, string(place))
			}
		}))
		slices.Sort(got)
		got = got[:min(limit, len(got))]
		if !slices.Equal(got, want[:min(limit, len(want))]) {
			t.Fatalf("%+v by %s: the page behind %q is %q", selector, order, page.After, got)
		}
		if len(got) < limit {
			return work
		}
		want = want[limit:]
		page.After = []byte(got[limit-1])
	}
}

// putTasks stores the documents from first to end. A quarter of them have the owner "few".
func putTasks(db *database, first, end int) state {
	return db.commit(func() {
		for i := first; i < end; i++ {
			due := (i + int(db.state.at)) * 7919 % 1000
			metadata := fmt.Sprintf(`{"due":%d,"even":%v,"list":[%[1]d,1],"long":"%[1]d%[3]s"}`, due, i%2 == 0, long)
			o := snippet.Owner{Type: "user", ID: []string{"few", "many"}[min(i%4, 1)]}
			db.put(1, snippet.Document{ID: fmt.Sprint(i), Owner: o, Metadata: []byte(metadata)}, 0, 0)
		}
	})
}

func TestAListingByAFieldTakesLinearWork(t *testing.T) {
	const n = 2000
	few := []snippet.Owner{{Type: "user", ID: "few"}}
	for name, c := range map[string]struct {
		field    string
		selector snippet.Selector
		most     listingWork
	}{
		"all":        {"due", snippet.Selector{}, listingWork{n, 0}},
		"lists":      {"list", snippet.Selector{}, listingWork{n, 0}},
		"long texts": {"long", snippet.Selector{}, listingWork{n, n}},
		"an owner":   {"long", snippet.Selector{Owners: few}, listingWork{n / 4, n / 4}},
		"a filter":   {"due", snippet.Selector{Filter: parseFilter(t, `{"even":true}`)}, listingWork{n, 0}},
		"undecided":  {"due", snippet.Selector{Filter: parseFilter(t, `{"long":{"$like":"%1x%"}}`)}, listingWork{n, n}},
	} {
		db := newDatabase(t, math.MaxInt64)
		st := putTasks(db, 0, n)
		work := compareFieldPages(t, db.loaded(1), st, &c.selector, snippet.ByField(c.field, false), 20)
		if work.places > c.most.places || work.reads > c.most.reads {
			t.Errorf("%s: %+v, want at most %+v", name, work, c.most)
		}
	}
}

func TestSortedRowsServeOlderAndNewerSnapshots(t *testing.T) {
	const n = 600
	g := generator{rand.New(rand.NewPCG(1, 1))}
	db := newDatabase(t, math.MaxInt64)
	states := []state{putTasks(db, 0, n)}
	snapshots := []*Snapshot{db.loaded(1)}
	for round := 1; round < 30; round++ {
		db.commit(func() { db.remove(fmt.Sprint(g.IntN(n))) })
		first := g.IntN(n)
		states = append(states, putTasks(db, first, first+g.IntN(100)))
		snapshots = append(snapshots, db.loaded(1))
		for _, i := range []int{round, round - 1} {
			selector := &snippet.Selector{Owners: pick(g, nil, []snippet.Owner{{Type: "user", ID: "many"}})}
			order := snippet.ByField(pick(g, "due", "long"), g.IntN(2) == 0)
			work := compareFieldPages(t, snapshots[i], states[i], selector, order, 25)
			if i == round && work.places > 3*n {
				t.Errorf("round %d: %d places, so the newer rows weren't sorted in", round, work.places)
			}
		}
	}
	if db.Free(); db.Stats().Bytes != 0 {
		t.Errorf("%d bytes are still counted", db.Stats().Bytes)
	}
}

func TestSortedRowsAreCountedAndGiveWayToTheIndex(t *testing.T) {
	const n = 1000
	db := newDatabase(t, math.MaxInt64)
	st := putTasks(db, 0, n)
	s := db.loaded(1)
	index := int64(db.Stats().Bytes)
	list := func(order snippet.Order) (grown int64) {
		compareFieldPages(t, s, st, &snippet.Selector{}, order, 200)
		return int64(db.Stats().Bytes) - index
	}
	if grown := list(snippet.ByField("long", false)); grown < int64(n*len(long)) {
		t.Errorf("the order of long texts is counted with %d bytes", grown)
	}
	if db.SetLimit(index * 9 / 8); !db.Has(1) || int64(db.Stats().Bytes) != index {
		t.Errorf("at a lower limit, %d bytes are left of an index of %d", db.Stats().Bytes, index)
	}
	if grown := list(snippet.ByField("long", true)); grown > n || !db.Has(1) {
		t.Errorf("a sort without room has kept %d bytes, or evicted the index", grown)
	}
	for i := range maxOrderings + 1 {
		db.ordering(orderingKey{x: s.x, order: snippet.ByField(fmt.Sprint(i), false)})
	}
	if len(db.orderings) > maxOrderings {
		t.Errorf("there are %d orderings", len(db.orderings))
	}
}
