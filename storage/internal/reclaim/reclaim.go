// Package reclaim frees the disk space of deleted data by manual compactions, and keeps a database working while its
// compactions lack room. On its own, RocksDB compacts only when new writes fill its levels, and a node that has moved
// data to another shard, or whose disk is low, may get no new writes.
package reclaim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/snipdb/snipdb/storage/diskspace"
	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	kib = 1 << 10
	mib = 1 << 20

	// wasteShare is the share of the files that deleted data (waste) may take before they are compacted: one part in
	// five. Leveled compaction under steady writes leaves about one part in ten.
	wasteShare = 5
	// urgency is the factor by which that share drops when the disk is close to its threshold.
	urgency = 10
	// leastProgress is by how many bytes a round must reduce the files, or a family's backlog, to count as progress.
	leastProgress = mib
	// watchInterval is how often the free disk space is checked during a compaction. A compaction writes a few MB in
	// that time.
	watchInterval = 10 * time.Millisecond
)

// Options connect a Reclaimer with the owner of its database.
type Options struct {
	// Dir is the directory of the database.
	Dir string
	// Threshold is the free disk space, in bytes, below which writes are refused.
	Threshold int64
	Log       *slog.Logger
	// Collections returns all collections of the present state.
	Collections func() ([]snippet.Collection, error)
	// Unflushed returns how many bytes in memory will still be written to files.
	Unflushed func() uint64
}

// Reclaimer frees the disk space of one database. Its caller keeps the database open during each call.
type Reclaimer struct {
	Options
	// Suspects is told what has been deleted.
	Suspects *Suspects
	// StopCompacting ends the goroutine of StartCompacting, without waiting for it.
	StopCompacting func()
	// Jammed is the verdict of the jam watcher.
	Jammed atomic.Bool
	// MissingBytes is how much more free space Reclaim needs at most, if its last round has found no room.
	MissingBytes atomic.Uint64

	db *rocks.DB
	// leastWaste is as much as level 0 has when RocksDB compacts it anyway.
	leastWaste uint64
	// These are the limits of blobsAreFragmented.
	smallBlobFile, spareBlobFiles uint64
	pacer                         pacer
	// compactsAlone is set while Reclaim has switched RocksDB's own compactions off.
	compactsAlone atomic.Bool
	// roomWanted makes the next round of Reclaim compact, whatever its estimate of the waste.
	roomWanted atomic.Bool
	// filesReplaced makes the next round of Reclaim ask for a snapshot. Tombstones were compacted on a disk that
	// is nearly low, and the old snapshot keeps the files that had them.
	filesReplaced atomic.Bool
	// turn is the mutex of inTurn.
	turn *semaphore.Weighted
	// lastSample is nil until the waste has been sampled.
	lastSample atomic.Pointer[wasteSample]
}

// New returns the Reclaimer of a database that has just been opened. It starts no goroutine.
func New(n *rocks.DB, o Options) *Reclaimer {
	option := n.Config.Number
	level0 := option("write_buffer_size", rocks.Text) * option("level0_file_num_compaction_trigger", rocks.Text)
	r := &Reclaimer{
		Options:        o,
		Suspects:       &Suspects{added: make(chan struct{}, 1)},
		db:             n,
		leastWaste:     uint64(level0),
		smallBlobFile:  uint64(min(smallBlobFileBytes, option("blob_file_size", rocks.Vectors)/2)),
		spareBlobFiles: spareBlobFiles,
		turn:           semaphore.NewWeighted(1),
	}
	n.OnTombstones = r.Suspects.skipped
	return r
}

// Reclaim implements Store.Reclaim of package storage. It gives up once isLive returns false.
func (r *Reclaimer) Reclaim(
	ctx context.Context, snapshot uint64, urgent bool, isLive func() bool,
) (again bool, err error) {
	waste, err := r.waste()
	if err != nil {
		return false, err
	}
	files := r.db.AllFileBytes()
	wanted := r.roomWanted.Swap(false)
	filesReplaced := r.filesReplaced.Swap(false)
	var compact func() error
	switch {
	case wanted || r.Jammed.Load() || r.worth(waste.total, files):
		r.Log.Info("compacting, to give the space of deleted data back", "component", "storage", "bytes", waste.total)
		compact = func() error { return r.reclaimRound(ctx, waste, urgent, wanted) }
	case r.blobsAreFragmented() && r.blobCutoff(r.usualFloor()) == 1:
		// Merge only if there is room to rewrite all blob files. RocksDB rewrites the oldest files first, so a partial
		// rewrite would miss the small files, which are the newest.
		r.Log.Info("merging many small files of vectors", "component", "storage")
		r.MissingBytes.Store(0)
		compact = func() error {
			return r.compactAbove(ctx, r.usualFloor(), func() error { return r.db.CompactFamily(rocks.Vectors, 1) })
		}
	default:
		r.MissingBytes.Store(0)
		// The database is lean, but the snapshot may still keep much larger files alive.
		return filesReplaced || r.worth(snapshot-min(snapshot, files), snapshot), nil
	}
	stop := r.WatchCompaction(ctx, isLive)
	defer stop()
	if err := r.inTurn(ctx, compact); err != nil {
		return true, fmt.Errorf("storage: compact %s: %w", r.Dir, err)
	}
	return true, nil
}

