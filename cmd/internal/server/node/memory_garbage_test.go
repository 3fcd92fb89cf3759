//go:build !race

package node

import (
	"bytes"
	"runtime"
	"runtime/debug"
	"testing"
	"time"
)

// The race detector keeps its shadow memory after a collection, so this test is left out of such builds.
func TestGarbageDoesNotCloseTheMemoryGate(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	debug.FreeOSMemory()
	collection.Lock()
	collection.notBefore = time.Time{}
	collection.Unlock()
	const garbage = 256 << 20
	before := usedMemory()
	runtime.KeepAlive(bytes.Repeat([]byte{1}, garbage))
	limit := float64(before+usedMemory()) / 2 / memoryShare
	if low, detail := memoryGate(uint64(limit))(); low {
		t.Error(detail)
	}
}
