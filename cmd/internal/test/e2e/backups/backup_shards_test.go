package backups

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/fsm/backup"
)

// startBothShards starts a node of the shard "default" and one of "b", and waits until both have documents.
func startBothShards(t *testing.T, args ...string) []*proctest.Node {
	t.Helper()
	n := StartNodeOf(t, "n1", "default", "", args...)
	n.WaitReady()
	m := StartNodeOf(t, "m1", "b", "", append(args, "--bootstrap-expect", "1", "--join", n.URL)...)
	m.WaitReady()
	n.WaitLog("the catalog has changed")
	nodes := []*proctest.Node{n, m}
	WaitSlots(t, nodes)
	return nodes
}

func sameDocuments(t *testing.T, got, want map[string]string) {
	t.Helper()
	for id := range maps.Keys(want) {
		if got[id] != want[id] {
			t.Errorf("document %s is\n%s\nand was\n%s", id, got[id], want[id])
		}
	}
	if len(got) != len(want) || len(want) == 0 {
		t.Errorf("there are %d documents, and were %d", len(got), len(want))
	}
}

var nextCommand = regexp.MustCompile(`(?m)^  snipdb (restore .*)$`)

// restoreDirs restores both shards into new directories. For the second shard, it runs the command that the first
// shard's restore prints.
func restoreDirs(t *testing.T, store string, args ...string) []string {
	t.Helper()
	dirs := []string{filepath.Join(t.TempDir(), "default"), filepath.Join(t.TempDir(), "b")}
	command := append([]string{"restore", "--from", "file://" + store, "--node-id", "r1", "--data-dir", dirs[0]}, args...)
	out, err := RunSnipdb(t, command...)
	next := nextCommand.FindStringSubmatch(out)
	if err != nil || next == nil {
		t.Fatalf("%v\n%s", err, out)
	}
	line := strings.NewReplacer("DIR", dirs[1], "--node-id ID", "--node-id s1", "'", "").Replace(next[1])
	if out, err := RunSnipdb(t, strings.Fields(line)...); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return dirs
}

// restoreShards restores all shards into new nodes.
func restoreShards(t *testing.T, store string, args ...string) []*proctest.Node {
	t.Helper()
	dirs := restoreDirs(t, store, args...)
	n := StartNodeOf(t, "r1", "default", dirs[0])
	n.WaitReady()
	m := StartNodeOf(t, "s1", "b", dirs[1], "--join", n.URL)
	m.WaitReady()
	nodes := []*proctest.Node{n, m}
	WaitSlots(t, nodes)
	return nodes
}

// Both shards are backed up by one command, and restored into new nodes.
func TestBackupOfTwoShards(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	nodes := startBothShards(t)
	for i := range 60 {
		nodes[i%2].Must(http.StatusCreated, http.MethodPut, fmt.Sprintf("%s/d%d", Docs, i),
			OwnedBy(i, fmt.Sprint("text ", i)), nil)
	}
	want := AllDocuments(t, nodes[0])
	store := filepath.Join(t.TempDir(), "store")
	made := BackupTask(t, nodes, store, "create").Backups
	if len(made) != 2 || made[0].Shard == made[1].Shard || made[0].Set != made[1].Set || made[0].Set == "" {
		t.Fatalf("the backups are %+v", made)
	}
	BackupTask(t, nodes, store, "verify")
	nodes[0].Must(http.StatusCreated, http.MethodPut, Docs+"/late", OwnedBy(0, "after the backup"), nil)
	for _, n := range nodes {
		n.Kill()
	}
	restored := restoreShards(t, store)
	for _, n := range restored {
		sameDocuments(t, AllDocuments(t, n), want)
	}
	for i := range 10 {
		restored[i%2].Must(http.StatusCreated, http.MethodPut, fmt.Sprintf("%s/new%d", Docs, i), OwnedBy(i, "x"), nil)
	}
}

// removeBackup removes the manifest of a backup from a store.
func removeBackup(t *testing.T, store string, b backup.Backup) {
	t.Helper()
	if err := os.Remove(filepath.Join(store, "backups", b.ClusterID, b.ID)); err != nil {
		t.Fatal(err)
	}
}

// waitBackupOfTwoShards waits for the backup that the default shard makes ahead of its schedule when a shard joins.
func waitBackupOfTwoShards(t *testing.T, store string) {
	t.Helper()
	proctest.Eventually(t, "a backup of the default shard names two shards", func() error {
		for _, b := range StoredBackups(t, store) {
			if b.Shard == "default" && len(b.Shards) == 2 {
				return nil
			}
		}
		return ErrNotYet
	})
}

