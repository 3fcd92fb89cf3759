package reclaim

import (
	"context"
	"sync"
	"time"

	"github.com/snipdb/snipdb/storage/internal/rocks"
)

// This file keeps a database working while RocksDB's compactions have no room on the disk, which is called a jam.
//
// When its compactions fall behind, RocksDB stalls flushes and writes until they have caught up. In a jam they never
// do: a snapshot would hang in Raft's apply loop, and with it the deletions that could end the jam. So the stalls of
// such a column family are lifted. Its pressure still has the node refuse writes other than deletions, and a follower
// is limited by its free space.

// jamInterval is how often the watcher looks. RocksDB tries a postponed compaction again every second.
const jamInterval = 2 * time.Second

// stallOptions are the limits at which RocksDB stalls for compactions, and stallsLifted values that are never reached.
var (
	stallOptions = []string{
		"level0_slowdown_writes_trigger", "level0_stop_writes_trigger",
		"soft_pending_compaction_bytes_limit", "hard_pending_compaction_bytes_limit",
	}
	stallsLifted = []string{"1000000", "1000000", "0", "0"}
)

// jamWatcher is the goroutine that lifts and restores the stalls.
type jamWatcher struct {
	*Reclaimer
	running sync.WaitGroup
	// backgroundErrors is RocksDB's count as of the last look. It includes each attempt that has found no room.
	backgroundErrors uint64
	lifted           [rocks.FamilyCount]bool
	// liftedVersion numbers the super version (a family's files and options) that the last change installs.
	liftedVersion [rocks.FamilyCount]uint64
}

// WatchForJams starts the watcher. Call stop before the database is closed.
func (r *Reclaimer) WatchForJams() (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	w := &jamWatcher{Reclaimer: r}
	w.running.Go(func() {
		for {
			select {
			case <-ctx.Done():
				return
			case <-time.After(jamInterval):
				w.look()
			}
		}
	})
	return func() {
		cancel()
		w.running.Wait()
	}
}

func (w *jamWatcher) look() {
	r := w.Reclaimer
	before := w.backgroundErrors
	w.backgroundErrors = r.db.Property("background-errors")
	// While Reclaim compacts alone, RocksDB attempts no compaction and counts no error, so the last verdict stays.
	lacksRoom := w.backgroundErrors > before || r.compactsAlone.Load() && r.Jammed.Load()
	if !lacksRoom && w.lifted == [rocks.FamilyCount]bool{} {
		return
	}
	jammed := false
	stalls := r.db.Property("is-write-stopped") > 0 || r.db.Property("actual-delayed-write-rate") > 0
	for cf := range rocks.FamilyCount {
		behind := r.isBehind(cf)
		jammed = jammed || behind && lacksRoom
		lift := behind && (lacksRoom || w.lifted[cf]) // the stalls return only once the family has caught up
		// A flush or a compaction that began before the change brings the old options back when it ends.
		version := r.db.FamilyProperty(cf, "current-super-version-number")
		mayBeUndone := lift && stalls && version > w.liftedVersion[cf]
		if lift != w.lifted[cf] || mayBeUndone {
			w.lifted[cf] = lift
			w.liftedVersion[cf] = version + 1
			// A change takes effect at once, but returns only when no family stops the writes, so nothing waits for it.
			w.running.Go(func() { r.liftStalls(cf, lift) })
		}
	}
	if was := r.Jammed.Swap(jammed); jammed && !was {
		r.Log.Warn("the data disk has no room for compactions: free space, or delete data", "component", "storage")
	}
}

// isBehind reports whether a column family's compactions are so far behind that writes are refused.
func (r *Reclaimer) isBehind(cf int) bool {
	return r.compactionPressureOf(cf) > rocks.HarmlessPressure
}

func (r *Reclaimer) compactionPressureOf(cf int) float64 {
	return r.db.CompactionPressure(cf, r.db.FamilyStats(cf))
}

// compactionPressure returns the highest pressure that the compactions of any column family cause.
func (r *Reclaimer) compactionPressure() (highest float64) {
	for cf := range rocks.FamilyCount {
		highest = max(highest, r.compactionPressureOf(cf))
	}
	return highest
}

func (r *Reclaimer) liftStalls(cf int, lift bool) {
	values := stallsLifted
	if !lift {
		values = nil
		for _, name := range stallOptions {
			values = append(values, r.db.Config.Text(name, cf))
		}
	}
	if err := r.db.SetOptions(cf, stallOptions, values); err != nil {
		r.Log.Warn("can't change RocksDB's stalls", "component", "storage", "family", rocks.FamilyName(cf), "err", err)
	}
}
