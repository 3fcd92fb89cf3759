package backups

import (
	"errors"
	"fmt"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// A cluster is restored from a backup. Before that, a node is killed during another backup. In the end, a
// node of the old cluster joins the new one and must refuse to serve.
func TestRestoreALostCluster(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{})
	store := filepath.Join(t.TempDir(), "store")
	written := Fill(t, c.Nodes, "kept", 100)
	written = append(written, Put(c.Nodes[0], "searched", "a needle in a haystack"))
	var whole wire.BackupTask
	for i := range 5 { // a follower makes the backup, and applies the write a little later than the leader
		last := Put(c.Leader(), fmt.Sprintf("last-%d", i), "acknowledged before the backup")
		written = append(written, last)
		if whole = BackupTask(t, c.Nodes, store, "create"); whole.Backups[0].Index < last.Index {
			t.Errorf("the backup ends at entry %d, and entry %d was acknowledged before", whole.Backups[0].Index, last.Index)
		}
	}

	// The store must stay usable, whether or not this backup is finished when the node is killed.
	writer := c.Nodes[slices.IndexFunc(c.Nodes, func(n *proctest.Node) bool { return n.ID == whole.Node })]
	Fill(t, c.Nodes, "lost", 20)
	writer.Must(http.StatusAccepted, http.MethodPost, "/v1/cluster/backup",
		map[string]any{"to": "file://" + store, "mib_per_second": 1}, nil)
	writer.Kill()
	writer.Start()
	writer.WaitReady()
	BackupTask(t, c.Nodes, store, "verify")
	if left := BackupTask(t, c.Nodes, store, "prune", "--keep", "1"); len(left.Backups) != 1 {
		t.Errorf("prune --keep 1 left %+v", left.Backups)
	}
	for _, n := range c.Nodes {
		n.Stop()
		if found := n.Leftovers(); len(found) > 0 {
			t.Errorf("%s left temporary files: %v", n.ID, found)
		}
	}

	old := c.Nodes[0]
	dir := filepath.Join(t.TempDir(), "restored")
	restore := []string{"restore", "--from", "file://" + store, "--node-id", "r1", "--data-dir"}
	if out, err := RunSnipdb(t, append(restore, old.Dir)...); err == nil {
		t.Error("restored into a directory with data")
	} else {
		WantText(t, out, "is not empty")
	}
	damaged := largestFile(t, store)
	flipByte(t, damaged)
	out, err := RunSnipdb(t, append(restore, dir)...)
	if err == nil {
		t.Error("restored a damaged backup")
	}
	WantText(t, out, "the backup is damaged", filepath.Base(damaged))
	flipByte(t, damaged)
	out, err = RunSnipdb(t, "serve", "--data-dir", dir)
	if err == nil {
		t.Error("the node started after a failed restore")
	}
	WantText(t, out, "did not finish", "snipdb restore")

	restored := proctest.Start(t, proctest.Options{Nodes: 1, NodeArgs: func(n *proctest.Node) []string {
		if out, err := RunSnipdb(t, "restore", "--from", "file://"+store, "--node-id", n.ID, "--data-dir", n.Dir); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return nil
	}}).Nodes[0]
	ReadAll(t, restored, written)
	Put(restored, "after-the-restore", "x")
	var found wire.SearchResult
	restored.Must(http.StatusOK, http.MethodPost, "/v1/collections/e2e/search",
		map[string]any{"text": "needle", "limit": 1}, &found)
	if len(found.Hits) != 1 || found.Hits[0].ID != "searched" {
		t.Errorf("the search finds %+v", found.Hits)
	}
	status, err := restored.Status()
	if err != nil {
		t.Fatal(err)
	}
	if status.ClusterID == whole.Backups[0].ClusterID || len(status.Nodes) != 1 {
		t.Errorf("the new cluster is %s with %d nodes", status.ClusterID, len(status.Nodes))
	}

	old.Start("--join", restored.URL)
	proctest.Eventually(t, "the old node reports that its cluster was replaced", func() error {
		answer, err := old.Do(t.Context(), http.MethodGet, "/readyz", nil)
		if err == nil && !strings.Contains(string(answer.Body), "a recovery replaced cluster") {
			err = errors.New(string(answer.Body))
		}
		return err
	})
}
