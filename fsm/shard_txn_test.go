package fsm

import (
	"context"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
)

// newShard opens the only shard of a cluster, so it has all slots.
func newShard(t *testing.T) *machine {
	t.Helper()
	m := newMachine(t)
	m.one(setSlots("s0", slices.Repeat([]byte{0xff}, 32)))
	m.must(putColl(&command.PutCollection{Dimension: proto.Uint32(2)}))
	return m
}

func prepare(id string, mutations ...*command.Mutation) *command.Command {
	in := &command.Prepare{Id: id, CommitShard: "s1", Mutations: batchOf(mutations...).GetBatch().GetMutations()}
	return keyed("prepare "+id, "", proposed(&command.Command{Op: &command.Command_Prepare{Prepare: in}}))
}

func finish(id string, abort bool) *command.Command {
	return proposed(&command.Command{Op: &command.Command_Finish{Finish: &command.Finish{Id: id, Abort: abort}}})
}

// commitTxn returns the Commit of a transaction with the participant s1.
func commitTxn(id string, startIndex uint64, operations ...*command.TxnOperation) *command.Command {
	in := &command.Commit{
		Id: id, Operations: operations, Parts: []*command.Position{{Shard: "s1", Index: 3}}, StartIndex: startIndex,
	}
	return proposed(&command.Command{Op: &command.Command_Commit{Commit: in}})
}

func resolveTxn(id string) *command.Command {
	return proposed(&command.Command{Op: &command.Command_Resolve{Resolve: &command.Resolve{Id: id}}})
}

// locked reports what readers are told about a document.
func (m *machine) locked(id string) *command.TxnPart {
	m.tb.Helper()
	v, err := m.f.View(context.Background(), 0)
	must(m.tb, err)
	defer v.Close()
	return v.Locked("c", id)
}

// On every node, what a prepared part depends on stays unchanged until Finish applies what Prepare reported.
func TestPreparedPartsAreLocked(t *testing.T) {
	m := newShard(t)
	m.must(putDoc("d", embedded("a", 2), text("b")), putDoc("free", text("c")))
	before, _ := m.document("c", "d")
	prepared := m.one(prepare("j", patchDoc("d", "T", ""), appendSnips("d", text("e")), deleteIDs("later")))
	if prepared.GetOutcome() != doneOutcome || prepared.GetItems()[1].GetDocument().GetRevision() != m.index {
		t.Fatal(show(prepared))
	}
	if now, _ := m.document("c", "d"); !reflect.DeepEqual(now, before) {
		t.Errorf("Prepare has changed the document: %+v", now)
	}
	follower := newShard(t)
	must(t, follower.receive(m, m.snapshot()))
	follower.index, follower.term = m.index, m.term
	m.restart()
	coll := m.collection("c").ID
	drop := &command.DropVectors{CollectionId: coll, Dimension: 2}
	for _, node := range []*machine{m, follower} {
		r := node.one(mutation(patchDoc("d", "U", "")))
		if r.GetLockedMs() == 0 || !strings.Contains(r.GetDetail(), `"s1"`) {
			t.Errorf("the refusal doesn't name the lock: %s", show(r))
		}
		for name, c := range map[string]*command.Command{
			"a change":             mutation(patchDoc("d", "U", "")),
			"a batch":              batchOf(putDoc("free"), deleteDoc("d")),
			"a deletion by filter": mutation(deleteFound(false, &command.FoundDocument{Id: "d", Revision: before.Revision})),
			"a new document":       mutation(putDoc("later")),
			"settings":             mutation(putColl(&command.PutCollection{Embedder: new("e")})),
			"deleting all":         mutation(deleteColl()),
			"an embedder's vector": mutation(setVectors(coll, 2, 1)),
			"removing vectors":     mutation(&command.Mutation{Op: &command.Mutation_DropVectors{DropVectors: drop}}),
			"another transaction":  prepare("k", deleteDoc("d")),
			"one on a missing id":  prepare("l", deleteIDs("later")),
			"fencing an id entry":  idEntryCommand("d", true),
			"setting an id entry":  idEntryCommand("later", false),
		} {
			if r := node.one(c); r.GetOutcome() != writeConflict {
				t.Errorf("%s: %s", name, show(r))
			}
		}
		for _, other := range []*command.Mutation{patchDoc("free", "T", ""), setVectors(coll, 2, 2)} {
			c := mutation(other)
			c.ProposedMs += reservedMs // the refused change of settings has reserved the collection
			if r := node.one(c); !r.GetOutcome().Applied() {
				t.Errorf("%T: %s", other.GetOp(), show(r))
			}
		}
		if node.locked("d") == nil || node.locked("later") == nil || node.locked("free") != nil {
			t.Error("readers must wait for d and later, and not for free")
		}
		if r := node.one(finish("j", false)); r.GetOutcome() != doneOutcome {
			t.Fatal(show(r))
		}
		d, _ := node.document("c", "d")
		if d.Revision != prepared.GetItems()[1].GetDocument().GetRevision() || d.Title != "T" || d.SnippetCount != 3 {
			t.Errorf("after Finish: %+v, Prepare reported %s", d, show(prepared))
		}
		if node.one(finish("j", false)); node.locked("d") != nil || len(node.f.PreparedParts()) > 0 {
			t.Error("it is still locked")
		}
		node.must(putColl(&command.PutCollection{Embedder: new("e")}),
			when(ifRevision(d.Revision), patchDoc("d", "", `{"a":1}`)))
		node.verified()
	}
}

