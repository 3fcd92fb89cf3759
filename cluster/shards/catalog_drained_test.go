package shards

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

func TestANewShardHasANewName(t *testing.T) {
	c := catalogOf(t, "b")
	findShard(c, "b").State = command.ShardState_DRAINED
	if next, err := registerShard(c, nil, findShard(c, "b")); next != nil || err != nil {
		t.Errorf("the drained shard itself: %v, %v", next, err)
	}
	_, err := registerShard(c, nil, &command.Shard{Name: "b", ClusterId: "another"})
	var refused *contract.MembershipError
	if !errors.As(err, &refused) || !strings.Contains(refused.Detail, "choose another --shard") {
		t.Errorf("another shard with its name: %v", err)
	}
	s := testCatalog(Options{Name: "b", MayBootstrap: true})
	s.stored.Store(c)
	if err := s.checkMayJoin(); !errors.As(err, &refused) {
		t.Errorf("a node that would bootstrap it: %v", err)
	}
}

// A node id that is reused is removed from the drained shard. Otherwise the new node would appear twice in the status,
// and receive rate limit usage twice.
func TestADrainedShardGivesUpItsNodeIDs(t *testing.T) {
	c := catalogOf(t, "b")
	old := findShard(c, "b")
	old.State, old.Nodes = command.ShardState_DRAINED, []*command.Member{{NodeId: "n4"}, {NodeId: "n5"}}
	c, err := registerShard(c, nil, &command.Shard{Name: "c", Nodes: []*command.Member{{NodeId: "n4"}}})
	must(t, err)
	if left := findShard(c, "b").GetNodes(); len(left) != 1 || left[0].GetNodeId() != "n5" {
		t.Errorf("the drained shard has %v", left)
	}
	if next, err := registerShard(c, nil, old); next != nil || err != nil {
		t.Errorf("if its leader still runs: %v, %v", next, err)
	}
}

// Two shards that start at the same time don't see each other in the catalog, so the default shard must check their
// node ids (R6).
func TestANewShardHasNewNodeIDs(t *testing.T) {
	c := catalogOf(t, "b")
	findShard(c, "b").Nodes = []*command.Member{{NodeId: "n4"}}
	_, err := registerShard(c, nil, &command.Shard{Name: "c", Nodes: []*command.Member{{NodeId: "n7"}, {NodeId: "n4"}}})
	if !strings.Contains(fmt.Sprint(asRejection(err)), "shard b has a node n4 already") {
		t.Error(err)
	}
}
