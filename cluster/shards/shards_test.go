package shards

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// Documents are written at one node and read at all others, wherever they are.
func TestDocumentsAreFoundAtEveryNode(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b", "c")
	for i := range 60 {
		id, text := fmt.Sprint("d", i), fmt.Sprint("text ", i)
		writer := all[i%3]
		writer.propose(put(id, text, []string{"", "a1", "a2"}[i%5%3]))
		if got := writer.read(contract.Session, id); got != text {
			t.Errorf("%s at %s, which has written it: %q", id, writer.id, got)
		}
		for _, n := range all {
			if got := n.read(contract.Linearizable, id); got != text {
				t.Errorf("%s at %s: %q", id, n.id, got)
			}
		}
	}
	for _, n := range all {
		if docs := n.documents(); docs < 5 {
			t.Errorf("%s has %d of 60 documents", n.id, docs)
		}
	}
}

// Random writes at any node have the same results in three shards as in one, and leave the same documents.
func TestShardsMatchASingleShard(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	one := startNodes(t, Default)[0]
	all := startNodes(t, Default, "b", "c")
	random := rand.New(rand.NewPCG(seed(t), 4))
	makeCollection(one, all[0])
	for i := range 1000 {
		c := randomCommand(random)
		if random.IntN(3) == 0 {
			c.Idempotency = &command.Idempotency{Key: fmt.Sprint("k", i), RequestHash: []byte{1}, RequestId: "r"}
		}
		want := one.result(proto.CloneOf(c))
		n := all[random.IntN(len(all))]
		// Some commands with a key are repeated, at a random node.
		for range 1 + random.IntN(2)*min(1, len(c.GetIdempotency().GetKey())) {
			if got := n.result(proto.CloneOf(c)); got != want {
				t.Fatalf("write %d at %s: %v\nthree shards: %s\none:          %s", i, n.id, c, got, want)
			}
			n = all[random.IntN(len(all))]
		}
		if dropsCollection(c) {
			makeCollection(one, n)
		}
		for j := range 6 {
			id := fmt.Sprint("d", j)
			if got, want := n.read(contract.Linearizable, id), one.read(contract.Linearizable, id); got != want {
				t.Fatalf("%s after write %d, at %s: %v\nthree shards: %q\none:          %q", id, i, n.id, c, got, want)
			}
		}
	}
}

// makeCollection creates the collection of the random writes. With several shards, a refused batch may leave a new
// empty collection; creating it first hides that known difference.
func makeCollection(nodes ...*node) {
	for _, n := range nodes {
		n.propose(&command.Mutation{
			Collection: "c", Op: &command.Mutation_PutCollection{PutCollection: &command.PutCollection{}},
		})
	}
}

func randomCommand(random *rand.Rand) *command.Command {
	if random.IntN(2) > 0 {
		return &command.Command{Op: &command.Command_Mutation{Mutation: randomMutation(random, 0, 6, true)}}
	}
	batch, ids := &command.Batch{}, 1+random.IntN(4)
	first := random.IntN(7 - ids)
	for range 1 + random.IntN(6) {
		batch.Mutations = append(batch.Mutations, randomMutation(random, first, ids, false))
	}
	return &command.Command{Op: &command.Command_Batch{Batch: batch}}
}

