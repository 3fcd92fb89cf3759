package shards

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/status"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// startNodesForScans is startNodes with a scanTimeout that a loaded machine doesn't exhaust.
func startNodesForScans(t *testing.T, names ...string) (all []*node) {
	t.Helper()
	for _, name := range names {
		all = append(all, startNodeWith(t, name, func(n *node) {
			n.orphanAfter, n.pollInterval = time.Second, 20*time.Millisecond
			n.bootstrap()
		}, all...))
	}
	awaitBalanced(t, all)
	return all
}

// agentIn returns an agent whose documents are in a shard.
func (n *node) agentIn(prefix, shard string) string {
	for i := 0; ; i++ {
		owner := snippet.Owner{Type: "agent", ID: fmt.Sprint(prefix, i)}
		if shardOf(n.shards.catalog.current(), command.DocumentSlot("c", "", owner)) == shard {
			return owner.ID
		}
	}
}

func deletionOf(id string) *command.Mutation {
	return &command.Mutation{
		Collection: "c", Op: &command.Mutation_DeleteDocument{DeleteDocument: &command.DeleteDocument{Id: id}},
	}
}

func (n *node) mustApply(mutations ...*command.Mutation) {
	n.tb.Helper()
	for _, m := range mutations {
		if r := n.propose(m); !r.GetOutcome().Applied() {
			n.tb.Fatalf("%v: %v", m, r)
		}
	}
}

// nextMillisecond waits until a write gets a later timestamp than the previous one.
func nextMillisecond() { time.Sleep(2 * time.Millisecond) }

// checkIDs runs an operator's check of the id index.
func (n *node) checkIDs(repair bool) (result status.IDIndexCheck) {
	n.tb.Helper()
	started := false
	eventually(n.tb, "the check of the id index ends", func() error {
		if !started {
			_, started = n.shards.StartIDIndexCheck(repair)
		}
		if result = n.shards.IDIndexCheck(); !started || result.Status == status.VerifyRunning {
			return errors.New("not yet")
		}
		return nil
	})
	return result
}

// awaitReopened waits until a recovered shard serves again, and all nodes know it.
func awaitReopened(t *testing.T, recovered *node, all []*node) {
	t.Helper()
	eventually(t, recovered.id+" reopens", func() error {
		for _, n := range all {
			if n.shards.Clusters()[recovered.name] != recovered.state.ClusterID() {
				return errors.New(n.id + " doesn't know its new id")
			}
		}
		if recovered.state.Closed() {
			return errors.New("it is closed")
		}
		return nil
	})
}

// dropIDEntry removes the id index entry of an id, as if the shard had lost it.
func (n *node) dropIDEntry(id string) {
	n.tb.Helper()
	v, coll := n.collection()
	entry, err := v.(testView).View.IDEntry(coll.ID, id)
	v.Close()
	must(n.tb, err)
	away := &command.MoveAway{Ids: []*command.MovedID{{Id: id, IdEntryVersion: entry.Version}}}
	_, err = n.shards.client.proposeApplied(n.tb.Context(), n.name, &command.Command{Op: &command.Command_Mutation{
		Mutation: &command.Mutation{Collection: "c", Op: &command.Mutation_MoveAway{MoveAway: away}},
	}})
	must(n.tb, err)
}

// A shard loses the id index entries of documents in other shards, and even their collection. As soon as it serves
// again, all of these documents are found by their ids.
func TestARecoveredShardRebuildsItsIDIndex(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, c := range []struct {
		victim          int
		losesCollection bool
	}{{1, false}, {0, false}, {1, true}, {0, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			t.Parallel()
			all := startNodesForScans(t, Default, "b", "c")
			victim, healthy := all[c.victim], all[2]
			end := len(victim.logged())
			healthy.mustApply(&command.Mutation{Collection: "c", Op: &command.Mutation_PutCollection{
				PutCollection: &command.PutCollection{Metric: new("dot")},
			}})
			if !c.losesCollection {
				end = len(victim.logged())
			}
			var ids []string
			for i := range 20 {
				ids = append(ids, healthy.idLike(fmt.Sprint("d", i, "-"), victim.name))
				healthy.mustApply(put(ids[i], "kept", healthy.agentIn(fmt.Sprint("a", i, "-"), healthy.name)))
			}
			victim.recover(end)
			awaitReopened(t, victim, all)
			for _, id := range ids {
				if got := victim.read(contract.Linearizable, id); got != "kept" {
					t.Fatalf("%s reads as %q", id, got)
				}
			}
			v, coll := victim.collection()
			v.Close()
			if coll.Metric != snippet.Dot {
				t.Errorf("the collection has the metric %s", coll.Metric)
			}
			r := healthy.propose(put(ids[0], "other", healthy.agentIn("other", all[1-c.victim].name)))
			if r.GetOutcome() != command.Outcome_OWNER_CONFLICT {
				t.Errorf("another owner takes the id: %v", r)
			}
			if got := healthy.checkIDs(false); got.Status != status.VerifyOK || got.Documents != int64(len(ids)) {
				t.Errorf("%+v", got)
			}
		})
	}
}

