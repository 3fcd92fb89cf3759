package shards

import (
	"errors"
	"sync"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// prepares returns the number of Prepare commands in the node's log.
func (n *node) prepares() (times int) {
	_ = n.Commands(func(c *command.Command) {
		if c.GetPrepare() != nil {
			times++
		}
	})
	return times
}

// applyNow applies a command with the current time, bypassing the coordinator.
func (n *node) applyNow(c *command.Command) *command.Result {
	n.tb.Helper()
	c.ProposedMs = time.Now().UnixMilli()
	r, err := n.apply(c)
	must(n.tb, err)
	return r
}

// prepareOrphan prepares a part of a transaction whose coordinator doesn't exist.
func (n *node) prepareOrphan(name, commitShard string, mutations ...*command.Mutation) *command.Result {
	n.tb.Helper()
	return n.applyNow(&command.Command{
		Idempotency: &command.Idempotency{Key: name},
		Op: &command.Command_Prepare{Prepare: &command.Prepare{
			Id: name, CommitShard: commitShard, Mutations: mutations, Coordinator: "gone",
		}},
	})
}

// A transaction takes long because one participant is slow. Its coordinator is alive, so the transaction is not
// aborted, even while the shards abort orphans.
func TestASlowTxnIsNotAborted(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b", "c")
	ids := []string{all[0].idIn(Default), all[0].idIn("b"), all[0].idIn("c")}
	all[0].propose(put(ids[0], "before", ""))
	batch := &command.Batch{}
	for _, id := range ids {
		batch.Mutations = append(batch.Mutations, put(id, "after", ""))
	}
	before := all[1].prepares()
	all[2].logMu.Lock() // c is slow
	unlock := sync.OnceFunc(all[2].logMu.Unlock)
	defer unlock()
	done := make(chan string, 1)
	go func() { done <- all[0].result(&command.Command{Op: &command.Command_Batch{Batch: batch}}) }()
	eventually(t, "b has its part", func() error {
		if all[1].prepares() == before {
			return errors.New("it hasn't")
		}
		return nil
	})
	for _, name := range []string{"left 1", "left 2", "left 3"} {
		all[1].prepareOrphan(name, Default, put(all[0].idLike("left", "b"), "text", ""))
		eventually(t, "the orphan is aborted", func() error {
			if parts := all[1].state.PreparedParts(); len(parts) != 1 {
				return errors.New("it isn't")
			}
			return nil
		})
	}
	unlock()
	if got := <-done; got[:4] != "DONE" {
		t.Error(got)
	}
	if times := all[1].prepares() - before - 3; times != 1 {
		t.Errorf("the slow transaction was prepared %d times", times)
	}
	awaitNoTxns(t, all)
}

// The coordinator stalls after its Commit was applied, and never gets the response. The shards complete the orphan and
// delete its commit record. When the coordinator resumes, it must not take the missing record for an abort (R1).
func TestAForgottenCommitIsNotReportedAsNotApplied(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	n := all[0]
	ids := []string{n.idIn(Default), n.idIn("b")}
	n.propose(put(ids[0], "before", ""))
	awaitNoTxns(t, all)
	stalled, resume := make(chan struct{}), make(chan struct{})
	n.beforeDrop = func() {
		close(stalled)
		select {
		case <-resume:
		case <-t.Context().Done():
		}
	}
	n.dropCommitResponse.Store(true)
	done := make(chan error, 1)
	go func() {
		batch := &command.Batch{Mutations: []*command.Mutation{put(ids[0], "after", ""), put(ids[1], "after", "")}}
		_, err := n.shards.ProposeFor(t.Context(), contract.Write{},
			&command.Command{Op: &command.Command_Batch{Batch: batch}})
		done <- err
	}()
	<-stalled
	n.shards.txns.coordinating.Clear() // to the shards, the coordinator looks dead
	awaitNoTxns(t, all)
	close(resume)
	err := <-done
	for _, id := range ids {
		if got := n.read(contract.Linearizable, id); got != "after" {
			t.Errorf("%s is %q, want the committed text", id, got)
		}
	}
	if err == nil || contract.Outcome(err) != contract.OutcomeUnknown {
		t.Errorf("the client gets %v, want an unknown outcome", err)
	}
}

// startShardsThatKeepOrphans starts the shards default and b, of which neither resolves an unfinished transaction.
func startShardsThatKeepOrphans(t *testing.T) []*node {
	t.Helper()
	var all []*node
	for _, name := range []string{Default, "b"} {
		all = append(all, startNodeWith(t, name, func(n *node) {
			n.orphanAfter = time.Hour
			n.bootstrap()
		}, all...))
	}
	awaitBalanced(t, all)
	return all
}