// randomMutation returns a mutation whose document is one of ids documents, starting at number first. Mutations that
// are not alone are less likely to be refused, or few batches would be applied.
func randomMutation(random *rand.Rand, first, ids int, alone bool) *command.Mutation {
	id := fmt.Sprint("d", first+random.IntN(ids))
	owners := []string{"", "a3", "a7", "a9"} // their slots migrate in TestMigrationUnderLoad
	owner, strict := owners[random.IntN(4)], alone || random.IntN(4) == 0
	m := &command.Mutation{Collection: "c"}
	switch n := random.IntN(21); {
	case n < 9:
		m = put(id, fmt.Sprint("text ", random.IntN(1000)), owner)
		if strict && random.IntN(4) == 0 {
			m.Condition = &command.Condition{IfAbsent: true}
		}
	case n < 12 && strict:
		m.Op = &command.Mutation_PatchDocument{PatchDocument: &command.PatchDocument{Id: id, Title: &owner}}
	case n < 16:
		m.Op = &command.Mutation_DeleteDocument{DeleteDocument: &command.DeleteDocument{Id: id, MissingOk: !strict}}
	case n < 18 || n == 18 && !alone:
		owner := &command.Owner{Type: "agent", Id: owners[1+random.IntN(3)]}
		m.Op = &command.Mutation_DeleteOwner{DeleteOwner: &command.DeleteOwner{Owner: owner}}
	case n == 18:
		in := &command.DeleteDocuments{Ids: []string{"d1", "d3", "d5"}}
		m.Op = &command.Mutation_DeleteDocuments{DeleteDocuments: in}
	case random.IntN(4) == 0:
		m.Op = &command.Mutation_DeleteCollection{DeleteCollection: &command.DeleteCollection{}}
	default:
		m.Op = &command.Mutation_PutCollection{PutCollection: &command.PutCollection{}}
	}
	return m
}

// dropsCollection reports whether a command may have deleted the collection.
func dropsCollection(c *command.Command) bool {
	return slices.ContainsFunc(append(c.GetBatch().GetMutations(), c.GetMutation()),
		func(m *command.Mutation) bool { return m.GetDeleteCollection() != nil })
}

// result sends a command, and returns what a client sees of the result, except for revisions and times.
func (n *node) result(c *command.Command) string {
	n.tb.Helper()
	ctx, cancel := context.WithTimeout(n.tb.Context(), time.Minute)
	defer cancel()
	r, err := n.shards.ProposeFor(ctx, contract.Write{Operations: 1}, c)
	if err != nil {
		n.tb.Fatalf("%v at %s: %v", c, n.id, err)
	}
	return summarize(r)
}

func summarize(r *command.Result) string {
	d, c := r.GetDocument(), r.GetCollection()
	title := d.GetTitle()
	if r.GetOutcome() == command.Outcome_DELETED || r.GetSnippet() != nil || r.GetUpdated() > 0 {
		title = "" // no response shows it, so a replay doesn't have it
	}
	text := fmt.Sprint(r.GetOutcome(), " ", r.GetUpdated(), r.GetMore(), r.GetFailedOperation(), r.GetDetail() != "",
		d.GetId(), d.GetOwner().GetId(), title, d.GetSnippetCount(), c.GetName(), c.GetDocuments())
	for _, item := range r.GetItems() {
		text += " [" + summarize(item) + "]"
	}
	return text
}

// A paged list over all shards has each document once and in order, for every sort order.
func TestListsAreMerged(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b", "c")
	owners := []string{"", "a1", "a2"}
	for i := range 90 {
		all[i%3].propose(put(fmt.Sprintf("d%02d", i*37%90), "text", owners[i%3]))
	}
	for _, order := range []snippet.Order{
		snippet.ByID, snippet.ByIDDesc, snippet.ByCreated, snippet.ByCreatedDesc,
		snippet.ByUpdated, snippet.ByUpdatedDesc,
	} {
		for i, owner := range []snippet.Owner{{}, {Type: "agent", ID: "a2"}} {
			q := snippet.ListQuery{Order: order, Owner: owner, Limit: 7}
			var found []listKey
			for page := 0; page == 0 || q.Cursor != ""; page++ {
				v := all[page%3].view(contract.Linearizable)
				coll, err := v.Collection("c")
				must(t, err)
				got, err := v.Documents(t.Context(), coll.ID, q)
				must(t, err)
				v.Close()
				for _, d := range got.Documents {
					slot := command.DocumentSlot("c", d.ID, d.Owner)
					found = append(found, listKey{d, shardOf(all[0].shards.catalog.current(), slot)})
				}
				q.Cursor = got.NextCursor
			}
			sorted := slices.IsSortedFunc(found, func(a, b listKey) int { return compareKeys(order, a, b) })
			ids := map[string]bool{}
			for _, m := range found {
				ids[m.Document.ID] = true
			}
			if want := []int{90, 30}[i]; len(found) != want || len(ids) != want || !sorted {
				t.Errorf("%s of %q: %d documents, %d different ones, sorted: %v",
					order, owner.ID, len(found), len(ids), sorted)
			}
		}
	}
}

