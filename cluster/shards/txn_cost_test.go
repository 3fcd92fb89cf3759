package shards

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// startRefusing starts the shard b, whose leader refuses for their cost the commands for which tooCostly is true.
func startRefusing(t *testing.T, first *node, tooCostly func(contract.Write, *command.Command) bool) *node {
	return startNodeWith(t, "b", func(n *node) {
		n.intercept = func(n *node, w contract.Write, c *command.Command) (*command.Result, error) {
			if tooCostly(w, c) {
				return nil, &contract.CostError{Detail: "too much"}
			}
			c.ProposedMs = max(1, c.GetProposedMs())
			return n.apply(c)
		}
		n.bootstrap()
	}, first)
}

func TestAParticipantsRefusalForCostSparesARetry(t *testing.T) {
	t.Parallel()
	first := startNode(t, Default)
	var refuses atomic.Bool
	b := startRefusing(t, first, func(w contract.Write, c *command.Command) bool {
		return refuses.Load() && c.GetPrepare() != nil && w.Divisible
	})
	awaitBalanced(t, []*node{first, b})
	write := func(key, content string) (*command.Result, error) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		batch := &command.Batch{Mutations: []*command.Mutation{
			put(first.idIn(Default), content, ""), put(first.idIn("b"), content, ""),
		}}
		return first.shards.ProposeFor(ctx, contract.Write{Divisible: true}, &command.Command{
			Idempotency: &command.Idempotency{Key: key}, Op: &command.Command_Batch{Batch: batch},
		})
	}
	_, err := write("applied", "old")
	must(t, err)

	refuses.Store(true)
	if r, err := write("applied", "old"); err != nil || !r.GetReplayed() || len(r.GetItems()) != 2 {
		t.Errorf("the retry got %v, %v", r, err)
	}
	_, err = write("refused", "new")
	if _, ok := errors.AsType[*contract.CostError](err); !ok || contract.Outcome(err) != contract.OutcomeNotApplied {
		t.Errorf("a new write got %v", err)
	}
	if got := first.read(contract.Linearizable, first.idIn(Default)); got != "old" {
		t.Errorf("the commit-record shard has %q after the refusal", got)
	}

	refuses.Store(false)
	if r, err := write("refused", "new"); err != nil || r.GetReplayed() || !r.GetOutcome().Applied() {
		t.Errorf("the refusal was stored under its key: %v, %v", r, err)
	}
}

func TestAMigrationNamesTheDocumentThatIsTooLargeToMove(t *testing.T) {
	t.Parallel()
	first := startNode(t, Default)
	for i := range 20 {
		first.propose(put(fmt.Sprint("d", i), strings.Repeat("x", first.stepBytes), "")) // each fills a step
	}
	startRefusing(t, first, func(_ contract.Write, c *command.Command) bool {
		operations := c.GetCommit().GetOperations()
		return len(operations) > 0 && len(operations[0].GetMutation().GetMoveHere().GetDocuments()) > 0
	})
	eventually(t, "the status names the document", func() error {
		err := first.shards.migration.blocked()
		if err == nil || !strings.Contains(err.Error(), `of collection "c" is too large to move`) {
			return fmt.Errorf("the migration waits for: %v", err)
		}
		return nil
	})
}
