package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
)

// putExpiring writes a document that expires at a time.
func putExpiring(collection string, ms int64) *command.Mutation {
	put := ownedDoc("note", "a")
	put.GetPutDocument().ExpiresMs = ms
	return in(collection, put)
}

// The commands aren't applied here, as if each collection had an endless backlog.
func TestCollectionsTakeTurnsToExpire(t *testing.T) {
	m := newFeedMachine(t)
	const nextCheck = t0 + 5000
	m.must(putExpiring("a", t0+1), putExpiring("b", nextCheck), putExpiring("c", t0+1), putExpiring("d", t0+1))
	want := func(ms int64, names ...string) {
		t.Helper()
		var got []string
		for range names {
			deletion, err := m.f.Expired(t.Context(), ms)
			must(t, err)
			got = append(got, deletion.GetMutation().GetCollection())
		}
		if !slices.Equal(got, names) {
			t.Errorf("the commands are for %q, want %q", got, names)
		}
	}
	want(t0+1, "a", "c", "d", "a")
	want(nextCheck, "c", "d", "a", "b", "c")
}

// A purge relies on nil meaning that nothing is left.
func TestExpiredFindsWhatTheLastListingLacked(t *testing.T) {
	m := newFeedMachine(t)
	for _, name := range []string{"b", "a"} {
		m.must(putExpiring(name, t0+1))
		deletion, err := m.f.Expired(t.Context(), t0+1)
		must(t, err)
		if got := deletion.GetMutation().GetCollection(); got != name {
			t.Fatalf("the command is for %q, want %q", got, name)
		}
		m.one(deletion)
	}
}

func TestExpiryReadsRowsInProportionToTheCollections(t *testing.T) {
	const collections = 200
	m := newFeedMachine(t)
	var puts []*command.Command
	for i := range collections {
		puts = append(puts, &command.Command{
			ProposedMs: t0, Op: &command.Command_Mutation{Mutation: putExpiring(fmt.Sprint("c", i), t0+1)},
		})
	}
	m.apply(puts...)
	before := m.shared.Stats().Counters.RowsRead()
	commands := 0
	for ; commands <= collections; commands++ {
		deletion, err := m.f.Expired(t.Context(), t0+1)
		must(t, err)
		if deletion == nil {
			break
		}
		m.one(deletion)
	}
	each := (m.shared.Stats().Counters.RowsRead() - before) / collections
	if commands != collections || each > 50 {
		t.Errorf("%d commands for %d collections have read %d rows each", commands, collections, each)
	}
}
