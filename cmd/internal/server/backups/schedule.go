package backups

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// ConfigKey is the key of the schedule in the configuration file. It has no flag, because it is nested.
const ConfigKey = "backup"

// Schedule is the backup schedule in the configuration file.
type Schedule struct {
	To           string        `yaml:"to"`
	Every        time.Duration `yaml:"every"`
	LogEvery     time.Duration `yaml:"log_every"`
	Keep         backup.Keep   `yaml:"keep"`
	MiBPerSecond int           `yaml:"mib_per_second"`
}

// DefaultSchedule returns a schedule with the default settings. The field To has no default.
func DefaultSchedule() *Schedule {
	return &Schedule{
		Every:        time.Hour,
		LogEvery:     10 * time.Second,
		Keep:         backup.Keep{Hourly: 24, Daily: 7, Weekly: 4},
		MiBPerSecond: 50,
	}
}

// Validate returns all problems at once. Each names its key in the configuration file.
func (s *Schedule) Validate() error {
	var errs []error
	fail := func(format string, a ...any) { errs = append(errs, fmt.Errorf(ConfigKey+": "+format, a...)) }
	if err := backup.CheckURL(s.To); err != nil {
		fail("to: %w", err)
	}
	if s.Every < time.Second || s.LogEvery < time.Second {
		fail("every is %v and log_every %v; they must be at least 1s", s.Every, s.LogEvery)
	}
	negative := min(s.Keep.Hourly, s.Keep.Daily, s.Keep.Weekly) < 0
	keepsNothing := max(s.Keep.Hourly, s.Keep.Daily, s.Keep.Weekly) == 0
	if negative || keepsNothing {
		fail("keep: hourly, daily and weekly must not be negative, and one must be at least 1")
	}
	if s.MiBPerSecond < 0 {
		fail("mib_per_second is %d; it must be 0 (no limit) or more", s.MiBPerSecond)
	}
	return errors.Join(errs...)
}

const (
	// roundLimit is how long one round of the schedule may take, not counting the backup that it starts.
	roundLimit = 5 * time.Minute
	// archiveLimit is how long one round may spend on archiving a backlog of the log.
	archiveLimit = 20 * time.Second
	// memberWait is how long the archiver waits for another member before it skips entries.
	memberWait = time.Minute
	// restoreWait is how long the first backup after a restore waits for the other shards, at most.
	restoreWait = time.Hour
	// backupRetry is how long the schedule waits before it retries a failed backup.
	backupRetry = 5 * time.Minute
	// repairRetry replaces backupRetry while the archive has a gap.
	repairRetry = 30 * time.Second
	// checkEvery is the longest time between two checks for backups that can't be restored with all shards.
	checkEvery = 5 * time.Minute
	// segmentBytes is how much of the log is stored at once.
	segmentBytes = 4 << 20
)

// scheduler makes backups and archives the log while this node is its shard's backup node. It works out what is due
// from the contents of the store. So the schedule survives a restart, and no harm is done if two nodes both think that
// they are the backup node.
type scheduler struct {
	Schedule
	tasks *Runner
	// ofSchedule is false for the temporary scheduler that archiveNow uses. Only the real schedule's progress allows
	// the Raft log to be truncated.
	ofSchedule bool
	store      *backup.Store // nil: not open yet
	// archived caches the parts of the archived log, at least those since the newest backup. nil: read the store.
	archived []backup.Part
	// knownBackup is what the members knew of the newest usable backup just before this round listed the store.
	knownBackup knownBackup
	// points has the time points for the entries that aren't archived yet, oldest first.
	points []timePoint
	// ahead maps each term of the log that isn't archived yet to how many milliseconds its leader's clock was ahead of
	// the cluster's.
	ahead  map[uint64]int64
	newest string    // id of the newest backup
	tried  time.Time // when this node last started a backup
	// repaired is the applied index at which this node last started a backup to repair a new gap.
	repaired uint64
	// waitingSince is when awaitsMember began to wait, or zero if it isn't waiting.
	waitingSince time.Time
	// awaitingShardsSince is when awaitsShards began to wait; zero: never.
	awaitingShardsSince time.Time
	// checked is when this node last looked for backups that can't be restored with all shards.
	checked time.Time
	// nothingToAdd suppresses backups. It is set if this node reaches no leader, and the store already has this node's
	// state or a later one. A backup made without a leader is dated by its last entry, so it would look overdue at
	// once, and the node would keep backing up the same state.
	nothingToAdd bool
	// failed says that archiving has failed, and hasn't worked since.
	failed bool
	// backupFailed is true if this node's last scheduled backup has failed, and its shard has no newer one.
	backupFailed atomic.Bool
	// backedUp is the list of shards in the newest backup. wanted is the list for which a backup was last requested.
	backedUp, wanted []backup.Shard
}

