package node

import (
	"math"
	"runtime/debug"
	"testing"
)

func TestUsedMemoryExcludesFiles(t *testing.T) {
	for text, want := range map[string]uint64{
		"9000 300 100 5 0 80 0\n": 200 * 4096,
		"9000 300 400 5 0 80 0\n": 0, // impossible: more shared than resident
		"9000 300":                0,
		"":                        0,
		"a b c":                   0,
	} {
		if got := parseStatm([]byte(text), 4096); got != want {
			t.Errorf("%q: %d, want %d", text, got, want)
		}
	}
	if held := usedMemory(); held < 1<<20 {
		t.Errorf("this process uses %d bytes", held)
	}
}

func TestMemoryGate(t *testing.T) {
	if memoryGate(0) != nil {
		t.Error("there is a gate, but no limit")
	}
	held := usedMemory()
	for _, row := range []struct {
		limit uint64
		low   bool
	}{{held / 2, true}, {held * 16, false}} {
		if low, detail := memoryGate(row.limit)(); low != row.low || detail == "" {
			t.Errorf("%d used, limit %d: %v %q", held, row.limit, low, detail)
		}
	}
}

func TestGoMemoryLimit(t *testing.T) {
	const gib = 1 << 30
	for _, row := range []struct {
		limit           uint64
		native, vectors int64
		want            int64
	}{
		{0, gib, gib, 0},                // no limit for the process
		{4 * gib, gib, gib, 3006477107}, // 95 % of 4 GiB, minus 1 GiB for RocksDB
		{gib, gib, 0, gib / 4},          // at least a quarter, however much RocksDB uses
		{gib, gib, gib / 4, gib / 2},    // and the vectors on top of that
	} {
		if got := goMemoryLimit(row.limit, row.native, row.vectors); got != row.want {
			t.Errorf("%d, %d, %d: %d, want %d", row.limit, row.native, row.vectors, got, row.want)
		}
	}
	before := debug.SetMemoryLimit(-1)
	undo := tuneGoMemory(4*gib, gib, 0)
	if now := debug.SetMemoryLimit(-1); now != 3006477107+spareHeap {
		t.Errorf("the limit is %d", now)
	}
	undo()
	if now := debug.SetMemoryLimit(-1); now != before {
		t.Errorf("the limit is %d, and was %d", now, before)
	}
	t.Setenv("GOMEMLIMIT", "off")
	tuneGoMemory(4*gib, gib, 0)
	if now := debug.SetMemoryLimit(-1); now != before && now != math.MaxInt64 {
		t.Errorf("the limit is %d although GOMEMLIMIT is set", now)
	}
}
