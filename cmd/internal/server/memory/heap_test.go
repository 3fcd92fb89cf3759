package memory

import (
	"runtime/debug"
	"testing"
)

func TestGoGetsWhatTheRestOfTheProcessLeaves(t *testing.T) {
	// The sizes are in MiB, and the memory limit is 1,000 MiB.
	for name, row := range map[string]struct{ used, held, live, want int64 }{
		"empty caches":              {100, 80, 40, 830},
		"full caches":               {700, 200, 100, 350},
		"garbage always has room":   {880, 380, 370, 420},
		"pages that aren't touched": {100, 200, 150, 850},
	} {
		got := softLimit(1000*mebibyte, row.used*mebibyte, heapUse{row.held * mebibyte, row.live * mebibyte})
		if got != row.want*mebibyte {
			t.Errorf("%s: %d MiB, want %d", name, got/mebibyte, row.want)
		}
	}
}

func TestTheSoftLimitIsRestoredAndYieldsToGOMEMLIMIT(t *testing.T) {
	const limit = 4 << 30
	before := debug.SetMemoryLimit(-1)
	for variable, changes := range map[string]bool{"": true, "off": false} {
		t.Setenv("GOMEMLIMIT", variable)
		heap := newGoHeap()
		heap.adjust(limit, int64(Used()))
		if now := debug.SetMemoryLimit(-1); (now != before) != changes || changes && now >= Gate(limit) {
			t.Errorf("GOMEMLIMIT=%s: the soft limit is %d", variable, now)
		}
		heap.restore()
		if now := debug.SetMemoryLimit(-1); now != before {
			t.Errorf("the soft limit is %d, and was %d", now, before)
		}
	}
}

func TestALargeHeapDoesNotDouble(t *testing.T) {
	for live, want := range map[int64]int64{0: 100, 256 * mebibyte: 100, 512 * mebibyte: 50, 8 << 30: 20} {
		if got := gcPercent(live); got != want {
			t.Errorf("a live heap of %d bytes may grow by %d %%, want %d", live, got, want)
		}
	}
}
