package nodes

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

// checkOften makes nodes compare their states often.
var checkOften = []string{"--tick-interval", "500ms"}

// stateOf asks one node for the state check of another.
func stateOf(through, of *proctest.Node) (wire.StateStatus, error) {
	answer, err := through.Do(context.Background(), http.MethodGet, "/v1/cluster/status", nil)
	if err != nil {
		return wire.StateStatus{}, err
	}
	var status wire.Status
	if err := answer.JSON(&status); err != nil {
		return wire.StateStatus{}, err
	}
	for _, n := range status.Nodes {
		if n.ID == of.ID {
			return n.State, nil
		}
	}
	return wire.StateStatus{}, fmt.Errorf("%s does not know %s", through.ID, of.ID)
}

// waitAgreed waits until the nodes have compared their states at the index or later.
func waitAgreed(t *testing.T, index uint64, nodes ...*proctest.Node) {
	t.Helper()
	for _, n := range nodes {
		proctest.Eventually(t, n.ID+" has the same state as the others", func() error {
			s, err := stateOf(n, n)
			if err == nil && (s.Verdict != wire.StateAgreed || s.ComparedIndex < index) {
				err = fmt.Errorf("%+v", s)
			}
			return err
		})
	}
}

// tamper changes a document in a stopped node's state. With keepHash the state's hash does not change,
// as if the disk had damaged the row.
func tamper(t *testing.T, n *proctest.Node, collection, id string, keepHash bool) {
	t.Helper()
	options := storage.Options{Profile: storage.Small, NoStateHash: keepHash}
	shared, err := storage.NewShared(options)
	if err != nil {
		t.Fatal(err)
	}
	defer shared.Close()
	store, err := storage.OpenStore(filepath.Join(n.Dir, "state"), options, shared)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := store.Close(); err != nil {
			t.Error(err)
		}
	}()
	db, release := store.DB()
	defer release()
	b := db.NewBatch()
	defer b.Destroy()
	c, err := b.Collection(collection)
	if err != nil || c == nil {
		t.Fatal(c, err)
	}
	d, err := b.Document(c.ID, id)
	if err != nil || d == nil {
		t.Fatal(d, err)
	}
	text := "nobody wrote this"
	s := &snippet.Snippet{
		Number:      c.NextSnippet,
		Content:     text,
		ContentHash: snippet.HashContent(text),
		Revision:    d.Revision,
	}
	if err := b.PutSnippet(c.ID, d, s, false); err != nil {
		t.Fatal(err)
	}
	if err := b.PutDocument(c.ID, d, d); err != nil {
		t.Fatal(err)
	}
	if err := db.Commit(b, db.Position()); err != nil {
		t.Fatal(err)
	}
}

// wantDiverged checks that the node refuses reads and writes and says why, but still answers operators.
func wantDiverged(t *testing.T, n *proctest.Node) {
	t.Helper()
	for _, request := range [][2]string{
		{http.MethodGet, Docs + "/d0"},
		{http.MethodGet, Docs + "/d0?consistency=linearizable"},
		{http.MethodGet, Docs},
		{http.MethodGet, "/v1/collections"},
		{http.MethodDelete, Docs + "/d0"},
		{http.MethodPut, Docs + "/new"},
	} {
		var body any
		if request[0] == http.MethodPut {
			body = map[string]any{"content": "x"}
		}
		answer := n.Must(http.StatusServiceUnavailable, request[0], request[1], body, nil)
		p := answer.Problem()
		if p.Code != wire.CodeDiverged || !strings.Contains(p.Detail, "empty its data directory") ||
			answer.Header.Get("Retry-After") == "" {
			t.Errorf("%s %s: %+v", request[0], request[1], p)
		}
		if request[0] != http.MethodGet && p.Outcome != "not_applied" {
			t.Errorf("%s %s: outcome %q", request[0], request[1], p.Outcome)
		}
	}
	n.Must(http.StatusOK, http.MethodGet, "/livez", nil, nil)
	n.Must(http.StatusOK, http.MethodGet, "/v1/cluster/members", nil, nil)
	ready := n.Must(http.StatusServiceUnavailable, http.MethodGet, "/readyz", nil, nil)
	if !strings.Contains(string(ready.Body), "differs") {
		t.Errorf("/readyz does not say why: %s", ready.Body)
	}
	if got := n.Metric(`snipdb_cluster_state_diverged{group="default"}`); got != 1 {
		t.Errorf("snipdb_cluster_state_diverged is %v", got)
	}
}

