// Package backups runs a node's backup tasks and its backup schedule. Package fsm/backup has the format of a backup
// store, and package offline restores from one. In each shard, one node at a time makes the backups and archives the
// Raft log. It is called the backup node, or the archiver.
//
//   - runner.go has the tasks that clients request and see: create, list, verify and prune. verify.go judges gaps.
//   - create.go backs up this node's shard, and decides what happens if the node is behind.
//   - schedule.go starts a backup when one is due, archive.go archives the log, and gap.go finds and repairs its gaps.
//   - coordinator.go backs up all shards together, through the jobs on other nodes that jobs.go starts and serves.
//     pins.go keeps their logs meanwhile.
//   - shards.go has what a shard's backup needs so that all shards can be restored to one point in time, and
//     incomplete.go reports the backups for which there is no such point.
//   - inspect.go says what this node sees in a store, for its report.
//   - purge.go has what package purge needs of backups, and redact.go hides credentials in the URL of a store.
package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/snipdb/snipdb/cluster"
	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/cmd/internal/server/jobs"
	"github.com/snipdb/snipdb/fsm"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/fsm/snapshot"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage"
)

const (
	// taskLimit is how long a task on a backup store may take.
	taskLimit = 24 * time.Hour
	// resultKept is how long a client has to read its task's result, before a scheduled backup may replace it.
	resultKept = 5 * time.Second
)

// Options are the parts of the node that a Runner works with. All but Schedule are required.
type Options struct {
	NodeID    string
	Store     *storage.Store
	FSM       *fsm.FSM
	Snapshots *snapshot.Store
	Group     *cluster.Group
	Shards    *shards.Shards
	// Schedule says when to back up and to archive the log; nil: only on request.
	Schedule *Schedule
	// DiskFree returns the free and total bytes of the data directory's disk. Verifying a backup leaves at least
	// DiskReserveBytes of them free.
	DiskFree         func() (free, total uint64, err error)
	DiskReserveBytes uint64
	// Now is this node's wall clock, as Group.Now corrects it. So a jump of that clock during a task prunes nothing.
	Now        func() time.Time
	Logger     *slog.Logger
	Registerer prometheus.Registerer
}

// Runner runs this node's tasks on backup stores in the background, one at a time. For the exceptions, see start and
// startRepair.
type Runner struct {
	node      string
	store     *storage.Store
	fsm       *fsm.FSM
	snapshots *snapshot.Store
	group     *cluster.Group
	shards    *shards.Shards
	clock     func() time.Time // Options.Now
	log       *slog.Logger
	schedule  *Schedule // nil: there is none
	// creating has an element while this node backs up its shard, which a task and a job may both want to do.
	creating chan struct{}
	// rounds asks the schedule for a round at once: see ArchiveLog.
	rounds chan struct{}
	// isArchiver is true if this node was its shard's backup node in the schedule's last round.
	isArchiver atomic.Bool
	// backupFrom is the applied index at which this node last began a backup for the schedule's store; 0: never.
	backupFrom atomic.Uint64
	// storeFailed says that the schedule's last use of the store has failed.
	storeFailed atomic.Bool
	// behind is how far this node's clock is behind the cluster's, as a time.Duration: see clockOffsets.
	behind atomic.Int64
	// free returns the free bytes of the data directory's disk, of which reserve must stay.
	free    func() (free, total uint64, err error)
	reserve uint64

	newestBackup prometheus.Gauge
	newestLog    prometheus.Gauge
	failures     prometheus.Counter
	idle         prometheus.Gauge
	// failing is set by the schedule, and incompleteBackups and checked by reportIncomplete.
	failing, incompleteBackups, checked prometheus.Gauge

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	wait   sync.WaitGroup
	jobs   *jobs.Table[string, jobState] // by id

	mu     sync.Mutex // guards what follows
	newest *task
	// working is the last task other than a listing, and gets the progress reports. The two differ if newest is a
	// listing, or if its result was still awaited when a scheduled backup started.
	working *task
	// repair is the last task of startRepair, or nil.
	repair *task
	unread bool // a client requested the newest task, and has not read its result yet
	closed bool
	// clusterJob is the running backup of all shards that this node coordinates, while requests can join it, or nil.
	clusterJob *job
	pins       map[string]leasedPin // by the id of the coordinator's job
}

// task is guarded by Runner.mu.
type task struct {
	wire.BackupTask
	requested bool // by a client, not by the schedule
	pruning   bool // the task is a scheduled one that has made its backup, and now prunes the store
}

