// Package diskspace measures a disk, and has all limits of its free space. All parts of a node and snipctl doctor
// use it, so they agree on when a disk is low.
package diskspace

import "math"

// Multiple is an amount of disk space, as a multiple of the disk's threshold, which is --disk-low-bytes.
type Multiple float64

// Of returns the amount in bytes.
func (m Multiple) Of(threshold uint64) uint64 {
	return uint64(math.Round(float64(m) * float64(threshold)))
}

// These are the limits for Reading.Left, and what happens below each. Below the threshold itself the disk is low, and
// a leader refuses all writes except deletions.
const (
	// Near: an idle node checks its disk as often as a busy one, and commits pause for compactions that lack room.
	Near Multiple = 4
	// Spare: cache files give way, less waste is worth a compaction, and doctor warns.
	Spare Multiple = 2
	// Healthy: a leader hands over, and optional rewrites stop. A low disk stays low until here, so it doesn't flap.
	Healthy Multiple = 1.2
	// Scarce: if a majority is below it, any leader refuses writes, so that those nodes keep room to compact.
	Scarce Multiple = 0.75
	// Reserve: no compaction runs, because the rest is for the Raft log. A full disk stays full until here.
	Reserve Multiple = 0.5
	// Full: the node takes no entries, so that it can still flush, stop and start again.
	Full Multiple = 0.25
)

// These amounts grow with the threshold.
const (
	// LeastWaste is how much deleted data is worth a compaction on a small disk.
	LeastWaste Multiple = 0.5
	// Noticeable is by how much the waste or the free space must grow before a vain compaction is repeated early.
	Noticeable Multiple = 1.0 / 16
	// LeastShare is what an owner's stored results may take in any case. The free space of a small disk varies by about
	// that much between compactions, and this must not get an ordinary owner's writes refused.
	LeastShare Multiple = 0.5
	// Burst is how much more than their own size a follower's entries may store without a pause, below Healthy.
	// FullBurst applies on a full disk. It is small, because each restart allows that much again.
	Burst     Multiple = 0.1
	FullBurst Multiple = 1.0 / 256
	// MaxDebt bounds that follower's wait for the next entry, however much the last one has stored.
	MaxDebt Multiple = 0.2
	// MaxUnapplied is how much log may pile up during such waits.
	MaxUnapplied Multiple = 1.0 / 64
)

// DefaultThreshold returns the threshold for a disk of total bytes: a twentieth of it, between 64 MiB and 2 GiB.
// It rises to least, but not above a quarter of the disk.
func DefaultThreshold(total, least uint64) uint64 {
	return max(min(max(total/20, 64<<20), 2<<30), min(least, total/4))
}

// CompactionRoom returns how many of the bytes that are left compactions may use.
func CompactionRoom(left, threshold uint64) uint64 { return left - min(left, Reserve.Of(threshold)) }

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