// One node's state is changed while it is stopped. It notices, and serves nothing, also after a restart.
// The other nodes go on. With an empty data directory the node recovers.
func TestDivergedNodeStopsServing(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Args: checkOften})
	var written []Document
	for i := range 20 {
		written = append(written, Put(c.Nodes[i%3], fmt.Sprint("d", i), fmt.Sprint("text ", i)))
	}
	last := written[len(written)-1].Index
	waitAgreed(t, last, c.Nodes...)
	code, out := Snipctl(t, c.Nodes, "check", "consistency", "--deep")
	if code != 0 || strings.Count(out, "agreed") != 3 || strings.Count(out, " ok ") != 3 {
		t.Errorf("with equal states: exit code %d\n%s", code, out)
	}

	bad := c.Leader()
	good := c.Followers()
	bad.Stop()
	tamper(t, bad, "e2e", "d0", false)
	bad.Start()
	proctest.Eventually(t, bad.ID+" reports that it has diverged", func() error {
		s, err := stateOf(good[0], bad)
		if err == nil && (s.Verdict != wire.StateDiverged || s.Diverged == "") {
			err = fmt.Errorf("%+v", s)
		}
		return err
	})
	wantDiverged(t, bad)
	WantText(t, bad.Log(), "diverged and serves nothing")
	code, out = Snipctl(t, c.Nodes, "check", "consistency")
	if code != 1 || strings.Count(out, "agreed") != 2 || strings.Count(out, "diverged") != 1 {
		t.Errorf("with one different state: exit code %d\n%s", code, out)
	}
	written = append(written, Put(good[0], "later", "written without "+bad.ID))
	for _, n := range good {
		if got := n.Metric(`snipdb_cluster_state_diverged{group="default"}`); got != 0 {
			t.Errorf("%s: snipdb_cluster_state_diverged is %v", n.ID, got)
		}
		ReadAll(t, n, written)
	}

	bad.Kill()
	bad.Start()
	proctest.Eventually(t, bad.ID+" is still diverged", func() error {
		s, err := stateOf(bad, bad)
		if err == nil && s.Verdict != wire.StateDiverged {
			t.Fatalf("after a restart: %+v", s)
		}
		return err
	})
	wantDiverged(t, bad)

	bad.Kill()
	if out, err := RunSnipdb(t, "inspect", "--data-dir", bad.Dir); err != nil || !strings.Contains(out, "NOTHING") {
		t.Errorf("inspect: %v\n%s", err, out)
	}
	bad.Wipe()
	bad.Start()
	bad.WaitReady()
	waitAgreed(t, last, c.Nodes...)
	ReadAll(t, bad, written)
	if code, out := Snipctl(t, c.Nodes, "check", "consistency", "--deep"); code != 0 {
		t.Errorf("after the recovery: exit code %d\n%s", code, out)
	}
}

// A damaged row that the state's hash does not cover is found only by a full scan. The node keeps serving:
// one check command must not be able to stop a whole cluster.
func TestDeepCheckFindsADamagedRow(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Args: checkOften})
	Put(c.Nodes[0], "d0", "text")
	last := Put(c.Nodes[0], "d1", "text").Index
	waitAgreed(t, last, c.Nodes...)
	bad := c.Followers()[0]
	bad.Stop()
	tamper(t, bad, "e2e", "d0", true)
	bad.Start()
	bad.WaitReady()
	waitAgreed(t, last, c.Nodes...)
	if code, out := Snipctl(t, c.Nodes, "check", "consistency"); code != 0 {
		t.Errorf("check without --deep: exit code %d\n%s", code, out)
	}
	code, out := Snipctl(t, c.Nodes, "check", "consistency", "--deep")
	if code != 1 || strings.Count(out, " ok ") != 2 || strings.Count(out, " failed ") != 1 ||
		!strings.Contains(out, "the rows have the hash") {
		t.Errorf("check --deep: exit code %d\n%s", code, out)
	}
	if got := bad.Metric(`snipdb_cluster_state_verify_problems{group="default"}`); got < 1 {
		t.Errorf("snipdb_cluster_state_verify_problems is %v", got)
	}
	bad.Must(http.StatusOK, http.MethodGet, Docs+"/d1", nil, nil)
}
