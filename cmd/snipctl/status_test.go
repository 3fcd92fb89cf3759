package main

import (
	"bytes"
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/doctor"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// sampleStatus has addresses that nothing listens on: doctor connects to every node.
func sampleStatus() *wire.Status {
	return &wire.Status{ClusterID: "c1", Leader: "n1", Term: 4, Nodes: []wire.NodeStatus{
		{
			ID:            "n1",
			HTTPAddr:      "http://127.0.0.1:1",
			Role:          "leader",
			Voter:         true,
			Reachable:     true,
			Term:          4,
			AppliedIndex:  1200,
			CommitIndex:   1200,
			LogBytes:      5 << 20,
			DBBytes:       3 << 30,
			SnapshotIndex: 1000,
			SnapshotAge:   4000,
			Version:       "v1",
			DiskFreeBytes: 40 << 30,
			State:         wire.StateStatus{Verdict: wire.StateAgreed},
			Storage: wire.StorageStatus{
				Stall: "none",
				Options: map[string]wire.OptionValue{
					"a": {Value: "1", Source: "profile default"}, "b": {Value: "2", Source: "flag"},
				},
			},
		},
		{
			ID:            "n2",
			HTTPAddr:      "http://127.0.0.1:2",
			Role:          "follower",
			Voter:         true,
			Reachable:     true,
			Restoring:     true,
			Term:          4,
			AppliedIndex:  900,
			CommitIndex:   1100,
			Lag:           300,
			LogBytes:      100,
			Version:       "v1",
			DiskFreeBytes: 1 << 20,
			Errors:        []string{"disk is low", "two\nlines\x1b[2J"},
			State:         wire.StateStatus{Verdict: wire.StateDiverged},
			Storage: wire.StorageStatus{
				Stall: "slowdown",
				Options: map[string]wire.OptionValue{
					"a": {Value: "1", Source: "profile default"}, "b": {Value: "3", Source: "profile small"},
				},
			},
		},
		{ID: "n3", HTTPAddr: "http://127.0.0.1:3", Role: "unknown", Voter: true, Errors: []string{"connection refused"}},
	}}
}

func TestStatusTable(t *testing.T) {
	var b bytes.Buffer
	if err := statusTable(sampleStatus()).render(&b); err != nil {
		t.Fatal(err)
	}
	b.WriteString("\n")
	if err := storageTable(sampleStatus()).render(&b); err != nil {
		t.Fatal(err)
	}
	golden(t, "status.txt", b.String())
}

func TestMergePrefersANodesOwnStatus(t *testing.T) {
	node := func(id string, applied uint64, up bool) wire.NodeStatus {
		return wire.NodeStatus{
			ID:           id,
			HTTPAddr:     "http://" + id,
			Reachable:    up,
			AppliedIndex: applied,
			CommitIndex:  applied,
			Term:         5,
		}
	}
	views := []view{
		{endpoint: "http://n1", node: "n1", status: &wire.Status{Leader: "n1", Term: 4, Nodes: []wire.NodeStatus{node("n1", 10, true), node("n2", 5, true), node("n3", 0, false)}}},
		{endpoint: "http://n2", node: "n2", status: &wire.Status{Leader: "n2", Term: 5, BackupNode: "n3", Nodes: []wire.NodeStatus{node("n1", 0, false), node("n2", 20, true), node("n3", 19, true)}}},
		{endpoint: "http://n4/", err: errors.New("refused")},
		{endpoint: "http://n3", err: errors.New("refused")},
	}
	got, err := merge(views)
	if err != nil {
		t.Fatal(err)
	}
	if got.Leader != "n2" || got.Term != 5 || got.BackupNode != "n3" || len(got.Nodes) != 4 {
		t.Fatalf("got %+v", got)
	}
	var text []string
	for _, n := range got.Nodes {
		text = append(text, n.ID)
		if n.ID == "n1" && (n.AppliedIndex != 10 || !n.Reachable || n.Lag != 10) {
			t.Errorf("n1's own status is not used: %+v", n)
		}
		if n.ID == "n3" && !n.Reachable {
			t.Errorf("n3 is reachable from n2: %+v", n)
		}
	}
	if strings.Join(text, " ") != "? n1 n2 n3" {
		t.Errorf("nodes %v", text)
	}
}

func TestOnlyTheLeaderKnowsWhoVotes(t *testing.T) {
	nodes := func(voter bool) *wire.Status {
		return &wire.Status{Leader: "n1", Term: 3, Nodes: []wire.NodeStatus{
			{ID: "n1", Reachable: true, Voter: true},
			{ID: "n2", Reachable: true, Voter: voter, AwaitsVote: !voter},
		}}
	}
	for _, views := range [][]view{
		{{node: "n1", status: nodes(false)}, {node: "n2", status: nodes(true)}},
		{{node: "n2", status: nodes(true)}, {node: "n1", status: nodes(false)}},
	} {
		got, err := merge(views)
		if err != nil || got.Nodes[1].Voter || !got.Nodes[1].AwaitsVote {
			t.Errorf("an empty node believes that it has a vote: %+v, %v", got, err)
		}
	}
}

// A node that accepts the connection but never answers delays the table by a second, no more.
func TestStatusWithAHangingNode(t *testing.T) {
	quit := make(chan struct{})
	hanging := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-quit }))
	t.Cleanup(hanging.Close)
	t.Cleanup(func() { close(quit) })
	status := sampleStatus()
	collections := wire.CollectionList{Items: []wire.Collection{
		{Name: "done", Embedder: "local", Embedding: &wire.Embedding{}},
		{Name: "notes", Embedder: "local", Embedding: &wire.Embedding{Pending: 17, Error: "the model is down"}},
	}}
	good := fakeNode(t, "n1", func(_ http.ResponseWriter, r *http.Request) any {
		if r.URL.Path == "/v1/collections" {
			return collections
		}
		return status
	})
	begin := time.Now()
	got := snipctl(t, hanging.URL+","+good, "", "status")
	if took := time.Since(begin); took > 20*time.Second {
		t.Errorf("took %s", took)
	}
	if got.code != exitOK || !strings.Contains(got.out, "leader n1, term 4") ||
		!strings.Contains(got.out, "no answer in time") {
		t.Errorf("got %+v", got)
	}
	if !strings.Contains(got.out, "the model is down") || strings.Contains(got.out, "done") {
		t.Errorf("the collections that wait for their embedder are not shown: %s", got.out)
	}
}

