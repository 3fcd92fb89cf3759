package reclaim

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/snipdb/snipdb/storage/internal/rocks"
)

// This file fits a manual compaction into little room. RocksDB divides such a compaction into steps, each of which
// merges some files of one level into the next. A finished step stays, also if a later one is cancelled.

const (
	// stepsPerRound is how many steps should fit into the room, so that little is lost with the one that is cancelled.
	stepsPerRound = 4
	// usualStepFiles is RocksDB's default for the input of a step, in files of target_file_size_base.
	usualStepFiles = 25
	// cleanupTimeout bounds the wait for running compactions, before the output of a cancelled step is deleted.
	cleanupTimeout = time.Second
	// handoverTimeout bounds the wait for RocksDB's own compactions to end, before Reclaim compacts alone.
	handoverTimeout = time.Minute
	// leastRelief is the smallest gain of free space that ends a compaction without RocksDB's own.
	leastRelief = 64 * mib
)

// lackOfRoom is errNoRoom with the most free space that is missing for the next step.
type lackOfRoom struct {
	bytes int64
	// afterProgress says that earlier steps of the same column family have succeeded.
	afterProgress bool
}

func (e *lackOfRoom) Error() string {
	return fmt.Sprintf("%v: free up to %d MiB more on the disk, or enlarge it", errNoRoom, e.bytes/mib+1)
}

func (e *lackOfRoom) Unwrap() error { return errNoRoom }

// compactInSteps compacts the column families in the given order, in steps that fit above the floor.
func (r *Reclaimer) compactInSteps(ctx context.Context, families []int, floor int64) error {
	var first error
	for _, cf := range families { // also after an error: a smaller family may still fit
		room := r.roomAbove(floor)
		backlog := r.backlog(cf)
		err := r.withStepsOf(cf, room/stepsPerRound, func() error {
			return r.compactAbove(ctx, floor, func() error {
				if cf == rocks.Vectors {
					return r.compactVectors(floor)
				}
				return r.db.CompactFamily(cf, 0)
			})
		})
		if errors.Is(err, errNoRoom) {
			err = &lackOfRoom{
				bytes:         max(r.largestStep(cf)-room, mib) * 4 / 3, // roomAbove keeps a quarter of new space back
				afterProgress: r.backlog(cf)+leastProgress <= backlog,
			}
		}
		if first == nil {
			first = err
		}
	}
	return first
}

// withStepsOf limits the input of a family's compactions while compact runs. The limit also makes RocksDB cut each file
// that it writes, so that the step which takes that file on overlaps no more. A step has at least one file, and all
// files that this one overlaps in the next level.
func (r *Reclaimer) withStepsOf(cf int, bytes int64, compact func() error) error {
	const name = "max_compaction_bytes"
	usual := usualStepFiles * int64(r.db.Config.Number("target_file_size_base", cf))
	if bytes >= usual || bytes <= 0 { // without any room, compact does nothing
		return compact()
	}
	err := r.db.SetOption(cf, name, strconv.FormatInt(bytes, 10))
	if err == nil {
		err = compact()
	}
	return errors.Join(err, r.db.SetOption(cf, name, strconv.FormatInt(usual, 10)))
}

// compactAlone runs manual compactions without RocksDB's check of the room, which demands room for a step's whole
// input, even if all of it is deleted. compact must watch the free space itself. Nothing would watch RocksDB's own
// compactions, so they are off meanwhile. Both come back before compactAlone returns, so it is only for a node that
// refuses writes. It ends early, and without an error, once relieved returns true.
func (r *Reclaimer) compactAlone(ctx context.Context, compact func() error, relieved func() bool) (err error) {
	r.compactsAlone.Store(true)
	defer func() {
		r.db.Shared.SuspendRoom(false)
		if failed := r.setAutoCompactions(true); failed != nil {
			err = errors.Join(err, failed)
		}
		r.compactsAlone.Store(false)
	}()
	if err := r.setAutoCompactions(false); err != nil {
		return err
	}
	// A running compaction has been promised the same room.
	if !r.awaitRest(ctx, handoverTimeout, func() bool { return false }) {
		return ctx.Err() // it is at work, and the next round may find it done
	}
	r.db.Shared.SuspendRoom(true)
	ended := false
	stop := r.WatchCompaction(ctx, func() bool {
		ended = relieved()
		return !ended
	})
	err = compact()
	stop()
	if ended {
		return ctx.Err()
	}
	return err
}

