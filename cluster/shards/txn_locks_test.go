package shards

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// The commit-record shard has lost its quorum, so a prepared part stays in doubt. Requests for the part's documents
// fail at once, with the reason. All other requests succeed.
func TestAnInDoubtTxnLocksOnlyItsDocuments(t *testing.T) {
	t.Parallel()
	var all []*node
	for _, name := range []string{Default, "b"} {
		all = append(all, startNodeWith(t, name, func(n *node) {
			n.lockTimeout = time.Millisecond
			n.bootstrap()
		}, all...))
	}
	awaitBalanced(t, all)
	locked, free := all[0].idIn(Default), all[0].idLike("free", Default)
	all[0].propose(put(locked, "before", ""))
	all[1].fault.Store(&networkFault{}) // b applies nothing
	all[0].prepareOrphan("j", "b", put(locked, "after", ""))
	for _, n := range all {
		refused := func(what string, err error) {
			t.Helper()
			e, ok := errors.AsType[*contract.OverloadError](err)
			if !ok || e.Reason != contract.TxnLocked || e.Detail == "" {
				t.Errorf("%s at %s: %v", what, n.id, err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := n.shards.ProposeFor(ctx, contract.Write{}, &command.Command{
			Op: &command.Command_Mutation{Mutation: put(locked, "later", "")},
		})
		refused("a write", err)
		v := n.view(contract.Session)
		coll, err := v.Collection("c")
		must(t, err)
		_, err = v.Document(coll.ID, locked)
		refused("a read", err)
		v.Close()
		if got := n.read(contract.Local, locked); got != "before" {
			t.Errorf("a local read at %s: %q", n.id, got)
		}
		n.propose(put(free, "written at "+n.id, ""))
		if got := n.read(contract.Linearizable, free); got != "written at "+n.id {
			t.Errorf("another document at %s: %q", n.id, got)
		}
	}
	all[1].fault.Store(nil)
	awaitNoTxns(t, all)
	all[1].propose(put(locked, "later", ""))
}