// Three endpoints: two nodes of one cluster, and a node that has the id of the third member but
// leads a cluster of its own.
func TestEndpointsOfDifferentClusters(t *testing.T) {
	t.Parallel()
	serve := func(node string, status *wire.Status) string {
		return fakeNode(t, node, func(_ http.ResponseWriter, r *http.Request) any {
			switch r.URL.Path {
			case "/readyz":
				return wire.Ready{Status: "ok", Node: node}
			case "/v1/cluster/consistency":
				return wire.Consistency{}
			}
			return status
		})
	}
	n1, n2 := serve("n1", sampleStatus()), serve("n2", sampleStatus())
	n3 := serve("n3", &wire.Status{ClusterID: "c2", Leader: "n3", Term: 9, Nodes: []wire.NodeStatus{
		{ID: "n3", Role: "leader", Voter: true, Reachable: true, Term: 9, AppliedIndex: 5000, CommitIndex: 5000},
	}})
	all, good := n3+","+n1+","+n2, n1+","+n2
	const says = "it belongs to cluster c2, not to c1"
	got := snipctl(t, all, "", "status")
	if got.code != exitFailed || !strings.Contains(got.out, "cluster c1, leader n1, term 4") ||
		!strings.Contains(got.out, says) ||
		!strings.Contains(got.errOut, "n3 at "+n3+" belongs to c2") {
		t.Errorf("status: %+v", got)
	}
	if got := snipctl(t, good, "", "status"); got.code != exitOK || strings.Contains(got.out, says) {
		t.Errorf("status of one cluster: %+v", got)
	}
	for _, args := range [][]string{
		{"wait", "--timeout", "2s"}, {"wait", "--nodes", "2", "--timeout", "2s"}, {"check", "consistency"},
	} {
		if got := snipctl(t, all, "", args...); got.code == exitOK ||
			!strings.Contains(got.errOut, "different clusters") {
			t.Errorf("%v: %+v", args, got)
		}
	}
	if c, got := finding(t, all, "one cluster", "cluster", doctor.Fail); got.code != exitFailed ||
		!strings.Contains(c.Found, "n3 at "+n3+" belongs to c2") || c.Advice == "" {
		t.Errorf("doctor: %+v, exit code %d", c, got.code)
	}
	if c, _ := finding(t, good, "one cluster", "cluster", doctor.OK); c.Found != "c1" {
		t.Errorf("doctor of one cluster: %+v", c)
	}
	if got := snipctl(t, good, "", "wait", "--timeout", "20s"); got.code != exitOK {
		t.Errorf("wait for one cluster: %+v", got)
	}

	// A recovered cluster takes precedence over the one that it replaced, even if that has more nodes.
	n4 := serve("n4", &wire.Status{
		ClusterID: "c3",
		Lineage:   []string{"c3", "c1"},
		Leader:    "n4",
		Term:      2,
		Nodes:     []wire.NodeStatus{{ID: "n4", Reachable: true}},
	})
	if got := snipctl(t, good+","+n4, "", "status"); got.code != exitFailed ||
		!strings.Contains(got.out, "cluster c3, leader n4, term 2") || !strings.Contains(got.errOut, "belongs to c1") {
		t.Errorf("status beside a recovered cluster: %+v", got)
	}
	replaced := sampleStatus()
	replaced.Lineage = []string{"c3", "c1"}
	if c, got := finding(t, serve("n1", replaced), "one cluster", "cluster", doctor.Fail); got.code != exitFailed ||
		!strings.Contains(c.Found, "cluster c1 was replaced by c3") {
		t.Errorf("doctor of a replaced cluster: %+v, exit code %d", c, got.code)
	}
}

