package shards

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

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
	done := make(chan error, 1)
	go func() {
		_, err := all[0].shards.ProposeFor(ctx, contract.Write{},
			&command.Command{Op: &command.Command_Batch{Batch: batch}})
		done <- err
	}()
	eventually(t, "the other part is there", func() error {
		if len(all[0].state.PreparedParts()) == 0 {
			return errors.New("it isn't")
		}
		return nil
	})
	leave()
	if err := <-done; err == nil {
		t.Error("the cancelled write has a result")
	}
	all[1].logMu.Unlock()
	awaitNoTxns(t, all)
	if a, b := all[0].read(contract.Linearizable, ids[0]), all[0].read(contract.Linearizable, ids[1]); a != b {
		t.Errorf("half of the write is there: %q, %q", a, b)
	}
}
