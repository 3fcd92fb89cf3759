package backups

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/fsm/backup"
)

func TestVerifyFailsUntilAGapIsRepaired(t *testing.T) {
	t.Parallel()
	base, stop := nodetest.StartIn(t, t.TempDir())
	nodes := []*proctest.Node{{URL: base}}
	dir := t.TempDir()
	made := BackupTask(t, nodes, dir, "create").Backups[0]
	store, err := backup.Open(t.Context(), "file://"+dir, 0, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	for _, segment := range []*backup.Segment{{First: made.Index}, {First: made.Index + 2, Skipped: 1}} {
		segment.Records = [][]byte{nil}
		segment.Clock = time.Now()
		if _, err := store.AppendLog(t.Context(), made.ClusterID, segment); err != nil {
			t.Fatal(err)
		}
	}
	verify := func(want int) {
		t.Helper()
		code, out := Snipctl(t, nodes, "backup", "verify", "--to", "file://"+dir)
		if code != want {
			t.Errorf("verify exits with %d, want %d", code, want)
		}
		WantText(t, out, fmt.Sprintf("lacks the entries %d to %[1]d", made.Index+1))
	}
	verify(1)
	nodetest.Send(t, "PUT", base+Docs+"/later", `{"content":"x"}`)
	BackupTask(t, nodes, dir, "create")
	verify(0)
	if err := stop(); err != nil {
		t.Error(err)
	}
}

// Shard b truncates log entries that were never archived. It then gets a backup schedule, whose first round is an hour
// away. So the store doesn't show the gap yet, and only shard b's node knows about it.
func TestVerifyNamesAGapThatTheStoreDoesNotShowYet(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	nodes := startBothShards(t, "--trailing-log-bytes", "1")
	store := t.TempDir()
	BackupTask(t, nodes, store, "create")
	putOwned(nodes, 0, 40)
	b := nodes[1]
	b.Must(http.StatusOK, http.MethodPost, "/v1/cluster/snapshot", nil, nil)
	config := filepath.Join(t.TempDir(), "config.yaml")
	schedule := fmt.Sprintf("backup: {to: 'file://%s', log_every: 1h}\n", store)
	if err := os.WriteFile(config, []byte(schedule), 0o600); err != nil {
		t.Fatal(err)
	}
	b.Stop()
	b.Start("--config", config)
	b.WaitReady()
	WaitSlots(t, nodes)
	code, out := Snipctl(t, nodes, "backup", "verify", "--to", "file://"+store)
	if code != 1 {
		t.Errorf("verify exits with %d", code)
	}
	WantText(t, out, "shard b: the archived log has a gap")
}

// The second backup lacks the log of one shard, as if that shard's node had died just before the end.
func TestRestoreAndVerifyPassOverAFailedBackup(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	nodes := startBothShards(t)
	store := t.TempDir()
	good := BackupTask(t, nodes, store, "create").Backups
	putOwned(nodes, 0, 10)
	failed := BackupTask(t, nodes, store, "create").Backups
	log, _ := filepath.Glob(filepath.Join(store, "log", failed[1].ClusterID, "*"))
	for _, path := range log {
		if filepath.Base(path) > fmt.Sprintf("%020d", failed[1].Index+1) {
			if err := os.Remove(path); err != nil {
				t.Fatal(err)
			}
		}
	}
	task := BackupTask(t, nodes, store, "verify")
	if task.Backups[0].ID != good[0].ID || task.Backups[1].ID != good[1].ID {
		t.Errorf("verified %+v", task.Backups)
	}
	WantText(t, strings.Join(task.Warnings, "\n"), failed[0].ID, failed[1].ID)
	WantText(t, strings.Join(task.WarningCodes, ","), "backup_incomplete")
	out, err := RunSnipdb(t, "restore", "--from", "file://"+store, "--node-id", "r1", "--data-dir", t.TempDir())
	if err != nil {
		t.Error(err)
	}
	WantText(t, out, "restoring backup "+good[0].ID, "bytes (100%)", "not the newest state in the store")

	// What the failed backup has left behind doesn't fail later checks. But a backup whose manifest is damaged or lost
	// must cause an error, and must not be skipped like a failed backup.
	newest := BackupTask(t, nodes, store, "create").Backups[1]
	BackupTask(t, nodes, store, "verify")
	BackupTask(t, nodes, store, "prune", "--keep", "1")
	putOwned(nodes, 10, 20)
	manifest := filepath.Join(store, "backups", newest.ClusterID, BackupTask(t, nodes, store, "create").Backups[1].ID)
	flipByte(t, manifest)
	out, err = RunSnipdb(t, "restore", "--from", "file://"+store, "--node-id", "r1", "--data-dir", t.TempDir())
	if err == nil {
		t.Error("an older state was restored")
	}
	WantText(t, out, "wrong checksum")
	if err := os.Remove(manifest); err != nil {
		t.Fatal(err)
	}
	if code, out := Snipctl(t, nodes, "backup", "verify", "--to", "file://"+store); code != 1 {
		t.Errorf("without a manifest, verify exits with %d: %s", code, out)
	}
}
