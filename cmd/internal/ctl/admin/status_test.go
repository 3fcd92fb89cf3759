package admin

import (
	"bytes"
	"flag"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/doctor"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestStatusTable(t *testing.T) {
	var b bytes.Buffer
	if err := statusTable(ctltest.SampleStatus()).Render(&b); err != nil {
		t.Fatal(err)
	}
	b.WriteString("\n")
	if err := storageTable(ctltest.SampleStatus()).Render(&b); err != nil {
		t.Fatal(err)
	}
	golden(t, "status.txt", b.String())
}

// A node that accepts the connection but never answers delays the table by a second, no more.
func TestStatusWithAHangingNode(t *testing.T) {
	quit := make(chan struct{})
	hanging := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-quit }))
	t.Cleanup(hanging.Close)
	t.Cleanup(func() { close(quit) })
	status := ctltest.SampleStatus()
	collections := wire.CollectionList{Items: []wire.Collection{
		{Name: "done", Embedder: "local", Embedding: &wire.Embedding{}},
		{Name: "notes", Embedder: "local", Embedding: &wire.Embedding{
			Pending: 17, Error: "the model is down", PerSecondByNode: map[string]float64{"n3": 2, "n1": 9},
		}},
	}}
	good := ctltest.FakeNode(t, "n1", func(_ http.ResponseWriter, r *http.Request) any {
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
	if got.Code != cli.ExitOK || !strings.Contains(got.Out, "leader n1, term 4") ||
		!strings.Contains(got.Out, "no answer in time") {
		t.Errorf("got %+v", got)
	}
	showsNotes := strings.Contains(got.Out, "the model is down") && strings.Contains(got.Out, "n1,n3")
	if !showsNotes || strings.Contains(got.Out, "done") {
		t.Errorf("the collections that wait for their embedder are not shown: %s", got.Out)
	}
}

// Three endpoints: two nodes of one cluster, and a node that has the id of the third member but
// leads a cluster of its own.
func TestEndpointsOfDifferentClusters(t *testing.T) {
	t.Parallel()
	serve := func(node string, status *wire.Status) string {
		return ctltest.FakeNode(t, node, func(_ http.ResponseWriter, r *http.Request) any {
			switch r.URL.Path {
			case "/readyz":
				return wire.Ready{Status: "ok", Node: node}
			case "/v1/cluster/consistency":
				return wire.Consistency{}
			}
			return status
		})
	}
	n1, n2 := serve("n1", ctltest.SampleStatus()), serve("n2", ctltest.SampleStatus())
	n3 := serve("n3", &wire.Status{ClusterID: "c2", Leader: "n3", Term: 9, Nodes: []wire.NodeStatus{
		{ID: "n3", Role: "leader", Voter: true, Reachable: true, Term: 9, AppliedIndex: 5000, CommitIndex: 5000},
	}})
	all, good := n3+","+n1+","+n2, n1+","+n2
	const says = "it belongs to cluster c2, not to c1"
	got := snipctl(t, all, "", "status")
	if got.Code != cli.ExitFailed || !strings.Contains(got.Out, "cluster c1, leader n1, term 4") ||
		!strings.Contains(got.Out, says) ||
		!strings.Contains(got.ErrOut, "n3 at "+n3+" belongs to c2") {
		t.Errorf("status: %+v", got)
	}
	if got := snipctl(t, good, "", "status"); got.Code != cli.ExitOK || strings.Contains(got.Out, says) {
		t.Errorf("status of one cluster: %+v", got)
	}
	for _, args := range [][]string{
		{"wait", "--timeout", "2s"}, {"wait", "--nodes", "2", "--timeout", "2s"}, {"check", "consistency"},
	} {
		if got := snipctl(t, all, "", args...); got.Code == cli.ExitOK ||
			!strings.Contains(got.ErrOut, "different clusters") {
			t.Errorf("%v: %+v", args, got)
		}
	}
	if c, got := finding(t, all, "one cluster", "cluster", doctor.Fail); got.Code != cli.ExitFailed ||
		!strings.Contains(c.Found, "n3 at "+n3+" belongs to c2") || c.Advice == "" {
		t.Errorf("doctor: %+v, exit code %d", c, got.Code)
	}
	if c, _ := finding(t, good, "one cluster", "cluster", doctor.OK); c.Found != "c1" {
		t.Errorf("doctor of one cluster: %+v", c)
	}
	if got := snipctl(t, good, "", "wait", "--timeout", "20s"); got.Code != cli.ExitOK {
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
	if got := snipctl(t, good+","+n4, "", "status"); got.Code != cli.ExitFailed ||
		!strings.Contains(got.Out, "cluster c3, leader n4, term 2") || !strings.Contains(got.ErrOut, "belongs to c1") {
		t.Errorf("status beside a recovered cluster: %+v", got)
	}
	replaced := ctltest.SampleStatus()
	replaced.Lineage = []string{"c3", "c1"}
	if c, got := finding(t, serve("n1", replaced), "one cluster", "cluster", doctor.Fail); got.Code != cli.ExitFailed ||
		!strings.Contains(c.Found, "cluster c1 was replaced by c3") {
		t.Errorf("doctor of a replaced cluster: %+v, exit code %d", c, got.Code)
	}
}

var update = flag.Bool("update", false, "write the golden files anew")

// golden compares text with a file in testdata.
func golden(t *testing.T, name, got string) {
	t.Helper()
	file := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(file, []byte(got), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("%s differs:\n%s\nwant:\n%s", name, got, want)
	}
}

func TestStatusWithoutLeader(t *testing.T) {
	status := ctltest.SampleStatus()
	status.Leader = ""
	url, _ := ctltest.Server(t, http.StatusOK, status)
	got := snipctl(t, url, "", "status")
	if got.Code != cli.ExitUnavailable || !strings.Contains(got.Out, "leader -") ||
		!strings.Contains(got.ErrOut, "there is no leader") {
		t.Errorf("got %+v", got)
	}
}
