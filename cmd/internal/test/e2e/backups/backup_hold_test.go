package backups

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// startWithShare starts nodes that keep only a short Raft log, and make scheduled backups to a share.
func startWithShare(t *testing.T, nodes int) (*proctest.Cluster, Share) {
	t.Helper()
	store, config := ScheduledBackups(t)
	s := Share{T: t, Link: store, Folder: t.TempDir()}
	s.Mount()
	return proctest.Start(t, proctest.Options{Nodes: nodes, Args: append([]string{"--config", config}, SmallLog...)}), s
}

func TestTheArchiveOutlastsItsStoreAndItsNode(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c, store := startWithShare(t, 3)
	first := store.WaitArchived(c, "first")[0]
	store.Unmount()
	for _, n := range c.Nodes {
		Fill(t, c.Nodes, n.ID, 40)
		n.Kill()
		n.Start()
		c.WaitReady()
	}
	for _, n := range c.Nodes {
		n.Must(http.StatusOK, http.MethodPost, "/v1/cluster/snapshot", nil, nil)
	}
	for _, n := range c.Nodes {
		if n.ID == first.Node {
			n.Kill()
		}
	}
	store.Mount()
	all := store.WaitArchived(c, "last")
	_, want := all[0].Until()
	if _, got := all[len(all)-1].Until(); got != want {
		t.Errorf("the log after the first backup ends at %d, before %d", got, want)
	}
}

func TestAPurgeLeavesAGapThatIsNamedAndRepaired(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c, store := startWithShare(t, 1)
	store.WaitArchived(c, "first")
	store.Unmount()
	Fill(t, c.Nodes, "unarchived", 3)
	code, out := Snipctl(t, c.Nodes, "purge", "-o", "json")
	if code != 0 {
		t.Fatalf("purge exits with %d: %s", code, out)
	}
	WantText(t, out, "warning: the backups were not checked", "can't be listed", "store_unreachable")
	var purge wire.Purge
	c.Nodes[0].Must(http.StatusOK, http.MethodGet, "/v1/cluster/purge", nil, &purge)
	if purge.Status != wire.PurgeFailed {
		t.Errorf("a client that ignores warnings sees the status %q, and no store", purge.Status)
	}
	waitGapAlert(t, c.Nodes, true)
	c.Nodes[0].Kill()
	c.Nodes[0].Start()
	c.WaitReady()
	waitGapAlert(t, c.Nodes, true)
	code, out = Snipctl(t, c.Nodes, "doctor")
	if code != 1 {
		t.Errorf("doctor exits with %d", code)
	}
	WantText(t, out, "the archived log has a gap")

	store.Mount()
	all := store.WaitArchived(c, "last")
	waitGapAlert(t, c.Nodes, false)
	if _, out := Snipctl(t, c.Nodes, "doctor"); strings.Contains(out, "has a gap") {
		t.Errorf("after the repair:\n%s", out)
	}

	// The store loses the backups that have repaired the gap, and is then unmounted.
	store.RefuseBackups()
	for _, repair := range all[:len(all)-1] {
		if err := os.Remove(filepath.Join(store.Folder, "backups", repair.ClusterID, repair.ID)); err != nil {
			t.Fatal(err)
		}
	}
	waitGapAlert(t, c.Nodes, true)
	// doctor also makes the node record the gap at once, instead of in the schedule's next round.
	_, out = Snipctl(t, c.Nodes, "doctor")
	WantText(t, out, "the archived log has a gap")
	store.Unmount()
	c.Nodes[0].Kill()
	c.Nodes[0].Start()
	c.WaitReady()
	_, out = Snipctl(t, c.Nodes, "doctor")
	WantText(t, out, "the archived log has a gap")
}

func TestVerifyNamesAGapWithoutTheStoreAndBesideABackup(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c, store := startWithShare(t, 1)
	n := c.Nodes[0]
	store.WaitArchived(c, "first")
	store.Unmount()
	for i := range 80 { // enough incompressible text to make a backup last seconds
		n.Must(http.StatusCreated, http.MethodPut, fmt.Sprintf("%s/large%d", Docs, i), OwnedBy(i, noise()), nil)
	}
	if code, out := Snipctl(t, c.Nodes, "purge"); code != 0 {
		t.Fatalf("purge exits with %d: %s", code, out)
	}
	verify := func() {
		t.Helper()
		if code, out := Snipctl(t, c.Nodes, "backup", "verify"); code != 1 || !strings.Contains(out, "has a gap") {
			t.Errorf("verify exits with %d: %s", code, out)
		}
	}
	verify()
	slow := wire.BackupInput{To: "file://" + store.Folder, MiBPerSecond: 1}
	n.Must(http.StatusAccepted, http.MethodPost, "/v1/cluster/backup", slow, nil)
	verify()
}

