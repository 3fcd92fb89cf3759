package admission

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

const (
	// pollInterval is how often disk, memory and storage are checked.
	pollInterval = 200 * time.Millisecond
	// drainWindow is the time over which the rate of finished writes is averaged.
	drainWindow = 5 * time.Second
)

func (g *Gate) register() {
	factory := promauto.With(g.o.Registerer)
	gauge := func(name, help string, value func() float64) {
		factory.NewGaugeFunc(prometheus.GaugeOpts{Name: "snipdb_cluster_" + name, Help: help}, func() float64 {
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
		func() float64 { return float64(g.disk.Mark) })
	gauge("disk_full", "1 if this node takes no entries because its disk is nearly full.", func() float64 {
		if g.disk.Full {
			return 1
		}
		return 0
	})
}

// Run checks disk, memory and storage until the context ends.
func (g *Gate) Run(ctx context.Context) {
	t := time.NewTicker(pollInterval)
	defer t.Stop()
	wasLow := false
	for {
		g.poll(time.Now())
		wasLow = g.logDisk(wasLow)
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
	}
}

// poll reads the state of the disk, the memory and the storage. It calls the options' functions without the lock,
// because they may take a while.
func (g *Gate) poll(now time.Time) {
	var pressure float64
	var pressureDetail string
	if g.group.Pressure != nil {
		pressure, pressureDetail = g.group.Pressure()
	}
	// Read the unflushed bytes before the free space. A flush in between is then counted twice, which is safe. In the
	// other order it would not be counted at all.
	var unflushed uint64
	if g.group.Unflushed != nil {
		unflushed = g.group.Unflushed()
	}
	g.pollDisk(unflushed)
	var memoryLow bool
	var memoryDetail string
	if g.o.MemoryLow != nil {
		memoryLow, memoryDetail = g.o.MemoryLow()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pressure = pressure
	g.pressureDetail = pressureDetail
	g.memoryLow = memoryLow
	g.memoryDetail = memoryDetail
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
