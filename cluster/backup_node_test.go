package cluster

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/status"
)

func TestBackupsMoveToANodeThatKeepsUp(t *testing.T) {
	nodes := []status.NodeStatus{
		{ID: "usual", Role: "learner", Reachable: true, AppliedIndex: 60},
		{ID: "other", Role: "candidate", Reachable: true, AppliedIndex: 90},
	}
	type backups = backupStatus
	slow := slices.Repeat(syncTimes{time.Second}, keptSyncs)
	fast := slices.Repeat(syncTimes{time.Millisecond}, keptSyncs)
	for _, c := range []struct {
		what, want   string
		usual, other backups
	}{
		{"it lacks a few entries", "usual", backups{OldestEntry: 1}, backups{OldestEntry: 1}},
		{"it is behind", "other", backups{OldestEntry: 1, Behind: true}, backups{OldestEntry: 1, Lagged: true}},
		{"it is stuck with the only log", "other", backups{OldestEntry: 1, Behind: true}, backups{OldestEntry: 80}},
		{"it has lagged", "other", backups{OldestEntry: 1, Lagged: true}, backups{OldestEntry: 1}},
		{"it has lagged, but prevents a gap", "usual", backups{OldestEntry: 1, Lagged: true}, backups{OldestEntry: 80}},
		{"its disk is slow", "other", backups{Syncs: slow}, backups{Syncs: fast}},
		{"all disks are slow", "usual", backups{Syncs: slow}, backups{Syncs: slow}},
		{"it has the only schedule", "usual", backups{OldestEntry: 1, Behind: true}, backups{}},
		{"all are behind", "other", backups{OldestEntry: 1, Behind: true}, backups{OldestEntry: 1, Behind: true}},
	} {
		c.usual.Archived = 50
		c.usual.BackedUp = 40
		if got := backupNode(nodes, []backups{c.usual, c.other}); got != c.want {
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