func (t *task) running() bool { return t != nil && t.Status == wire.BackupRunning }

// Start returns a Runner, and starts the schedule if there is one. Close stops both.
func Start(o Options) *Runner {
	metrics := promauto.With(o.Registerer)
	b := &Runner{
		node:      o.NodeID,
		store:     o.Store,
		fsm:       o.FSM,
		snapshots: o.Snapshots,
		group:     o.Group,
		shards:    o.Shards,
		clock:     o.Now,
		log:       o.Logger.With("component", "backup"),
		schedule:  o.Schedule,
		creating:  make(chan struct{}, 1),
		rounds:    make(chan struct{}, 1),
		pins:      map[string]leasedPin{},
		free:      o.DiskFree,
		reserve:   o.DiskReserveBytes,
		newestBackup: metrics.NewGauge(prometheus.GaugeOpts{
			Name: "snipdb_backup_newest_timestamp_seconds",
			Help: "When the newest backup was taken that this node made, " +
				"or knows of because it makes the scheduled ones.",
		}),
		newestLog: metrics.NewGauge(prometheus.GaugeOpts{
			Name: "snipdb_backup_log_timestamp_seconds",
			Help: "Latest point in time that can be restored from the newest backup and the log; " +
				"0 if this node doesn't archive the log.",
		}),
		failures: metrics.NewCounter(prometheus.CounterOpts{
			Name: "snipdb_backup_failures_total",
			Help: "Failed backup tasks, and failed tries to reach the store before the first scheduled backup.",
		}),
		idle: metrics.NewGauge(prometheus.GaugeOpts{
			Name: "snipdb_backup_idle_clusters",
			Help: "Other clusters in the store without a new backup for 30 days. Their backups are never pruned.",
		}),
		failing: metrics.NewGauge(prometheus.GaugeOpts{
			Name: "snipdb_backup_schedule_failing",
			Help: "1 if this node makes the scheduled backups, " +
				"and its last backup or its last archiving of the log failed.",
		}),
		incompleteBackups: metrics.NewGauge(prometheus.GaugeOpts{
			Name: "snipdb_backup_incomplete",
			Help: "Backups of this cluster that can't be restored with all shards, when this node last read the store.",
		}),
		checked: metrics.NewGauge(prometheus.GaugeOpts{
			Name: "snipdb_backup_checked_timestamp_seconds",
			Help: "When this node last counted the incomplete backups; 0: never.",
		}),
		newest: &task{Node: o.NodeID, Status: wire.BackupNone},
	}
	metrics.NewGauge(prometheus.GaugeOpts{
		Name: "snipdb_backup_scheduled",
		Help: "1 if this node has a schedule for backups in its configuration.",
	}).Set(oneIf(o.Schedule != nil))
	metrics.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "snipdb_backup_log_gap_entries",
		Help: "Entries in the first gap of the archived log after the newest backup; 0 if this node doesn't archive.",
	}, func() float64 { return float64(b.knownCoverage().missing()) })
	b.ctx, b.cancel = context.WithCancel(context.Background())
	b.jobs = jobs.NewTable[string, jobState](b.ctx, jobLimits)
	o.Shards.ServeBackups(b.serveJobs)
	if o.Schedule != nil {
		s := &scheduler{Schedule: *o.Schedule, tasks: b, ofSchedule: true, ahead: map[uint64]int64{}}
		b.wait.Go(s.run)
	}
	return b
}

// oneIf returns the value of a gauge that reports a condition.
func oneIf(condition bool) float64 {
	if condition {
		return 1
	}
	return 0
}

// Close interrupts the running tasks and jobs, and waits for their end.
func (b *Runner) Close() {
	b.cancel()
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	b.jobs.Close()
	b.wait.Wait()
}

// Backup returns the newest task. It doesn't show a scheduled backup that began while a client awaited a result.
func (b *Runner) Backup() wire.BackupTask {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.newest.running() { // the caller gets the result, so the schedule may replace it
		b.unread = false
	}
	return b.newest.BackupTask
}

// StartBackup starts a task. If another task is running, it returns that task instead. For a request to verify, it then
// puts any known gaps of the archive into the returned task's Error. The node may be busy precisely because it is
// repairing a gap, which the operator should still learn of.
func (b *Runner) StartBackup(in wire.BackupInput) (now wire.BackupTask, started bool) {
	now, started = b.start(in, true, func(ctx context.Context) ([]wire.Backup, error) { return b.do(ctx, in) })
	if !started {
		if err := b.askForGaps(b.ctx, in); err != nil {
			now.Error = err.Error()
		}
	}
	return now, started
}

