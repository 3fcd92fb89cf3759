package shards

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/fsm/command"
)

func TestReadsPreferAQuickNode(t *testing.T) {
	const near, far = time.Millisecond, 80 * time.Millisecond
	for name, test := range map[string]struct {
		first, second, work time.Duration
		readsAtFirst        int
	}{
		"both are near":           {near, near, 0, 100},
		"the searches are long":   {near, near, 3 * time.Second, 100},
		"the first is far":        {far, near, 0, 2},
		"both are far":            {far, far, 0, 98},
		"far, with long searches": {far, near, 3 * time.Second, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			all := []*command.Member{{NodeId: "eu1"}, {NodeId: "n1"}}
			distance := map[*command.Member]time.Duration{all[0]: test.first, all[1]: test.second}
			reads := map[*command.Member]int{}
			var l latencies
			for range 100 {
				nodes := slices.Clone(all)
				l.sort(nodes, false)
				for _, n := range l.inDoubt(nodes, nodes[0]) {
					l.probed(n, distance[n], true)
				}
				begun := time.Now()
				time.Sleep(distance[nodes[0]] + test.work) // on the clock of the test
				l.readEnded(nodes[0], nodes, begun, true)
				reads[nodes[0]]++
			}
			if reads[all[0]] != test.readsAtFirst {
				t.Errorf("%s: the first node got %d reads, want %d", name, reads[all[0]], test.readsAtFirst)
			}
			l.sort(all, true)
			if all[0].GetNodeId() != "eu1" {
				t.Errorf("%s: a write doesn't start at the leader", name)
			}
		})
	}
}

// The node responds to pings, but opens no view, like a follower that is cut off from its leader.
func TestAReadLeavesANodeThatIsBehind(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	catalog := all[0].shards.catalog.current()
	// A test shard has one node, so the node of the default shard stands in for a second one.
	behind := findShard(catalog, "b").GetNodes()[0]
	healthy := findShard(catalog, Default).GetNodes()[0]
	lagging, catchUp := context.WithCancel(t.Context())
	defer catchUp()
	all[1].readFault.Store(new(readFault(func(string) error {
		<-lagging.Done()
		return nil
	})))
	remote := all[0].shards.client.remote("b")
	read := func() *command.Member {
		nodes := []*command.Member{behind, healthy}
		remote.latencies.sort(nodes, false)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		defer cancel()
		send := remote.measuredCall(nodes, linearizable)
		_, node, err := remote.callInOrder(ctx, nodes, send, routeRead, []byte("{}"), true)
		must(t, err)
		return node
	}
	if node := read(); node != healthy {
		t.Fatalf("%v has served the read", node)
	}
	catchUp()
	eventually(t, "the node is used again", func() error {
		if read() != behind {
			return errors.New("it is avoided")
		}
		return nil
	})
}

func TestAForgottenConnectionIsReplaced(t *testing.T) {
	t.Parallel()
	all, relay := startTwoWithDocuments(t)
	impatient := &localNode{o: Options{maxSilence: pingAfter}, conns: all[0].shards.conns}
	remote := &remoteShard{client: &shardClient{localNode: impatient}}
	node := findShard(all[0].shards.catalog.current(), "b").GetNodes()[0]
	ping := func() error {
		_, err := remote.callNode(t.Context(), node, routeName, []byte("{}"))
		return err
	}
	relay.forgetConnections()
	if ping() == nil {
		t.Fatal("the forgotten connection still works")
	}
	eventually(t, "a new connection", ping)
}
