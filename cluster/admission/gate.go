package admission

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/storage/diskspace"
)

const (
	// maxBytes bounds the writes in flight.
	maxBytes = 64 << 20
	// Owners with few writes in flight may exceed maxBytes and Options.MaxCommands by one part in reserveShare.
	reserveShare = 4
	// maxApplyGap is how many committed entries may wait to be applied, as in etcd.
	maxApplyGap = 5000
	// Above pressureKnee, the storage's pressure makes the gate refuse some writes, at 1 all
	// of them. In between the share grows linearly, so that the rate settles at what the
	// storage can take, before RocksDB itself stalls: that would block Raft's main loop.
	pressureKnee = 0.5

	minRetryAfter = 100 * time.Millisecond
	maxRetryAfter = 30 * time.Second
	// recentRefusal is how long a node should not lead after its disk made it refuse a write.
	recentRefusal = time.Second
	// takeOver is roughly how long a change of the leader takes.
	takeOver = 2 * time.Second
)

// Reasons are all reasons that a gate refuses writes for, in the order in which it checks them.
var Reasons = []contract.OverloadReason{
	contract.QueueFull, contract.ApplyLag, contract.DiskLow, contract.MemoryLow, contract.StorageStalled,
}

// Options configure a Gate: the limits of the process.
type Options struct {
	// MaxCommands bounds the writes in flight: those that were accepted and have no
	// outcome yet. A reserve of a quarter comes on top, for owners who have few.
	MaxCommands int
	// DiskLowBytes is the threshold of the data disk. 0: diskspace.DefaultThreshold.
	DiskLowBytes uint64
	// DiskLowFloor is the smallest default of DiskLowBytes, unless that is more
	// than a quarter of the disk.
	DiskLowFloor uint64
	// DiskFree returns the free and the total bytes of the data disk. nil: the
	// disk is not checked.
	DiskFree func() (free, total uint64, err error)
	// DiskRoom is told how much of the disk compactions may use. nil: they are
	// not bounded.
	DiskRoom func(bytes uint64)
	// MemoryLow says whether the memory budget is used up. nil: never.
	MemoryLow func() (low bool, detail string)
	Logger    *slog.Logger
	// Registerer; nil registers nothing.
	Registerer prometheus.Registerer
}

// GroupOptions connect a Gate to the Raft group whose writes it admits.
type GroupOptions struct {
	// ApplyGap is how many committed entries wait to be applied.
	ApplyGap func() uint64
	// Pressure is how close the storage is to slowing writes down: at 1 it does. nil: never.
	Pressure func() (pressure float64, detail string)
	// Stopped says whether the storage takes no writes at all. It is asked only at a pressure of 1 or more. nil: never.
	Stopped func() bool
	// Jammed says whether the pressure comes from compactions that lack disk space. nil: never.
	Jammed func() bool
	// Unflushed is how many bytes the group has in memory and must still write to the disk. nil: none.
	Unflushed func() uint64
	// Registerer is for the metrics that have the label group; nil registers nothing.
	Registerer prometheus.Registerer
}

// Gate decides whether the node accepts a write.
type Gate struct {
	o        Options
	group    GroupOptions
	log      *slog.Logger
	random   func() float64 // in [0, 1); replaced in tests
	refusals *prometheus.CounterVec

	// written says that a write has come since Run last looked. Without one, Run sets idle and waits for wake.
	written, idle atomic.Bool
	wake          chan struct{}

	pollMu       sync.Mutex // held while disk or memory are read, and before mu; guards diskPolledAt
	diskPolledAt time.Time

	mu sync.Mutex // guards the fields below
	// The writes in flight.
	commands int
	bytes    int64
	owners   map[fair.Owner]load // the same, for each owner with writes in flight
	// rate is how many writes end per second, a moving average.
	rate           float64
	ended          int // since polledAt
	polledAt       time.Time
	memoryLow      bool
	memoryDetail   string // for people
	disk           Disk
	pressure       float64
	pressureDetail string
	jammed         bool      // the pressure comes from compactions that lack disk space
	diskRefusedAt  time.Time // when a write was last refused because of this node's disk
	allowance      allowance
	stopped        bool // the storage takes no writes, since stoppedAt
	stoppedAt      time.Time
	waiters        []waiter // for the latest stop
	// What the leader knows about the voters' disks.
	noQuorum    bool // fewer than a quorum take entries
	otherLeader bool // another voter has space and can lead
	scarce      bool // a majority of the voters has scarce space
}

