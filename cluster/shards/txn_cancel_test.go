package shards

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// proposeInBackground proposes a batch, and returns a channel that receives its error.
func (n *node) proposeInBackground(ctx context.Context, batch *command.Batch) <-chan error {
	done := make(chan error, 1)
	go func() {
		_, err := n.shards.ProposeFor(ctx, contract.Write{}, &command.Command{Op: &command.Command_Batch{Batch: batch}})
		done <- err
	}()
	return done
}

// The client cancels its request in the middle of a transaction. The coordinator still completes the transaction, so
// that no document stays locked until the shards look for orphans.
func TestTxnIsCompletedAfterTheClientCancels(t *testing.T) {
	t.Parallel()
	all := startShardsThatKeepOrphans(t)
	ids := []string{all[0].idIn("b"), all[0].idIn(Default)} // b is the commit-record shard
	for _, id := range ids {
		all[0].propose(put(id, "before", ""))
	}
	batch := &command.Batch{Mutations: []*command.Mutation{put(ids[0], "after", ""), put(ids[1], "after", "")}}
	all[1].logMu.Lock() // b is slow
	ctx, leave := context.WithTimeout(t.Context(), time.Minute)
	defer leave()
	done := all[0].proposeInBackground(ctx, batch)
	eventually(t, "the other part is there", func() error {
		if len(all[0].state.PreparedParts()) == 0 {
			return errors.New("it isn't")
		}
		return nil
	})
	leave()
	err := <-done
	if err == nil {
		t.Error("the cancelled write has a result")
	}
	if contract.Outcome(err) == contract.OutcomeUnknown && errors.Is(err, contract.ErrExpired) {
		t.Errorf("the error contradicts itself: %v", err)
	}
	all[1].logMu.Unlock()
	awaitNoTxns(t, all)
	if a, b := all[0].read(contract.Linearizable, ids[0]), all[0].read(contract.Linearizable, ids[1]); a != b {
		t.Errorf("half of the write is there: %q, %q", a, b)
	}
}

// A participant that doesn't respond must not keep the others locked once the transaction has been given up.
func TestAnAbandonedTxnUnlocksTheShardsThatRespond(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b", "c")
	batch := &command.Batch{}
	for _, shard := range []string{Default, "b", "c"} {
		id := all[0].idIn(shard)
		all[0].propose(put(id, "before", ""))
		batch.Mutations = append(batch.Mutations, put(id, "after", ""))
	}
	awaitParts := func(want int) {
		t.Helper()
		eventually(t, "b has the right number of prepared parts", func() error {
			if parts := all[1].state.PreparedParts(); len(parts) != want {
				return fmt.Errorf("it has %v", parts)
			}
			return nil
		})
	}
	awaitNoTxns(t, all)
	all[2].logMu.Lock() // c hangs
	resume := sync.OnceFunc(all[2].logMu.Unlock)
	defer resume()
	ctx, leave := context.WithTimeout(t.Context(), time.Hour)
	defer leave()
	done := all[0].proposeInBackground(ctx, batch)
	awaitParts(1)
	leave()
	if err := <-done; err == nil || contract.Outcome(err) == contract.OutcomeUnknown {
		t.Errorf("the abandoned write ends with %v", err)
	}
	awaitParts(0)
	resume()
	awaitNoTxns(t, all)
	for _, m := range batch.GetMutations() {
		if got := all[0].read(contract.Linearizable, m.DocumentID()); got != "before" {
			t.Errorf("%s is %q", m.DocumentID(), got)
		}
	}
}
