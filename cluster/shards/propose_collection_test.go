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
		ProposedMs: 1, Op: &command.Command_Mutation{Mutation: implicitCollection("c", 0, nil)},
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

// wantEmbedder fails the test unless the collection has this embedder and dimension in all shards.
func wantEmbedder(t *testing.T, all []*node, name string, dimension int) {
	t.Helper()
	awaitNoTxns(t, all)
	for _, n := range all {
		v, err := n.ReadView(t.Context(), contract.Consistency{Level: contract.Local})
		must(t, err)
		coll, err := v.Collection("c")
		v.Close()
		if err != nil || coll == nil || coll.Embedder != name || coll.Dimension != dimension {
			t.Errorf("shard %s has the collection %+v, %v; want the embedder %q", n.name, coll, err, name)
		}
	}
}

func TestAllShardsGiveOnlyANewCollectionTheDefaultEmbedder(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	b := all[1]
	settings := func() *command.Mutation {
		op := &command.Mutation_PutCollection{PutCollection: &command.PutCollection{}}
		return &command.Mutation{Collection: "c", Op: op}
	}
	deletion := &command.Mutation{
		Collection: "c", Op: &command.Mutation_DeleteCollection{DeleteCollection: &command.DeleteCollection{}},
	}
	for name, write := range map[string]*command.Mutation{
		"settings":            settings(),
		"a document":          put(b.idIn("b"), "text", ""),
		"an owner's document": put(b.idIn(Default), "text", b.ownersIn("b", 1)[0]),
	} {
		t.Run(name, func(t *testing.T) {
			propose := func(embedder string, before ...*command.Mutation) {
				t.Helper()
				write.DefaultEmbedder = &command.DefaultEmbedder{Name: embedder, Dimension: 3}
				batch := &command.Command_Batch{Batch: &command.Batch{Mutations: append(before, write)}}
				r, err := b.shards.ProposeFor(t.Context(), contract.Write{}, &command.Command{Op: batch})
				if err != nil || !r.GetOutcome().Applied() {
					t.Fatalf("the result is %v, %v", r, err)
				}
			}
			propose("first")
			wantEmbedder(t, all, "first", 3)
			propose("second")
			wantEmbedder(t, all, "first", 3)
			propose("second", deletion)
			wantEmbedder(t, all, "second", 3)

			// Only the default shard has the collection, as if b had just joined.
			b.propose(deletion)
			awaitNoTxns(t, all)
			_, err := all[0].apply(&command.Command{ProposedMs: 1, Op: &command.Command_Commit{Commit: &command.Commit{
				Id: name, StartIndex: all[0].lastIndex(), Parts: []*command.Position{{Shard: "b"}},
				Operations: []*command.TxnOperation{{Mutation: settings()}},
			}}})
			must(t, err)
			propose("third")
			wantEmbedder(t, all, "", 0)
			b.propose(deletion)
		})
	}
}