// start runs do in the background, unless a task is running. do returns the backups that the task concerns. requested
// is true for a client's task and false for a scheduled one.
//
// A listing may run beside a scheduled backup, which no client waits for. With several shards, that backup lasts until
// the slowest shard is done, and the next may follow at once. A scheduled backup may also start beside a listing, or a
// client that lists the store in a loop would postpone it for ever.
func (b *Runner) start(
	in wire.BackupInput, requested bool, do func(context.Context) ([]wire.Backup, error),
) (now wire.BackupTask, started bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	scheduledIsRunning := b.working.running() && !b.working.requested
	isListing := in.Action == wire.BackupList
	beside := scheduledIsRunning && isListing
	listingIsRunning := b.newest.running() && b.newest != b.working
	switch {
	case b.working.running() && !beside:
		return b.working.BackupTask, false
	case b.closed, requested && listingIsRunning, !requested && b.repair.running():
		return b.newest.BackupTask, false
	}
	t := b.newTask(in, requested)
	if requested || !b.resultIsAwaited() {
		b.newest = t
		b.unread = requested
	}
	if !isListing {
		b.working = t
	}
	b.run(t, do)
	return t.BackupTask, true
}

// startRepair starts a backup to repair a gap while a verify or prune task is running, because such a task may take
// hours. It does nothing if neither is running. Clients don't see the repair, so the function do must not report
// progress.
func (b *Runner) startRepair(in wire.BackupInput, do func(context.Context) ([]wire.Backup, error)) (started bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed || b.repair.running() || !b.working.running() {
		return false
	}
	if b.working.Action != wire.BackupVerify && b.working.Action != wire.BackupPrune && !b.working.pruning {
		return false
	}
	b.repair = b.newTask(in, false)
	b.run(b.repair, do)
	return true
}

// notePruning records that the scheduled task has made its backup, and is only pruning now. The repair of a gap may
// then start without waiting for the task to end.
func (b *Runner) notePruning() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.working.pruning = true
}

func (b *Runner) newTask(in wire.BackupInput, requested bool) *task {
	return &task{
		requested: requested,
		Node:      b.node,
		Status:    wire.BackupRunning,
		Action:    in.Action,
		To:        Redact(in.To),
		Started:   &wire.Time{Time: b.now()},
	}
}

// run runs a task in the background.
func (b *Runner) run(t *task, do func(context.Context) ([]wire.Backup, error)) {
	b.wait.Go(func() {
		ctx, cancel := context.WithTimeout(b.ctx, taskLimit)
		defer cancel()
		found, err := do(ctx)
		b.end(t, found, err)
	})
}

// resultIsAwaited reports whether a client may still come for the result of the newest task. b.mu is held.
func (b *Runner) resultIsAwaited() bool {
	if !b.unread {
		return false
	}
	return b.newest.running() || b.now().Sub(b.newest.Ended.Time).Abs() < resultKept
}

// end records the result of a task.
func (b *Runner) end(task *task, found []wire.Backup, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	task.Ended = &wire.Time{Time: b.now()}
	task.Backups = found
	if err != nil {
		task.Status = wire.BackupFailed
		task.Error = err.Error()
		b.failures.Inc()
		b.log.Error("backup task failed", "action", task.Action, "to", task.To, "error", err)
		return
	}
	task.Status = wire.BackupOK
	b.log.Info("backup task done", "action", task.Action, "to", task.To, "copied_bytes", task.CopiedBytes)
}

func (b *Runner) progress(done, copied int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.working.DoneBytes = done
	b.working.CopiedBytes = copied
}

// warning is a problem that doesn't fail a task. Its code is one of package wire's. The zero warning is none.
type warning struct{ code, text string }

// warn adds a warning to the task that a client waits for.
func (b *Runner) warn(w warning) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.working.Warnings = append(b.working.Warnings, w.text)
	b.working.WarningCodes = append(b.working.WarningCodes, w.code)
}

// now returns the time by the cluster's clock. The timestamps in a store decide what is pruned and what is restored, so
// they must not depend on a single node whose clock may be wrong.
func (b *Runner) now() time.Time { return b.clock().Add(time.Duration(b.behind.Load())) }

