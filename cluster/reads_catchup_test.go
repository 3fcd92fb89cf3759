package cluster

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

func TestANodeHasCaughtUpOnlyWithARecentCommitIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state := newMachine()
		g := (&Group{o: DefaultOptions(), state: state, replica: &replica{}}).newReads()
		var commit uint64
		// follow simulates some seconds, with one write and one read round in each. The node applies each write lag
		// seconds late.
		follow := func(seconds int, lag uint64) {
			for range seconds {
				time.Sleep(time.Second)
				commit++
				state.s.Index = max(state.s.Index, commit-min(commit, lag))
				g.record(&round{sent: time.Now(), answered: time.Now(), stamp: contract.ReadStamp{Index: commit}})
			}
		}
		check := func(when string, want bool) {
			t.Helper()
			if got := g.catchUp.isDone(); got != want {
				t.Errorf("%s, the node has caught up: %t", when, got)
			}
		}
		follow(200, 30)
		check("during a long replay", false)
		if g.caughtUp.Load() {
			t.Error("session reads rely on the state during a long replay")
		}
		follow(1, 1)
		check("just behind steady writes", true)
		follow(60, 30)
		check("behind a later burst of writes", true)

		g.installBegins()
		check("when an install begins", false)
		state.restoring = true
		follow(5, 30)
		state.restoring = false
		follow(1, 1)
		check("with a commit index from during the install", false)
		follow(1, 1)
		check("with one from after it", true)

		time.Sleep(time.Minute)
		check("without contact", false)
		commit += 60
		follow(5, 30)
		check("back in contact", false)
		if !g.caughtUp.Load() {
			t.Error("session reads need a leader again")
		}
		follow(1, 1)
		check("after that replay", true)
	})
}

func TestProgressNamesOnlyACommitIndexOfTheLeader(t *testing.T) {
	state := newMachine()
	state.s.Index = 20
	g := (&Group{o: DefaultOptions(), state: state, replica: &replica{}}).newReads()
	if got := g.progress(); got != "entry 20 is applied, and it waits for the leader's commit index" {
		t.Errorf("before the first round: %s", got)
	}
	g.record(&round{sent: time.Now(), answered: time.Now(), stamp: contract.ReadStamp{Index: 35}})
	if got := g.progress(); got != "entry 20 of 35 is applied" {
		t.Errorf("after it: %s", got)
	}
}