// When the store comes back, it accepts the archived log but refuses backups. So archiving resumes after the gap, and
// no new backup repairs the gap.
func TestAnyMemberNamesAGapAfterWhichArchivingHasResumed(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c, store := startWithShare(t, 3)
	first := store.WaitArchived(c, "first")[0]
	store.Unmount()
	acceptBackups := store.RefuseBackups()
	Fill(t, c.Nodes, "unarchived", 3)
	if code, out := Snipctl(t, c.Nodes, "purge"); code != 0 {
		t.Fatalf("purge exits with %d: %s", code, out)
	}
	resumed := Fill(t, c.Nodes, "resumed", 1)[0].Index
	store.Mount()
	for _, n := range c.Nodes {
		proctest.Eventually(t, n.ID+" knows that archiving has resumed", func() error {
			var identity struct{ Archived uint64 }
			raw, _ := os.ReadFile(filepath.Join(n.Dir, "node/identity.json"))
			if json.Unmarshal(raw, &identity) != nil || identity.Archived < resumed {
				return ErrNotYet
			}
			return nil
		})
	}
	store.Unmount()
	_, restorable := StoredBackups(t, store.Folder)[0].Until()
	for _, n := range c.Nodes {
		n.Kill()
	}
	others := slices.DeleteFunc(slices.Clone(c.Nodes), func(n *proctest.Node) bool { return n.ID == first.Node })
	for _, n := range others {
		n.Start()
	}
	for _, n := range others {
		n.WaitReady()
	}
	waitGapAlert(t, others, true)
	_, out := Snipctl(t, others, "doctor")
	WantText(t, out, fmt.Sprintf("it lacks the entries %d to", restorable+1))

	acceptBackups()
	store.Mount()
	waitGapAlert(t, others, false)
	store.Unmount()
	if _, out := Snipctl(t, others, "doctor"); strings.Contains(out, "has a gap") {
		t.Errorf("after the repair:\n%s", out)
	}
}

func waitGapAlert(t *testing.T, nodes []*proctest.Node, fires bool) {
	t.Helper()
	hasGap := func(n *proctest.Node) bool { return n.Metric("snipdb_backup_log_gap_entries") > 0 }
	proctest.Eventually(t, fmt.Sprint("the alert fires: ", fires), func() error {
		if slices.ContainsFunc(nodes, hasGap) != fires {
			return ErrNotYet
		}
		return nil
	})
}

// The schedule's first round is an hour away. So when the store is unmounted, the node has used it only once, for the
// backup that the test has requested.
func TestAGapIsNamedIfTheStoreLeavesBeforeTheFirstRound(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	store := Share{T: t, Link: filepath.Join(t.TempDir(), "store"), Folder: t.TempDir()}
	store.Mount()
	config := filepath.Join(t.TempDir(), "config.yaml")
	schedule := fmt.Sprintf("backup: {to: 'file://%s', log_every: 1h}\n", store.Link)
	if err := os.WriteFile(config, []byte(schedule), 0o600); err != nil {
		t.Fatal(err)
	}
	c := proctest.Start(t, proctest.Options{Nodes: 1, Args: []string{"--config", config}})
	made := BackupTask(t, c.Nodes, store.Link, "create").Backups[0]
	store.Unmount()
	c.Nodes[0].Kill() // before the node has noticed that the store is away
	c.Nodes[0].Start()
	c.WaitReady()
	Fill(t, c.Nodes, "unarchived", 3)
	if code, out := Snipctl(t, c.Nodes, "purge"); code != 0 {
		t.Fatalf("purge exits with %d: %s", code, out)
	}
	if c.Nodes[0].Metric("snipdb_backup_log_gap_entries") == 0 {
		t.Error("the metric shows no gap")
	}
	gap := fmt.Sprintf("it lacks the entries %d to", made.Index+1)
	_, out := Snipctl(t, c.Nodes, "doctor")
	WantText(t, out, gap)

	c.Nodes[0].Kill()
	c.Nodes[0].Start()
	c.WaitReady()
	_, out = Snipctl(t, c.Nodes, "doctor")
	WantText(t, out, gap)

	store.Mount()
	BackupTask(t, c.Nodes, store.Link, "create")
	store.Unmount()
	if _, out = Snipctl(t, c.Nodes, "doctor"); strings.Contains(out, "it lacks the entries") {
		t.Errorf("a backup follows the gap, and doctor says:\n%s", out)
	}
}

