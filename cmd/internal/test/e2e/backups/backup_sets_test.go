package backups

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// requestBackups sends POST /v1/cluster/backup to some nodes at once, and returns their tasks once all have ended.
func requestBackups(t *testing.T, store string, nodes ...*proctest.Node) (tasks []wire.BackupTask) {
	t.Helper()
	for _, n := range nodes {
		n.Must(http.StatusAccepted, http.MethodPost, "/v1/cluster/backup", wire.BackupInput{To: "file://" + store}, nil)
	}
	for _, n := range nodes {
		var task wire.BackupTask
		proctest.Eventually(t, "the backup ends", func() error {
			n.Must(http.StatusOK, http.MethodGet, "/v1/cluster/backup", nil, &task)
			if task.Status == wire.BackupRunning {
				return ErrNotYet
			}
			return nil
		})
		tasks = append(tasks, task)
	}
	return tasks
}

func putOwned(nodes []*proctest.Node, from, to int) {
	for i := from; i < to; i++ {
		nodes[i%len(nodes)].Must(http.StatusCreated, http.MethodPut, fmt.Sprintf("%s/d%d", Docs, i), OwnedBy(i, "x"), nil)
	}
}

// A request to any node backs up all shards, and concurrent requests to several nodes share one backup. Each backup can
// be restored by its id, and verify reports a backup that can no longer be restored.
func TestOneRequestBacksUpAllShards(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	nodes := startBothShards(t)
	store := filepath.Join(t.TempDir(), "store")
	putOwned(nodes, 0, 20)
	want := AllDocuments(t, nodes[0])
	first := requestBackups(t, store, nodes[1])[0]
	if first.Status != wire.BackupOK || len(first.Backups) != 2 || first.Backups[0].RestorePoint == nil {
		t.Fatalf("%+v", first)
	}
	putOwned(nodes, 20, 30)
	for _, task := range requestBackups(t, store, nodes...) {
		if all := StoredBackups(t, store); task.Status != wire.BackupOK || len(all) != 4 {
			t.Errorf("the store has %d backups after %+v", len(all), task)
		}
	}
	BackupTask(t, nodes, store, "verify")
	sameDocuments(t, AllDocuments(t, restoreShards(t, store, "--backup", first.Backups[0].ID)[1]), want)

	if err := os.Remove(filepath.Join(store, "backups", first.Backups[1].ClusterID, first.Backups[1].ID)); err != nil {
		t.Fatal(err)
	}
	code, out := Snipctl(t, nodes, "backup", "verify", "--to", "file://"+store)
	if code != 1 || nodes[0].Metric("snipdb_backup_incomplete") != 1 {
		t.Errorf("verify exits with %d, and the metric is %v", code, nodes[0].Metric("snipdb_backup_incomplete"))
	}
	WantText(t, out, first.Backups[0].ID+" of shard default can't be restored with all shards", "of shard b")
	BackupTask(t, nodes, store, "prune", "--keep", "2")
	BackupTask(t, nodes, store, "verify")

	nodes[1].Kill()
	if task := requestBackups(t, store, nodes[0])[0]; task.Status != wire.BackupFailed {
		t.Errorf("without shard b: %+v", task)
	}
	if all := BackupTask(t, nodes[:1], store, "list").Backups; len(all) != 2 {
		t.Errorf("the store has %d backups after a failed one", len(all))
	}
}

