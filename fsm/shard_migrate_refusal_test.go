package fsm

import (
	"errors"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
)

// When the old shard refuses a write with a migration number, the new shard may create the documents that the refusal
// names. So the refusal must not name a document that the old shard still has, or that a prepared transaction may yet
// create there.
func TestARefusalNamesOnlyDocumentsThatAreNotHere(t *testing.T) {
	s, old, _ := twoShards(t)
	old.must(putDoc("deleted"), ownedDoc("owned", "o"))
	old.one(prepare("j", putDoc("prepared")))
	s.beginMove(1)
	byOwner := deleteOwner("o")
	byOwner.Place = &command.Place{Move: s.move}
	r := old.one(batchOf(deleteDoc("deleted"), byOwner, putDoc("new"),
		ownedDoc("deleted", "p"), ownedDoc("owned", "p"), putDoc("prepared"), putDoc("also new")))
	var named []string
	for _, entry := range r.GetIdEntries() {
		named = append(named, entry.GetId())
	}
	if r.GetMove() != s.move || r.GetFailedOperation() != 2 || !slices.Equal(named, []string{"also new"}) {
		t.Errorf("got %s", show(r))
	}
}

// A refusal brings back an expired document that the command has removed. That document would hide a new one with its
// id, so the id isn't handed to the new shard until the expired document is deleted.
func TestAnExpiredDocumentKeepsItsIDInALeavingSlot(t *testing.T) {
	for _, level := range []uint32{rollbackCheckLevel - 1, storage.NewestLevel} {
		s, old, _ := twoShardsAt(t, level)
		expiring := putDoc("d")
		expiring.GetPutDocument().ExpiresMs = t0 + 1
		old.must(expiring)
		s.beginMove(1)
		check := func(wantMove uint64) {
			t.Helper()
			for _, c := range []*command.Command{
				mutation(ownedDoc("d", "o")), idEntryCommand("d", false), idEntryCommand("d", true),
			} {
				if r := old.one(at(t0+2, c)); r.GetOutcome() != wrongShard || r.GetMove() != wantMove {
					t.Errorf("level %d, %v: %s, want move %d", level, c, show(r), wantMove)
				}
			}
		}
		if level < rollbackCheckLevel { // the refusal may be stored, so it is part of that level's format
			check(s.move)
			continue
		}
		check(0)
		old.must(deleteIDs("d"))
		check(s.move)
	}
}

// The new shard keeps its revisions above the one in a refusal. If Commit passes on a participant's refusal, and adds
// documents of its own, that revision must be high enough for both shards.
func TestACommitPassesOnTheRevisionOfALeavingSlot(t *testing.T) {
	for _, participantIndex := range []uint64{10, 9000} {
		s, old, _ := twoShards(t)
		old.must(putDoc("here"))
		s.beginMove(1)
		refused := &command.Result{
			Outcome: wrongShard, Move: s.move, Index: participantIndex, CurrentRevision: participantIndex,
		}
		r := old.one(commitTxn("j", old.index, &command.TxnOperation{Mutation: in("c", patchDoc("here", "T", ""))},
			&command.TxnOperation{Result: refused}, &command.TxnOperation{Mutation: in("c", putDoc("new"))}))
		if want := max(participantIndex, old.index); r.GetCurrentRevision() != want || len(r.GetIdEntries()) != 1 {
			t.Errorf("got %s, want revision %d", show(r), want)
		}
	}
}

// A document stays while its id's slot leaves. Once the new shard has its id index entry, a write with an idempotency
// key is sent on to that shard. Lower levels keep their results and rows.
func TestAKeyedWriteIsSentOnOnceTheIDEntryHasMoved(t *testing.T) {
	for level, want := range map[uint32]command.Outcome{entryMovedLevel - 1: updated, storage.NewestLevel: wrongShard} {
		s, old, _ := twoShardsAt(t, level)
		old.must(ownedDoc("d", "o"))
		s.move, s.next[command.Slot("c", "d")] = s.version+1, 1
		s.publishSlots()
		patch := func() *command.Command { return mutation(patchDoc("d", "T", "")) }
		if r := old.one(keyed("before", "r", patch())); r.GetOutcome() != updated {
			t.Errorf("level %d, before the entry has moved: %s", level, show(r))
		}
		if !s.moveData(0) {
			t.Fatal("a step of the move was refused")
		}
		if r := old.one(keyed("after", "r", patch())); r.GetOutcome() != want {
			t.Errorf("level %d, with a key: %s", level, show(r))
		}
		if r := old.one(patch()); r.GetOutcome() != updated {
			t.Errorf("level %d, without a key: %s", level, show(r))
		}
		v := old.view()
		fence, err := v.IDEntry(old.collection("c").ID, "d")
		v.Close()
		if must(t, err); (fence != nil) != (level >= entryMovedLevel) {
			t.Errorf("level %d has the fence %v", level, fence)
		}
	}
}

