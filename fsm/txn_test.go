package fsm

import (
	"context"
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
)

// newShard opens the only shard of a cluster, so it has all slots.
func newShard(t *testing.T) *machine {
	t.Helper()
	m := machineIn(t, t.TempDir(), sharedFor(t))
	m.open()
	t.Cleanup(m.close)
	m.one(setLevel(storage.IDReassignmentLevel))
	m.one(setSlots("s0", slices.Repeat([]byte{0xff}, 32)))
	m.must(putColl(&command.PutCollection{Dimension: proto.Uint32(2)}))
	return m
}

func prepare(id string, mutations ...*command.Mutation) *command.Command {
	in := &command.Prepare{Id: id, CommitShard: "s1", Mutations: batchOf(mutations...).GetBatch().GetMutations()}
	return keyed("prepare "+id, "", proposed(&command.Command{Op: &command.Command_Prepare{Prepare: in}}))
}

func finish(id string, drop bool) *command.Command {
	return proposed(&command.Command{Op: &command.Command_Finish{Finish: &command.Finish{Id: id, Abort: drop}}})
}

// decide is the decision about a joint write that has a part in shard s1, and began at an entry of this one.
func decide(id string, began uint64, operations ...*command.TxnOperation) *command.Command {
	in := &command.Commit{
		Id: id, Operations: operations, Parts: []*command.Position{{Shard: "s1", Index: 3}}, StartIndex: began,
	}
	return proposed(&command.Command{Op: &command.Command_Commit{Commit: in}})
}

func settle(id string) *command.Command {
	return proposed(&command.Command{Op: &command.Command_Resolve{Resolve: &command.Resolve{Id: id}}})
}

// locked reports what readers are told about a document.
func (m *machine) locked(id string) *PreparedPart {
	m.tb.Helper()
	v, err := m.f.View(context.Background(), 0)
	must(m.tb, err)
	defer v.Close()
	return v.Locked("c", id)
}

// What a prepared part depends on stays as it is, on each node, until Finish does what Prepare has told.
func TestPreparedPartsAreLocked(t *testing.T) {
	m := newShard(t)
	m.must(putDoc("d", embedded("a", 2), text("b")), putDoc("free", text("c")))
	before, _ := m.document("c", "d")
	told := m.one(prepare("j", patchDoc("d", "T", ""), appendSnips("d", text("e")), deleteIDs("later")))
	if told.GetOutcome() != doneOutcome || told.GetItems()[1].GetDocument().GetRevision() != m.index {
		t.Fatal(show(told))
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
			t.Errorf("it doesn't say why: %s", show(r))
		}
		for name, c := range map[string]*command.Command{
			"a change":              mutation(patchDoc("d", "U", "")),
			"a batch":               batchOf(putDoc("free"), deleteDoc("d")),
			"a deletion by filter":  mutation(deleteFound(false, &command.FoundDocument{Id: "d", Revision: before.Revision})),
			"a new document":        mutation(putDoc("later")),
			"settings":              mutation(putColl(&command.PutCollection{Embedder: proto.String("e")})),
			"deleting all":          mutation(deleteColl()),
			"an embedder's vector":  mutation(setVectors(coll, 2, 1)),
			"removing vectors":      mutation(&command.Mutation{Op: &command.Mutation_DropVectors{DropVectors: drop}}),
			"another joint write":   prepare("k", deleteDoc("d")),
			"one that names it":     prepare("l", deleteIDs("later")),
			"a signpost of the id":  signpost("d", true),
			"a signpost of another": signpost("later", false),
		} {
			if r := node.one(c); r.GetOutcome() != writeConflict {
				t.Errorf("%s: %s", name, show(r))
			}
		}
		for _, other := range []*command.Mutation{patchDoc("free", "T", ""), setVectors(coll, 2, 2)} {
			c := mutation(other)
			c.ProposedMs += reservedMs // until then, the settings are to change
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
		if d.Revision != told.GetItems()[1].GetDocument().GetRevision() || d.Title != "T" || d.SnippetCount != 3 {
			t.Errorf("after Finish: %+v, told was %s", d, show(told))
		}
		if node.one(finish("j", false)); node.locked("d") != nil || len(node.f.PreparedParts()) > 0 {
			t.Error("it is still locked")
		}
		node.must(putColl(&command.PutCollection{Embedder: proto.String("e")}),
			when(ifRevision(d.Revision), patchDoc("d", "", `{"a":1}`)))
		node.verified()
	}
}

