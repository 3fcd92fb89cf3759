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
	owner := all[0].ownerIn("b")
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
	title := "after"
	r := all[1].prepareOrphan("j", Default, &command.Mutation{Collection: "c", Op: &command.Mutation_PatchDocument{
		PatchDocument: &command.PatchDocument{Id: id, Title: &title},
	}})
	for _, n := range all {
		if got, err := list(n, time.Minute); got != "before" {
			t.Errorf("before the commit, at %s: %q, %v", n.id, got, err)
		}
	}
	commitOrphan(all, r)
	for _, n := range all {
		if got, err := list(n, 50*time.Millisecond); err == nil {
			t.Errorf("after the commit, at %s: %q", n.id, got)
		}
	}
	finishOrphan(all)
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

// commitOrphan commits the transaction "j" in the default shard, of which prepareOrphan has made the only part.
func commitOrphan(all []*node, prepared *command.Result) {
	all[0].applyNow(&command.Command{Op: &command.Command_Commit{Commit: &command.Commit{
		Id: "j", StartIndex: all[0].lastIndex(), Operations: []*command.TxnOperation{{Result: prepared.GetItems()[0]}},
		Parts: []*command.Position{{Shard: "b", Index: prepared.GetIndex()}},
	}}})
}

// finishOrphan applies the part of the transaction that commitOrphan has committed.
func finishOrphan(all []*node) {
	all[1].applyNow(&command.Command{Op: &command.Command_Finish{Finish: &command.Finish{
		Id: "j", CommitRecordIndex: all[0].lastIndex(),
	}}})
}

// ownerIn returns an owner whose documents of the collection "c" are in a shard.
func (n *node) ownerIn(shard string) snippet.Owner {
	return snippet.Owner{Type: "agent", ID: n.ownerInShard(shard)}
}

// A stateRead describes what a linearizable read finds.
type stateRead func(ctx context.Context, all []*node) (string, error)

// checkReadsOfASlowPart runs a transaction with one mutation in shard b. The reads must find before until it commits,
// must wait until b has finished its part, and must find after from then on.
func checkReadsOfASlowPart(
	t *testing.T, all []*node, m *command.Mutation, before, after string, reads map[string]stateRead,
) {
	t.Helper()
	const waits = "nothing in time"
	expect := func(when string, within time.Duration, want string) {
		t.Helper()
		for how, read := range reads {
			ctx, cancel := context.WithTimeout(t.Context(), within)
			got, err := read(ctx, all)
			cancel()
			if err != nil {
				got = waits
			}
			if got != want {
				t.Errorf("%s, %s: found %s, want %s; the error is %v", when, how, got, want, err)
			}
		}
	}
	prepared := all[1].prepareOrphan("j", Default, m)
	expect("before the commit", time.Minute, before)
	commitOrphan(all, prepared)
	expect("after the commit", 50*time.Millisecond, waits)
	finishOrphan(all)
	expect("at the end", time.Minute, after)
}

// inViewOfB returns a stateRead that reads from a view at the node of shard b.
func inViewOfB(read func(View) (string, error)) stateRead {
	return func(ctx context.Context, all []*node) (string, error) {
		v, err := all[1].shards.View(ctx, linearizable)
		if err != nil {
			return "", err
		}
		defer v.Close()
		return read(v)
	}
}

func existence(found bool) string {
	if found {
		return "it"
	}
	return "none"
}

// searchAt returns a stateRead that searches the collection "c" by vector, through all[at].
func searchAt(at int, owners ...snippet.Owner) stateRead {
	return func(ctx context.Context, all []*node) (string, error) {
		q := &snippet.Search{Vector: snippet.VectorOf([]float32{1, 0}), Owners: owners}
		must(all[at].tb, q.Normalize())
		result, _, _, err := all[at].shards.Search(ctx, linearizable, "c", q)
		if refusesQuery(err) {
			return "a refusal", nil
		}
		return existence(result != nil), err
	}
}