// A document arrives while its id's slot leaves, before or after its id index entry has left. A write with a key is
// still sent on when the document's slot has arrived. Lower levels keep their results and rows.
func TestAKeyedWriteToAnArrivedDocumentIsSentOn(t *testing.T) {
	for level, want := range map[uint32]command.Outcome{entryMovedLevel - 1: updated, storage.NewestLevel: wrongShard} {
		for first := range 2 {
			s, old, other := twoShardsAt(t, level)
			creation := ownedDoc("d", "o")
			docSlot := command.DocumentSlot("c", "d", ownerOf(creation.GetPutDocument().GetOwner()))
			s.owner[docSlot], s.next[docSlot] = 1, 1
			s.publishSlots()
			version := old.one(idEntryCommand("d", false)).GetItems()[0].GetIdEntries()[0].GetVersion()
			creation.Place = &command.Place{Slot: uint32(docSlot), IdEntryVersion: version}
			other.must(creation)
			s.move, s.next[command.Slot("c", "d")], s.next[docSlot] = s.version+1, 1, 0
			s.publishSlots()
			if !s.moveData(first) || !s.moveData(1-first) {
				t.Fatal("a step of the move was refused")
			}
			s.owner[docSlot] = 0
			s.publishSlots()
			if r := old.one(keyed("k", "r", mutation(patchDoc("d", "T", "")))); r.GetOutcome() != want {
				t.Errorf("level %d, shard %d first: %s", level, first, show(r))
			}
			v := old.view()
			fence, err := v.IDEntry(old.collection("c").ID, "d")
			v.Close()
			if must(t, err); (fence.Version == version) != (level < entryMovedLevel) {
				t.Errorf("level %d, shard %d first: the fence is %v", level, first, fence)
			}
		}
	}
}

// Another shard may learn of a migration first, and request an id index entry whose version belongs to that migration.
// A document with that id may then be created in the id's own shard. That shard must not conclude from the high version
// that the entry has already moved to the slot's new shard.
func TestAKeyedWriteIsNotSentOnBeforeTheIDEntryHasMoved(t *testing.T) {
	for _, prepared := range []bool{false, true} {
		s, old, next := twoShardsAt(t, command.VersionFloorLevel-1) // from then on, no shard issues such a version
		move := s.version + 1
		early := idEntryCommand("d", false)
		early.GetSetIdEntries().GetIdEntries()[0].Above = move * command.VersionsPerMigration
		version := old.one(early).GetItems()[0].GetIdEntries()[0].GetVersion()
		old.one(setLevel(storage.NewestLevel))
		next.one(setLevel(storage.NewestLevel))
		creation := ownedDoc("d", "p")
		creation.Place = &command.Place{Slot: uint32(command.Slot("c", "d")), FencedVersion: version}
		if prepared {
			ownerless := putDoc("d")
			ownerless.Place = creation.GetPlace()
			old.must(ownerless, deleteDoc("d")) // only the version is left
			old.one(prepare("j", creation))
		} else {
			old.must(creation)
		}
		s.move, s.next[command.Slot("c", "d")] = move, 1
		s.publishSlots()
		old.one(finish("j", false))
		patch := func(key string) *command.Result { return old.one(keyed(key, "r", mutation(patchDoc("d", "T", "")))) }
		if r := patch("before"); r.GetOutcome() != updated {
			t.Errorf("prepared: %t, before the entry has moved: %s", prepared, show(r))
		}
		if !s.moveData(0) {
			t.Fatal("a step of the move was refused")
		}
		if r := patch("after"); r.GetOutcome() != wrongShard {
			t.Errorf("prepared: %t, after the entry has moved: %s", prepared, show(r))
		}
	}
}

// Finish may write an id index entry that Prepare, at a lower level, did not. It must not be redirected by it (X3).
func TestFinishIsNotRedirectedByItsOwnIDEntry(t *testing.T) {
	s, old, _ := twoShardsAt(t, entryMovedLevel-1)
	early := idEntryCommand("d", false)
	entry := early.GetSetIdEntries().GetIdEntries()[0]
	entry.Owner, entry.Above = nil, (s.version+1)*command.VersionsPerMigration
	old.one(early)
	again := deleteDoc("d")
	again.GetDeleteDocument().MissingOk = true
	if r := old.one(prepare("j", ownedDoc("d", "p"), deleteDoc("d"), again)); r.GetOutcome() != doneOutcome {
		t.Fatalf("Prepare: %s", show(r))
	}
	old.one(setLevel(storage.NewestLevel))
	if r := old.one(finish("j", false)); r.GetOutcome() != doneOutcome {
		t.Errorf("Finish: %s", show(r))
	}
}

// A part that was prepared in the log entry that begins a migration may still create documents in the leaving slots.
func TestAScanWaitsForAPartOfTheEntryThatBeganTheMove(t *testing.T) {
	s, old, _ := twoShards(t)
	s.version++
	s.move, s.next[command.Slot("c", "d")] = s.version, 1
	old.apply(prepare("j", putDoc("d")), s.slotsOf(0))
	v, err := old.f.View(t.Context(), 0)
	must(t, err)
	defer v.Close()
	if _, _, err := v.Moves(t.Context(), nil, 60, func(byte) string { return "s1" }); !errors.Is(err, ErrPartsLeft) {
		t.Errorf("got %v, want ErrPartsLeft", err)
	}
}
