package reclaim

import (
	"testing"
	"time"
)

func TestTheAgeCutoffCountsFiles(t *testing.T) {
	sizes := append([]int64{100, 100, 100}, make([]int64, 46)...) // 1/49*49 is less than 1 in floating point
	for room, want := range map[int64]int{-1: 0, 99: 0, 100: 1, 299: 2, 300: 49} {
		if got := int(ageCutoff(sizes, room) * float64(len(sizes))); got != want {
			t.Errorf("with room for %d bytes, RocksDB would rewrite %d files, want %d", room, got, want)
		}
	}
}

func TestWhenCompactionsAreOutrun(t *testing.T) {
	for _, tt := range []struct {
		name                     string
		pending, left, threshold uint64
		want                     bool
	}{
		{"half of the room", 100, 250, 100, false},
		{"more than half of the room", 101, 250, 100, true},
		{"no room", 1, 10, 100, true},
		{"no room, and nothing to do", 0, 10, 100, false},
		{"a roomy disk", 1000, 400, 100, false},
		{"no threshold", 1000, 0, 0, false},
	} {
		if got := areOutrun(tt.pending, tt.left, tt.threshold); got != tt.want {
			t.Errorf("%s: %v", tt.name, got)
		}
	}
}

func TestRoundsTakeTheirShareOfTheTime(t *testing.T) {
	const took = time.Second
	start := time.Unix(1_000_000, 0)
	var notBefore time.Time
	rounds := 0
	for now := start; now.Sub(start) < time.Hour; rounds++ {
		notBefore = nextRound(notBefore, now, took)
		now = now.Add(took)
		if notBefore.After(now) {
			now = notBefore
			if rounds < int(tombstoneBurst/took) {
				t.Errorf("round %d is followed by a pause", rounds)
			}
		}
	}
	if want := int((time.Hour/tombstoneDuty + tombstoneBurst) / took); rounds != want {
		t.Errorf("%d rounds in an hour, want %d", rounds, want)
	}
}