// readsOfCollection returns the reads that tell whether shard b has the collection "c".
func readsOfCollection(all []*node) map[string]stateRead {
	return map[string]stateRead{
		"by name": inViewOfB(func(v View) (string, error) {
			c, err := v.Collection("c")
			return existence(c != nil), err
		}),
		"in the list": inViewOfB(func(v View) (string, error) {
			list, err := v.Collections("", 0)
			return existence(len(list) == 1), err
		}),
		"a search of all shards":       searchAt(1),
		"a search of the node's shard": searchAt(1, all[0].ownerIn("b")),
		"a search of another shard":    searchAt(0, all[0].ownerIn("b")),
	}
}

func putCollectionC(in *command.PutCollection) *command.Mutation {
	return &command.Mutation{Collection: "c", Op: &command.Mutation_PutCollection{PutCollection: in}}
}

func deleteCollectionC() *command.Mutation {
	return &command.Mutation{
		Collection: "c", Op: &command.Mutation_DeleteCollection{DeleteCollection: &command.DeleteCollection{}},
	}
}

// The creation of a collection is acknowledged once it has committed, even if a slow shard has only prepared it. No
// read of that shard may say that there is no such collection.
func TestACommittedCollectionIsNeverMissing(t *testing.T) {
	t.Parallel()
	all := startShardsThatKeepOrphans(t)
	checkReadsOfASlowPart(t, all, putCollectionC(&command.PutCollection{}), "none", "it", readsOfCollection(all))
}

func TestACollectionIsGoneOnceItsDeletionHasCommitted(t *testing.T) {
	t.Parallel()
	all := startShardsThatKeepOrphans(t)
	all[0].propose(putCollectionC(&command.PutCollection{}))
	awaitNoTxns(t, all)
	checkReadsOfASlowPart(t, all, deleteCollectionC(), "it", "none", readsOfCollection(all))
}

func TestCommittedSettingsAreNeverStale(t *testing.T) {
	t.Parallel()
	all := startShardsThatKeepOrphans(t)
	all[0].propose(putCollectionC(&command.PutCollection{}))
	awaitNoTxns(t, all)
	metric := inViewOfB(func(v View) (string, error) {
		c, err := v.Collection("c")
		if err != nil {
			return "", err
		}
		return string(c.Metric), nil
	})
	change := putCollectionC(&command.PutCollection{Metric: new("dot")})
	checkReadsOfASlowPart(t, all, change, "cosine", "dot", map[string]stateRead{"the metric": metric})
}

func TestASearchIsNotRefusedByStaleSettings(t *testing.T) {
	t.Parallel()
	all := startShardsThatKeepOrphans(t)
	all[0].propose(putCollectionC(&command.PutCollection{Dimension: new(uint32(3))}))
	awaitNoTxns(t, all)
	checkReadsOfASlowPart(t, all, deleteCollectionC(), "a refusal", "none", map[string]stateRead{
		"in the node's shard": searchAt(1, all[0].ownerIn("b")),
		"in another shard":    searchAt(0, all[0].ownerIn("b")),
	})
}

// A purge deletes the id index entry of a document that it doesn't find. An id reassignment may have written that entry
// while the new document's part is only prepared.
func TestAPurgeFindsCommittedDocuments(t *testing.T) {
	t.Parallel()
	all := startShardsThatKeepOrphans(t)
	all[0].propose(putCollectionC(&command.PutCollection{}))
	awaitNoTxns(t, all)
	id := all[0].idIn("b")
	findAt := func(at int) stateRead {
		return func(ctx context.Context, all []*node) (string, error) {
			found, err := all[at].shards.FindDocuments(ctx, "c", []snippet.Document{{ID: id}})
			return existence(err == nil && found[0] != nil), err
		}
	}
	checkReadsOfASlowPart(t, all, put(id, "text", ""), "none", "it", map[string]stateRead{
		"in the node's shard": findAt(1),
		"in another shard":    findAt(0),
	})
}