// The schedule keeps daily backups, but prunes the archived log that follows them. It must still be possible to restore
// all shards from such a backup.
func TestDailyBackupsOfShardsRestore(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	store, config := filepath.Join(t.TempDir(), "store"), filepath.Join(t.TempDir(), "config.yaml")
	text := fmt.Sprintf("backup: {to: 'file://%s', every: 2s, log_every: 1s, keep: {hourly: 0}}\n", store)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	nodes := startBothShards(t)
	putOwned(nodes, 0, 20)
	want := AllDocuments(t, nodes[0])
	for _, n := range slices.Backward(nodes) {
		n.Stop()
		n.Start("--config", config)
		n.WaitReady()
	}
	var daily backup.Backup
	proctest.Eventually(t, "the log after the first backup is pruned", func() error {
		all := slices.DeleteFunc(StoredBackups(t, store), func(b backup.Backup) bool { return b.Shard != "default" })
		if len(all) < 2 {
			return ErrNotYet
		}
		daily = all[len(all)-1]
		if _, last := daily.Until(); last >= all[0].Index {
			return errors.New("it still leads to the newest backup")
		}
		return nil
	})
	for _, n := range nodes {
		n.Kill()
	}
	sameDocuments(t, AllDocuments(t, restoreShards(t, store, "--backup", daily.ID)[1]), want)
}

// Shard b alone is restored from an older backup. Its part of the id index then lacks the entries for documents that
// were written to the other shard since. Even so, as soon as shard b serves requests, every listed document must be
// found by its id.
func TestRestoringOneShardHidesNoDocuments(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	nodes := startBothShards(t)
	store := filepath.Join(t.TempDir(), "store")
	putOwned(nodes, 0, 10)
	made := BackupTask(t, nodes, store, "create").Backups
	putOwned(nodes, 10, 60)
	b := nodes[1]
	b.Kill()
	b.Wipe()
	out, err := RunSnipdb(t, "restore", "--alone", "--from", "file://"+store, "--cluster", made[1].ClusterID,
		"--data-dir", b.Dir, "--node-id", b.ID)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	WantText(t, out, "entries (100%)")
	restart(t, b, nodes)
	listed := AllDocuments(t, nodes[0])
	if len(listed) <= 10 {
		t.Errorf("only %d documents are left", len(listed))
	}
	for id := range listed {
		b.Must(http.StatusOK, http.MethodGet, Docs+"/"+id+"?consistency=linearizable", nil, nil)
	}
	code, out := Snipctl(t, nodes, "check", "consistency", "--deep", "--repair")
	if code != 0 {
		t.Errorf("the deep check exits with %d", code)
	}
	WantText(t, out, fmt.Sprintf("id index: ok, %d documents, 0 not found by id, 0 ids used twice", len(listed)))
}

// Only the default shard has a schedule, so nobody archives the log of the other.
func TestDoctorFindsAShardWithoutBackups(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	_, config := ScheduledBackups(t)
	n := StartNodeOf(t, "n1", "default", "", "--config", config)
	n.WaitReady()
	nodes := []*proctest.Node{n, StartNodeOf(t, "m1", "b", "", "--bootstrap-expect", "1", "--join", n.URL)}
	WaitSlots(t, nodes)
	code, out := Snipctl(t, nodes, "doctor")
	if code != 1 {
		t.Errorf("doctor exits with %d", code)
	}
	WantText(t, out, "no backups are being made: it is the turn of m1, which has no backup section")
}

// Without --to, the commands use the store in the nodes' settings, but never to delete backups.
func TestBackupCommandsUseTheStoreInTheSettings(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	_, config := ScheduledBackups(t)
	nodes := startBothShards(t, "--config", config)
	for _, command := range []string{"create", "list", "verify"} {
		proctest.Eventually(t, command+" succeeds between two scheduled backups", func() error {
			code, out := Snipctl(t, nodes, "backup", command)
			if code == 2 {
				t.Fatal(out)
			}
			if code != 0 {
				return errors.New(out)
			}
			WantText(t, out, " default ", " b ")
			return nil
		})
	}
	// The cluster that is named may be the one that runs here.
	code, out := Snipctl(t, nodes, "backup", "prune", "--cluster", "any", "--keep", "1")
	if code != 2 {
		t.Errorf("prune without --to: exit code %d", code)
	}
	WantText(t, out, "--to is missing", "daily and weekly")
	status, text := nodetest.Send(t, http.MethodPost, nodes[0].URL+"/v1/cluster/backup",
		`{"action":"prune","cluster":"any","keep":1}`)
	if status != http.StatusUnprocessableEntity {
		t.Errorf("prune without a store: status %d, %s", status, text)
	}
}