// compareClocks updates this node's offset from the cluster's clock, and returns how far the leader's clock is ahead of
// the cluster's.
func (b *Runner) compareClocks(status *wire.Status) (leaderAhead time.Duration) {
	behind, leaderAhead := clockOffsets(status, b.node)
	b.behind.Store(int64(behind))
	return leaderAhead
}

// clockNoise is the offset below which two clocks count as equal. A node takes up to a second to report its status, so
// clocks that agree can seem that far apart.
const clockNoise = 2 * time.Second

// clockOffsets returns how far a node's clock is behind the cluster's clock, and how far the leader's clock is ahead of
// it. The cluster's clock is the median of the members' clocks; with an even number of members, the lower median.
// Each clock counts with the correction by which its node dates writes and backups.
func clockOffsets(status *wire.Status, node string) (behind, leaderAhead time.Duration) {
	var all []int64
	clockOf := map[string]int64{} // by node id; a node that hasn't reported its clock is missing
	for _, n := range status.Nodes {
		if n.ClockMs != 0 {
			clockOf[n.ID] = n.ClockMs + n.ClockCorrectionMs
			all = append(all, clockOf[n.ID])
		}
	}
	if len(all) == 0 {
		return 0, 0
	}
	slices.Sort(all)
	median := all[(len(all)-1)/2]
	ahead := func(id string) time.Duration {
		offset := time.Duration(clockOf[id]-median) * time.Millisecond
		if clockOf[id] == 0 || offset.Abs() < clockNoise {
			return 0
		}
		return offset
	}
	return -ahead(node), ahead(status.Leader)
}

// open opens the store of a request, and updates this node's offset from the cluster's clock.
func (b *Runner) open(ctx context.Context, in wire.BackupInput) (*backup.Store, *wire.Status, error) {
	status, err := b.group.Status(ctx)
	if err != nil {
		return nil, nil, err
	}
	b.compareClocks(status)
	store, err := backup.Open(ctx, in.To, int64(in.MiBPerSecond)<<20, b.now)
	return store, status, err
}

// do runs a task that somebody asked for.
func (b *Runner) do(ctx context.Context, in wire.BackupInput) (found []wire.Backup, err error) {
	// Ask the archivers for gaps first, because the store may be unreachable, or may not show a gap yet.
	if err := b.askForGaps(ctx, in); err != nil {
		return nil, err
	}
	store, status, err := b.open(ctx, in)
	if err != nil {
		return nil, err
	}
	defer func() {
		// After a backup, Runner.create has already called locateArchive, on the node that has made the backup.
		if err == nil && in.Action != wire.BackupCreate {
			b.locateArchive(ctx, in.To)
		}
	}()
	switch in.Action {
	case wire.BackupCreate:
		return b.createAll(ctx, store, in, false, b.progress)
	case wire.BackupVerify:
		return render(b.verify(ctx, store, in.Backup))
	case wire.BackupPrune:
		return render(b.prune(ctx, store, in))
	case wire.BackupLog:
		return render(b.archiveNow(ctx, store, in.To, status))
	}
	return render(b.list(ctx, store))
}

// list returns all backups of a store, and updates the metrics on the way.
func (b *Runner) list(ctx context.Context, store *backup.Store) ([]backup.Backup, error) {
	all, err := store.List(ctx)
	b.reportIncomplete(all)
	return all, err
}

// prune deletes old backups of this cluster with all its shards, or of the cluster that the request names. It returns
// the remaining backups of that cluster or of this node's shard, because snipctl asks every shard.
func (b *Runner) prune(ctx context.Context, store *backup.Store, in wire.BackupInput) ([]backup.Backup, error) {
	cluster := cmp.Or(in.Cluster, b.shards.ClusterID())
	running := b.runningShards()
	if in.Keep == 0 && slices.Contains(running, cluster) {
		return nil, errors.New("this would delete all backups of the cluster that runs here: keep at least 1")
	}
	keep := backup.Keep{Last: in.Keep, None: in.Keep == 0, Running: running}
	if _, err := store.Prune(ctx, cluster, keep); err != nil {
		return nil, err
	}
	left, err := b.list(ctx, store)
	shown := cmp.Or(in.Cluster, b.fsm.ClusterID())
	return slices.DeleteFunc(left, func(b backup.Backup) bool { return b.ClusterID != shown }), err
}

// render converts the results of an operation for a response.
func render(found []backup.Backup, err error) ([]wire.Backup, error) {
	var out []wire.Backup
	for i := range found {
		out = append(out, renderBackup(&found[i]))
	}
	return out, err
}