// A collection is copied to a new shard while clients write to it constantly. The shards that have it already must not
// wait for their prepared parts.
func TestPuttingTheSameCollectionWaitsForNoPart(t *testing.T) {
	m := newShard(t)
	m.must(putDoc("d", text("a")))
	m.one(prepare("j", patchDoc("d", "T", "")))
	other := putColl(&command.PutCollection{Embedder: new("e")})
	same := putColl(&command.PutCollection{Dimension: proto.Uint32(2)})
	other.Place, same.Place = &command.Place{}, &command.Place{}
	if r := m.one(mutation(other)); r.GetOutcome() != writeConflict {
		t.Errorf("other settings: %s", show(r))
	}
	for _, c := range []*command.Command{prepare("k", same), finish("j", false), finish("k", false)} {
		if r := m.one(c); r.GetOutcome() != doneOutcome {
			t.Fatal(show(r))
		}
	}
	if d, _ := m.document("c", "d"); d.Title != "T" {
		t.Errorf("the document is %+v", d)
	}
	m.verified()
}

func idEntryCommand(id string, fence bool) *command.Command {
	in := &command.IDEntries{Collection: "c", IdEntries: []*command.IDEntry{{
		Id:      id,
		Owner:   &command.Owner{Type: "agent", Id: "o"},
		Version: 1,
	}}}
	if fence {
		return proposed(&command.Command{Op: &command.Command_FenceIdEntries{FenceIdEntries: in}})
	}
	return proposed(&command.Command{Op: &command.Command_SetIdEntries{SetIdEntries: in}})
}

// The other commands in Finish's log entry can neither use up its work limits nor conflict with it.
func TestFinishIsNeverRefused(t *testing.T) {
	m := newShard(t)
	m.f.rules.maxVisited = 3
	m.must(putDoc("d", text("a"), text("b")), putDoc("e", text("a"), text("b")))
	m.must(patchDoc("d", "", `{"a":1}`))
	prepared := m.one(prepare("j", deleteSnip("d", 0), putDoc("d", text("c"))))
	want := prepared.GetItems()[1].GetDocument().GetRevision()
	r := m.apply(mutation(deleteSnip("e", 0)), mutation(patchDoc("d", "no", "")), finish("j", false),
		mutation(patchDoc("d", "no", "")), prepare("k", patchDoc("e", "no", "")), prepare("l", patchDoc("d", "no", "")))
	var got []command.Outcome
	for _, one := range r {
		got = append(got, one.GetOutcome())
	}
	outcomes := []command.Outcome{deleted, writeConflict, doneOutcome, writeConflict, writeConflict, writeConflict}
	if !slices.Equal(got, outcomes) {
		t.Error(got)
	}
	if d, snippets := m.document("c", "d"); d.Title != "" || d.Revision != want || snippets[0].Revision != want {
		t.Errorf("%+v %+v, Prepare reported %s", d, snippets, show(prepared))
	}
}

