package cluster

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/admission"
	"github.com/snipdb/snipdb/fsm/command"
)

// This file keeps write amplification from filling a follower's disk. The gate takes entries by their size, but a short
// append stores its document's whole metadata, and a committed entry can't be refused. So it waits in the log instead.

const (
	// leastWindowEntries lets one entry wait in Raft's queue while another is applied.
	leastWindowEntries = 2
	// usualAmplification is how many times its size an entry may store without a delay: its data, and a stored result.
	usualAmplification = 2
	// markDuration is how long a low disk may take to store another mark of amplified bytes. Compactions leave half of
	// the mark free, and that half must outlast two rounds of reclaiming, which are ten seconds apart.
	markDuration = 50 * time.Second
	// longestDelay is one such round, so that a deletion behind the delayed entries gets its turn.
	longestDelay = 10 * time.Second
	// chargeBytes is how many amplified bytes may be stored between two looks at the disk.
	chargeBytes = 1 << 20
	// meanEntries is the time constant, in entries, of the moving average of their amplified bytes.
	meanEntries = 16
	// throttleLogInterval is the shortest time between two log lines about delays.
	throttleLogInterval = time.Hour
)

// applyThrottle narrows a follower's apply window on a small disk, and limits the rate of amplified bytes on a low one.
// The state machine is idle during a delay, so the node can take the snapshot that frees its space, and can stop.
// A nil applyThrottle limits nothing.
type applyThrottle struct {
	log  *slog.Logger
	gate interface {
		Disk() admission.Disk
		Spare() int64
	}
	// storedBytes is that of Parts.
	storedBytes func() uint64
	// closedUntil is the end of the last delay, or nil.
	closedUntil atomic.Pointer[time.Time]
	// meanAmplified is the exponential moving average of an entry's amplified bytes.
	meanAmplified atomic.Uint64

	// Only the state machine's goroutine uses these two.
	amplified uint64 // since the last look at the disk
	logged    time.Time
}

// entries returns how many entries may be queued for the state machine. They fit above the mark even if each of them
// stores a whole step.
func (t *applyThrottle) entries() uint64 {
	if t == nil {
		return applyWindowEntries
	}
	disk := t.gate.Disk()
	if disk.Mark == 0 {
		return applyWindowEntries
	}
	if t.delay() > 0 && t.gate.Spare() < 0 {
		return 0
	}
	room := disk.Left - min(disk.Left, disk.Mark)
	return min(max(room/command.StepMemory, leastWindowEntries), applyWindowEntries)
}

// delay returns what remains of the last delay.
func (t *applyThrottle) delay() time.Duration {
	until := t.closedUntil.Load()
	if until == nil {
		return 0
	}
	return max(time.Until(*until), 0)
}

// measure is called before the entries are applied, and the function that it returns afterwards.
func (t *applyThrottle) measure(entries []*raft.Log) (applied func()) {
	if t == nil {
		return func() {}
	}
	usual := t.storedBytes()
	for _, entry := range entries {
		usual += usualAmplification * uint64(len(entry.Data))
	}
	return func() {
		stored := t.storedBytes()
		amplified := stored - min(stored, usual)
		count := uint64(len(entries))
		t.meanAmplified.Store((meanEntries*t.meanAmplified.Load() + amplified) / (meanEntries + count))
		t.charge(amplified)
	}
}

// charge delays the next entries in proportion to the amplified bytes, if the disk has no spare room.
func (t *applyThrottle) charge(amplified uint64) {
	t.amplified += amplified
	if t.amplified < chargeBytes {
		return
	}
	bytes := t.amplified
	t.amplified = 0
	if t.gate.Spare() >= 0 {
		return
	}
	marks := min(float64(bytes)/float64(t.gate.Disk().Mark), 1)
	delay := min(t.delay()+time.Duration(marks*float64(markDuration)), longestDelay)
	t.closedUntil.Store(new(time.Now().Add(delay)))
	if time.Since(t.logged) >= throttleLogInterval {
		t.logged = time.Now()
		t.log.Warn("the data disk is low: while this node follows, it delays entries that store far more than their size")
	}
}

// isHeavy reports whether the entries after one index, up to another, store more than a step beyond their size. It
// judges them by the last ones that this node has applied. A node with such a backlog should not lead: it would apply
// the backlog without a throttle, and take no writes meanwhile.
func (r *replica) isHeavy(after, through uint64) bool {
	inbox := r.inbox.Load()
	if inbox == nil || inbox.window.throttle == nil || through <= after {
		return false
	}
	return (through-after)*inbox.window.throttle.meanAmplified.Load() > command.StepMemory
}