func (r *Reclaimer) setAutoCompactions(on bool) (err error) {
	for cf := range rocks.FamilyCount {
		err = errors.Join(err, r.db.SetOption(cf, "disable_auto_compactions", strconv.FormatBool(!on)))
	}
	return err
}

// awaitRest waits until no compaction runs, or until enough returns true. It returns false if the time is up before.
func (r *Reclaimer) awaitRest(ctx context.Context, timeout time.Duration, enough func() bool) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	for r.db.Property("num-running-compactions") > 0 && !enough() {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(watchInterval):
		}
	}
	return true
}

// backlog returns the bytes of a family's files, and counts a table file once more for each level that it has yet to
// descend.
func (r *Reclaimer) backlog(cf int) uint64 {
	sum := r.db.FileBytes(cf)
	for _, f := range r.db.Files() {
		if rocks.FamilyOf(&f) == cf {
			sum += uint64(f.Size) * uint64(lastLevel-f.Level)
		}
	}
	return sum
}

// filledLevels returns the table files of a column family by level, without the empty levels.
func (r *Reclaimer) filledLevels(cf int) [][]rocks.File {
	levels := make([][]rocks.File, rocks.Levels)
	for _, f := range r.db.Files() {
		if rocks.FamilyOf(&f) == cf {
			levels[f.Level] = append(levels[f.Level], f)
		}
	}
	return slices.DeleteFunc(levels, func(files []rocks.File) bool { return len(files) == 0 })
}

// rangeInput estimates the input of all steps that compact a range of keys, including both ends. They write no more.
func (r *Reclaimer) rangeInput(cf int, keys keyRange) int64 {
	isOutside := func(f rocks.File) bool {
		return bytes.Compare(f.LargestKey, keys.lo) < 0 || len(keys.hi) > 0 && bytes.Compare(f.SmallestKey, keys.hi) > 0
	}
	sum := int64(r.db.FamilyProperty(cf, "cur-size-all-mem-tables"))
	levels := r.filledLevels(cf)
	for i, files := range levels {
		if files[0].Level > 0 { // the files of level 0 overlap, so they go together
			files = slices.DeleteFunc(files, isOutside)
		}
		var next []rocks.File
		if i+1 < len(levels) {
			next = levels[i+1]
		}
		if len(files) > 0 {
			sum += stepBytes(files, next)
		}
	}
	return sum
}

// largestStep returns the input of the largest step that a family's compaction can't divide. No step writes more.
func (r *Reclaimer) largestStep(cf int) (largest int64) {
	levels := r.filledLevels(cf)
	for i, files := range levels {
		var next []rocks.File
		if i+1 < len(levels) {
			next = levels[i+1]
		}
		if files[0].Level == 0 { // its files overlap, so they go together
			largest = stepBytes(files, next)
			continue
		}
		for f := range files {
			largest = max(largest, stepBytes(files[f:f+1], next))
		}
	}
	if cf == rocks.Vectors { // the oldest blob file is rewritten with all tables
		if blobs := r.db.LiveBlobBytes(); len(blobs) > 0 {
			largest = max(largest, blobs[0]+int64(r.db.FamilyProperty(cf, "live-sst-files-size")))
		}
	}
	return largest
}

// stepBytes returns the size of some files, and of the files of the next level that overlap their range of keys.
func stepBytes(files, next []rocks.File) (sum int64) {
	lo, hi := files[0].SmallestKey, files[0].LargestKey
	for _, f := range files {
		sum += f.Size
		if bytes.Compare(f.SmallestKey, lo) < 0 {
			lo = f.SmallestKey
		}
		if bytes.Compare(f.LargestKey, hi) > 0 {
			hi = f.LargestKey
		}
	}
	for _, f := range next {
		if bytes.Compare(f.LargestKey, lo) >= 0 && bytes.Compare(f.SmallestKey, hi) <= 0 {
			sum += f.Size
		}
	}
	return sum
}
