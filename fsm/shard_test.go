package fsm

import (
	"slices"
	"strconv"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
)

const (
	wrongShard    = command.Outcome_WRONG_SHARD
	idEntryNeeded = command.Outcome_ID_ENTRY_NEEDED
)

// shards is the state machines of two shards, for tests that say themselves which shard gets which command. Random
// writes through the real router are tested in package cluster/shards.
type shards struct {
	t        *testing.T
	machines []*machine
	// owner is the shard that has each slot, and next the shard that has it after the current move.
	owner, next   [256]int
	version, move uint64 // as in the catalog
	txns          int    // how many transactions have run
}

// newShards opens two shards at the newest format level. owner returns the shard that has a slot.
func newShards(t *testing.T, owner func(slot int) int) *shards {
	t.Helper()
	return newShardsAt(t, storage.NewestLevel, owner)
}

// newShardsAt is newShards for tests of replay.
func newShardsAt(t *testing.T, level uint32, owner func(slot int) int) *shards {
	t.Helper()
	s := &shards{t: t}
	for slot := range s.owner {
		s.owner[slot] = owner(slot)
	}
	s.next = s.owner
	for range 2 {
		s.machines = append(s.machines, newMachineAt(t, level))
	}
	s.publishSlots()
	return s
}

func shardName(i int) string { return "s" + strconv.Itoa(i) }

func setSlots(shard string, slots []byte) *command.Command {
	return toSlots(&command.SetSlots{Shard: shard, Slots: slots})
}

func toSlots(in *command.SetSlots) *command.Command {
	return proposed(&command.Command{Op: &command.Command_SetSlots{SetSlots: in}})
}

// slotsOf returns the command that tells a shard its slots.
func (s *shards) slotsOf(shard int) *command.Command {
	in := &command.SetSlots{
		Shard: shardName(shard), Move: s.move, Version: s.version,
		Slots: make([]byte, slotsBytes), Leaving: make([]byte, slotsBytes), Arriving: make([]byte, slotsBytes),
	}
	for slot := range s.owner {
		bit := byte(1) << (slot % 8)
		if s.owner[slot] == shard {
			in.Slots[slot/8] |= bit
			if s.next[slot] != shard {
				in.Leaving[slot/8] |= bit
			}
		} else if s.next[slot] == shard {
			in.Arriving[slot/8] |= bit
		}
	}
	return toSlots(in)
}

// publishSlots tells both shards their slots, under a new catalog version.
func (s *shards) publishSlots() {
	s.t.Helper()
	s.version++
	for i, m := range s.machines {
		if r := m.one(s.slotsOf(i)); r.GetOutcome() != doneOutcome {
			s.t.Fatalf("set the slots: %s", show(r))
		}
	}
}

// beginMove starts to move all slots to a shard.
func (s *shards) beginMove(to int) {
	s.t.Helper()
	s.move = s.version + 1
	for slot := range s.next {
		s.next[slot] = to
	}
	s.publishSlots()
}

// moveData moves the data in a shard's leaving slots to the other shard. The steps are so small that most documents are
// staged in chunks. It returns false if a step is refused with WRITE_CONFLICT.
func (s *shards) moveData(from int) bool {
	s.t.Helper()
	to := 1 - from
	v, err := s.machines[from].f.View(s.t.Context(), 0)
	must(s.t, err)
	defer v.Close()
	for cursor, first := []byte(nil), true; first || cursor != nil; first = false {
		var steps []command.MigrationStep
		steps, cursor, err = v.Moves(s.t.Context(), cursor, 60, func(byte) string { return shardName(to) })
		must(s.t, err)
		for _, step := range steps {
			if step.Stage != nil {
				for c, err := range step.Stage {
					must(s.t, err)
					s.machines[to].one(proposed(c))
				}
			}
			if step.Here == nil {
				continue
			}
			switch r := s.txn([]*command.Mutation{step.Here, step.Away}, []int{to, from}); r.GetOutcome() {
			case doneOutcome:
			case writeConflict:
				return false
			default:
				s.t.Fatalf("move %s: %s", step.Here, show(r))
			}
		}
	}
	return true
}

// moveAll moves all slots and their data to a shard.
func (s *shards) moveAll(to int) {
	s.t.Helper()
	s.beginMove(to)
	if !s.moveData(1 - to) {
		s.t.Fatal("a step of the move was refused")
	}
	s.owner = s.next
	s.publishSlots()
}

// txn runs mutations as a cross-shard transaction. shardOf has the shard of each mutation, and the first one gets the
// commit record. txn returns the result of Commit, or the refusal of Prepare.
func (s *shards) txn(mutations []*command.Mutation, shardOf []int) *command.Result {
	s.t.Helper()
	s.txns++
	id := "t" + strconv.Itoa(s.txns)
	commitShard, participant := s.machines[shardOf[0]], s.machines[1-shardOf[0]]
	var part []*command.Mutation
	for i, m := range mutations {
		if shardOf[i] != shardOf[0] {
			part = append(part, m)
		}
	}
	prepared := participant.one(prepare(id, part...))
	if !prepared.GetOutcome().Applied() {
		return prepared
	}
	var operations []*command.TxnOperation
	results := prepared.GetItems()
	for _, m := range mutations {
		if slices.Contains(part, m) {
			operations, results = append(operations, &command.TxnOperation{Result: results[0]}), results[1:]
		} else {
			operations = append(operations, &command.TxnOperation{Mutation: m})
		}
	}
	r := commitShard.one(commitTxn(id, commitShard.index, operations...))
	participant.one(finish(id, !r.GetOutcome().Applied()))
	return r
}

// has reports whether the machine stores a document.
func (m *machine) has(collection, id string) bool {
	d, _ := m.document(collection, id)
	return d != nil
}