// A new shard gets a collection while clients write into it all the time. The others, which have it, must not wait.
func TestPuttingTheSameCollectionWaitsForNoPart(t *testing.T) {
	m := newShard(t)
	m.must(putDoc("d", text("a")))
	m.one(prepare("j", patchDoc("d", "T", "")))
	other := putColl(&command.PutCollection{Embedder: proto.String("e")})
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

func signpost(id string, bar bool) *command.Command {
	in := &command.IDEntries{Collection: "c", IdEntries: []*command.IDEntry{{
		Id:      id,
		Owner:   &command.Owner{Type: "agent", Id: "o"},
		Version: 1,
	}}}
	if bar {
		return proposed(&command.Command{Op: &command.Command_FenceIdEntries{FenceIdEntries: in}})
	}
	return proposed(&command.Command{Op: &command.Command_SetIdEntries{SetIdEntries: in}})
}

// The limits of an entry are for its other commands.
func TestFinishIsNeverRefused(t *testing.T) {
	m := newShard(t)
	m.f.rules.maxVisited = 3
	m.must(putDoc("d", text("a"), text("b")), putDoc("e", text("a"), text("b")))
	m.must(patchDoc("d", "", `{"a":1}`))
	told := m.one(prepare("j", deleteSnip("d", 0), putDoc("d", text("c"))))
	want := told.GetItems()[1].GetDocument().GetRevision()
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
		t.Errorf("%+v %+v, told was %s", d, snippets, show(told))
	}
}

func TestAJointWriteIsDecidedOnce(t *testing.T) {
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
		{decide("refused", before, put("late"), refused, &command.TxnOperation{}), alreadyExists},
		{decide("unanswered", before, put("late"), &command.TxnOperation{}), invalidOutcome},
		{decide("done", before, put("d"), there), doneOutcome},
		{decide("done", before, put("late"), there), invalidOutcome},
		{settle("done"), updated},
		{settle("late"), deleted},
		{settle("late"), deleted},
		{decide("late", before, put("late"), there), writeConflict},
		{decide("another", before, put("e"), there), doneOutcome},
		{prepare("x", deleteIDs()), invalidOutcome},
		{proposed(&command.Command{Op: prepare("x", putDoc("late")).GetOp()}), invalidOutcome},
	} {
		if r := m.one(step.do); r.GetOutcome() != step.want {
			t.Errorf("%s\n%s, want %s", step.do, show(r), step.want)
		}
	}
	if m.has("c", "late") || !m.has("c", "d") || !m.has("c", "e") {
		t.Error("only d and e were decided")
	}
	if decisions := m.f.CommitRecords(); len(decisions) != 3 || decisions[0].GetParticipants()[0] != "s1" {
		t.Errorf("%v", decisions)
	}
	m.restart()
	forget := &command.Forget{Ids: []string{"done", "late", "another"}}
	m.one(proposed(&command.Command{Op: &command.Command_Forget{Forget: forget}}))
	if decisions := m.f.CommitRecords(); len(decisions) > 0 {
		t.Errorf("%v are left", decisions)
	}
	if r := m.one(decide("late", before, put("late"), there)); r.GetOutcome() != writeConflict {
		t.Errorf("long after it was dropped: %s", show(r))
	}
	if r := m.one(decide("newer", m.index, put("f"), there)); r.GetOutcome() != doneOutcome {
		t.Errorf("one that began after that: %s", show(r))
	}
}

// Readers of several shards learn which states fit together.
func TestAStateSaysWhatItFollowsFrom(t *testing.T) {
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
	m.one(decide("l", m.index, there))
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
		prepare("j", deleteDoc("d")), finish("j", false), decide("j", 0), settle("j"),
		signpost("e", true), signpost("e", false),
	} {
		if r := m.one(c); r.GetOutcome() != invalidOutcome {
			t.Errorf("%T: %s", c.GetOp(), show(r))
		}
	}
}

// Clients write to a collection all the time, alone and in several shards. A change of its settings gets through, also
// if it comes again only after a restart.
func TestSettingsChangeWhileClientsWrite(t *testing.T) {
	for _, change := range []*command.Mutation{
		putColl(&command.PutCollection{Approximate: proto.Bool(true)}),
		putColl(&command.PutCollection{Embedder: proto.String("e"), Reembed: true}),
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

	// It doesn't come again, or is for documents that need the collection.
	m := newShard(t)
	m.one(prepare("j", putDoc("a")))
	m.one(mutation(deleteColl()))
	late := mutation(putDoc("b"))
	late.ProposedMs += reservedMs
	if r := m.one(late); r.GetOutcome() != created {
		t.Error(show(r))
	}
}