// The coordinator dies in the middle of a transaction. The shards apply the transaction if it has a commit record, and
// abort it otherwise.
func TestOrphanedTxnsAreResolved(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	id := all[0].idIn("b")
	all[0].propose(put(id, "before", ""))
	step := func(n *node, c *command.Command) *command.Result {
		t.Helper()
		c.ProposedMs = time.Now().UnixMilli()
		r, err := n.apply(c)
		must(t, err)
		return r
	}
	for i, want := range []string{"before", "after"} {
		committed := i > 0
		for try := 0; ; try++ {
			name, began := fmt.Sprint("j", i, "-", try), all[0].lastIndex()
			r := step(all[1], &command.Command{
				Idempotency: &command.Idempotency{Key: name},
				Op: &command.Command_Prepare{Prepare: &command.Prepare{
					Id: name, CommitShard: Default, Mutations: []*command.Mutation{put(id, "after", "")},
				}},
			})
			if !committed {
				break
			}
			r = step(all[0], &command.Command{Op: &command.Command_Commit{Commit: &command.Commit{
				Id:         name,
				StartIndex: began,
				Operations: []*command.TxnOperation{{Result: r.GetItems()[0]}},
				Parts:      []*command.Position{{Shard: "b", Index: r.GetIndex()}},
			}}})
			if r.GetOutcome().Applied() {
				break
			}
			awaitNoTxns(t, all) // the test was slow, and the shard has aborted the part: try again
		}
		if got := all[0].read(contract.Linearizable, id); got != want { // the read waits for the lock
			t.Errorf("during a transaction, committed: %v: %q", committed, got)
		}
		awaitNoTxns(t, all)
		if got := all[0].read(contract.Linearizable, id); got != want {
			t.Errorf("after a transaction, committed: %v: %q", committed, got)
		}
	}
}

// awaitNoTxns waits until the shards have no prepared parts and no commit or abort records.
func awaitNoTxns(t *testing.T, all []*node) {
	t.Helper()
	eventually(t, "the transactions end", func() error {
		for _, n := range all {
			if parts, decisions := n.state.PreparedParts(), n.state.CommitRecords(); len(parts)+len(decisions) > 0 {
				return fmt.Errorf("%s: %+v, %v", n.id, parts, decisions)
			}
		}
		return nil
	})
}

// The response to Commit is lost, so the coordinator has to find out the outcome. The client later repeats the whole
// request, which has no effect.
func TestTxnIsAtomicWhenTheCommitResponseIsLost(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	ids := []string{all[0].idIn(Default), all[0].idIn("b")}
	for _, id := range ids {
		all[1].propose(put(id, "before", ""))
	}
	batch := &command.Command{
		Idempotency: &command.Idempotency{Key: "k", RequestHash: []byte{1}, RequestId: "r"},
		Op: &command.Command_Batch{Batch: &command.Batch{Mutations: []*command.Mutation{
			put(ids[0], "after", ""), put(ids[1], "after", ""),
		}}},
	}
	check := func(want string) {
		t.Helper()
		for _, id := range ids {
			if got := all[1].read(contract.Linearizable, id); got != want {
				t.Errorf("%s is %q, want %q", id, got, want)
			}
		}
	}
	all[0].dropCommitResponse.Store(true)
	first := all[1].result(proto.CloneOf(batch))
	check("after")
	for _, id := range ids {
		all[1].propose(put(id, "later", ""))
	}
	if again := all[1].result(proto.CloneOf(batch)); again != first || all[0].dropCommitResponse.Load() {
		t.Errorf("repeated: %s, first: %s", again, first)
	}
	check("later")
}