// A node with a new disk is ready before it has its vote. If the next node were stopped then, there would be no
// majority.
//
//test:timed
func TestWaitForVotes(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for seconds")
	}
	status := sampleStatus()
	status.Nodes[1].Voter, status.Nodes[1].AwaitsVote = false, true
	asked := 0
	node := fakeNode(t, "n1", func(_ http.ResponseWriter, r *http.Request) any {
		if r.URL.Path == "/readyz" {
			return wire.Ready{Status: "ok", Node: "n1"}
		}
		if asked++; asked == 30 {
			status.Nodes[1].Voter, status.Nodes[1].AwaitsVote = true, false
		}
		return status
	})
	if got := snipctl(t, node, "", "wait", "--timeout", "300ms"); got.code != exitUnavailable ||
		!strings.Contains(got.errOut, "n2 has no vote yet") {
		t.Errorf("without the vote: %+v", got)
	}
	if got := snipctl(t, node, "", "wait", "--timeout", "20s"); got.code != exitOK || asked < 30 {
		t.Errorf("with it: %+v, after %d questions", got, asked)
	}
}

// Without a token, the nodes are running and no amount of waiting helps.
func TestWaitAndDoctorAskForAMissingToken(t *testing.T) {
	node := fakeNode(t, "n1", func(w http.ResponseWriter, r *http.Request) any {
		if r.URL.Path == "/readyz" {
			return wire.Ready{Status: "ok", Node: "n1"}
		}
		w.Header().Set("Content-Type", wire.TypeProblem)
		w.WriteHeader(http.StatusUnauthorized)
		return wire.Problem{Status: http.StatusUnauthorized, Code: wire.CodeUnauthorized, Detail: "needs a token"}
	})
	if got := snipctl(t, node, "", "wait", "--timeout", "5s"); got.code != exitUnavailable ||
		!strings.Contains(got.errOut, "needs a token") || strings.Contains(got.errOut, "after 5s") {
		t.Errorf("wait: %+v", got)
	}
	if got := snipctl(t, node, "", "doctor"); !strings.Contains(got.out, "--token-file") ||
		strings.Contains(got.out, "Start the nodes") {
		t.Errorf("doctor: %+v", got)
	}
}

// After an upgrade a node is ready while it rebuilds its text indexes, but its searches may miss hits.
func TestWaitForTextIndexes(t *testing.T) {
	for reindexing, want := range []int{exitOK, exitUnavailable} {
		status := sampleStatus()
		status.Nodes[1].Storage.Reindexing = uint64(reindexing)
		node := fakeNode(t, "n1", func(_ http.ResponseWriter, r *http.Request) any {
			if r.URL.Path == "/readyz" {
				return wire.Ready{Status: "ok", Node: "n1"}
			}
			return status
		})
		timeout := []string{"20s", "300ms"}[reindexing]
		if got := snipctl(t, node, "", "wait", "--timeout", timeout); got.code != want ||
			want != exitOK && !strings.Contains(got.errOut, "still being rebuilt on n2") {
			t.Errorf("with %d indexes to rebuild: %+v", reindexing, got)
		}
	}
}

func TestSizesAndAges(t *testing.T) {
	for n, want := range map[uint64]string{0: "0B", 1023: "1023B", 1024: "1.0KiB", 3 << 30: "3.0GiB"} {
		if got := display.Size(n); got != want {
			t.Errorf("display.Size(%d) is %s, want %s", n, got, want)
		}
	}
	for d, want := range map[time.Duration]string{
		5 * time.Second:  "5s",
		65 * time.Second: "1m5s",
		90 * time.Minute: "1h30m",
		50 * time.Hour:   "2d2h",
	} {
		if got := age(d); got != want {
			t.Errorf("age(%s) is %s, want %s", d, got, want)
		}
	}
}
