package fsm

import (
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/fsm/snapshot"
	"github.com/snipdb/snipdb/storage"
)

// logged returns a machine with its log, in which raft's no-ops are too.
func logged(t *testing.T) (*machine, *raft.InmemStore) {
	t.Helper()
	m, log := newFollower(t), raft.NewInmemStore()
	add := func(l *raft.Log) {
		m.index++
		l.Index, l.Term = m.index, m.term
		must(t, log.StoreLog(l))
		if l.Type != raft.LogNoop {
			m.f.ApplyBatch([]*raft.Log{l})
		}
	}
	add(&raft.Log{Type: raft.LogConfiguration})
	add(&raft.Log{Type: raft.LogNoop})
	add(&raft.Log{Type: raft.LogCommand, Data: entryOf(t, initCluster("cluster-1"), setLevel(storage.NewestLevel))})
	for i := range rebuildSlice + 10 {
		doc := putDoc(string(rune('a'+i%20)), embedded("a", 2), text("b"))
		add(&raft.Log{Type: raft.LogCommand, Data: entryOf(t, keyed("k"+string(rune('a'+i)), "r", mutation(doc)))})
	}
	add(&raft.Log{Type: raft.LogNoop})
	return m, log
}

// rebuild is what came of rebuilding a state.
type rebuild struct {
	dump                   string
	fromSnapshot, replayed uint64
	err                    error
}

// rebuildTo rebuilds the state at an index from the machine's snapshots and the log.
func rebuildTo(t *testing.T, m *machine, log raft.LogStore, index uint64) (r rebuild) {
	t.Helper()
	other := machineIn(t, t.TempDir(), m.shared)
	other.level = firstLevel // the snapshot or the log must raise it
	other.open()
	defer other.close()
	snapshots, err := snapshot.NewStore(m.snaps.Dir(), snapshot.Options{})
	must(t, err)
	f, err := New(other.store, snapshots, Options{Fatal: func(error) {}})
	must(t, err)
	defer f.Close()
	r.fromSnapshot, r.replayed, r.err = f.Rebuild(log, index)
	r.dump = other.dump()
	return r
}

func TestStateIsRebuiltFromLogAndSnapshot(t *testing.T) {
	m, log := logged(t)
	whole := m.dump()
	check := func(what string, got, want rebuild) {
		t.Helper()
		if !errors.Is(got.err, want.err) {
			t.Errorf("%s: %v, want %v", what, got.err, want.err)
		}
		if want.err != nil {
			return
		}
		if got.dump != want.dump || got.fromSnapshot != want.fromSnapshot || got.replayed != want.replayed {
			t.Errorf("%s: from the snapshot at %d with %d entries, the same state: %t; want %d and %d",
				what, got.fromSnapshot, got.replayed, got.dump == want.dump, want.fromSnapshot, want.replayed)
		}
	}
	// Two of the entries are raft's no-ops, which no state machine sees.
	check("without a snapshot", rebuildTo(t, m, log, m.index), rebuild{dump: whole, replayed: m.index - 2})
	if middle := rebuildTo(t, m, log, m.index-20); middle.err != nil || middle.dump == whole {
		t.Errorf("an older state: the same as the newest: %t, %v", middle.dump == whole, middle.err)
	}
	check("beyond the log", rebuildTo(t, m, log, m.index+1), rebuild{err: ErrNotRebuildable})

	m.snapshot()
	at, _ := m.f.Applied()
	must(t, log.DeleteRange(1, at-5))
	check("the snapshot's index", rebuildTo(t, m, log, at), rebuild{dump: whole, fromSnapshot: at})
	check("before the snapshot", rebuildTo(t, m, log, at-1), rebuild{err: ErrNotRebuildable})
	for range 2 {
		late := mutation(putDoc("late", text("late")))
		m.one(late)
		must(t, log.StoreLog(logOf(m.index, m.term, entryOf(t, late))))
	}
	check("after the snapshot", rebuildTo(t, m, log, m.index), rebuild{dump: m.dump(), fromSnapshot: at, replayed: 2})
	must(t, log.DeleteRange(1, m.index-1))
	check("with a gap after the snapshot", rebuildTo(t, m, log, m.index), rebuild{err: ErrNotRebuildable})
}

func TestRebuildFailsAtAnEntryThatCantBeApplied(t *testing.T) {
	m, log := logged(t)
	must(t, log.StoreLog(logOf(m.index+1, m.term, []byte{99})))
	if r := rebuildTo(t, m, log, m.index+1); r.err == nil || errors.Is(r.err, ErrNotRebuildable) {
		t.Errorf("got %v", r.err)
	}
}
