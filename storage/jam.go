package storage

import (
	"context"
	"sync"
	"time"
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

// jamWatcher is the goroutine that lifts and restores the stalls. It takes no pin, so it must be stopped before the
// database is freed.
type jamWatcher struct {
	db      *DB
	cancel  context.CancelFunc
	running sync.WaitGroup
	// backgroundErrors is RocksDB's count as of the last look. It includes each attempt that has found no room.
	backgroundErrors uint64
	lifted           [familyCount]bool
	// liftedVersion numbers the super version (a family's files and options) that the last change installs.
	liftedVersion [familyCount]uint64
}

func (db *DB) startJamWatcher() *jamWatcher {
	ctx, cancel := context.WithCancel(context.Background())
	w := &jamWatcher{db: db, cancel: cancel}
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
	return w
}

func (w *jamWatcher) stop() {
	w.cancel()
	w.running.Wait()
}

func (w *jamWatcher) look() {
	db := w.db
	before := w.backgroundErrors
	w.backgroundErrors = db.property("background-errors")
	// While Reclaim compacts alone, RocksDB makes no attempts, and what it would find is unchanged.
	lacksRoom := w.backgroundErrors > before || db.compactsAlone.Load() && db.jammed.Load()
	if !lacksRoom && w.lifted == [familyCount]bool{} {
		return
	}
	jammed := false
	stalls := db.property("is-write-stopped") > 0 || db.property("actual-delayed-write-rate") > 0
	for cf := range familyCount {
		behind := db.isBehind(cf)
		jammed = jammed || behind && lacksRoom
		lift := behind && (lacksRoom || w.lifted[cf]) // a stall is restored only when it is far away
		// A flush or a compaction that began before the change brings the old options back when it ends.
		version := db.familyProperty(cf, "current-super-version-number")
		mayBeUndone := lift && stalls && version > w.liftedVersion[cf]
		if lift != w.lifted[cf] || mayBeUndone {
			w.lifted[cf] = lift
			w.liftedVersion[cf] = version + 1
			// A change takes effect at once, but returns only when no family stops the writes, so nothing waits for it.
			w.running.Go(func() { db.liftStalls(cf, lift) })
		}
	}
	if was := db.jammed.Swap(jammed); jammed && !was {
		db.log.Warn("the data disk has no room for compactions: free space, or delete data", "component", "storage")
	}
}

// isBehind reports whether a column family's compactions are so far behind that writes are refused.
func (db *DB) isBehind(cf int) bool {
	return db.compactionPressureOf(cf) > harmlessPressure
}

func (db *DB) compactionPressureOf(cf int) float64 {
	return db.limits.compactionPressure(cf, db.familyStats(cf))
}

// compactionPressure returns the highest pressure that the compactions of any column family cause.
func (db *DB) compactionPressure() (highest float64) {
	for cf := range familyCount {
		highest = max(highest, db.compactionPressureOf(cf))
	}
	return highest
}

func (db *DB) liftStalls(cf int, lift bool) {
	values := stallsLifted
	if !lift {
		values = nil
		for _, name := range stallOptions {
			values = append(values, db.configured.value(name, cf).rocks)
		}
	}
	if err := db.n.db.SetOptionsCF(db.n.families[cf].h, stallOptions, values); err != nil {
		db.log.Warn("can't change RocksDB's stalls", "component", "storage", "family", familyName(cf), "err", err)
	}
}
