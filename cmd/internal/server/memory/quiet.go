package memory

import (
	"context"
	"runtime"
	"runtime/metrics"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// By itself, Go keeps as much memory as the heap may grow to before the next collection, which is twice the live heap
// and the ballast. That suits a busy node, but a quiet one would never use it.

const (
	// A node is quiet if it has allocated less than quietBytes during quietInterval. That leaves room for heartbeats,
	// probes and scrapes of the metrics.
	quietInterval = 20 * time.Second
	quietBytes    = 8 * mebibyte
	// A collection costs by the live heap, so it must promise 1/spareShare of that, and at least minSpareBytes.
	spareShare    = 8
	minSpareBytes = 16 * mebibyte
)

// keepReleasingWhenQuiet returns the free heap to the system whenever the node has become quiet, until ctx ends.
func keepReleasingWhenQuiet(ctx context.Context) {
	var allocated uint64
	for contract.Pause(ctx, quietInterval) {
		allocated = releaseIfQuiet(allocated)
	}
}

// releaseIfQuiet returns how much the process has allocated since its start. before is the previous result.
func releaseIfQuiet(before uint64) (allocated uint64) {
	sample := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(sample)
	allocated = sample[0].Value.Uint64()
	heap := readHeap()
	if allocated-before < quietBytes && heap.held-heap.live > max(heap.live/spareShare, minSpareBytes) {
		runtime.GC() // what a sync.Pool holds survives one collection
		releaseGarbage()
	}
	return allocated
}