func renderBackup(b *backup.Backup) wire.Backup {
	until, last := b.Until()
	out := wire.Backup{
		ID:         b.ID,
		Taken:      wire.Time{Time: b.Taken},
		ClusterID:  b.ClusterID,
		Index:      b.Index,
		Term:       b.Term,
		StateHash:  b.StateHash,
		Bytes:      b.Bytes(),
		UntilIndex: last,
		Until:      wire.Time{Time: until},
		Shard:      b.Shard,
		Set:        b.Set(),
	}
	if !b.RestorePoint.IsZero() {
		out.RestorePoint = &wire.Time{Time: b.RestorePoint}
	}
	if b.Incomplete != nil {
		out.Incomplete = b.Incomplete.Error()
	}
	return out
}

// verify checks every file in the store. It then restores this cluster's newest backup into a temporary directory, and
// compares the restored state with the manifest. If this cluster has no backup, it restores another cluster's. Given an
// id, it checks only that backup. verifyCoverage says which gaps and incomplete backups fail the check.
func (b *Runner) verify(ctx context.Context, store *backup.Store, id string) (found []backup.Backup, err error) {
	all, err := b.list(ctx, store)
	// With ErrDamaged, the list has the intact backups. Damage to the others doesn't fail the check of a single one.
	tolerated := id != "" && errors.Is(err, backup.ErrDamaged)
	if err != nil && !tolerated {
		return nil, err
	}
	if id != "" {
		all = slices.DeleteFunc(all, func(b backup.Backup) bool { return b.ID != id })
	}
	if len(all) == 0 {
		return nil, errors.Join(errors.New("there is no such backup in the store"), err)
	}
	// Each cluster's backups are listed newest first.
	usable, _ := splitFailed(all)
	newestOwn := slices.IndexFunc(usable, func(m backup.Backup) bool { return m.ClusterID == b.fsm.ClusterID() })
	m := &usable[max(0, newestOwn)]
	found = []backup.Backup{*m}
	var read int64
	if id == "" {
		err = store.Verify(ctx, func(done int64) {
			read = done
			b.progress(done, 0)
		})
		if err != nil {
			return found, err
		}
		err = b.verifyCoverage(ctx, store)
	} else {
		err = b.verifyRestorePoints(all)
	}
	if err != nil {
		return found, err
	}
	free, _, err := b.free()
	if err != nil {
		return found, err
	}
	if need := uint64(m.Bytes()) + b.reserve; free < need {
		return found, fmt.Errorf("this node has %d bytes of disk space left, and the check needs %d", free, need)
	}
	dir := b.snapshots.Scratch()
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := store.Fetch(ctx, &m.Manifest, dir, func(done int64) { b.progress(read+done, 0) }); err != nil {
		return found, err
	}
	return found, b.compareFiles(ctx, dir, &m.Manifest)
}

// compareFiles opens restored files, and compares the state in them with the backup's manifest.
func (b *Runner) compareFiles(ctx context.Context, dir string, m *backup.Manifest) (err error) {
	// The check reads every row. With a block cache of its own, it doesn't evict what the node's requests need.
	options := storage.Options{Profile: storage.Small, ReadOnly: true, Logger: b.log}
	shared, err := storage.NewShared(storage.Options{Profile: storage.Small})
	if err != nil {
		return err
	}
	defer shared.Close()
	db, err := storage.Open(dir, options, shared)
	if err != nil {
		return fmt.Errorf("%w: %w", backup.ErrDamaged, err)
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	view, err := db.View()
	if err != nil {
		return err
	}
	defer view.Close()
	return CompareState(ctx, view, m)
}

// CompareState reads a whole restored state and compares it with the backup's manifest.
func CompareState(ctx context.Context, view *storage.View, m *backup.Manifest) error {
	found, err := view.Verify(ctx, storage.VerifyOptions{})
	if err != nil {
		return fmt.Errorf("verify the restored state: %w", err)
	}
	want := storage.Position{Index: m.Index, Term: m.Term}
	matchesManifest := found.Computed.String() == m.StateHash && found.Position == want
	if found.OK() && matchesManifest {
		return nil
	}
	return fmt.Errorf("%w: the restored state is at %v with hash %s, the original was at %v with %s %v",
		backup.ErrDamaged, found.Position, found.Computed, want, m.StateHash, found.Problems)
}
