package shards

import (
	"context"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A list of one owner reads only the owner's shard, which has a prepared part. Before the commit, the list returns the
// old document without waiting. After the commit in the other shard, it must wait for the part to be finished.
func TestASingleShardListSeesCommittedTxns(t *testing.T) {
	t.Parallel()
	all := startShardsThatKeepOrphans(t)
	owner := snippet.Owner{Type: "agent", ID: "a1"}
	for shardOf(all[0].shards.catalog.current(), command.Slot("c", command.OwnerKey(owner))) != "b" {
		owner.ID += "1"
	}
	id := all[0].idIn("b")
	all[0].propose(titled(put(id, "text", owner.ID), "before"))
	list := func(n *node, within time.Duration) (string, error) {
		ctx, cancel := context.WithTimeout(t.Context(), within)
		defer cancel()
		v := n.view(contract.Linearizable)
		defer v.Close()
		coll, err := v.Collection("c")
		must(t, err)
		page, err := v.Documents(ctx, coll.ID, snippet.ListQuery{Owner: owner})
		if err != nil || len(page.Documents) != 1 {
			return "", err
		}
		return page.Documents[0].Title, nil
	}
	began := all[0].lastIndex()
	title := "after"
	r := all[1].prepareOrphan("j", Default, &command.Mutation{Collection: "c", Op: &command.Mutation_PatchDocument{
		PatchDocument: &command.PatchDocument{Id: id, Title: &title},
	}})
	for _, n := range all {
		if got, err := list(n, time.Minute); got != "before" {
			t.Errorf("before the commit, at %s: %q, %v", n.id, got, err)
		}
	}
	all[0].applyNow(&command.Command{Op: &command.Command_Commit{Commit: &command.Commit{
		Id: "j", StartIndex: began, Operations: []*command.TxnOperation{{Result: r.GetItems()[0]}},
		Parts: []*command.Position{{Shard: "b", Index: r.GetIndex()}},
	}}})
	for _, n := range all {
		if got, err := list(n, 50*time.Millisecond); err == nil {
			t.Errorf("after the commit, at %s: %q", n.id, got)
		}
	}
	all[1].applyNow(&command.Command{Op: &command.Command_Finish{Finish: &command.Finish{
		Id: "j", CommitRecordIndex: all[0].lastIndex(),
	}}})
	for _, n := range all {
		if got, err := list(n, time.Minute); got != "after" {
			t.Errorf("at the end, at %s: %q, %v", n.id, got, err)
		}
	}
}

// A read may cover two participants of a transaction, but not its commit-record shard. Here the view of the reader's
// own shard is from before the transaction, and that of the other participant from after it.
func TestAReadOfTwoParticipantsSeesAllOrNothing(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b", "c")
	reader := all[2]
	ids := []string{reader.idIn(Default), reader.idIn("b"), reader.idIn("c")} // the first has the commit record
	writeAll := func(title string) {
		t.Helper()
		batch := &command.Batch{}
		for _, id := range ids {
			batch.Mutations = append(batch.Mutations, titled(put(id, "text", ""), title))
		}
		r, err := all[0].shards.ProposeFor(t.Context(), contract.Write{},
			&command.Command{Op: &command.Command_Batch{Batch: batch}})
		if err != nil || !r.GetOutcome().Applied() {
			t.Fatal(r, err)
		}
		awaitNoTxns(t, all)
	}
	writeAll("before")
	v := reader.view(contract.Linearizable)
	defer v.Close()
	coll, err := v.Collection("c")
	must(t, err)
	writeAll("after")

	must(t, v.Gather(t.Context(), ids[1:]))
	inB, err := v.Document(coll.ID, ids[1])
	must(t, err)
	inC, err := v.Document(coll.ID, ids[2])
	must(t, err)
	if inB.Title != inC.Title {
		t.Errorf("shard b shows %q, and shard c %q", inB.Title, inC.Title)
	}
}

// The creation of a collection is acknowledged once it has committed, even if a slow shard has only prepared it. A node
// of that shard must not say that there is no such collection.
func TestACommittedCollectionIsNeverMissing(t *testing.T) {
	t.Parallel()
	all := startShardsThatKeepOrphans(t)
	slow := all[1]
	reads := map[string]func(View) (found bool, err error){
		"by name": func(v View) (bool, error) {
			c, err := v.Collection("new")
			return c != nil, err
		},
		"in the list": func(v View) (bool, error) {
			list, err := v.Collections("", 0)
			return len(list) == 1, err
		},
	}
	expect := func(when string, within time.Duration, wantFound, wantError bool) {
		t.Helper()
		for how, read := range reads {
			v := slow.view(contract.Linearizable)
			v.(*view).deadline = time.Now().Add(within)
			found, err := read(v)
			v.Close()
			if found != wantFound || (err != nil) != wantError {
				t.Errorf("%s, %s: found is %v, and the error %v", when, how, found, err)
			}
		}
	}
	began := all[0].lastIndex()
	r := slow.prepareOrphan("j", Default, &command.Mutation{
		Collection: "new", Op: &command.Mutation_PutCollection{PutCollection: &command.PutCollection{}},
	})
	expect("before the commit", time.Minute, false, false)
	all[0].applyNow(&command.Command{Op: &command.Command_Commit{Commit: &command.Commit{
		Id: "j", StartIndex: began, Operations: []*command.TxnOperation{{Result: r.GetItems()[0]}},
		Parts: []*command.Position{{Shard: "b", Index: r.GetIndex()}},
	}}})
	expect("after the commit", 50*time.Millisecond, false, true)
	slow.applyNow(&command.Command{Op: &command.Command_Finish{Finish: &command.Finish{
		Id: "j", CommitRecordIndex: all[0].lastIndex(),
	}}})
	expect("at the end", time.Minute, true, false)
}