// The network fails after each possible number of commands of a transaction. The transaction is applied in all shards
// or in none, and never after the client was told "not applied".
func TestTxnIsAtomicWhereverTheNetworkFails(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b", "c")
	ids := []string{all[0].idIn(Default), all[0].idIn("b")}
	before := "first"
	write := func(ctx context.Context, text string) error {
		r, err := all[2].shards.ProposeFor(ctx, contract.Write{Operations: 1}, &command.Command{
			Op: &command.Command_Batch{Batch: &command.Batch{Mutations: []*command.Mutation{
				put(ids[0], text, ""), put(ids[1], text, ""),
			}}},
		})
		if err == nil && !r.GetOutcome().Applied() {
			err = contract.ErrNoLeader
		}
		return err
	}
	must(t, write(t.Context(), before))
	done := map[bool]int{}
	for i := range 12 {
		fault := &networkFault{stillApplies: i%2 == 0}
		fault.allowed.Store(int32(i / 2))
		for _, n := range all {
			n.fault.Store(fault)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		text := fmt.Sprint("write ", i)
		err := write(ctx, text)
		cancel()
		for _, n := range all {
			n.fault.Store(nil)
		}
		awaitNoTxns(t, all)
		now := all[0].read(contract.Linearizable, ids[0])
		if other := all[1].read(contract.Linearizable, ids[1]); other != now {
			t.Errorf("fault after %d commands, still applied: %v: %q and %q", i/2, fault.stillApplies, now, other)
		}
		notApplied := err != nil && contract.Outcome(err) == contract.OutcomeNotApplied
		if err == nil && now != text || notApplied && now != before || now != text && now != before {
			t.Errorf("fault after %d commands, still applied: %v: %v, and it is %q", i/2, fault.stillApplies, err, now)
		}
		done[now == text]++
		before = now
	}
	if done[true] == 0 || done[false] == 0 {
		t.Errorf("of the writes, %v were done", done)
	}
}

// Lists and multi-gets see all of a transaction or none of it, even while it is between two phases.
func TestListsSeeTxnsAtomically_Race(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	ids := []string{all[0].idIn(Default), all[0].idIn("b")}
	pair := func(text string) *command.Command {
		return &command.Command{Op: &command.Command_Batch{Batch: &command.Batch{Mutations: []*command.Mutation{
			titled(put(ids[0], "x", ""), text), titled(put(ids[1], "x", ""), text),
		}}}}
	}
	all[0].result(pair("0"))
	var writers sync.WaitGroup
	for i := range 2 {
		writers.Go(func() {
			for n := range 100 {
				all[i].result(pair(fmt.Sprint(i, "-", n)))
			}
		})
	}
	done := make(chan struct{})
	go func() { writers.Wait(); close(done) }()
	for reads := 0; ; reads++ {
		select {
		case <-done:
			t.Logf("%d lists", reads)
			return
		default:
		}
		v := all[reads%2].view([]contract.Level{contract.Linearizable, contract.Session}[reads/2%2])
		coll, err := v.Collection("c")
		must(t, err)
		var titles []string
		if reads/4%2 == 0 {
			page, err := v.Documents(t.Context(), coll.ID, snippet.ListQuery{})
			must(t, err)
			for _, d := range page.Documents {
				titles = append(titles, d.Title)
			}
		} else {
			must(t, v.Gather(t.Context(), ids))
			for _, id := range ids {
				d, err := v.Document(coll.ID, id)
				must(t, err)
				titles = append(titles, d.Title)
			}
		}
		v.Close()
		if len(titles) != 2 || titles[0] != titles[1] {
			t.Fatalf("list %d: %q", reads, titles)
		}
	}
}

func titled(m *command.Mutation, title string) *command.Mutation {
	m.GetPutDocument().Title = title
	return m
}