// run runs a round every LogEvery, and on request, until the Runner is closed.
func (s *scheduler) run() {
	ticker := time.NewTicker(s.LogEvery)
	defer ticker.Stop()
	for {
		select {
		case <-s.tasks.ctx.Done():
			return
		case <-ticker.C:
		case <-s.tasks.rounds:
		}
		hadFailed := s.failed
		err := s.round()
		// The store works again, so retry a failed backup without the usual pause.
		if hadFailed && err == nil {
			s.tried = time.Time{}
		}
		s.noteOutcome(err)
	}
}

// noteOutcome records how a round has ended, or that a segment was stored.
func (s *scheduler) noteOutcome(err error) {
	// An empty s.archived means that another node has taken over archiving, so the round says nothing about the store.
	if s.failed && err == nil && len(s.archived) > 0 {
		s.tasks.log.Info("archiving the log works again", "to", Redact(s.To), "archived", s.lastPart().Last)
	}
	s.failed = err != nil && s.tasks.ctx.Err() == nil
	s.tasks.recordArchive()
	s.tasks.storeFailed.Store(s.failed)
	s.tasks.failing.Set(oneIf(err != nil || s.backupFailed.Load()))
	if s.failed {
		s.archived = nil // a write that has failed may still have reached the store
		// The alert on the age of the newest backup can't fire before there is one, so count a failure instead.
		if s.newest == "" {
			s.tasks.failures.Inc()
		}
		s.tasks.log.Warn("archiving the log failed; it is tried again", "to", Redact(s.To), "error", err)
	}
}

// round archives the log and starts a backup if one is due.
func (s *scheduler) round() error {
	ctx, cancel := context.WithTimeout(s.tasks.ctx, roundLimit)
	defer cancel()
	status, chosen, err := s.takeTurn(ctx)
	if err != nil || !chosen {
		return err
	}
	s.recordLeaderClock(status)
	// addTimePoint fails if this node may lack acknowledged writes, for example without a leader. The node then still
	// archives the entries that it has, but doesn't advance the time up to which the archive counts as complete.
	applied, _ := s.addTimePoint(ctx)
	cluster := s.tasks.fsm.ClusterID()
	backups, err := s.readStore(ctx, cluster)
	if err != nil {
		return err
	}
	s.tasks.storeFailed.Store(false)
	s.nothingToAdd = false
	if len(backups) > 0 && !reachesLeader(status) {
		_, stored := withLog(backups[0], s.archived)
		s.nothingToAdd = applied <= backups[0].Index || applied < stored.last
	}
	skips := len(s.archived) > 0 && s.tasks.group.OldestEntry() > s.lastPart().Last+1
	if skips {
		// Before skipping entries, check again which node should archive. The members may only now have learned where
		// the archive ends, and another member may still have the entries.
		status, chosen, err = s.takeTurn(ctx)
		if err != nil || !chosen {
			return err
		}
	}
	if s.awaitsMember(status, skips) {
		return nil
	}
	s.repairGap(backups) // first, because archiving a backlog takes long
	if err := s.archive(ctx, cluster, backups, applied); err != nil {
		return err
	}
	// All entries of earlier terms are archived, so the clock offsets of those terms' leaders are no longer needed.
	if s.lastPart().Last >= applied {
		maps.DeleteFunc(s.ahead, func(term uint64, _ int64) bool { return term < status.Term })
	}
	if len(backups) == 0 {
		if !s.awaitsShards() {
			s.backUp(backupRetry)
		}
		return nil
	}
	// The archived log may have just reached the index of a backup, which makes that backup usable.
	s.tasks.noteStored(ctx, storedArchive{s.store, backups, s.archived}, s.knownBackup)
	s.repairGap(backups)
	newest, _ := withLog(backups[0], s.archived)
	until, _ := newest.Until()
	s.tasks.newestBackup.Set(float64(newest.Taken.Unix()))
	s.tasks.newestLog.Set(float64(until.Unix()))
	age := s.tasks.now().Sub(newest.Taken)
	tooOld := age >= s.maxAge()
	// A backup that is dated in the future was made by a node with a wrong clock, and would delay the next one.
	misdated := age < -time.Hour
	if s.shardsChanged(ctx, cluster) || tooOld || misdated {
		s.backUp(backupRetry)
	}
	checksAllShards := s.coordinates() && s.tasks.shards.Several()
	if checksAllShards && time.Since(s.checked) >= min(checkEvery, s.Every) {
		s.checked = time.Now()
		s.tasks.checkRestorePoints(ctx, s.store)
	}
	return nil
}