func TestATransactionCommitsOrAbortsOnce(t *testing.T) {
	m := newShard(t)
	put := func(id string) *command.TxnOperation {
		return &command.TxnOperation{Mutation: in("c", putDoc(id))}
	}
	there := &command.TxnOperation{Result: &command.Result{Outcome: updated, Index: 3}}
	refused := &command.TxnOperation{
		Result: &command.Result{Outcome: alreadyExists, Detail: "why", Index: 3, CurrentRevision: 2},
	}
	before := m.index
	for _, step := range []struct {
		do   *command.Command
		want command.Outcome
	}{
		{commitTxn("refused", before, put("late"), refused, &command.TxnOperation{}), alreadyExists},
		{commitTxn("unanswered", before, put("late"), &command.TxnOperation{}), invalidOutcome},
		{commitTxn("done", before, put("d"), there), doneOutcome},
		{commitTxn("done", before, put("late"), there), invalidOutcome},
		{resolveTxn("done"), updated},
		{resolveTxn("late"), deleted},
		{resolveTxn("late"), deleted},
		{commitTxn("late", before, put("late"), there), writeConflict},
		{commitTxn("another", before, put("e"), there), doneOutcome},
		{prepare("x", deleteIDs()), invalidOutcome},
		{proposed(&command.Command{Op: prepare("x", putDoc("late")).GetOp()}), invalidOutcome},
	} {
		if r := m.one(step.do); r.GetOutcome() != step.want {
			t.Errorf("%s\n%s, want %s", step.do, show(r), step.want)
		}
	}
	if m.has("c", "late") || !m.has("c", "d") || !m.has("c", "e") {
		t.Error("only d and e were committed")
	}
	if commitRecords := m.f.CommitRecords(); len(commitRecords) != 3 || commitRecords[0].GetParticipants()[0] != "s1" {
		t.Errorf("%v", commitRecords)
	}
	m.restart()
	forget := &command.Forget{Ids: []string{"done", "late", "another"}}
	m.one(proposed(&command.Command{Op: &command.Command_Forget{Forget: forget}}))
	if commitRecords := m.f.CommitRecords(); len(commitRecords) > 0 {
		t.Errorf("%v are left", commitRecords)
	}
	if r := m.one(commitTxn("late", before, put("late"), there)); r.GetOutcome() != writeConflict {
		t.Errorf("after its abort record was forgotten: %s", show(r))
	}
	if r := m.one(commitTxn("newer", m.index, put("f"), there)); r.GetOutcome() != doneOutcome {
		t.Errorf("a transaction that started later: %s", show(r))
	}
}

// TxnState gives readers of several shards what they need to check for a consistent cut, also after a restart.
func TestTxnStateNamesItsDependencies(t *testing.T) {
	m := newShard(t)
	check := func(want string) {
		t.Helper()
		for range 2 {
			v, err := m.f.View(context.Background(), 0)
			must(t, err)
			got := strings.Join(strings.Fields(v.TxnState("c").String()), " ")
			v.Close()
			if got != want {
				t.Errorf("%s, want %s", got, want)
			}
			m.restart()
		}
	}
	m.one(prepare("j", putDoc("d")))
	m.one(prepare("k", in("other", putDoc("d"))))
	check(`waiting:"j" deciders:"s1"`)
	end := finish("j", false)
	end.GetFinish().CommitRecordIndex = 7
	m.one(end)
	check(`after:{shard:"s1" index:7}`)
	there := &command.TxnOperation{Result: &command.Result{Outcome: updated, Index: 3}}
	m.one(commitTxn("l", m.index, there))
	check(`after:{shard:"s1" index:7} decided:"l"`)
	after := []*command.Position{{Shard: "s1", Index: 9}, {Shard: "a", Index: 1}}
	forget := &command.Forget{Ids: []string{"l"}, After: after}
	m.one(proposed(&command.Command{Op: &command.Command_Forget{Forget: forget}}))
	check(`after:{shard:"a" index:1} after:{shard:"s1" index:9}`)
}

func TestWithoutSlotsThereIsOneShard(t *testing.T) {
	m := newMachine(t)
	m.must(putDoc("d"))
	for _, c := range []*command.Command{
		prepare("j", deleteDoc("d")), finish("j", false), commitTxn("j", 0), resolveTxn("j"),
		idEntryCommand("e", true), idEntryCommand("e", false),
	} {
		if r := m.one(c); r.GetOutcome() != invalidOutcome {
			t.Errorf("%T: %s", c.GetOp(), show(r))
		}
	}
}

// A change of settings doesn't starve while clients write to the collection, with and without transactions. The
// reservation survives a restart.
func TestSettingsChangeWhileClientsWrite(t *testing.T) {
	for _, change := range []*command.Mutation{
		putColl(&command.PutCollection{Approximate: new(true)}),
		putColl(&command.PutCollection{Embedder: new("e"), Reembed: true}),
		deleteColl(),
	} {
		m := newShard(t)
		m.one(prepare("j", putDoc("a")))
		if r := m.one(mutation(change)); r.GetOutcome() != writeConflict {
			t.Fatal(show(r))
		}
		m.restart()
		for _, c := range []*command.Command{prepare("k", putDoc("b")), mutation(putDoc("b"))} {
			if r := m.one(c); r.GetOutcome() != writeConflict {
				t.Errorf("another write: %s", show(r))
			}
		}
		m.one(finish("j", false))
		m.must(change, putColl(&command.PutCollection{}), putDoc("b"))
	}

	// If the change is not retried, the reservation expires.
	m := newShard(t)
	m.one(prepare("j", putDoc("a")))
	m.one(mutation(deleteColl()))
	late := mutation(putDoc("b"))
	late.ProposedMs += reservedMs
	if r := m.one(late); r.GetOutcome() != created {
		t.Error(show(r))
	}
}
