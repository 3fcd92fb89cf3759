package cluster

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/snipdb/snipdb/cluster/admission"
	"github.com/snipdb/snipdb/cluster/contract"
)

const (
	// diskPollInterval is how often a node checks whether its disk allows its role.
	diskPollInterval = 500 * time.Millisecond
	// diskIdleInterval takes its place while all disks have space and no entries are applied.
	diskIdleInterval = 2 * time.Second
	// lowDiskFactor multiplies the timeouts of a follower with a low disk, so that others stand for
	// election first.
	lowDiskFactor = 3
	// A leader with a low disk hands over at once. If it is elected again, it waits for
	// firstTransferWait election timeouts before the next transfer, then twice as long, up to
	// longestTransferWait. When the disk has had space for that long, the wait starts from 0.
	firstTransferWait   = 10
	longestTransferWait = 5 * time.Minute
)

// errNoSpace is a node's response to entries for which its disk has no room. Raft's transport keeps
// only the text.
var errNoSpace = errors.New("cluster: the data disk of this node has no room for entries")

func isNoSpace(err error) bool {
	return err != nil && strings.Contains(err.Error(), errNoSpace.Error())
}

// diskRole makes a leader with a low disk hand over.
type diskRole struct {
	o          Options
	log        *slog.Logger
	metrics    *metrics
	replica    *replica
	roster     *roster
	leadership *leadership
	gate       *admission.Gate

	// Only run uses the fields below.
	notBefore time.Time     // the earliest time of the next transfer
	wait      time.Duration // until the one after that
	logged    bool          // whether the log says that no other node can lead
}

func (d *diskRole) run(ctx context.Context) {
	slow := false
	for contract.Pause(ctx, diskPollInterval) {
		applied, _ := d.replica.state.Applied()
		leads := d.replica.leads()
		if want := d.gate.Disk().Low && !leads; want != slow {
			factor := time.Duration(1)
			if want {
				factor = lowDiskFactor
			}
			if err := d.replica.setTimers(factor*d.o.HeartbeatTimeout, factor*d.o.ElectionTimeout); err != nil {
				d.log.Warn("could not change the timers", "error", err)
			} else {
				slow = want
			}
		}
		mayLead := d.gate.MayLead()
		anyFull := false
		if leads {
			anyFull = d.look(ctx, !mayLead, time.Now())
		} else {
			d.gate.SetVoters(false, false)
		}
		if mayLead && !anyFull { // otherwise the gate must learn soon that there is space again
			d.waitWhileIdle(ctx, applied)
		}
	}
}

// waitWhileIdle waits for an entry after an index. With other members it doesn't wait long, because no entry is
// committed once their disks are full.
func (d *diskRole) waitWhileIdle(ctx context.Context, index uint64) {
	if !d.replica.isAlone() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, diskIdleInterval-diskPollInterval)
		defer cancel()
	}
	d.replica.waitForEntry(ctx, index)
}

// look asks the voters about their disks, tells the gate, and hands over to one with space if this
// node's disk is low. It reports whether a voter's disk is full.
func (d *diskRole) look(ctx context.Context, isLow bool, now time.Time) (anyFull bool) {
	others := d.replica.otherVoters()
	commit := d.replica.commitIndex()
	full, room, canLead := 0, 0, false
	count := func(isFull bool) {
		if isFull {
			full++
		} else {
			room++
		}
	}
	// A write can't rely on a voter that doesn't answer, but such a voter alone is no reason to
	// refuse writes.
	for _, p := range d.roster.progress(ctx, others) {
		count(p.DiskFull)
		canLead = canLead || !p.DiskLow && !p.DiskFull && !p.Diverged && d.replica.keepsUp(p, commit)
	}
	count(d.gate.Disk().Full)
	voters := len(others) + 1
	d.gate.SetVoters(full > 0 && room < voters/2+1, canLead)
	d.handOverIfLow(ctx, isLow, canLead, now)
	return full > 0
}

// handOverIfLow transfers the leadership if this node's disk is low, another voter can lead, and the last transfer is
// long enough ago.
func (d *diskRole) handOverIfLow(ctx context.Context, isLow, canLead bool, now time.Time) {
	switch {
	case !isLow:
		d.logged = false
		if now.After(d.notBefore) {
			d.wait = 0
		}
		return
	case !canLead:
		if !d.logged {
			d.log.Warn("the data disk is low, and no other voter that has space can lead: writes are refused")
		}
		d.logged = true
		return
	case now.Before(d.notBefore) || d.leadership.membership.ready() != nil:
		return
	}
	if d.wait == 0 {
		d.wait = firstTransferWait * d.o.ElectionTimeout
	}
	d.notBefore = now.Add(d.wait)
	d.wait = min(2*d.wait, longestTransferWait)
	d.logged = false
	d.log.Warn("the data disk is low: the leadership goes to a node with space")
	d.metrics.diskTransfers.Inc()
	d.leadership.transferLeadership(ctx)
}

// diskError is what the status says while the disk is low.
func diskError(disk admission.Disk, outOfSpace bool) string {
	switch {
	case outOfSpace:
		return "no space left on the data disk: writes of this node wait until there is some"
	case disk.Full:
		return "the data disk is nearly full: this node takes no entries until there is space"
	case disk.Low:
		return "the data disk is low"
	}
	return ""
}