// waitArchived waits until the archived logs of a number of shards reach past a point in time.
func waitArchived(t *testing.T, store string, shards int, target time.Time) {
	t.Helper()
	proctest.Eventually(t, "the logs of the shards are archived", func() error {
		archived := map[string]bool{}
		for _, b := range StoredBackups(t, store) {
			if n := len(b.Log); n > 0 && b.Log[n-1].Clock.After(target) {
				archived[b.ClusterID] = true
			}
		}
		if len(archived) < shards {
			return ErrNotYet
		}
		return nil
	})
}

// waitRestorable waits until each of the two shards can be restored to some time after target.
func waitRestorable(t *testing.T, store string, target time.Time) {
	t.Helper()
	proctest.Eventually(t, "both shards can be restored to the point in time", func() error {
		found := map[string]bool{}
		for _, b := range StoredBackups(t, store) {
			until, _ := b.Until()
			found[b.Shard] = found[b.Shard] || until.After(target)
		}
		if !found["default"] || !found["b"] {
			return ErrNotYet
		}
		return nil
	})
}

// An operator starts the restored shards one after the other, with their old schedule.
func TestTheScheduleWaitsUntilAllShardsAreRestored(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	store, config := ScheduledBackups(t)
	old := startBothShards(t)
	putOwned(old, 0, 10)
	BackupTask(t, old, store, "create")
	for _, n := range old {
		n.Kill()
	}
	dirs := restoreDirs(t, store)
	n := StartNodeOf(t, "r1", "default", dirs[0], "--config", config)
	n.WaitReady()
	status, err := n.Status()
	if err != nil {
		t.Fatal(err)
	}
	proctest.Eventually(t, "the schedule has had some rounds", func() error {
		if len(archivedLog(t, store, status.ClusterID)) < 3 {
			return ErrNotYet
		}
		return nil
	})
	m := StartNodeOf(t, "s1", "b", dirs[1], "--config", config, "--join", n.URL)
	nodes := []*proctest.Node{n, m}
	WaitSlots(t, nodes)
	n.WaitLog("backup task done")
	waitRestorable(t, store, time.Now())
	for _, b := range StoredBackups(t, store) {
		if b.Incomplete != nil {
			t.Error(b.IncompleteError())
		}
	}
	WantText(t, n.Log(), "the first backup waits")
	for _, n := range nodes {
		if strings.Contains(n.Log(), "backup task failed") {
			t.Errorf("a backup of %s has failed", n.ID)
		}
	}
	BackupTask(t, nodes, store, "verify")
}

