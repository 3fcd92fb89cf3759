package shards

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// A client leaves while its write in two shards is decided. Its node still ends the write, so that no document stays
// locked until the shards ask each other.
func TestTxnIsCompletedAfterTheClientCancels(t *testing.T) {
	var all []*node
	for _, name := range []string{Default, "b"} {
		all = append(all, startNodeWith(t, name, func(n *node) {
			n.orphanAfter = time.Hour // no shard asks
			n.bootstrap()
		}, all...))
	}
	awaitBalanced(t, all)
	ids := []string{all[0].idIn("b"), all[0].idIn(Default)} // b decides
	for _, id := range ids {
		all[0].propose(put(id, "before", ""))
	}
	batch := &command.Batch{Mutations: []*command.Mutation{put(ids[0], "after", ""), put(ids[1], "after", "")}}
	all[1].logMu.Lock() // b is slow
	ctx, leave := context.WithTimeout(t.Context(), time.Minute)
	defer leave()
	done := make(chan error, 1)
	go func() {
		_, err := all[0].shards.ProposeFor(ctx, contract.Write{}, &command.Command{Op: &command.Command_Batch{Batch: batch}})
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
		t.Error("the write has an answer")
	}
	all[1].logMu.Unlock()
	awaitNoTxns(t, all)
	if a, b := all[0].read(contract.Linearizable, ids[0]), all[0].read(contract.Linearizable, ids[1]); a != b {
		t.Errorf("half of the write is there: %q, %q", a, b)
	}
}