// Ids are deleted and used again by other owners in the part of a shard's log that is lost. The recovery brings back
// old documents and old entries. In every combination of shards, the id leads to the newest document, and only to it.
func TestReusedIDsSurviveARecovery(t *testing.T) {
	t.Parallel()
	names := []string{Default, "b", "c"}
	all := startNodesForScans(t, names...)
	n, victim := all[0], all[1]
	type history struct{ id, first, second string } // the shards of the two documents
	var histories []history
	for _, idShard := range names {
		for _, first := range names {
			for _, second := range []string{Default, "c"} {
				h := history{n.idLike(idShard+"-"+first+"-"+second, idShard), first, second}
				histories = append(histories, h)
				n.mustApply(put(h.id, "old", n.agentIn("first", first)))
			}
		}
	}
	// This id ends without a document. Its restored entry is older than the fence in the owner's shard.
	gone := n.idLike("gone", "b")
	n.mustApply(put(gone, "old", n.agentIn("first", "c")))
	end := len(victim.logged())
	nextMillisecond()
	for _, h := range histories {
		n.mustApply(deletionOf(h.id), put(h.id, "new", n.agentIn("second", h.second)))
	}
	n.mustApply(deletionOf(gone), put(gone, "x", n.agentIn("second", "c")), deletionOf(gone),
		put(gone, "x", n.agentIn("third", Default)), deletionOf(gone))

	victim.recover(end)
	awaitReopened(t, victim, all)
	eventually(t, "each id has only its new document", func() error {
		if got := n.checkIDs(false); got.Status != status.VerifyOK || got.Documents != int64(len(histories)) {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
	for _, h := range histories {
		if got := n.read(contract.Linearizable, h.id); got != "new" {
			t.Errorf("%+v reads as %q", h, got)
		}
	}
	if r := n.propose(deletionOf(gone)); r.GetOutcome() != command.Outcome_DOCUMENT_NOT_FOUND {
		t.Errorf("the deletion of a deleted document: %v", r)
	}
}

// The check reports a missing entry and an id that was taken twice, and changes nothing unless it is told to repair.
func TestCheckAndRepairOfTheIDIndex(t *testing.T) {
	t.Parallel()
	all := startNodesForScans(t, Default, "b")
	n := all[0]
	hidden, twice := n.idLike("hidden", "b"), n.idLike("twice", "b")
	for _, id := range []string{hidden, twice} {
		n.mustApply(put(id, "old", n.agentIn("a", Default)))
		all[1].dropIDEntry(id)
	}
	nextMillisecond()
	n.mustApply(put(twice, "new", ""))
	for range 2 {
		got := n.checkIDs(false)
		problems := strings.Join(got.Problems, "\n")
		if got.Status != status.VerifyFailed || got.Documents != 3 || got.Missing != 1 || got.Duplicates != 1 ||
			got.Repaired != 0 || !strings.Contains(problems, hidden) || !strings.Contains(problems, twice) {
			t.Fatalf("%+v", got)
		}
	}
	if got := all[1].checkIDs(true); got.Status != status.VerifyOK || got.Repaired != 2 {
		t.Errorf("the repair: %+v", got)
	}
	if got := n.checkIDs(false); got.Status != status.VerifyOK || got.Documents != 2 {
		t.Errorf("after the repair: %+v", got)
	}
	for id, want := range map[string]string{hidden: "old", twice: "new"} {
		if got := n.read(contract.Linearizable, id); got != want {
			t.Errorf("%s reads as %q, want %q", id, got, want)
		}
	}
}

// The leader of the default shard rebuilds the whole index after a loss, whichever shard lacks entries. It deletes no
// document that a client may have written since.
func TestTheIDIndexIsRebuiltInTheBackground(t *testing.T) {
	t.Parallel()
	all := startNodesForScans(t, Default, "b", "c")
	n := all[0]
	hidden, twice := n.idLike("hidden", "b"), n.idLike("twice", "b")
	for _, id := range []string{hidden, twice} {
		n.mustApply(put(id, "old", n.agentIn("a", Default)))
		all[1].dropIDEntry(id)
	}
	n.mustApply(put(twice, "new", ""))
	all[2].recover(len(all[2].logged()))
	eventually(t, "the rebuild ends", func() error {
		got := n.shards.IDIndexCheck()
		if !got.Rebuild || got.Status != status.VerifyFailed || got.Duplicates != 1 {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
	if got := n.read(contract.Linearizable, hidden); got != "old" || n.documents() != 2 {
		t.Errorf("%s reads as %q, and its shard has %d documents", hidden, got, n.documents())
	}
}

// A shard is recovered while another is down. It says that it can't serve yet, and then serves without the other
// shard's entries, which follow once that shard is back.
func TestARecoveredShardOutwaitsADeadOne(t *testing.T) {
	t.Parallel()
	all := startNodesForScans(t, Default, "b", "c")
	n, victim, dead := all[0], all[1], all[2]
	n.mustApply(put("first", "x", ""))
	end := len(victim.logged())
	near, far := n.idLike("near", "b"), n.idLike("far", "b")
	n.mustApply(put(near, "x", n.agentIn("a", Default)), put(far, "x", n.agentIn("a", "c")))
	must(t, dead.close(t.Context()))
	victim.orphanAfter = 200 * time.Millisecond // for a short scanTimeout
	victim.recover(end)
	if got := victim.shards.statusOf(t.Context(), findShard(victim.shards.catalog.current(), "b")); got.Error == "" &&
		victim.state.Closed() {
		t.Errorf("the status of a closed shard is %+v", got)
	}
	awaitReopened(t, victim, all[:2])
	if got := n.read(contract.Linearizable, near); got != "x" {
		t.Errorf("the document in a healthy shard reads as %q", got)
	}
	dead.open()
	eventually(t, "the rebuild ends", func() error {
		if got := n.shards.IDIndexCheck(); got.Status != status.VerifyOK || got.Repaired != 1 {
			return fmt.Errorf("%+v", got)
		}
		return nil
	})
	if got := n.read(contract.Linearizable, far); got != "x" {
		t.Errorf("the document in the shard that was down reads as %q", got)
	}
}

// The check finds nothing wrong with documents and entries that are on their way to a new shard, and a repair harms
// none of them.
func TestTheCheckOfTheIDIndexAllowsForAMigration(t *testing.T) {
	t.Parallel()
	all := startNodesForScans(t, Default, "b")
	n := all[0]
	const documents = 60
	for i := range documents {
		n.mustApply(put(fmt.Sprint("d", i), "x", fmt.Sprint("a", i)))
	}
	all = append(all, startNode(t, "c", all...))
	for i := 0; len(dataShards(n.shards.catalog.current())) < 3 || migrating(n.shards.catalog.current()); i++ {
		if got := n.checkIDs(i%2 == 1); got.Status != status.VerifyOK || got.Duplicates != 0 {
			t.Fatalf("%+v", got)
		}
	}
	awaitBalanced(t, all)
	if got := n.checkIDs(false); got.Status != status.VerifyOK || got.Documents != documents {
		t.Errorf("after the migration: %+v", got)
	}
}

// Clients give ids to other owners all the time, also in cross-shard transactions. The check must not mistake that for
// damage.
func TestTheCheckOfTheIDIndexAllowsForWrites(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	all := startNodesForScans(t, Default, "b", "c")
	n := all[0]
	owners := []string{n.agentIn("a", Default), n.agentIn("a", "b"), n.agentIn("a", "c")}
	const ids = 6
	for i := range ids {
		n.mustApply(put(fmt.Sprint("d", i), "x", owners[0]))
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for i := range 200 {
			id := fmt.Sprint("d", i%ids)
			batch := &command.Batch{Mutations: []*command.Mutation{deletionOf(id), put(id, "x", owners[(1+i/ids)%3])}}
			r, err := all[i%3].shards.ProposeFor(t.Context(), contract.Write{Operations: 2},
				&command.Command{Op: &command.Command_Batch{Batch: batch}})
			if err != nil || !r.GetOutcome().Applied() {
				t.Errorf("%v, %v", r, err)
				return
			}
		}
	}()
	for i, writing := 0, true; writing; i++ {
		select {
		case <-done:
			writing = false
		default:
		}
		if got := n.checkIDs(i%2 == 1); got.Status != status.VerifyOK || got.Duplicates != 0 {
			t.Errorf("%+v", got)
		}
	}
	if sum := all[0].documents() + all[1].documents() + all[2].documents(); sum != ids {
		t.Errorf("there are %d documents, want %d", sum, ids)
	}
}
