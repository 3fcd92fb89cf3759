package cluster

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestBackupsMoveToANodeThatKeepsUp(t *testing.T) {
	nodes := []wire.NodeStatus{
		{ID: "usual", Role: "learner", Reachable: true, AppliedIndex: 60},
		{ID: "other", Role: "candidate", Reachable: true, AppliedIndex: 90},
	}
	type status = backupStatus
	slow := slices.Repeat(syncTimes{time.Second}, keptSyncs)
	fast := slices.Repeat(syncTimes{time.Millisecond}, keptSyncs)
	for _, c := range []struct {
		what, want   string
		usual, other status
	}{
		{"it lacks a few entries", "usual", status{OldestEntry: 1}, status{OldestEntry: 1}},
		{"it is behind", "other", status{OldestEntry: 1, Behind: true}, status{OldestEntry: 1, Lagged: true}},
		{"it is stuck with the only log", "other", status{OldestEntry: 1, Behind: true}, status{OldestEntry: 80}},
		{"it has lagged", "other", status{OldestEntry: 1, Lagged: true}, status{OldestEntry: 1}},
		{"it has lagged, but prevents a gap", "usual", status{OldestEntry: 1, Lagged: true}, status{OldestEntry: 80}},
		{"its disk is slow", "other", status{Syncs: slow}, status{Syncs: fast}},
		{"all disks are slow", "usual", status{Syncs: slow}, status{Syncs: slow}},
		{"it has the only schedule", "usual", status{OldestEntry: 1, Behind: true}, status{}},
		{"all are behind", "other", status{OldestEntry: 1, Behind: true}, status{OldestEntry: 1, Behind: true}},
	} {
		c.usual.Archived = 50
		c.usual.BackedUp = 40
		if got := backupNode(nodes, []status{c.usual, c.other}); got != c.want {
			t.Errorf("%s: got %q, want %q", c.what, got, c.want)
		}
	}
}

func TestANodeThatLagsNowAndThenStaysPassedOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var lag backupLag
		for round := range 20 {
			if !lag.observe(round%3 == 0) {
				t.Fatalf("the turn returns in round %d", round)
			}
			time.Sleep(backupHoldDown / 4)
		}
		time.Sleep(backupHoldDown)
		if lag.observe(false) {
			t.Error("the turn never returns")
		}
	})
}
