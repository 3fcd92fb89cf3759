package shards

import (
	"context"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// putAssuming sends puts of these documents under one key, as a node that has or hasn't seen their collection.
func (n *node) putAssuming(exists bool, ids ...string) *command.Result {
	n.tb.Helper()
	batch := &command.Batch{}
	for _, id := range ids {
		batch.Mutations = append(batch.Mutations, put(id, "text", ""))
	}
	c := &command.Command{Idempotency: &command.Idempotency{Key: "key"}, Op: &command.Command_Batch{Batch: batch}}
	c.AssumeCollection(exists)
	r, err := n.shards.ProposeFor(n.tb.Context(), contract.Write{Operations: len(ids)}, c)
	must(n.tb, err)
	return r
}

func TestAPutThatAssumesItsCollectionDoesNotCreateIt(t *testing.T) {
	t.Parallel()
	for name, shards := range map[string][]string{"in one shard": {"b"}, "across shards": {"b", Default}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			n := startNodes(t, Default, "b")[1]
			ids := convert(shards, n.idIn)
			if r := n.putAssuming(true, ids...); r.GetOutcome() != command.Outcome_COLLECTION_GONE {
				t.Fatalf("the result is %v", r)
			}
			if r := n.putAssuming(false, ids...); !r.GetOutcome().Applied() || r.GetReplayed() {
				t.Errorf("the retry under the same key gets %v", r)
			}
		})
	}
}

// The router still sees the collection, so it begins with the id index entry for the owner's new document.
func TestAnIDEntryDoesNotRecreateAnAssumedCollection(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	first, b := all[0], all[1]
	// Only b has the collection, as if the deletion hadn't reached this node yet.
	_, err := b.apply(&command.Command{
		ProposedMs: 1, Op: &command.Command_Mutation{Mutation: implicitCollection("c", 0)},
	})
	must(t, err)

	m := put(b.idIn(Default), "text", b.ownersIn("b", 1)[0])
	m.AssumesCollection = true
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	p, err := b.shards.writes.newPlan(ctx, &command.Command{Op: &command.Command_Mutation{Mutation: m}})
	must(t, err)
	must(t, b.shards.writes.prewriteIDEntry(ctx, contract.Write{}, p))
	v := first.view(contract.Linearizable)
	defer v.Close()
	if coll, err := v.Collection("c"); coll != nil || err != nil {
		t.Errorf("the collection is %v, %v", coll, err)
	}
}
