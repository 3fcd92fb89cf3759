package fsm

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/storage"
)

// TestTickRecordsTheHashOfTheState checks invariant F13: the hash is that of the state after
// the whole entry. It is also recorded for an entry in the middle of a batch, and kept over
// a restart and in a snapshot.
func TestTickRecordsTheHashOfTheState(t *testing.T) {
	m := newMachine(t)
	m.rules.retentionMs = 1000
	m.f.rules = m.rules
	m.apply(initCluster("c"))
	m.apply(keyed("k1", "r", mutation(putDoc("d", embedded("text", 2)))), keyed("k2", "r", mutation(putDoc("e"))))
	before, ticks := m.verified()
	if len(ticks) != 0 {
		t.Fatalf("recorded without a tick: %v", ticks)
	}
	m.apply(at(t0+MaxTickGapMs, tick()), at(t0+MaxTickGapMs+5000, tick())) // the clock moves, and both keys expire
	now, ticks := m.verified()
	if m.idempotencyRow("k1") != nil || now.Sum == before.Sum {
		t.Fatal("nothing has expired")
	}
	if len(ticks) != 1 || ticks[0] != now {
		t.Fatalf("recorded %v, the state has %v", ticks, now)
	}
	// In the middle of a batch, with other commands in the entry.
	logs := []*raft.Log{
		logOf(m.index+1, 1, entryOf(t, mutation(putDoc("f")), at(t0+6000, tick()), mutation(putDoc("g")))),
		logOf(m.index+2, 1, entryOf(t, mutation(deleteDoc("d")))),
	}
	other := newMachine(t)
	other.rules.retentionMs = 1000
	other.f.rules = other.rules
	other.index = m.index
	must(t, other.receive(m, m.snapshot()))
	m.f.ApplyBatch(logs)
	other.f.ApplyBatch(logs[:1])
	middle, _ := other.verified()
	other.f.ApplyBatch(logs[1:])
	end, ticks := m.verified()
	otherEnd, otherMarks := other.verified()
	if end != otherEnd || !slices.Equal(ticks, otherMarks) || end.Sum == middle.Sum {
		t.Errorf("one machine has %v and recorded %v, the other %v and %v", end, ticks, otherEnd, otherMarks)
	}
	if want := []storage.Point{now, middle}; !slices.Equal(ticks, want) {
		t.Errorf("recorded %v, want %v", ticks, want)
	}
	m.restart()
	if again, kept := m.verified(); again != end || !slices.Equal(kept, ticks) {
		t.Errorf("after a restart: %v %v", again, kept)
	}
}
