package fsm

import (
	"fmt"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

func agentsHome(id string) byte {
	return command.DocumentSlot("c", "", snippet.Owner{Type: "agent", ID: id})
}

// placed returns a mutation of collection c with a place.
func placed(m *command.Mutation, where *command.Place) *command.Mutation {
	m.Collection, m.Place = "c", where
	return m
}

// handOver deletes all documents of an owner, and gives one of their ids to another owner. It returns the number of
// the old signpost.
func (s *shards) handOver(id, from, to string) uint64 {
	s.t.Helper()
	own, old, next := command.Slot("c", id), agentsHome(from), agentsHome(to)
	r := s.machines[s.catalog.owner[own]].one(mutation(patchDoc(id, "", "")))
	release := &command.ReleaseID{Id: id, OwnerSlot: uint32(old)}
	for _, signpost := range r.GetIdEntries() {
		release.IdEntryVersion = signpost.GetVersion()
	}
	give := &command.IDEntry{Id: id, Owner: &command.Owner{Type: "agent", Id: to}, Above: release.GetIdEntryVersion()}
	releases := &command.Mutation_ReleaseId{ReleaseId: release}
	mutations := []*command.Mutation{
		placed(deleteOwner(to), nil),
		placed(deleteOwner(from), nil),
		placed(&command.Mutation{Op: releases}, &command.Place{Slot: uint32(old)}),
		placed(&command.Mutation{Op: releases}, nil),
		placed(ownedDoc(id, to), &command.Place{Slot: uint32(next), IdReleased: true}),
		placed(&command.Mutation{Op: &command.Mutation_AssignId{AssignId: give}}, nil),
	}
	var in []int
	for _, slot := range []byte{next, old, old, own, next, own} {
		in = append(in, s.catalog.owner[slot])
	}
	s.attempt += 2
	if r := s.all(batchOf(mutations...), mutations, in); r.GetOutcome() != doneOutcome {
		s.t.Fatalf("%s\n%s", show(r), s.last())
	}
	return release.GetIdEntryVersion()
}

// Commands that the old signpost has sent on their way arrive after a hand-over. None makes a second document, or says
// that there is none.
func TestLateCommandsAfterAHandOver(t *testing.T) {
	slot := -1
	s := newShards(t, t.TempDir(), sharedFor(t), 2, func() int { slot++; return slot % 2 })
	t.Cleanup(s.close)
	s.answered = func(*command.Result) {}
	ownerIn := func(shard int) string {
		for i := 0; ; i++ {
			if id := fmt.Sprint("o", i); s.catalog.owner[agentsHome(id)] == shard {
				return id
			}
		}
	}
	ofID := s.catalog.owner[command.Slot("c", "d")]
	from, to := ownerIn(1-ofID), ownerIn(ofID)
	s.client(mutation(ownedDoc("d", from)))
	number := s.handOver("d", from, to)

	old, home := s.machines[1-ofID], uint32(agentsHome(from))
	for _, test := range []struct {
		what string
		m    *command.Mutation
		want command.Outcome
	}{
		{"a creation", placed(ownedDoc("d", from), &command.Place{Slot: home, IdEntryVersion: number}), signpostNeeded},
		{"a change", placed(patchDoc("d", "T", ""), &command.Place{Slot: home}), wrongShard},
		{
			"a change whose node has read the signpost again",
			placed(patchDoc("d", "T", ""), &command.Place{Slot: home, FencedVersion: number}), command.Outcome_DOCUMENT_NOT_FOUND,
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

// The collection is reserved for a batch that changes its settings, not against it.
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

// Slots begin to move between Prepare and Finish, which still does what Prepare has told.
func TestAReleaseIsFinishedAfterAMoveHasBegun(t *testing.T) {
	m := newShard(t)
	post := &command.IDEntry{Id: "d", Owner: &command.Owner{Type: "agent", Id: "o"}}
	give := placed(&command.Mutation{Op: &command.Mutation_AssignId{AssignId: post}}, nil)
	release := placed(&command.Mutation{Op: &command.Mutation_ReleaseId{ReleaseId: &command.ReleaseID{Id: "d"}}}, nil)
	m.must(give)
	if r := m.one(prepare("j", release, putDoc("d"))); r.GetOutcome() != doneOutcome {
		t.Fatal(show(r))
	}
	all := slices.Repeat([]byte{0xff}, 32)
	m.one(toSlots(&command.SetSlots{Shard: "s0", Slots: all, Leaving: all, Move: 2, Version: 2}))
	if r := m.one(finish("j", false)); r.GetOutcome() != doneOutcome || !m.has("c", "d") {
		t.Error(show(r))
	}
}