// doctor and the metrics must stop reporting a failing schedule as soon as archiving works again, not only after the
// whole backlog is archived. The test finds that moment in the node's log messages.
func TestTheScheduleWorksAgainBeforeItsBacklogIsArchived(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c, store := startWithShare(t, 1)
	n := c.Nodes[0]
	store.WaitArchived(c, "first")
	store.Unmount()
	n.WaitLog("archiving the log failed")
	var last uint64
	for range 10 { // the backlog must exceed one segment of the archived log
		large := map[string]any{"content": "a" + strings.Repeat("-", 600_000) + "z"}
		answer, err := n.Do(t.Context(), http.MethodPut, Docs+"/large", large)
		if err != nil || answer.Status >= 300 {
			t.Fatalf("%+v, %v", answer, err)
		}
		last = answer.Index()
	}
	store.Mount()
	store.WaitArchived(c, "last")
	found := regexp.MustCompile(`archiving the log works again.* archived=(\d+)`).FindStringSubmatch(n.Log())
	if found == nil {
		t.Fatal("the log doesn't say that archiving works again")
	}
	if archived, _ := strconv.ParseUint(found[1], 10, 64); archived >= last {
		t.Errorf("the schedule failed until entry %d was archived, and the backlog ended at %d", archived, last)
	}
	if n.Metric("snipdb_backup_schedule_failing") != 0 {
		t.Error("the schedule still fails")
	}
}

// Shard b truncates log entries before it gets a backup schedule, which leaves a gap in the archive. The entries
// between the gap and the backup that repairs it are of no use to any restore, so they aren't archived.
func TestTheRepairOfAGapSkipsTheLogThatNoRestoreCanUse(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	nodes := startBothShards(t, "--trailing-log-bytes", "1")
	store, config := ScheduledBackups(t)
	cluster := BackupTask(t, nodes, store, "create").Backups[1].ClusterID
	b := nodes[1]
	putOwned(nodes, 0, 20)
	b.Must(http.StatusOK, http.MethodPost, "/v1/cluster/snapshot", nil, nil)
	putOwned(nodes, 20, 30)
	useless := uint64(b.Metric(`snipdb_cluster_applied_index{group="b"}`))
	putOwned(nodes, 30, 40)
	for _, n := range nodes {
		n.Kill()
		n.Start("--config", config)
		n.WaitReady()
	}
	proctest.Eventually(t, "a backup that can be restored with all shards has repaired the gap", func() error {
		repairs := func(one backup.Backup) bool {
			return one.ClusterID == cluster && one.Index > useless && one.Incomplete == nil
		}
		if !slices.ContainsFunc(StoredBackups(t, store), repairs) {
			return ErrNotYet
		}
		return nil
	})
	opened, err := backup.Open(t.Context(), "file://"+store, 0, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	for _, part := range archivedLog(t, store, cluster) {
		if part.First <= useless && useless <= part.Last {
			t.Errorf("the entries %d to %d are archived", part.First, part.Last)
		}
	}
	if repaired, err := opened.CheckGaps(t.Context(), StoredBackups(t, store)); len(repaired) != 1 || err != nil {
		t.Errorf("repaired gaps: %q, others: %v", repaired, err)
	}
}

func TestABackupOfShardsKeepsTheLogThatItNeeds(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	nodes := startBothShards(t, "--trailing-log-bytes", "1")
	in := wire.BackupInput{To: "file://" + filepath.Join(t.TempDir(), "store"), MiBPerSecond: 1}
	for i := range 40 { // enough incompressible text to make the backup last seconds
		nodes[0].Must(http.StatusCreated, http.MethodPut, fmt.Sprintf("%s/large%d", Docs, i), OwnedBy(i, noise()), nil)
	}
	var task wire.BackupTask
	nodes[0].Must(http.StatusAccepted, http.MethodPost, "/v1/cluster/backup", in, &task)
	written := 0
	proctest.Eventually(t, "the backup ends", func() error {
		putOwned(nodes, written, written+10)
		written += 10
		for _, n := range nodes {
			n.Must(http.StatusOK, http.MethodPost, "/v1/cluster/snapshot", nil, nil)
		}
		nodes[0].Must(http.StatusOK, http.MethodGet, "/v1/cluster/backup", nil, &task)
		if task.Status == wire.BackupRunning {
			return ErrNotYet
		}
		return nil
	})
	if task.Status != wire.BackupOK {
		t.Errorf("%+v", task)
	}
}

// noise returns about 50 kB of text that doesn't compress well.
func noise() string {
	words := make([]string, 2000)
	for i := range words {
		words[i] = rand.Text()
	}
	return strings.Join(words, " ")
}
