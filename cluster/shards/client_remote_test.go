package shards

import (
	"context"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/snipdb/snipdb/fsm/command"
)

// Reads from the nodes of one shard are spread over the nodes of another. Writes go to the leader first, and a failing
// node comes last.
func TestCandidateOrder(t *testing.T) {
	catalog := &command.Catalog{}
	for _, name := range []string{"a", "b"} {
		shard := &command.Shard{Name: name}
		for i := range 3 {
			shard.Nodes = append(shard.Nodes, &command.Member{NodeId: fmt.Sprint(name, i)})
		}
		catalog.Shards = append(catalog.Shards, shard)
	}
	order := func(f *remoteShard, route string) (ids []string) {
		for _, n := range f.candidates(route) {
			ids = append(ids, n.GetNodeId())
		}
		return ids
	}
	for i, want := range [][]string{{"a0", "a1", "a2"}, {"a1", "a2", "a0"}, {"a2", "a0", "a1"}} {
		s := testCatalog(Options{Name: "b", NodeID: fmt.Sprint("b", i)})
		s.stored.Store(catalog)
		f := &remoteShard{client: &shardClient{localNode: s.localNode, catalog: s}, name: "a"}
		if got := order(f, routeSearch); !slices.Equal(got, want) {
			t.Errorf("%s tries %v, want %v", s.o.NodeID, got, want)
		}
		f.leader.Store(new("a1"))
		if got := order(f, routePropose); got[0] != "a1" {
			t.Errorf("%s writes to %v", s.o.NodeID, got)
		}
		f.latencies.nodes["a1"] = &nodeLatency{latency: failingLatency, nextProbe: time.Now().Add(time.Hour)}
		for _, route := range []string{routeSearch, routePropose} {
			if got := order(f, route); got[2] != "a1" {
				t.Errorf("%s sends %s to %v, though a1 is failing", s.o.NodeID, route, got)
			}
		}
		f.noteLeader(catalog.Shards[0].Nodes[0], "")
		f.latencies.nodes["a0"].nextProbe = time.Now().Add(time.Hour)
		if got := order(f, routePropose); got[0] != "a2" {
			t.Errorf("%s writes to %v, though a0 knows no leader", s.o.NodeID, got)
		}
	}
}

// Creating a document with a client's id costs at most two log entries, for the id index entry and the document.
// Replacing the document costs one.
func TestLogEntriesPerWrite(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	all[0].propose(put("first", "x", "")) // makes the collection
	entries := func() (sum uint64) {
		for _, n := range all {
			n.logMu.Lock()
			sum += n.index
			n.logMu.Unlock()
		}
		return sum
	}
	more := 0
	for i := range 40 {
		for _, most := range []uint64{2, 1} {
			before := entries()
			all[i%2].propose(put(fmt.Sprint("d", i), "x", fmt.Sprint("a", i)))
			if entries()-before > most {
				more++
			}
		}
	}
	if more > 4 { // allow for the shards' background commands
		t.Errorf("%d of 80 writes had more entries", more)
	}
}

// The harness gives a silent node a minute, which is longer than this test waits.
func TestAWriteLeavesASilentLeaderThatWasReplaced(t *testing.T) {
	all := startNodes(t, Default, "b")
	frozen, err := net.Listen("tcp", ownLoopbackAddress()) // it never answers a handshake
	must(t, err)
	defer frozen.Close()
	old := &command.Member{NodeId: "old", RaftAddr: frozen.Addr().String()}
	r := &remoteShard{client: all[0].shards.client, name: "b"}
	r.leader.Store(&old.NodeId)
	if _, err := r.callNode(t.Context(), old, routePropose, nil); err == nil {
		t.Error("the frozen node has answered")
	}
	if leader := *r.leader.Load(); leader != all[1].id {
		t.Errorf("the next write goes to %q", leader)
	}
}

// If the nodes were asked one after the other, the silent ones would take longer than the test waits.
func TestSilentNodesDoNotDelayTheSearchForASuccessor(t *testing.T) {
	const silentNodes = 60
	all := startNodes(t, Default, "b")
	frozen, err := net.Listen("tcp", ownLoopbackAddress())
	must(t, err)
	defer frozen.Close()
	var nodes []*command.Member
	for i := range silentNodes {
		nodes = append(nodes, &command.Member{NodeId: fmt.Sprint("silent", i), RaftAddr: frozen.Addr().String()})
	}
	client := all[0].shards.client
	nodes = append(nodes, findShard(client.catalog.current(), "b").GetNodes()...)
	catalog := testCatalog(Options{Name: "a"})
	catalog.stored.Store(&command.Catalog{Shards: []*command.Shard{{Name: "b", Nodes: nodes}}})
	r := &remoteShard{client: &shardClient{localNode: client.localNode, catalog: catalog}, name: "b"}
	ctx, cancel := context.WithTimeout(t.Context(), silentNodes/2*pingAfter)
	defer cancel()
	if !r.awaitSuccessor(ctx, nodes[0]) {
		t.Error("the successor was not found")
	}
}
