package shards

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

func remove(id string, missingOK bool) *command.Mutation {
	in := &command.DeleteDocument{Id: id, MissingOk: missingOK}
	return &command.Mutation{Collection: "c", Op: &command.Mutation_DeleteDocument{DeleteDocument: in}}
}

// batch sends mutations as a client of the node would.
func (n *node) batch(mutations ...*command.Mutation) *command.Result {
	n.tb.Helper()
	ctx, cancel := context.WithTimeout(n.tb.Context(), time.Minute)
	defer cancel()
	r, err := n.shards.ProposeFor(ctx, contract.Write{Operations: 1},
		&command.Command{Op: &command.Command_Batch{Batch: &command.Batch{Mutations: mutations}}})
	must(n.tb, err)
	return r
}

// A batch deletes a document and creates another with the same id, for each combination of the shards of the id, the
// old owner and the new owner, and also if the old document is missing.
func TestABatchRecreatesADocument(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	all := startNodes(t, Default, "b", "c")
	n := all[0]
	b := n.ownersIn("b", 2)
	owners := []string{"", n.ownersIn(Default, 1)[0], b[0], b[1], n.ownersIn("c", 1)[0]}
	for i := range 3 * 25 * 3 {
		id := n.idLike("x", all[i%3].name)
		old, next := owners[i/3%5], owners[i/15%5]
		missingOK, missing := i/75 > 0, i/75 > 1
		n.propose(put(id, "old", old))
		if missing {
			n.propose(remove(id, false))
		}
		r := n.batch(remove(id, missingOK), put(id, "new", next))
		if got := all[1].read(contract.Linearizable, id); got != "new" || len(r.GetItems()) != 2 {
			t.Errorf("%s from %q to %q, missing: %v, is %q after %v", id, old, next, missing, got, r)
		}
		n.propose(remove(id, false))
		for _, n := range all {
			if n.has(id) {
				t.Errorf("%s from %q to %q, missing: %v, is still in %s", id, old, next, missing, n.name)
			}
		}
	}
}

// entries returns how many entries the logs of all shards have.
func entries(all []*node) (sum uint64) {
	for _, n := range all {
		index, _ := n.state.Applied()
		sum += index
	}
	return sum
}

// Batches of the maximum size give all documents of an owner to another owner: after deletions by id, after a deletion
// by owner, and after a deletion of the collection.
func TestTheLargestBatchesReassignIDs(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	all := startNodes(t, Default, "b")
	n := all[0]
	from, to := n.ownersIn(Default, 1)[0], n.ownersIn("b", 1)[0]
	const documents = snippet.MaxBatch / 2
	check := func(mutations []*command.Mutation, owner string, in *node) {
		t.Helper()
		before := entries(all)
		r := n.batch(mutations...)
		// The response waits only for finishWait, and the counts below are read from the shards, past any lock.
		awaitNoTxns(t, all)
		if used := entries(all) - before; used > documents/2 {
			t.Errorf("that took %d entries: the documents are handled one by one", used)
		}
		if !r.GetOutcome().Applied() || in.documents() != documents ||
			all[0].documents()+all[1].documents() != documents {
			t.Fatalf("%v: %s; %s has %d documents", r.GetOutcome(), r.GetDetail(), in.name, in.documents())
		}
		for i := range documents {
			if got := all[i%2].read(contract.Linearizable, fmt.Sprint("d", i)); got != owner {
				t.Fatalf("document %d is %q, want %q", i, got, owner)
			}
		}
	}
	puts := func(owner string, first ...*command.Mutation) []*command.Mutation {
		for i := range documents {
			first = append(first, put(fmt.Sprint("d", i), owner, owner))
		}
		return first
	}
	check(puts(from), from, all[0])

	var removals []*command.Mutation
	for i := range documents {
		removals = append(removals, remove(fmt.Sprint("d", i), false))
	}
	check(puts(to, removals...), to, all[1])

	byOwner := &command.DeleteOwner{Owner: &command.Owner{Type: "agent", Id: to}}
	check(puts(from, &command.Mutation{
		Collection: "c", Op: &command.Mutation_DeleteOwner{DeleteOwner: byOwner},
	}), from, all[0])

	recreate := puts(to, &command.Mutation{
		Collection: "c", Op: &command.Mutation_DeleteCollection{DeleteCollection: &command.DeleteCollection{}},
	})
	last := recreate[documents].GetPutDocument()
	last.Snippets[0].Vector, last.Metric = snippet.VectorOf([]float32{1, 0, 0}), string(snippet.Cosine)
	check(recreate, to, all[1])
	for _, n := range all {
		v, coll := n.collection()
		if v.Close(); coll.Dimension != 3 {
			t.Errorf("the dimension in %s is %d", n.name, coll.Dimension)
		}
	}
}

// A reader's view has the old id index entry when the id is reassigned. The id has a document at all times, so the
// reader must find one.
func TestAReaderFollowsAnIDReassignment(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b", "c")
	n := all[0]
	id := n.idIn(Default)
	n.propose(put(id, "old", n.ownersIn("b", 1)[0]))
	v := n.view(contract.Linearizable)
	defer v.Close()
	coll, err := v.Collection("c")
	must(t, err)
	to := n.ownersIn("c", 1)[0]
	all[1].batch(remove(id, false), put(id, "new", to))
	if d, err := v.Document(coll.ID, id); err != nil || d == nil || d.Owner.ID != to {
		t.Errorf("got %+v, %v", d, err)
	}
}

// While the new owner's shard prepares a reassignment, another document there has the id. It is gone again when the
// batch commits. At no time could the batch have met that document without deleting it, so it must not be refused.
func TestAReassignmentIsNotRefusedForADocumentThatItWouldDelete(t *testing.T) {
	t.Parallel()
	var beforePrepare, beforeCommit atomic.Pointer[func()]
	hooked := func(n *node) {
		n.bootstrap()
		n.intercept = func(n *node, _ contract.Write, c *command.Command) (*command.Result, error) {
			var hook *func()
			if c.GetPrepare() != nil {
				hook = beforePrepare.Swap(nil)
			} else if c.GetCommit() != nil {
				hook = beforeCommit.Swap(nil)
			}
			if hook != nil {
				(*hook)()
			}
			c.ProposedMs = 1
			return n.apply(c)
		}
	}
	n := startNodeWith(t, Default, hooked)
	other := startNodeWith(t, "b", hooked, n)
	awaitBalanced(t, []*node{n, other})
	id, owners := n.idIn(Default), n.ownersIn("b", 2)
	n.propose(put(id, "old", ""))
	comeBack := func() { other.batch(remove(id, false), put(id, "back", "")) }
	moveAway := func() {
		other.batch(remove(id, false), put(id, "away", owners[0]))
		beforeCommit.Store(&comeBack)
	}
	beforePrepare.Store(&moveAway)
	r := n.batch(remove(id, true), put(id, "new", owners[1]))
	if got := n.read(contract.Linearizable, id); got != "new" || beforePrepare.Load() != nil {
		t.Errorf("the document is %q after %v", got, r)
	}
}