// load is what one owner has in flight.
type load struct{ commands, bytes int64 }

// NewGate returns a Gate. It checks disk, memory and storage only while Run runs.
func NewGate(o Options, group GroupOptions) *Gate {
	g := &Gate{o: o, group: group, log: o.Logger, random: rand.Float64, polledAt: time.Now()}
	g.owners = map[fair.Owner]load{}
	g.wake = make(chan struct{}, 1)
	g.register()
	factory := promauto.With(group.Registerer)
	g.refusals = factory.NewCounterVec(prometheus.CounterOpts{
		Name: "snipdb_cluster_refusals_total",
		Help: "Writes that a gate refused, by reason.",
	}, []string{"reason"})
	for _, reason := range Reasons {
		g.refusals.WithLabelValues(string(reason))
		factory.NewGaugeFunc(prometheus.GaugeOpts{
			Name:        "snipdb_cluster_gate_refusing_ratio",
			Help:        "Share of the writes that this gate refuses now, by reason; 0: it is open.",
			ConstLabels: prometheus.Labels{"reason": string(reason)},
		}, func() float64 { return g.Refusing(reason) })
	}
	return g
}

// AcquireFor takes what one write of an owner needs from the budget, or returns *contract.OverloadError.
// deletes says that the write only frees space. ReleaseFor must follow.
func (g *Gate) AcquireFor(o fair.Owner, size int64, deletes bool) error {
	g.noteWrite()
	gap := g.group.ApplyGap()
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.refuse(g.objection(g.owners[o], size, deletes, gap, g.random())); err != nil {
		return err
	}
	g.take(o, size)
	return nil
}

// take counts a write as in flight. The caller holds mu.
func (g *Gate) take(o fair.Owner, size int64) {
	own := g.owners[o]
	g.commands++
	g.bytes += size
	g.owners[o] = load{own.commands + 1, own.bytes + size}
	g.disk.taken += size
}

// ReleaseFor gives back what AcquireFor took.
func (g *Gate) ReleaseFor(o fair.Owner, size int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.commands--
	g.bytes -= size
	g.ended++
	if own := g.owners[o]; own.commands > 1 {
		g.owners[o] = load{own.commands - 1, own.bytes - size}
	} else {
		delete(g.owners, o)
	}
}

// CheckFor is AcquireFor without taking anything, for a request whose body has not been read yet.
// Pressure counts only if it refuses every write: if both methods chose by chance, too many
// writes would be refused.
func (g *Gate) CheckFor(o fair.Owner, size int64, deletes bool) error {
	g.noteWrite()
	gap := g.group.ApplyGap()
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.refuse(g.objection(g.owners[o], size, deletes, gap, 1))
}

// CheckDisk returns *contract.OverloadError if the disk is low. It is for a write that has been admitted, and has
// waited since.
func (g *Gate) CheckDisk() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.disk.Low { // g.refuses would count the admitted writes against themselves
		return nil
	}
	_, detail := g.refuses(contract.DiskLow, load{}, 0, false, 0)
	return g.refuse(contract.DiskLow, detail)
}

// objection returns the first reason to refuse a write of an owner who has own in flight, or "". A reason that refuses
// only a share of the writes refuses this one if random, a number in [0, 1], is below that share.
func (g *Gate) objection(
	own load, size int64, deletes bool, gap uint64, random float64,
) (_ contract.OverloadReason, detail string) {
	for _, reason := range Reasons {
		share, detail := g.refuses(reason, own, size, deletes, gap)
		if share > 0 && share < 1 && g.bytes > 0 {
			// As in flow random early drop, an owner who has less in flight than the average is refused less often.
			share *= min(1, float64(own.bytes+size)*float64(len(g.owners))/float64(g.bytes))
		}
		if share >= 1 || random < share {
			return reason, detail
		}
	}
	return "", ""
}

// refuse counts a refusal, and returns its error. Without a reason it returns nil.
func (g *Gate) refuse(reason contract.OverloadReason, detail string) error {
	if reason == "" {
		return nil
	}
	if reason == contract.DiskLow && !g.noQuorum && !g.scarce { // otherwise the disks of other nodes are the cause
		g.diskRefusedAt = time.Now()
	}
	g.refusals.WithLabelValues(string(reason)).Inc()
	return &contract.OverloadError{Reason: reason, RetryAfter: g.retryAfter(reason), Detail: detail}
}

