package shards

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// Documents migrate to a node's shard after a request has opened its view of that shard. A multi-get still finds them.
func TestDocumentsAreGatheredAfterAMove(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	n := all[0]
	var ids []string
	for i := range 5 {
		ids = append(ids, n.idLike(fmt.Sprint("d", i, "-"), "b"))
		n.propose(put(ids[i], "text", ""))
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	want := contract.Consistency{Level: contract.Linearizable}
	own, err := n.ReadView(ctx, want)
	must(t, err)
	v := n.shards.reads.clusterView(ctx, want, own)
	defer v.Close()
	must(t, n.shards.Drain(ctx, "b"))
	eventually(t, "b is empty", func() error {
		if c := n.shards.catalog.current(); findShard(c, "b").GetState() != command.ShardState_DRAINED {
			return fmt.Errorf("%v", c)
		}
		return nil
	})
	coll, err := v.Collection("c")
	must(t, err)
	ctx, cancel = context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	must(t, v.Gather(ctx, ids))
	for _, id := range ids {
		if d, err := v.Document(coll.ID, id); d == nil || err != nil {
			t.Errorf("%s: %v, %v", id, d, err)
		}
	}
}
