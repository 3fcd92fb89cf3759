package admission

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/storage/diskspace"
)

const (
	// pollInterval is how often disk, memory and storage are checked while writes come in.
	pollInterval = 200 * time.Millisecond
	// idleInterval is how often they are checked otherwise, for the log and for the room of compactions. The first
	// write after such a pause checks disk and memory itself.
	idleInterval = 10 * time.Second
	// drainWindow is the time over which the rate of finished writes is averaged.
	drainWindow = 5 * time.Second
)

func (g *Gate) register() {
	factory := promauto.With(g.o.Registerer)
	gauge := func(name, help string, value func() float64) {
		factory.NewGaugeFunc(prometheus.GaugeOpts{Name: "snipdb_cluster_" + name, Help: help}, func() float64 {
			g.refreshDisk()
			g.mu.Lock()
			defer g.mu.Unlock()
			return value()
		})
	}
	gauge("inflight_commands", "Commands accepted and without an outcome.",
		func() float64 { return float64(g.commands) })
	gauge("inflight_bytes", "Bytes of the commands accepted and without an outcome.",
		func() float64 { return float64(g.bytes) })
	gauge("disk_left_bytes", "Free bytes of the data disk once everything in memory is in files.",
		func() float64 { return float64(g.disk.Left) })
	gauge("disk_low_bytes", "Bytes below which the data disk is low.",
		func() float64 { return float64(g.disk.Threshold) })
	gauge("disk_full", "1 if this node takes no entries because its disk is nearly full.", func() float64 {
		if g.disk.Full {
			return 1
		}
		return 0
	})
}

// Run checks disk, memory and storage until the context ends.
func (g *Gate) Run(ctx context.Context) {
	defer g.idle.Store(false)
	for ctx.Err() == nil {
		g.poll(time.Now())
		if g.written.Swap(false) || g.isStrained() {
			contract.Pause(ctx, pollInterval)
			continue
		}
		g.idle.Store(true)
		select {
		case <-ctx.Done():
		case <-time.After(idleInterval):
		case <-g.wake:
			contract.Pause(ctx, pollInterval)
		}
		g.idle.Store(false)
	}
}

// isStrained reports whether disk, memory or storage are a reason to refuse writes, which must end as soon as it can.
// A disk near its threshold counts too, because compactions go on without writes, and their room must be up to date.
func (g *Gate) isStrained() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.disk.Left < diskspace.Near.Of(g.disk.Threshold) || g.memoryLow || g.pressure > pressureKnee
}

// noteWrite must be called before a write is checked. The first write on an idle node brings the readings of disk and
// memory up to date, and wakes Run. The pressure of the storage doesn't rise without writes.
func (g *Gate) noteWrite() {
	if !g.idle.Load() {
		g.written.Store(true)
		return
	}
	g.pollDisk(pollInterval)
	g.pollMemory()
	g.idle.Store(false) // last, so that writes that come meanwhile wait for the new readings too
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

// refreshDisk brings the reading of the disk up to date if Run doesn't.
func (g *Gate) refreshDisk() {
	if g.idle.Load() {
		g.pollDisk(pollInterval)
	}
}

func (g *Gate) pollMemory() {
	if g.o.MemoryLow == nil {
		return
	}
	g.pollMu.Lock()
	defer g.pollMu.Unlock()
	low, detail := g.o.MemoryLow()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.memoryLow = low
	g.memoryDetail = detail
}

// poll reads the state of the disk, the memory and the storage. It calls the options' functions without g.mu, because
// they may take a while.
func (g *Gate) poll(now time.Time) {
	var pressure float64
	var pressureDetail string
	if g.group.Pressure != nil {
		pressure, pressureDetail = g.group.Pressure()
	}
	stopped := pressure >= 1 && g.group.Stopped != nil && g.group.Stopped()
	jammed := pressure > pressureKnee && g.group.Jammed != nil && g.group.Jammed()
	g.pollDisk(0)
	g.pollMemory()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pressure = pressure
	g.pressureDetail = pressureDetail
	g.jammed = jammed
	g.noteStop(stopped, now)
	g.allowance.renew(now)
	// The rate of finished writes is an exponential moving average over about drainWindow.
	if elapsed := now.Sub(g.polledAt); elapsed > 0 {
		keep := max(0, 1-elapsed.Seconds()/drainWindow.Seconds())
		g.rate = g.rate*keep + float64(g.ended)/elapsed.Seconds()*(1-keep)
		g.ended = 0
		g.polledAt = now
	}
}

// InFlight returns how many writes are in flight, and their bytes.
func (g *Gate) InFlight() (commands int, bytes int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.commands, g.bytes
}
