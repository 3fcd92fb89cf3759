package admin

import (
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/doctor"
	"github.com/snipdb/snipdb/cmd/internal/ctl/survey"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

// shardedStatus is what n1, of the default shard, says about a cluster of two.
func shardedStatus() *wire.Status {
	s := ctltest.SampleStatus()
	far := []wire.NodeStatus{
		{
			ID: "n4", HTTPAddr: "http://127.0.0.1:4", RaftAddr: "127.0.0.1:5", Version: "v1",
			Role: "leader", Term: 9, Voter: true, Reachable: true,
		},
		{ID: "n5", HTTPAddr: "http://127.0.0.1:6", Role: "unknown", Voter: true, Errors: []string{"connection refused"}},
	}
	s.Shard = "default"
	s.Shards = []wire.ShardStatus{
		{
			Name: "default", Leader: "n1", Term: 4, State: wire.ShardActive, Slots: 192, Leaving: 64, Moved: 100, ToMove: 300,
			Documents: 1000, Bytes: 3 << 30, Nodes: s.Nodes,
		},
		{
			Name: "b", Leader: "n4", Term: 9, State: wire.ShardActive, Slots: 64, Arriving: 64,
			Documents: 400, Bytes: 1 << 30, Nodes: far,
		},
	}
	return s
}

func TestShards_Timed(t *testing.T) {
	testenv.Timed(t)
	status := shardedStatus()
	url := ctltest.FakeNode(t, "n1", func(_ http.ResponseWriter, r *http.Request) any {
		switch r.URL.Path {
		case "/readyz":
			return wire.Ready{Status: "ok", Node: "n1"}
		case "/v1/collections":
			return wire.CollectionList{}
		}
		return status
	})
	var out strings.Builder
	for _, command := range []string{"shards", "status", "members list"} {
		got := snipctl(t, url, "", strings.Fields(command)...)
		if got.Code != cli.ExitOK {
			t.Errorf("%s: %+v", command, got)
		}
		out.WriteString("$ snipctl " + command + "\n" + got.Out + "\n")
	}
	golden(t, "shards.txt", out.String())
	if got := snipctl(t, url, "", "wait", "--nodes", "3", "--timeout", "20s"); got.Code != cli.ExitOK {
		t.Errorf("wait: %+v", got)
	}

	status.Shards[1].Leader, status.Shards[1].Error = "", "it has no leader"
	for _, command := range []string{"shards", "status", "wait --timeout 300ms", "check consistency"} {
		got := snipctl(t, url, "", strings.Fields(command)...)
		if got.Code != cli.ExitUnavailable || !strings.Contains(got.ErrOut, "shard b can't serve: it has no leader") {
			t.Errorf("%s without a leader in one shard: %+v", command, got)
		}
	}

	status = ctltest.SampleStatus()
	if got := snipctl(t, url, "", "shards"); got.Code != cli.ExitFailed ||
		!strings.Contains(got.ErrOut, "has no shards") {
		t.Errorf("without shards: %+v", got)
	}
}

// Only a node of the same shard can change the membership of a node.
func TestAMemberOfAnotherShardIsRemovedThere(t *testing.T) {
	var removed []string
	status := shardedStatus()
	node := func(id string, refuses bool) string {
		return ctltest.FakeNode(t, id, func(w http.ResponseWriter, r *http.Request) any {
			switch {
			case r.Method != http.MethodDelete:
				return status
			case refuses:
				w.Header().Set("Content-Type", wire.TypeProblem)
				w.WriteHeader(http.StatusConflict)
				return ctltest.Problem(wire.CodeMembership)
			}
			removed = append(removed, id+" "+r.URL.Path)
			return nil
		})
	}
	status.Shards[1].Nodes[0].HTTPAddr = node("n4", false)
	got := snipctl(t, node("n1", true), "", "members", "remove", "n5")
	if got.Code != cli.ExitOK || len(removed) != 1 || removed[0] != "n4 /v1/cluster/members/n5" {
		t.Errorf("%+v, removed %v", got, removed)
	}
}

// A node that can't reach the default shard still has a leader and is ready, but accepts revoked tokens.
func TestAStaleCatalogIsReported_Timed(t *testing.T) {
	testenv.Timed(t)
	status := shardedStatus()
	status.Shards[1].Nodes[0].StaleCatalog = true
	url := ctltest.FakeNode(t, "n1", func(_ http.ResponseWriter, r *http.Request) any {
		if r.URL.Path == "/readyz" {
			return wire.Ready{Status: "ok", Node: "n1"}
		}
		return status
	})
	for _, command := range []string{"status", "wait --timeout 300ms"} {
		got := snipctl(t, url, "", strings.Fields(command)...)
		if got.Code != cli.ExitUnavailable || !strings.Contains(got.ErrOut, "the catalog is stale on n4") {
			t.Errorf("%s: %+v", command, got)
		}
	}
	checks := doctor.Nodes(survey.ShardStatuses(status)[1])
	if !slices.ContainsFunc(checks, func(c doctor.Check) bool { return c.Name == "catalog" && c.Verdict == doctor.Fail }) {
		t.Errorf("doctor finds %+v", checks)
	}
}

// The node of a removed shard must not be taken for the cluster's leader, though its term is higher.
func TestANodeOfARemovedShardIsShownApart(t *testing.T) {
	home, removed := shardedStatus(), shardedStatus()
	home.Shards = home.Shards[:1]
	removed.Shard, removed.Leader, removed.Term = "b", "n4", 9
	removed.Nodes, removed.Shards = removed.Shards[1].Nodes, home.Shards
	got, err := survey.Merge([]survey.View{{Status: home, Node: "n1"}, {Status: removed, Node: "n4"}})
	if err != nil || got.Leader != "n1" || len(got.Nodes) != len(home.Nodes)+1 || survey.ShardOf(got, "n4") != "" {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestStatusShowsTheLowestFormatLevelOfAllShards(t *testing.T) {
	status := shardedStatus()
	status.FormatLevel = 10
	older := func(http.ResponseWriter, *http.Request) any { return wire.Status{FormatLevel: 9} }
	status.Shards[1].Nodes[0].HTTPAddr = ctltest.FakeNode(t, "n4", older)
	url := ctltest.FakeNode(t, "n1", func(http.ResponseWriter, *http.Request) any { return status })
	if got := snipctl(t, url, "", "status"); !strings.Contains(got.Out, "format level 9") {
		t.Errorf("%+v", got)
	}
}

func TestABackupAsksNoNodeThatIsDown(t *testing.T) {
	status := shardedStatus()
	down := ctltest.FakeNode(t, "n2", func(http.ResponseWriter, *http.Request) any {
		t.Error("a node that is down would be retried until the timeout")
		return wire.Status{}
	})
	status.Shards[0].Nodes = []wire.NodeStatus{{HTTPAddr: down}}
	status.BackupNode = "n1"
	url := ctltest.FakeNode(t, "n1", func(http.ResponseWriter, *http.Request) any { return status })
	if got := snipctl(t, url, "", "backup", "verify"); !strings.Contains(got.ErrOut, "no node of shard default") {
		t.Errorf("%+v", got)
	}
}

// A move that waits for the operator would otherwise look as if it were about to end.
func TestShardsSaysWhatHoldsUpAMove(t *testing.T) {
	const obstacle = `document "d" of collection "c" is too large to move`
	for leaving, want := range map[int]bool{0: false, 128: true} {
		nodes := []wire.NodeStatus{{ID: "n1"}, {ID: "n2", Errors: []string{obstacle}}}
		var out strings.Builder
		if err := shardsTable([]wire.ShardStatus{{Leader: "n2", Leaving: leaving,
			Nodes: nodes}}).Render(&out); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(out.String(), obstacle) != want {
			t.Errorf("with %d leaving slots, the table is:\n%s", leaving, out.String())
		}
	}
}
