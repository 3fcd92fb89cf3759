package e2e

import (
	"fmt"
	"slices"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// StartShardedCluster starts a cluster of shards with some nodes each: default, b, and so on.
func StartShardedCluster(t *testing.T, nodes int, names ...string) (*proctest.Cluster, map[string][]*proctest.Node) {
	t.Helper()
	c := proctest.Start(t, proctest.Options{
		Nodes: nodes, Args: []string{"--tick-interval", "400ms"}, Tags: []string{"failpoints"},
	})
	shards := map[string][]*proctest.Node{"default": slices.Clone(c.Nodes)}
	for _, name := range names {
		shards[name] = c.AddShard(name, nodes)
	}
	return c, shards
}

// StartNodeOf starts a shard of one node. dir is an existing data directory, or "" for a new one.
func StartNodeOf(t *testing.T, id, shard, dir string, args ...string) *proctest.Node {
	t.Helper()
	options := proctest.Options{Nodes: 1, NoWait: true, NodeArgs: func(n *proctest.Node) []string {
		n.ID = id
		if dir != "" {
			n.Dir = dir
		}
		return append([]string{"--shard", shard, "--tick-interval", "300ms"}, args...)
	}}
	return proctest.Start(t, options).Nodes[0]
}

// WaitSlots waits until both shards have slots and no slot is moving.
func WaitSlots(t *testing.T, nodes []*proctest.Node) {
	t.Helper()
	WaitSlotsOfShards(t, nodes, 2)
}

// WaitSlotsOfShards waits until the nodes know a number of shards, each shard has slots, and no slot is moving.
func WaitSlotsOfShards(t *testing.T, nodes []*proctest.Node, shards int) {
	t.Helper()
	for _, n := range nodes {
		proctest.Eventually(t, n.ID+" says that all shards have slots", func() error {
			status, err := n.Status()
			if err != nil {
				return err
			}
			for _, s := range status.Shards {
				if s.Slots == 0 || s.Leaving+s.Arriving != 0 || s.Error != "" {
					return fmt.Errorf("%+v", status.Shards)
				}
			}
			if len(status.Shards) != shards {
				return ErrNotYet
			}
			return nil
		})
	}
}

func ShardsOf(t *testing.T, n *proctest.Node) []wire.ShardStatus {
	t.Helper()
	status, err := n.Status()
	if err != nil {
		t.Fatal(err)
	}
	return status.Shards
}

// WaitShard waits until a shard has the given state and none of its slots is moving.
func WaitShard(t *testing.T, n *proctest.Node, name, state string) {
	t.Helper()
	proctest.Eventually(t, "shard "+name+" is "+state, func() error {
		status, err := n.Status()
		if err != nil {
			return err
		}
		for _, s := range status.Shards {
			if s.Name == name && s.State == state && s.Leaving+s.Arriving == 0 {
				return nil
			}
		}
		return fmt.Errorf("%+v", status.Shards)
	})
}
