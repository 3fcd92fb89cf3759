package cluster

import (
	"encoding/json"
	"os"
	"reflect"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestBackupNode(t *testing.T) {
	leader := wire.NodeStatus{ID: "n1", Role: "leader", Reachable: true}
	follower := wire.NodeStatus{ID: "n2", Role: "follower", Reachable: true}
	other := wire.NodeStatus{ID: "n3", Role: "follower", Reachable: true}
	learner := wire.NodeStatus{ID: "n4", Role: "learner", Reachable: true}
	restoring := wire.NodeStatus{ID: "n0", Role: "learner", Reachable: true, Restoring: true}
	dead := wire.NodeStatus{ID: "n0", Role: "follower"}
	for _, c := range []struct {
		want  string
		nodes []wire.NodeStatus
	}{
		{"n4", []wire.NodeStatus{leader, follower, other, learner}},
		{"n2", []wire.NodeStatus{other, leader, follower, restoring, dead}},
		{"n1", []wire.NodeStatus{leader, dead}},
		{"", []wire.NodeStatus{dead}},
	} {
		if got := backupNode(c.nodes, make([]backupStatus, len(c.nodes))); got != c.want {
			t.Errorf("got %q, want %q of %+v", got, c.want, c.nodes)
		}
	}
}

// testdata/status-previous.json is how the previous release sends this status.
func TestStatusIsCompatibleWithThePreviousRelease(t *testing.T) {
	want := wire.NodeStatus{
		ID: "n1", RaftAddr: "r", HTTPAddr: "h", Role: "leader", Voter: true, Reachable: true, AppliedIndex: 1<<60 + 1,
		SnapshotAge: 1.5, Started: wire.Time{Time: time.Unix(1, 0).UTC()}, Refusing: []string{"disk_low"},
		State: wire.StateStatus{Hash: wire.HashPoint{Index: 5, Term: 1, Hash: "ff"},
			Point: &wire.HashPoint{Index: 4, Term: 1, Hash: "fe"}, ComparedIndex: 3, Verdict: wire.StateAgreed},
		Storage: wire.StorageStatus{Stall: "none", BlobBytes: 7,
			Options: map[string]wire.OptionValue{"o": {Value: "v", Source: "s"}}},
		Install: &wire.Install{ReceivedBytes: 8, Bytes: 9},
		Errors:  []string{"e"},
	}
	previous, err := os.ReadFile("testdata/status-previous.json")
	must(t, err)
	current, err := json.Marshal(want)
	must(t, err)
	for _, text := range [][]byte{previous, current} {
		var got wire.NodeStatus
		if err := json.Unmarshal(text, &got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s is read as\n%+v, %v, want\n%+v", text, got, err, want)
		}
	}
}
