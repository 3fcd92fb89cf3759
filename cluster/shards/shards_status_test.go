package shards

import (
	"context"
	"fmt"
	"testing"

	"github.com/snipdb/snipdb/cluster/status"
	"github.com/snipdb/snipdb/fsm/command"
)

// Any node reports the status of all shards, including those that don't respond.
func TestStatusOfAllShards(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	documents := map[string]uint64{}
	for i := range 10 {
		id := fmt.Sprint("d", i)
		all[0].propose(put(id, "x", ""))
		documents[shardOf(all[0].shards.catalog.current(), command.Slot("c", id))]++
	}
	check := func(n *node, want ...status.ShardStatus) {
		t.Helper()
		got, err := n.shards.shardStatuses(t.Context())
		must(t, err)
		if len(got) != len(want) {
			t.Fatalf("%s knows %+v", n.id, got)
		}
		for i, w := range want {
			g := got[i]
			if g.Name != w.Name || g.Leader != w.Leader || g.Error != w.Error || g.Slots != slotCount/2 ||
				g.Documents != w.Documents || g.State != status.ShardActive || len(g.Nodes) != 1 {
				t.Errorf("%s says %+v, want %+v", n.id, g, w)
			}
			if g.Nodes[0].Errors == nil || g.Nodes[0].Reachable != (w.Error == "") || !g.Nodes[0].Voter {
				t.Errorf("%s says of the node of %s: %+v", n.id, g.Name, g.Nodes[0])
			}
		}
	}
	first := status.ShardStatus{Name: Default, Leader: "n-default", Documents: documents[Default]}
	for _, n := range all {
		check(n, first, status.ShardStatus{Name: "b", Leader: "n-b", Documents: documents["b"]})
	}
	must(t, all[1].shards.Close(context.Background()))
	check(all[0], first, status.ShardStatus{Name: "b", Error: "none of its nodes answers"})
}