// refuses returns which share of writes like this one the reason refuses now, and why.
func (g *Gate) refuses(
	reason contract.OverloadReason, own load, size int64, deletes bool, gap uint64,
) (float64, string) {
	all := func(format string, args ...any) (float64, string) { return 1, fmt.Sprintf(format, args...) }
	o, d := &g.o, &g.disk
	switch reason {
	case contract.QueueFull:
		if !withReserve(int64(o.MaxCommands)).Admits(int64(g.commands), own.commands, 1) {
			return all("%d writes are in flight, the limit is %d", g.commands, o.MaxCommands)
		}
		// An oversized write is admitted if it is alone.
		if !withReserve(maxBytes).Admits(g.bytes, own.bytes, size) && g.commands > 0 {
			return all("%d bytes of writes are in flight, the limit is %d", g.bytes, maxBytes)
		}
	case contract.ApplyLag:
		if gap > maxApplyGap {
			return all("%d committed entries wait to be applied, the limit is %d", gap, maxApplyGap)
		}
	case contract.DiskLow:
		if g.noQuorum {
			return all("too few voters have room on their data disks: " +
				"free space on them, lower their --disk-low-bytes, or start those that are down")
		}
		if d.Full {
			return all("the data disk has %d MiB left, too little even for deletions: "+
				"free space, or lower --disk-low-bytes", d.free>>20)
		}
		if !deletes && g.lowFor(size) { // deletions free space
			return all("the data disk has %d MiB left, of which %d are needed for what is in memory: "+
				"free space, or delete data, until it has more than %d MiB beside these; or lower --disk-low-bytes",
				d.free>>20, (d.free-d.Left)>>20, diskspace.Healthy.Of(d.Threshold)>>20)
		}
		if !deletes && g.scarce {
			return all("most voters have nearly full data disks: " +
				"free space on them, delete data, or lower their --disk-low-bytes")
		}
	case contract.MemoryLow:
		if g.memoryLow && !deletes {
			return 1, g.memoryDetail
		}
	case contract.StorageStalled:
		if deletes && g.jammed && !g.stopped { // the compactions wait for the space that this write frees
			return 0, ""
		}
		return min(max((g.pressure-pressureKnee)/(1-pressureKnee), 0), 1), g.pressureDetail
	}
	return 0, ""
}

func withReserve(limit int64) fair.Limits {
	return fair.Limits{Capacity: limit, Reserve: limit / reserveShare}
}

// retryAfter is how long half of the writes in flight take at the present rate. Disk, memory
// and storage have no rate, so they get fixed times.
func (g *Gate) retryAfter(reason contract.OverloadReason) time.Duration {
	waiting := float64(g.commands)
	switch reason {
	case contract.DiskLow:
		if g.otherLeader && !g.scarce { // any leader would refuse while the space of a majority is scarce
			return takeOver
		}
		return maxRetryAfter
	case contract.StorageStalled, contract.MemoryLow:
		return 2 * time.Second
	case contract.ApplyLag:
		waiting = maxApplyGap
	}
	if g.rate <= 0 {
		return time.Second
	}
	d := time.Duration(waiting / 2 / g.rate * float64(time.Second))
	return min(max(d, minRetryAfter), maxRetryAfter)
}

// Refusing returns which share of the busiest owner's writes would be refused now for this reason.
func (g *Gate) Refusing(reason contract.OverloadReason) float64 {
	g.refreshDisk()
	gap := g.group.ApplyGap()
	g.mu.Lock()
	defer g.mu.Unlock()
	share, _ := g.refuses(reason, load{int64(g.commands), g.bytes}, 1, false, gap)
	return share
}

// MayLead says that the disk has enough space for a leader: it is not low or close to it,
// and no write was refused because of it recently.
func (g *Gate) MayLead() bool {
	g.refreshDisk()
	g.mu.Lock()
	defer g.mu.Unlock()
	return !g.disk.Low && g.disk.Left >= diskspace.Healthy.Of(g.disk.Threshold) &&
		time.Since(g.diskRefusedAt) > recentRefusal
}

// SetVoters tells the gate what the leader knows about the voters' disks: that fewer than a
// quorum take entries, and that another voter has space and can lead.
func (g *Gate) SetVoters(noQuorum, otherLeader bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.noQuorum, g.otherLeader = noQuorum, otherLeader
}

// SetScarce tells the gate whether Disk.Scarce holds for a majority of the voters. A leader with a larger disk would
// otherwise fill those voters until they can't even store a deletion.
func (g *Gate) SetScarce(scarce bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.scarce = scarce
}
