package cluster

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/admission"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/diskspace"
)

// This file keeps write amplification from filling a follower's disk. The gate takes entries by their size, but a short
// append stores its document's whole metadata, and a committed entry can't be refused. So it waits in the log instead.

const (
	// leastWindowEntries lets one entry wait in Raft's queue while another is applied.
	leastWindowEntries = 2
	// usualAmplification is how many times its size an entry may store: its data, and a stored result. The keys and
	// index rows of short writes may take overheadFactor times the size on top, up to maxOverheadBytes. The bytes
	// beyond that are called amplified.
	usualAmplification = 2
	overheadFactor     = 16
	maxOverheadBytes   = 32 << 10
	// refillDuration sets the full rate of the token bucket: in that time, it allows as many amplified bytes as the
	// disk's threshold. Compactions leave half of the threshold free, and that half must outlast two rounds of
	// reclaiming, which are ten seconds apart.
	refillDuration = 50 * time.Second
	// leastPace is the share of the full rate at which a node goes on without room for compactions. It may yet reach an
	// entry that frees space without one, such as the deletion of a collection.
	leastPace = 1.0 / 8
	// chargeBytes is how many amplified bytes may be stored between two looks at the disk.
	chargeBytes = 1 << 20
	// meanEntries is the time constant, in entries, of the moving average of their amplified bytes.
	meanEntries = 16
	// throttleLogInterval is the shortest time between two log lines about delays.
	throttleLogInterval = time.Hour
)

// applyThrottle narrows a follower's apply window on a small disk. On a disk without spare room, it also limits the
// amplified bytes with a token bucket. The state machine is idle during a delay, so the node can take the snapshot that
// frees its space, and can stop. A nil applyThrottle limits nothing.
type applyThrottle struct {
	log  *slog.Logger
	gate interface {
		Disk() admission.Disk
		Spare() int64
	}
	// storedBytes is that of Parts.
	storedBytes func() uint64
	bucket      tokenBucket
	// meanAmplified is the exponential moving average of an entry's amplified bytes.
	meanAmplified atomic.Uint64

	// amplified counts the bytes since the last look at the disk. Only the state machine's goroutine uses it.
	amplified uint64
	// logged is the time of the last log line. Only the inbox's goroutine uses it.
	logged time.Time
}

// entries returns how many entries may be queued for the state machine, given the size of the unapplied log. They fit
// above the threshold even if each of them stores command.StepMemory bytes.
func (t *applyThrottle) entries(unappliedBytes uint64) uint64 {
	if t == nil {
		return applyWindowEntries
	}
	disk := t.gate.Disk()
	if disk.Threshold == 0 {
		return applyWindowEntries
	}
	// The unapplied log can't be truncated, and catching up on it outruns the compactions too. So once much of it has
	// piled up, a further delay would cost more space than it saves.
	if unappliedBytes > diskspace.MaxUnapplied.Of(disk.Threshold) {
		t.bucket.forgiveDebt()
	}
	used := t.bucket.add(disk, 0)
	if used > 0 && t.gate.Spare() >= 0 {
		used = 0
	}
	switch {
	case used > diskspace.Burst, used > diskspace.FullBurst && disk.Full:
		if time.Since(t.logged) >= throttleLogInterval {
			t.logged = time.Now()
			t.log.Warn("the data disk is low: this node falls behind on writes that store far more than their size")
		}
		return 0
	case used > 0, disk.Full: // the next entry may be the one that has to close the window
		return 1
	}
	room := disk.Left - min(disk.Left, disk.Threshold)
	return min(max(room/command.StepMemory, leastWindowEntries), applyWindowEntries)
}

// measure is called before the entries are applied, and the function that it returns afterwards.
func (t *applyThrottle) measure(entries []*raft.Log) (applied func()) {
	if t == nil {
		return func() {}
	}
	usual := t.storedBytes()
	for _, entry := range entries {
		size := uint64(len(entry.Data))
		usual += usualAmplification*size + min(overheadFactor*size, maxOverheadBytes)
	}
	return func() {
		stored := t.storedBytes()
		amplified := stored - min(stored, usual)
		count := uint64(len(entries))
		t.meanAmplified.Store((meanEntries*t.meanAmplified.Load() + amplified) / (meanEntries + count))
		t.charge(amplified)
	}
}

// charge takes amplified bytes from the bucket, if the disk has no spare room.
func (t *applyThrottle) charge(amplified uint64) {
	t.amplified += amplified
	if t.amplified < chargeBytes {
		return
	}
	bytes := t.amplified
	t.amplified = 0
	// Spare measures the disk anew. A leader needs that too, because it checks that reading before its next entry.
	if t.gate.Spare() < 0 {
		t.bucket.add(t.gate.Disk(), bytes)
	}
}

// tokenBucket counts in multiples of the disk's threshold. Its rate follows the free space.
type tokenBucket struct {
	mu       sync.Mutex         // guards the fields below
	used     diskspace.Multiple // above diskspace.Burst, the bucket is in debt
	refilled time.Time
	pace     float64 // that of the disk at the last refill
}

// add refills the bucket for the time that has passed, takes tokens for the bytes, and returns how many are missing.
func (b *tokenBucket) add(disk admission.Disk, bytes uint64) (used diskspace.Multiple) {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	refill := diskspace.Multiple(b.pace * now.Sub(b.refilled).Seconds() / refillDuration.Seconds())
	b.refilled = now
	b.pace = pace(disk)
	taken := diskspace.Multiple(bytes) / diskspace.Multiple(disk.Threshold)
	b.used = min(max(b.used-refill, 0)+taken, diskspace.Burst+diskspace.MaxDebt)
	return b.used
}

// forgiveDebt leaves the bucket empty if it is in debt.
func (b *tokenBucket) forgiveDebt() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used = min(b.used, diskspace.Burst)
}

// pace returns the share of the full rate that a disk allows. It is proportional control: the less room compactions
// have, the longer they need to free what has been stored, and at a fixed rate the node would outrun them.
func pace(disk admission.Disk) float64 {
	if disk.Full {
		return 0
	}
	room := diskspace.CompactionRoom(disk.Left, disk.Threshold)
	roomAtThreshold := diskspace.CompactionRoom(disk.Threshold, disk.Threshold)
	return min(max(float64(room)/float64(roomAtThreshold), leastPace), 1)
}

// isHeavy reports whether the entries after one index, up to another, store more amplified bytes than
// command.StepMemory. It judges them by the last ones that this node has applied. A node with such a backlog should not
// lead: it would apply the backlog without a throttle, and take no writes meanwhile.
func (r *replica) isHeavy(after, through uint64) bool {
	inbox := r.inbox.Load()
	if inbox == nil || inbox.window.throttle == nil || through <= after {
		return false
	}
	return (through-after)*inbox.window.throttle.meanAmplified.Load() > command.StepMemory
}
