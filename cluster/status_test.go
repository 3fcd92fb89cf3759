package cluster

import (
	"encoding/json"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/jsontype"
	"github.com/snipdb/snipdb/cluster/status"
)

func TestBackupNode(t *testing.T) {
	leader := status.NodeStatus{ID: "n1", Role: "leader", Reachable: true}
	follower := status.NodeStatus{ID: "n2", Role: "follower", Reachable: true}
	other := status.NodeStatus{ID: "n3", Role: "follower", Reachable: true}
	learner := status.NodeStatus{ID: "n4", Role: "learner", Reachable: true}
	restoring := status.NodeStatus{ID: "n0", Role: "learner", Reachable: true, Restoring: true}
	dead := status.NodeStatus{ID: "n0", Role: "follower"}
	for _, c := range []struct {
		want  string
		nodes []status.NodeStatus
	}{
		{"n4", []status.NodeStatus{leader, follower, other, learner}},
		{"n2", []status.NodeStatus{other, leader, follower, restoring, dead}},
		{"n1", []status.NodeStatus{leader, dead}},
		{"", []status.NodeStatus{dead}},
	} {
		if got := backupNode(c.nodes, make([]backupStatus, len(c.nodes))); got != c.want {
			t.Errorf("got %q, want %q of %+v", got, c.want, c.nodes)
		}
	}
}

// testdata/status-previous.json is how the previous release sends this status.
func TestStatusIsCompatibleWithThePreviousRelease(t *testing.T) {
	want := status.NodeStatus{
		ID: "n1", RaftAddr: "r", HTTPAddr: "h", Role: "leader", Voter: true, Reachable: true, AppliedIndex: 1<<60 + 1,
		SnapshotAge: 1.5, Started: jsontype.Time{Time: time.Unix(1, 0).UTC()}, Refusing: []string{"disk_low"},
		State: status.StateStatus{Hash: status.HashPoint{Index: 5, Term: 1, Hash: "ff"},
			Point: &status.HashPoint{Index: 4, Term: 1, Hash: "fe"}, ComparedIndex: 3, Verdict: status.StateAgreed},
		Storage: status.StorageStatus{Stall: "none", BlobBytes: 7,
			Options: map[string]status.OptionValue{"o": {Value: "v", Source: "s"}}},
		Install: &status.Install{ReceivedBytes: 8, Bytes: 9},
		Errors:  []string{"e"},
	}
	previous, err := os.ReadFile("testdata/status-previous.json")
	must(t, err)
	current, err := json.Marshal(want)
	must(t, err)
	for _, text := range [][]byte{previous, current} {
		var got status.NodeStatus
		if err := json.Unmarshal(text, &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s is read as\n%+v, %v, want\n%+v", text, got, err, want)
		}
	}
}
