package admin

import (
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/doctor"
	"github.com/snipdb/snipdb/cmd/internal/ctl/survey"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// threeNodes returns the status of a healthy cluster that n1 leads.
func threeNodes() *wire.Status {
	s := &wire.Status{ClusterID: "c", Leader: "n1", Term: 1}
	for _, id := range []string{"n1", "n2", "n3"} {
		n := healthy(id, "", 0)
		n.RaftAddr = id + ":7001"
		s.Nodes = append(s.Nodes, n)
	}
	return s
}

// These nodes give no report, like those of an older release.
func TestAFollowersClosedPortIsNamed(t *testing.T) {
	ofLeader := threeNodes()
	ofLeader.Nodes[2].Reachable = false
	ofLeader.Nodes[2].Errors = []string{"connection refused"}
	endpoints := statusNode(t, "n1", func() *wire.Status { return ofLeader }) + "," + statusNode(t, "n3", threeNodes)
	const want = "n3:7001 can't be reached from n1"
	got, all := finding(t, endpoints, "raft port", "n3", doctor.Fail)
	if !strings.Contains(got.Found, want) || !strings.Contains(all.Out, "2 of 3 voters") {
		t.Errorf("doctor: %s", all.Out)
	}
	views := []survey.View{{Node: "n1", Status: ofLeader}, {Node: "n3", Status: threeNodes()}}
	if err := closedPorts(views); !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("wait: %v", err)
	}
	if err := closedPorts(views[:1]); err != nil {
		t.Errorf("wait with a node that is down: %v", err)
	}
}

func TestASecondNodeWithAnIDDoesNotHideTheMember(t *testing.T) {
	second := statusNode(t, "n1", func() *wire.Status {
		return &wire.Status{Nodes: []wire.NodeStatus{{ID: "n1", RaftAddr: "new:7001", Reachable: true}}}
	})
	_, all := finding(t, second+","+statusNode(t, "n2", threeNodes), "node id", "n1", doctor.Fail)
	if !strings.Contains(all.Out, "3 of 3 voters") {
		t.Error(all.Out)
	}
}

func TestDoctorSaysThatItHasNotCheckedItsOwnMachine(t *testing.T) {
	got, _ := finding(t, statusNode(t, "n1", threeNodes), "memory", "here", doctor.Skip)
	if !strings.Contains(got.Found, "--local") {
		t.Errorf("got %+v", got)
	}
}
