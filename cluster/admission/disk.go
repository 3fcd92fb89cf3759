package admission

import (
	"math"
	"time"

	"github.com/snipdb/snipdb/storage/diskspace"
)

// This file decides what the free space allows, by the thresholds of package diskspace. Between two checks of the disk,
// new writes count as if they were on the disk already. Otherwise a fast writer could use up the space below the
// threshold.

const (
	// While the disk is low, its space stays scarce for scarceHold, or writes would take each MiB
	// that a compaction frees. The hold ends, because the compaction itself may have been the cause.
	scarceHold = 5 * time.Minute
	// A write takes writeFactor times its bytes until it is compacted: in the Raft log, in
	// RocksDB's log and in a data file.
	writeFactor = 3
)

// Disk is the state of the data disk.
type Disk struct {
	free      uint64
	Left      uint64
	Threshold uint64 // 0: the disk is not checked
	Low       bool   // below the threshold
	// Scarce says that further writes would take the space that the node needs to compact deleted data away.
	Scarce bool
	Full   bool // the node takes no entries
	// scarceUntil is the end of scarceHold.
	scarceUntil time.Time
	// Since the last check:
	taken    int64 // bytes of writes
	appended int64 // bytes of entries from a leader
}

// Threshold returns DiskLowBytes, or its default for a disk of that size.
func (o Options) Threshold(total uint64) uint64 {
	if o.DiskLowBytes > 0 {
		return o.DiskLowBytes
	}
	return diskspace.DefaultThreshold(total, o.DiskLowFloor)
}

// pollDisk reads the state of the disk, unless the last reading is less than maxAge old.
func (g *Gate) pollDisk(maxAge time.Duration) {
	g.pollMu.Lock()
	defer g.pollMu.Unlock()
	if g.o.DiskFree == nil || time.Since(g.diskPolledAt) < maxAge {
		return
	}
	g.diskPolledAt = time.Now()
	read, err := diskspace.Read(g.o.DiskFree, g.group.Unflushed)
	if err != nil {
		return // keep the last reading
	}
	threshold := g.o.Threshold(read.Total)
	left := read.Left
	g.mu.Lock()
	d := &g.disk
	wasLow := d.Low
	d.free, d.Left, d.Threshold = read.Free, left, threshold
	d.taken, d.appended = 0, 0
	switch {
	case left < threshold:
		d.Low = true
	case left >= diskspace.Healthy.Of(threshold):
		d.Low = false
		d.scarceUntil = time.Time{}
	}
	if left < diskspace.Scarce.Of(threshold) {
		d.scarceUntil = time.Now().Add(scarceHold)
	}
	d.Scarce = d.Low && time.Now().Before(d.scarceUntil)
	switch {
	case left < diskspace.Full.Of(threshold):
		d.Full = true
	case left >= diskspace.Reserve.Of(threshold):
		d.Full = false
	}
	now := *d
	g.mu.Unlock()
	g.logDisk(now, wasLow)
	if g.o.DiskRoom != nil {
		g.o.DiskRoom(diskspace.CompactionRoom(left, threshold))
	}
}

// logDisk logs when the disk becomes low and when it has space again.
func (g *Gate) logDisk(d Disk, wasLow bool) {
	switch {
	case d.Low && !wasLow:
		g.log.Warn("the data disk is low: writes other than deletions are refused while this node leads",
			"free_bytes", d.free, "left_bytes", d.Left, "low_bytes", d.Threshold)
	case wasLow && !d.Low:
		g.log.Info("the data disk has space again", "free_bytes", d.free)
	}
}

// lowFor says whether a write of this size could bring the disk below the threshold.
func (g *Gate) lowFor(size int64) bool {
	return g.disk.Low || g.disk.Threshold > 0 && g.aboveThreshold() < writeFactor*size
}

// aboveThreshold returns by how many bytes the free space will exceed the threshold, once the
// admitted writes are on the disk.
func (g *Gate) aboveThreshold() int64 {
	d := &g.disk
	return int64(d.Left) - int64(d.Threshold) - writeFactor*(g.bytes+d.taken)
}

// Spare measures the free space, and returns how many more bytes can be written before the disk counts as low. A leader
// hands over at that point, shortly before it would refuse writes. The result is negative if the disk is already past
// that point, and huge if the disk isn't checked.
func (g *Gate) Spare() int64 {
	g.pollDisk(0) // the caller may just have freed space
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.disk.Threshold == 0 {
		return math.MaxInt64 / 2 // leaves room, so that callers can add to it without overflow
	}
	return g.aboveThreshold() - int64(diskspace.Healthy.Of(g.disk.Threshold)-g.disk.Threshold)
}

// TakeEntries says whether entries from a leader may be appended, and counts them. While the disk is above its
// threshold, one request of any size is accepted. Raft repeats a refused request unchanged, so a healthy node could
// otherwise never catch up.
func (g *Gate) TakeEntries(bytes int64) bool {
	g.noteWrite()
	g.mu.Lock()
	defer g.mu.Unlock()
	d := &g.disk
	if d.Threshold == 0 {
		return true
	}
	need := diskspace.Full.Of(d.Threshold) + writeFactor*uint64(d.appended+bytes)
	if d.appended == 0 {
		need = min(need, d.Threshold)
	}
	if d.Full || d.Left < need {
		return false
	}
	d.appended += bytes
	return true
}

// Disk returns the state of the data disk. It is empty if the disk isn't checked.
func (g *Gate) Disk() Disk {
	g.refreshDisk()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.disk
}

// NeedsSpace reports whether the disk is low now, or a write was refused for lack of space since the given time.
func (g *Gate) NeedsSpace(since time.Time) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.disk.Low || g.diskRefusedAt.After(since)
}