// takeTurn finds out whether this node is its shard's backup node.
func (s *scheduler) takeTurn(ctx context.Context) (status *wire.Status, chosen bool, err error) {
	status, err = s.tasks.group.Status(ctx)
	if err != nil {
		return nil, false, err
	}
	if status.BackupNode == s.tasks.node && s.tasks.fsm.ClusterID() != "" {
		s.tasks.isArchiver.Store(true)
		return status, true, nil
	}
	s.archived = nil // another node continues the archive, so the cache would be stale
	s.waitingSince = time.Time{}
	s.tasks.isArchiver.Store(false)
	s.tasks.idle.Set(0)
	s.backupFailed.Store(false)
	return status, false, nil
}

// readStore returns the shard's backups, newest first, and brings s.archived up to date.
func (s *scheduler) readStore(ctx context.Context, cluster string) (backups []backup.Entry, err error) {
	if s.store == nil {
		s.store, err = backup.Open(ctx, s.To, int64(s.MiBPerSecond)<<20, s.tasks.now)
		if err != nil {
			return nil, err
		}
	}
	s.knownBackup = s.tasks.knownBackup()
	backups, err = s.store.Names(ctx, cluster)
	if err != nil {
		return nil, err
	}
	if len(backups) > 0 && backups[0].ID != s.newest {
		s.archived = nil // reload the list, so that it doesn't grow for ever
		s.newest = backups[0].ID
		s.backupFailed.Store(false)
	}
	// Also reload the list if another node has archived further meanwhile. The Raft log may be truncated up to that
	// point, which would look like a gap.
	if s.archived == nil || s.tasks.archivedIndex() > s.lastPart().Last {
		s.archived, err = s.store.Log(ctx, cluster)
		if err != nil {
			return nil, err
		}
	}
	s.tasks.noteStored(ctx, storedArchive{s.store, backups, s.archived}, s.knownBackup)
	return backups, nil
}

// coordinates reports whether this node's schedule backs up the whole cluster, which is the job of the default shard.
// The other shards' schedules archive their logs. Such a shard makes its own backup only if it has no backup yet, if
// its archived log has a gap, or if the default shard has missed a scheduled backup.
func (s *scheduler) coordinates() bool { return s.tasks.shards.Name() == shards.Default }

// maxAge returns the age of the newest backup at which this node starts another.
func (s *scheduler) maxAge() time.Duration {
	if s.coordinates() {
		return s.Every
	}
	return 2 * s.Every
}

// backUp starts a task that makes a backup and then prunes the store. It does nothing if less time than pause, or than
// the schedule's interval if that is shorter, has passed since the last start.
func (s *scheduler) backUp(pause time.Duration) (started bool) {
	if s.nothingToAdd || s.tasks.now().Sub(s.tried) < min(pause, s.Every) {
		return false
	}
	// This node is backing up its shard already, perhaps in a job for the coordinator, which is not a task.
	if len(s.tasks.creating) > 0 {
		return false
	}
	in := wire.BackupInput{Action: wire.BackupCreate, To: s.To, MiBPerSecond: s.MiBPerSecond}
	_, started = s.tasks.start(in, false, func(ctx context.Context) (made []wire.Backup, err error) {
		made, err = s.create(ctx, in, s.tasks.progress)
		if len(made) == 0 {
			return nil, err
		}
		s.tasks.notePruning()
		return made, errors.Join(err, s.prune(ctx))
	})
	if !started && s.tasks.knownCoverage().missing() > 0 {
		// The repair doesn't prune, because pruning could remove files that the running task is about to read.
		started = s.tasks.startRepair(in, func(ctx context.Context) ([]wire.Backup, error) {
			return s.create(ctx, in, func(_, _ int64) {})
		})
	}
	if started {
		s.tried = s.tasks.now()
	}
	return started
}

// create makes a backup of all shards if this node coordinates them, or else of its own.
func (s *scheduler) create(
	ctx context.Context, in wire.BackupInput, progress progressFunc,
) (made []wire.Backup, err error) {
	if s.coordinates() {
		made, err = s.tasks.createAll(ctx, s.store, in, true, progress)
	} else {
		made, err = render(s.tasks.create(ctx, s.store, s.To, upToDate, progress))
	}
	s.backupFailed.Store(len(made) == 0)
	return made, err
}

// prune applies the retention policy to all shards of the cluster.
func (s *scheduler) prune(ctx context.Context) error {
	keep := s.Keep
	keep.Every = s.Every
	keep.Running = s.tasks.runningShards()
	idle, err := s.store.Prune(ctx, s.tasks.shards.ClusterID(), keep)
	s.tasks.idle.Set(float64(len(idle)))
	if len(idle) > 0 {
		s.tasks.log.Info("the store has backups of other clusters that have made no backup for 30 days; "+
			"they are never pruned", "to", Redact(s.To), "clusters", idle)
	}
	return err
}
