//go:build !race

package memory

import (
	"bytes"
	"runtime"
	"runtime/debug"
	"testing"
)

// The race detector keeps its shadow memory after a collection, so this test is left out of such builds.
func TestGarbageDoesNotCloseTheMemoryGate(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	debug.FreeOSMemory()
	const garbage = 256 << 20
	before := Used()
	runtime.KeepAlive(bytes.Repeat([]byte{1}, garbage))
	g := governorOf(t, &process{})
	g.limit = LimitFor(int64(before+Used()) / 2)
	g.used = func() int64 { return int64(Used()) }
	g.release = releaseGarbage
	if !g.MakeRoom(0) {
		t.Errorf("the process uses %d bytes of %d", Used(), g.limit)
	}
}

func TestOnlyAQuietNodeReturnsItsFreeHeapAndOnlyOnce(t *testing.T) {
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	debug.FreeOSMemory()
	const garbage = 64 << 20
	before := Used()
	allocated := releaseIfQuiet(0)
	runtime.KeepAlive(bytes.Repeat([]byte{1}, garbage))
	for _, step := range []struct {
		name            string
		collects, keeps bool
	}{{"busy", false, true}, {"quiet", true, false}, {"still quiet", false, false}} {
		var was, is debug.GCStats
		debug.ReadGCStats(&was)
		allocated = releaseIfQuiet(allocated)
		debug.ReadGCStats(&is)
		collects := is.NumGC > was.NumGC
		if keeps := Used() > before+garbage/2; collects != step.collects || keeps != step.keeps {
			t.Errorf("%s: collects: %v, keeps the garbage: %v", step.name, collects, keeps)
		}
	}
}
