package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

func ownerSlotOf(id string) byte {
	return command.DocumentSlot("c", "", snippet.Owner{Type: "agent", ID: id})
}

// withHint returns a mutation of collection c with a routing hint.
func withHint(m *command.Mutation, where *command.Place) *command.Mutation {
	m.Collection, m.Place = "c", where
	return m
}

// reassign runs a transaction that deletes all documents of an owner, and gives one of their ids to another owner.
func (s *shards) reassign(id, from, to string) {
	s.t.Helper()
	idSlot, old, next := command.Slot("c", id), ownerSlotOf(from), ownerSlotOf(to)
	r := s.machines[s.owner[idSlot]].one(mutation(patchDoc(id, "", "")))
	release := &command.ReleaseID{Id: id, OwnerSlot: uint32(old)}
	for _, e := range r.GetIdEntries() {
		release.IdEntryVersion = e.GetVersion()
	}
	owner := &command.Owner{Type: "agent", Id: to}
	assign := &command.IDEntry{Id: id, Owner: owner, Above: release.GetIdEntryVersion()}
	releases := &command.Mutation_ReleaseId{ReleaseId: release}
	mutations := []*command.Mutation{
		withHint(deleteOwner(to), nil),
		withHint(deleteOwner(from), nil),
		withHint(&command.Mutation{Op: releases}, &command.Place{Slot: uint32(old)}),
		withHint(&command.Mutation{Op: releases}, nil),
		withHint(ownedDoc(id, to), &command.Place{Slot: uint32(next), IdReleased: true}),
		withHint(&command.Mutation{Op: &command.Mutation_AssignId{AssignId: assign}}, nil),
	}
	var in []int
	for _, slot := range []byte{next, old, old, idSlot, next, idSlot} {
		in = append(in, s.owner[slot])
	}
	if r := s.txn(mutations, in); r.GetOutcome() != doneOutcome {
		s.t.Fatal(show(r))
	}
}

// Commands that followed the old id index entry arrive after the id was reassigned. None creates a second document, or
// wrongly reports that there is none.
func TestLateCommandsAfterAnIDReassignment(t *testing.T) {
	s := newShards(t, func(slot int) int { return slot % 2 })
	for _, m := range s.machines {
		m.must(putColl(&command.PutCollection{}))
	}
	ownerIn := func(shard int) string {
		for i := 0; ; i++ {
			if id := fmt.Sprint("o", i); s.owner[ownerSlotOf(id)] == shard {
				return id
			}
		}
	}
	ofID := s.owner[command.Slot("c", "d")]
	from, to := ownerIn(1-ofID), ownerIn(ofID)
	old, oldSlot := s.machines[1-ofID], uint32(ownerSlotOf(from))
	set := idEntryCommand("d", false)
	set.GetSetIdEntries().GetIdEntries()[0].Owner.Id = from
	version := s.machines[ofID].one(set).GetItems()[0].GetIdEntries()[0].GetVersion()
	old.must(withHint(ownedDoc("d", from), &command.Place{Slot: oldSlot, IdEntryVersion: version}))
	s.reassign("d", from, to)

	for _, test := range []struct {
		what string
		m    *command.Mutation
		want command.Outcome
	}{
		{
			"a creation",
			withHint(ownedDoc("d", from), &command.Place{Slot: oldSlot, IdEntryVersion: version}),
			idEntryNeeded,
		},
		{"a change", withHint(patchDoc("d", "T", ""), &command.Place{Slot: oldSlot}), wrongShard},
		{
			"a change after the router has read the id index again",
			withHint(patchDoc("d", "T", ""), &command.Place{Slot: oldSlot, FencedVersion: version}),
			command.Outcome_DOCUMENT_NOT_FOUND,
		},
	} {
		if r := old.one(mutation(test.m)); r.GetOutcome() != test.want {
			t.Errorf("%s: %s", test.what, show(r))
		}
	}
	if old.has("c", "d") || !s.machines[ofID].has("c", "d") {
		t.Error("the document isn't in the new shard alone")
	}
}

// A part that deletes an owner's documents locks them, and the owner gets no others, also after a restart.
func TestAPartDeletesTheDocumentsOfAnOwner(t *testing.T) {
	m := newShard(t)
	m.must(ownedDoc("a", "o"), ownedDoc("b", "o"), ownedDoc("other", "p"))
	if r := m.one(prepare("j", ownedDoc("c", "o"), deleteOwner("o"))); r.GetItems()[1].GetUpdated() != 3 {
		t.Fatal(show(r))
	}
	m.restart()
	for _, refused := range []*command.Mutation{patchDoc("a", "T", ""), ownedDoc("new", "o"), deleteOwner("o")} {
		if r := m.one(mutation(refused)); r.GetOutcome() != writeConflict {
			t.Errorf("%v: %s", refused, show(r))
		}
	}
	m.must(ownedDoc("another", "p"))
	if m.locked("b") == nil || m.locked("other") != nil {
		t.Error("readers must wait for b, and not for other")
	}
	m.one(finish("j", false))
	if n := m.collection("c").Documents; n != 2 {
		t.Errorf("%d documents are left, want 2", n)
	}
	m.must(ownedDoc("new", "o"))
}

// A reservation doesn't block the other operations of the batch that changes the settings.
func TestAReservationLetsItsOwnBatchPass(t *testing.T) {
	m := newShard(t)
	m.one(prepare("j", putDoc("locked")))
	batch := batchOf(putDoc("d"), putColl(&command.PutCollection{Embedder: new("e")}))
	if r := m.one(batch); r.GetOutcome() != writeConflict {
		t.Fatal(show(r))
	}
	m.one(finish("j", false))
	if r := m.one(mutation(putDoc("other"))); r.GetOutcome() != writeConflict {
		t.Errorf("another write: %s", show(r))
	}
	if r := m.one(batch); r.GetOutcome() != doneOutcome {
		t.Errorf("the batch again: %s", show(r))
	}
}

// Slots begin to move between Prepare and Finish. Finish still applies what Prepare reported.
func TestAReleaseIsFinishedAfterAMoveHasBegun(t *testing.T) {
	m := newShard(t)
	idEntry := &command.IDEntry{Id: "d", Owner: &command.Owner{Type: "agent", Id: "o"}}
	assign := withHint(&command.Mutation{Op: &command.Mutation_AssignId{AssignId: idEntry}}, nil)
	release := withHint(&command.Mutation{Op: &command.Mutation_ReleaseId{ReleaseId: &command.ReleaseID{Id: "d"}}}, nil)
	m.must(assign)
	if r := m.one(prepare("j", release, putDoc("d"))); r.GetOutcome() != doneOutcome {
		t.Fatal(show(r))
	}
	all := slices.Repeat([]byte{0xff}, 32)
	m.one(toSlots(&command.SetSlots{Shard: "s0", Slots: all, Leaving: all, Move: 2, Version: 2}))
	if r := m.one(finish("j", false)); r.GetOutcome() != doneOutcome || !m.has("c", "d") {
		t.Error(show(r))
	}
}
