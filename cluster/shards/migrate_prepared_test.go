package shards

import (
	"bytes"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
)

// A slot starts to migrate while a prepared part creates a document in it. The source shard must not report the
// document as missing, or the target shard would create a second one.
func TestALeavingSlotHonoursPreparedParts(t *testing.T) {
	t.Parallel()
	n := startNode(t, Default)
	step := func(c *command.Command) command.Outcome {
		t.Helper()
		c.ProposedMs = 1
		r, err := n.apply(c)
		must(t, err)
		return r.GetOutcome()
	}
	every := bytes.Repeat([]byte{0xFF}, slotCount/8)
	setSlots := func(in *command.SetSlots) {
		t.Helper()
		in.Shard, in.Slots = Default, every
		if got := step(&command.Command{Op: &command.Command_SetSlots{SetSlots: in}}); !got.Applied() {
			t.Fatal(got)
		}
	}
	setSlots(&command.SetSlots{Version: 1})
	step(&command.Command{Op: &command.Command_Mutation{Mutation: &command.Mutation{
		Collection: "c", Op: &command.Mutation_PutCollection{PutCollection: &command.PutCollection{}},
	}}})
	prepared := step(&command.Command{
		Idempotency: &command.Idempotency{Key: "j"},
		Op: &command.Command_Prepare{Prepare: &command.Prepare{
			Id: "j", CommitShard: "b", Mutations: []*command.Mutation{put("d", "first", "")},
		}},
	})
	setSlots(&command.SetSlots{Version: 2, Move: 2, Leaving: every})
	second := step(&command.Command{Op: &command.Command_Mutation{Mutation: put("d", "second", "")}})
	if !prepared.Applied() || second != command.Outcome_WRITE_CONFLICT {
		t.Errorf("prepared: %v; then another write of the document: %v", prepared, second)
	}
}
