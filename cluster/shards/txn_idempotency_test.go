package shards

import (
	"context"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// A migration copies idempotency keys from one participant to another while a transaction prepares its parts in both.
// The second participant must not replay the first one's result.
func TestPreparedPartsHaveDistinctIdempotencyKeys(t *testing.T) {
	t.Parallel()
	var all []*node
	for _, name := range []string{Default, "b", "c"} {
		all = append(all, startNodeWith(t, name, func(n *node) {
			n.orphanAfter = time.Minute // no shard resolves the transaction
			n.bootstrap()
		}, all...))
	}
	awaitBalanced(t, all)
	b, c := all[1], all[2]
	all[0].propose(&command.Mutation{
		Collection: "c", Op: &command.Mutation_PutCollection{PutCollection: &command.PutCollection{}},
	})
	batch := &command.Batch{}
	for _, name := range []string{Default, "b", "c"} {
		batch.Mutations = append(batch.Mutations, put(all[0].idIn(name), "in "+name, ""))
	}
	c.fault.Store(&networkFault{}) // c applies nothing, so its part is prepared late
	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		c := &command.Command{Op: &command.Command_Batch{Batch: batch}}
		_, err := all[0].shards.ProposeFor(ctx, contract.Write{}, c)
		done <- err
	}()
	eventually(t, "b has its part", func() error {
		if len(b.state.PreparedParts()) == 0 {
			return context.DeadlineExceeded
		}
		return nil
	})
	_, err := c.apply(&command.Command{Op: &command.Command_MoveKeys{MoveKeys: b.keys()}})
	must(t, err)
	c.fault.Store(nil)
	must(t, <-done)
	for _, name := range []string{Default, "b", "c"} {
		if got := c.read(contract.Linearizable, all[0].idIn(name)); got != "in "+name {
			t.Errorf("the document in shard %s: %q", name, got)
		}
	}
}

// keys returns the command that copies all idempotency keys of the node's shard to another shard.
func (n *node) keys() *command.MoveKeys {
	n.tb.Helper()
	v, err := n.state.View(n.tb.Context(), 0)
	must(n.tb, err)
	defer v.Close()
	in := &command.MoveKeys{}
	err = v.EachIdempotency(n.tb.Context(), nil, func(_ []byte, hash [32]byte, ms int64, _ uint64) bool {
		in.Keys = append(in.Keys, &command.MovedKey{Hash: hash[:], ExpiresMs: ms})
		return true
	})
	must(n.tb, err)
	for _, k := range in.GetKeys() {
		k.Row, err = v.Idempotency([32]byte(k.GetHash()))
		must(n.tb, err)
	}
	return in
}
