package memory

import (
	"os"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// ballastBytes are allocated and never touched, so they take no memory themselves. Go collects garbage whenever the
	// heap has doubled: without them, a busy node with 12 MiB in use does so eight times a second, for 5 % of its CPU
	// time.
	ballastBytes = 64 * mebibyte
	// Go always has 1/garbageShare of the limit for garbage, and at least minGarbageBytes. With less, the collector
	// would do nothing but run.
	garbageShare    = 20
	minGarbageBytes = 12 * mebibyte
)

// goHeap keeps Go's soft memory limit at what the rest of the process leaves. A fixed limit would be too high when
// RocksDB's caches are full, or too low for a large request when they are empty. It is nil if GOMEMLIMIT is set.
type goHeap struct {
	ballast [ballastBytes / mebibyte][]byte
	// original is the soft limit that the process began with, and soft the one that was set last, without the ballast.
	original, soft int64
}

func newGoHeap() *goHeap {
	if os.Getenv("GOMEMLIMIT") != "" {
		return nil
	}
	h := &goHeap{original: debug.SetMemoryLimit(-1)}
	for i := range h.ballast { // in blocks, because Go clears one that contains memory it has used before
		h.ballast[i] = make([]byte, mebibyte)
	}
	return h
}

// adjust sets the soft limit for a process that uses so much of its limit.
func (h *goHeap) adjust(limit, used int64) {
	if h == nil {
		return
	}
	soft := softLimit(limit, used, readHeap())
	// Setting the limit stops the world, which a change of less than a percent isn't worth.
	if max(soft-h.soft, h.soft-soft) > soft/100 {
		h.soft = soft
		debug.SetMemoryLimit(soft + ballastBytes)
	}
}

func (h *goHeap) restore() {
	if h != nil {
		debug.SetMemoryLimit(h.original)
	}
}

// heapUse is the memory of Go's runtime, without the ballast.
type heapUse struct {
	// held is what the soft limit applies to. live is the part that the last garbage collection couldn't free.
	held, live int64
}

func readHeap() heapUse {
	samples := []metrics.Sample{
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/gc/heap/live:bytes"},
	}
	metrics.Read(samples)
	value := func(i int) int64 { return int64(samples[i].Value.Uint64()) }
	total, released, free, objects, marked := value(0), value(1), value(2), value(3), value(4)
	held := total - released - ballastBytes
	return heapUse{held: held, live: held - free - (objects - marked)}
}

// softLimit returns the soft limit with which garbage takes the process up to goPercent of its limit.
func softLimit(limit, used int64, heap heapUse) int64 {
	offHeap := max(used-heap.held, 0)
	garbage := max(limit/garbageShare, minGarbageBytes)
	return max(percent(limit, goPercent)-offHeap, heap.live+garbage)
}
