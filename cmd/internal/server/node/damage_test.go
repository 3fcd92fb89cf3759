package node

import (
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestADamagedNodeLeavesOnlyAQuorumBehind(t *testing.T) {
	self := wire.NodeStatus{ID: "self", Voter: true, Reachable: true}
	up := wire.NodeStatus{Voter: true, Reachable: true}
	down := wire.NodeStatus{Voter: true}
	learner := wire.NodeStatus{Reachable: true}
	damaged := wire.NodeStatus{Voter: true, Reachable: true, Storage: wire.StorageStatus{BackgroundErrors: 1}}
	for _, test := range []struct {
		name  string
		nodes []wire.NodeStatus
		want  bool
	}{
		{"it is alone", []wire.NodeStatus{self}, false},
		{"there are two voters", []wire.NodeStatus{self, up, learner}, false},
		{"two others are up", []wire.NodeStatus{self, up, up}, true},
		{"one of two others is down", []wire.NodeStatus{self, up, down}, false},
		{"one of two others may exit too", []wire.NodeStatus{self, up, damaged}, false},
		{"three of four others are sound", []wire.NodeStatus{self, up, up, up, damaged}, true},
		{"it has no vote", []wire.NodeStatus{{ID: "self", Reachable: true}, up}, true},
	} {
		if got := hasQuorumWithout(test.nodes, "self"); got != test.want {
			t.Errorf("%s: got %v", test.name, got)
		}
	}
}
