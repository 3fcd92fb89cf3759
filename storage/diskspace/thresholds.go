// Package diskspace measures a disk, and has all thresholds of its free space. All parts of a node and snipctl doctor
// use it, so they agree on when a disk is low.
package diskspace

import "math"

// Marks is an amount of disk space, as a multiple of the low-water mark, which is --disk-low-bytes.
type Marks float64

// Of returns the amount in bytes.
func (m Marks) Of(mark uint64) uint64 { return uint64(math.Round(float64(m) * float64(mark))) }

// The thresholds for Reading.Left, and what happens below each. Below one mark the disk is low, and a leader refuses
// all writes except deletions.
const (
	// Near: an idle node checks its disk as often as a busy one, and commits pause for compactions that lack room.
	Near Marks = 4
	// Spare: cache files give way, less waste is worth a compaction, and doctor warns.
	Spare Marks = 2
	// Healthy: a leader hands over, and optional rewrites stop. A low disk stays low until here, so it doesn't flap.
	Healthy Marks = 1.2
	// Scarce: if that holds for a majority, any leader refuses writes. They keep room to compact deleted data away.
	Scarce Marks = 0.75
	// Reserve: no compaction runs, because the rest is for the Raft log. A full disk stays full until here.
	Reserve Marks = 0.5
	// Full: the node takes no entries, so that it can still flush, stop and start again.
	Full Marks = 0.25
)

// The amounts that grow with the mark.
const (
	// LeastWaste is how much deleted data is worth a compaction on a small disk.
	LeastWaste Marks = 0.5
	// Noticeable is by how much the waste or the free space must grow before a vain compaction is repeated early.
	Noticeable Marks = 1.0 / 16
	// LeastShare is what an owner's stored results may take in any case. The room on a small disk swings by about that
	// much between compactions, which should refuse no ordinary owner.
	LeastShare Marks = 0.5
	// Burst is how much a follower's entries may store beyond their size at once, below Healthy. FullBurst takes its
	// place on a full disk, where each restart allows that much again.
	Burst     Marks = 0.1
	FullBurst Marks = 1.0 / 256
	// MaxDebt bounds that follower's wait for the next entry, however much the last one has stored.
	MaxDebt Marks = 0.2
	// MaxUnapplied is how much log may pile up during such waits.
	MaxUnapplied Marks = 1.0 / 64
)

// DefaultMark returns the mark for a disk of total bytes: a twentieth of it, between 64 MiB and 2 GiB. It rises to
// least, but not above a quarter of the disk.
func DefaultMark(total, least uint64) uint64 {
	return max(min(max(total/20, 64<<20), 2<<30), min(least, total/4))
}

// CompactionRoom returns how many of the bytes that are left compactions may use.
func CompactionRoom(left, mark uint64) uint64 { return left - min(left, Reserve.Of(mark)) }

// Reading is the state of a data disk, in bytes.
type Reading struct {
	Free, Total uint64
	// Left is Free, less what is in memory and must still be written to files.
	Left uint64
}

// Read measures a data disk. measure is Measure for its path. unflushed may be nil.
func Read(measure func() (free, total uint64, err error), unflushed func() uint64) (Reading, error) {
	var pending uint64
	if unflushed != nil { // first, so that a flush in between is counted twice rather than not at all
		pending = unflushed()
	}
	free, total, err := measure()
	return Reading{Free: free, Total: total, Left: free - min(free, pending)}, err
}
