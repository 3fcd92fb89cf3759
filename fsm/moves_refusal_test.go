package fsm

import (
	"slices"
	"testing"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
)

// A refusal with a move number lets the new shard create the documents that it names. So it must name none that the old
// shard has after the refusal, or may get from a prepared part.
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
		s, old, _ := twoShards(t)
		old.one(setLevel(level))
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
		s, old, _ := twoShards(t)
		old.one(setLevel(level))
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