// reclaimRound compacts as much as there is room for. Running out of room is an error only if the round has achieved
// nothing, because the next one goes on with the room that this one has freed. wanted says that a purge has asked.
func (r *Reclaimer) reclaimRound(ctx context.Context, w waste, urgent, wanted bool) error {
	before := r.db.AllFileBytes()
	removeErr := r.removeDeadFiles(ctx)
	err := r.compactAll(ctx, w, urgent)
	r.MissingBytes.Store(0)
	var lack *lackOfRoom
	switch {
	case !errors.As(err, &lack):
	case !lack.afterProgress && r.db.AllFileBytes()+leastProgress > before:
		r.MissingBytes.Store(uint64(lack.bytes))
	case err == error(lack): // no other error is joined to it
		err = nil
		if wanted {
			r.roomWanted.Store(true)
		}
	}
	return errors.Join(removeErr, err)
}

// Outlook has the figures that decide whether Reclaim can achieve anything. They are in bytes.
type Outlook struct {
	// Waste estimates the deleted data in the files.
	Waste uint64
	// Left is the free disk space, less what the memtables have yet to flush. Threshold is Options.Threshold.
	Left, Threshold int64
	// Wanted says that a purge has lacked room, and waits for a compaction.
	Wanted bool
	// Due says that Reclaim would compact, because of a jam or because the waste is worth it.
	Due bool
	// Stopped says that a jam has stopped all writes, so that Reclaim may go below the threshold.
	Stopped bool
}

// Outlook estimates the waste, and measures the disk.
func (r *Reclaimer) Outlook() (Outlook, error) {
	waste, err := r.waste()
	return Outlook{
		Waste:     waste.total,
		Left:      r.LeftBytes(),
		Threshold: r.Threshold,
		Wanted:    r.roomWanted.Load(),
		Due:       r.Jammed.Load() || r.worth(waste.total, r.db.AllFileBytes()),
		Stopped:   r.Jammed.Load() && r.compactionPressure() >= 1,
	}, err
}

// Backlog returns a number of bytes that falls with each step of a compaction, also with a step that only brings
// tombstones closer to their rows.
func (r *Reclaimer) Backlog() uint64 {
	var sum uint64
	for cf := range rocks.FamilyCount {
		sum += r.backlog(cf)
	}
	return sum
}

// worth reports whether waste bytes of deleted data, in files of total bytes, justify a compaction.
func (r *Reclaimer) worth(waste, total uint64) bool {
	if r.isNearlyLow() {
		waste *= urgency
	}
	least := r.leastWaste
	if r.Threshold > 0 { // on a small disk, less waste matters
		least = min(least, diskspace.LeastWaste.Of(uint64(r.Threshold)))
	}
	return waste >= total/wasteShare && waste >= least
}

// compactAll compacts each column family, as far as there is room. For urgent, see Reclaim.
func (r *Reclaimer) compactAll(ctx context.Context, w waste, urgent bool) error {
	// Choose the floor only once. It depends on the free space, so it would otherwise sink after each compaction.
	floor := r.reclaimFloor()
	cramped := floor < r.usualFloor() || r.blobCutoff(floor) == 0
	compact := func() error { return r.compactInSteps(ctx, r.byNeed(w), floor) }
	low := urgent && cramped
	if !low && !r.Jammed.Load() {
		return compact()
	}
	floor = r.floorWhenAlone(floor, low)
	if r.roomAbove(floor) <= 0 { // even a change of RocksDB's options needs some room
		return compact()
	}
	// Writes need RocksDB's own compactions. So the round ends early if writes can pass again, because the disk has
	// been enlarged or the jam is over.
	plenty := r.LeftBytes() + max(r.Threshold, leastRelief)
	relieved := func() bool {
		return r.LeftBytes() > plenty || !low && r.compactionPressure() <= rocks.HarmlessPressure
	}
	return r.compactAlone(ctx, compact, relieved)
}

// byNeed returns the column families in the order in which they get the room: those that hold up writes, and then those
// with the most waste.
func (r *Reclaimer) byNeed(w waste) []int {
	need := w.byFamily
	var families []int
	for cf := range rocks.FamilyCount {
		families = append(families, cf)
		if r.isBehind(cf) {
			need[cf] = math.MaxUint64
		}
	}
	slices.SortStableFunc(families, func(a, b int) int { return cmp.Compare(need[b], need[a]) })
	return families
}

// inTurn runs manual compactions once no others run. RocksDB can only cancel all of them together, so a caller that
// reaches its floor would otherwise end the work of one whose floor is lower.
func (r *Reclaimer) inTurn(ctx context.Context, compact func() error) error {
	if err := r.turn.Acquire(ctx, 1); err != nil {
		return err
	}
	defer r.turn.Release(1)
	return compact()
}

// WatchCompaction polls goOn until stop is called, and cancels manual compactions when goOn returns false. stop then
// deletes what the cancelled step has written.
func (r *Reclaimer) WatchCompaction(ctx context.Context, goOn func() bool) (stop func()) {
	done := make(chan struct{})
	cancelled := make(chan bool)
	go func() {
		ticker := time.NewTicker(watchInterval)
		defer ticker.Stop()
		for goOn() {
			select {
			case <-done:
				cancelled <- false
				return
			case <-ticker.C:
			}
		}
		r.db.CancelCompactions()
		cancelled <- true
	}()
	return func() {
		close(done)
		if !<-cancelled {
			return
		}
		r.db.AllowCompactions()
		// A scan spares all files that are newer than a running job.
		r.awaitRest(ctx, cleanupTimeout, func() bool { return false })
		if err := r.db.ScanForObsoleteFiles(); err != nil {
			r.Log.Warn("can't delete the output of a cancelled compaction", "component", "storage", "err", err)
		}
	}
}