// archivedLog lists a cluster's log in a store.
func archivedLog(t *testing.T, dir, cluster string) []backup.Part {
	t.Helper()
	store, err := backup.Open(t.Context(), "file://"+dir, 0, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	log, err := store.Log(t.Context(), cluster)
	if err != nil {
		t.Fatal(err)
	}
	return log
}

// A backup from before the second shard joined doesn't mention shards. A restore must still find all of them.
func TestRestoreSoonAfterAShardHasJoined(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	store, config := ScheduledBackups(t)
	n := StartNodeOf(t, "n1", "default", "", "--config", config)
	n.WaitReady()
	for i := range 10 {
		n.Must(http.StatusCreated, http.MethodPut, fmt.Sprintf("%s/d%d", Docs, i), OwnedBy(i, "x"), nil)
	}
	var old backup.Backup
	proctest.Eventually(t, "there is a backup", func() error {
		for _, old = range StoredBackups(t, store) {
			return nil
		}
		return ErrNotYet
	})
	m := StartNodeOf(t, "m1", "b", "", "--config", config, "--bootstrap-expect", "1", "--join", n.URL)
	nodes := []*proctest.Node{n, m}
	WaitSlots(t, nodes)
	want := AllDocuments(t, n)
	waitBackupOfTwoShards(t, store)
	waitRestorable(t, store, time.Now()) // so that shard b has a backup before the target
	target := time.Now()
	waitArchived(t, store, 2, target)
	n.Kill()
	m.Kill()
	sameDocuments(t, AllDocuments(t, restoreShards(t, store)[0]), want)

	// The same from the old backup and the log after it, as if the node had died before its next backup.
	for _, b := range StoredBackups(t, store) {
		if b.ClusterID == old.ClusterID && b.ID != old.ID {
			removeBackup(t, store, b)
		}
	}
	sameDocuments(t, AllDocuments(t, restoreShards(t, store)[0]), want)
	at := target.UTC().Format(time.RFC3339Nano)
	for want, args := range map[string][]string{
		"Then restore shard b": {"--to-time", at},
		"has data of shard b":  {"--to-time", at},
		"It is shard default":  {"--to-time", at, "--alone"},
	} {
		out, err := RunSnipdb(t, append([]string{"restore", "--from", "file://" + store, "--node-id", "r1",
			"--data-dir", filepath.Join(t.TempDir(), "default"), "--backup", old.ID}, args...)...)
		if err != nil || !strings.Contains(out, want) {
			t.Errorf("%v: %v, want %q in:\n%s", args, err, want, out)
		}
	}
}

// Clients write pairs of documents in cross-shard transactions. A point-in-time restore must show each transaction
// completely or not at all.
func TestRestoreShardsToAPointInTime(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	store, config := ScheduledBackups(t)
	nodes := startBothShards(t, "--config", config)
	nodes[0].Must(http.StatusCreated, http.MethodPut, "/v1/collections/e2e", map[string]any{}, nil)
	const pairs = 8
	type write struct{ begun, ended time.Time } // value i was written by the write i
	written := make([][]write, pairs)
	stop := make(chan struct{})
	var writers sync.WaitGroup
	for p := range pairs {
		writers.Go(func() {
			for i := 0; ; i++ {
				select {
				case <-stop:
					return
				default:
				}
				w := write{begun: time.Now()}
				operations := []any{}
				for side := range 2 {
					operations = append(operations, map[string]any{"op": "put_doc", "id": fmt.Sprintf("p%d-%d", p, side),
						"doc": OwnedBy(2*p+side, fmt.Sprint(i))})
				}
				response, err := nodes[i%2].Do(t.Context(), http.MethodPost, "/v1/collections/e2e/batch",
					map[string]any{"operations": operations})
				if err != nil || response.Status != http.StatusOK {
					t.Errorf("%v, %+v", err, response)
					return
				}
				w.ended = time.Now()
				written[p] = append(written[p], w)
			}
		})
	}
	proctest.Eventually(t, "all pairs are there", func() error {
		if len(AllDocuments(t, nodes[0])) < 2*pairs {
			return ErrNotYet
		}
		return nil
	})
	waitRestorable(t, store, time.Now()) // so that there is a backup before the target
	target := time.Now()
	waitArchived(t, store, 2, target)
	close(stop)
	writers.Wait()
	for _, n := range nodes {
		n.Kill()
	}
	restored := restoreShards(t, store, "--to-time", target.UTC().Format(time.RFC3339Nano))
	all := AllDocuments(t, restored[1])
	for p := range pairs {
		var values [2]int
		for side := range values {
			var d struct{ Snippets []struct{ Content string } }
			id := fmt.Sprintf("p%d-%d", p, side)
			if err := json.Unmarshal([]byte(all[id]), &d); err != nil {
				for _, n := range restored {
					response, err := n.Do(t.Context(), http.MethodGet, Docs+"/"+id, nil)
					t.Logf("%s at %s: %v %+v, of %d", id, n.ID, err, response, len(AllDocuments(t, n)))
				}
				t.Fatalf("%s: %v; there are %d documents", id, err, len(all))
			}
			if _, err := fmt.Sscan(d.Snippets[0].Content, &values[side]); err != nil {
				t.Fatal(err)
			}
		}
		i := values[0]
		const ms = time.Millisecond // the resolution of the log's timestamps
		early := i+1 < len(written[p]) && written[p][i+1].ended.Before(target.Add(-ms))
		if values[0] != values[1] || early || written[p][i].begun.After(target.Add(ms)) {
			near := written[p][max(0, i-1):min(len(written[p]), i+2)]
			t.Errorf("pair %d has the values %v at %v: %+v", p, values, target, near)
		}
	}
}

// restart starts a node again, and waits until both shards serve.
func restart(t *testing.T, n *proctest.Node, nodes []*proctest.Node) {
	t.Helper()
	n.Start()
	n.WaitReady()
	WaitSlots(t, nodes)
}

// Each shard is recovered, and then restored from a backup, while the other shard keeps running. Both procedures give
// the shard a new cluster id, which the other shard must accept.
func TestRecoverAndRestoreOneShard(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	nodes := startBothShards(t)
	put := func(from, to int) {
		t.Helper()
		for i := from; i < to; i++ {
			nodes[i%2].Must(http.StatusCreated, http.MethodPut, fmt.Sprintf("%s/d%d", Docs, i), OwnedBy(i, "x"), nil)
		}
	}
	put(0, 40)
	for i, n := range []*proctest.Node{nodes[1], nodes[0]} {
		want := AllDocuments(t, nodes[0])
		n.Stop()
		RunRecover(t, n)
		restart(t, n, nodes)
		for _, n := range nodes {
			sameDocuments(t, AllDocuments(t, n), want)
		}
		put(40+10*i, 50+10*i)
	}
	store := filepath.Join(t.TempDir(), "store")
	made := BackupTask(t, nodes, store, "create").Backups
	want := AllDocuments(t, nodes[0])
	for _, n := range []*proctest.Node{nodes[1], nodes[0]} {
		args := []string{"restore", "--from", "file://" + store, "--node-id", n.ID, "--data-dir", n.Dir, "--alone"}
		for _, b := range made {
			if (b.Shard == "b") == (n == nodes[1]) {
				args = append(args, "--cluster", b.ClusterID)
			}
		}
		n.Kill()
		n.Wipe()
		if out, err := RunSnipdb(t, args...); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		restart(t, n, nodes)
		for _, n := range nodes {
			sameDocuments(t, AllDocuments(t, n), want)
		}
	}
	put(60, 70)
}

// Shards that weren't restored to the same point in time refuse to work together, and each error says what to do.
func TestWrongOrdersOfRestoringShards(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	lone := proctest.Start(t, proctest.Options{Nodes: 1}).Nodes[0]
	Put(lone, "old", "from a cluster without shards")
	store := filepath.Join(t.TempDir(), "store")
	BackupTask(t, []*proctest.Node{lone}, store, "create")
	dir := filepath.Join(t.TempDir(), "first")
	from := []string{"restore", "--from", "file://" + store, "--node-id"}
	if out, err := RunSnipdb(t, append(from, "n1", "--data-dir", dir)...); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	n := StartNodeOf(t, "n1", "default", dir)
	n.WaitReady()
	if got := AllDocuments(t, n); len(got) != 1 || !strings.Contains(got["old"], "from a cluster without shards") {
		t.Errorf("a node of the shard default has restored %v", got)
	}
	n.Must(http.StatusNoContent, http.MethodDelete, "/v1/collections/e2e", nil, nil)

	m := StartNodeOf(t, "m1", "b", "", "--bootstrap-expect", "1", "--join", n.URL)
	m.WaitReady()
	nodes := []*proctest.Node{n, m}
	WaitSlots(t, nodes)
	for i := range 20 {
		n.Must(http.StatusCreated, http.MethodPut, fmt.Sprintf("%s/d%d", Docs, i), OwnedBy(i, "x"), nil)
	}
	store = filepath.Join(t.TempDir(), "shards")
	from[2] = "file://" + store
	b := ""
	for _, made := range BackupTask(t, nodes, store, "create").Backups {
		if made.Shard == "b" {
			b = made.ClusterID
		}
	}
	n.Stop()
	WantText(t, string(m.Must(http.StatusServiceUnavailable, http.MethodGet, Docs, nil, nil).Body),
		"needs shard default, of which no node answers")
	serve := func(dir, id string, args ...string) string {
		t.Helper()
		out, err := RunSnipdb(t, append([]string{"serve", "--data-dir", dir, "--node-id", id, "--http-addr", "127.0.0.1:0",
			"--raft-addr", "127.0.0.1:0", "--profile", "small"}, args...)...)
		if err == nil {
			t.Errorf("node %s has served:\n%s", id, out)
		}
		return out
	}
	WantText(t, serve(n.Dir, "n1", "--shard", "c", "--join", m.URL), "start the node with --shard default")

	first := filepath.Join(t.TempDir(), "default")
	out, err := RunSnipdb(t, append(from, "r1", "--data-dir", first)...)
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	restored := StartNodeOf(t, "r1", "default", first)
	restored.WaitReady()
	WantText(t, string(restored.Must(http.StatusServiceUnavailable, http.MethodGet, Docs, nil, nil).Body),
		"needs shard b, which must be restored to")
	// The old node of the other shard, which nobody has stopped.
	m.Stop()
	m.Start("--join", restored.URL)
	m.WaitLog("stop the nodes of shard b, and restore it")
	m.Stop()
	WantText(t, serve(m.Dir, "m1"), "start the node with --shard b")
	// The other shard, restored to another point in time.
	other := filepath.Join(t.TempDir(), "b")
	if out, err := RunSnipdb(t, append(from, "s1", "--data-dir", other, "--cluster", b)...); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	WantText(t, serve(other, "s1", "--shard", "b", "--join", restored.URL), "snipdb restore --cluster "+b+" --to-time ")
}
