package nodes

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// A follower was down while the log was truncated. While it receives and restores a snapshot, it answers
// reads from its old state.
func TestReadsDuringASnapshotRestore(t *testing.T) {
	BuildPrograms(t)
	c := proctest.Start(t, proctest.Options{Args: SmallLog})
	old := Fill(t, c.Nodes, "old", 50)
	follower := c.Followers()[0]
	for _, d := range old {
		if err := ReadBack(follower, d, Levels[0]); err != nil {
			t.Fatal(err)
		}
	}
	self, err := follower.Self()
	if err != nil {
		t.Fatal(err)
	}
	follower.Kill()
	written := Fill(t, c.Others(follower), "new", 1500)
	WaitTruncated(t, c.Leader(), self.LastLogIndex)

	follower.Start()
	proctest.Eventually(t, "the follower's API answers", func() error {
		_, err := follower.Do(context.Background(), http.MethodGet, "/livez", nil)
		return err
	})
	reads := 0
	restored := false
	deadline := time.Now().Add(proctest.Timeout)
	for !restored {
		if err := ReadBack(follower, old[reads%len(old)], "consistency=local"); err != nil {
			t.Fatalf("read %d during the restore: %v", reads, err)
		}
		reads++
		now, err := follower.Self()
		restored = err == nil && now.SnapshotIndex > self.LastLogIndex &&
			now.AppliedIndex >= written[len(written)-1].Index
		if time.Now().After(deadline) {
			t.Fatalf("the follower has not caught up: %+v", now)
		}
	}
	follower.WaitReady() // Raft still has to note the snapshot
	ReadAll(t, follower, written)
	ReadAll(t, follower, old)
}

func TestLearnerServesReadsAndNeverVotes(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Args: SmallLog})
	written := Fill(t, c.Nodes, "learned", 200)
	voters := append([]*proctest.Node(nil), c.Nodes...)
	learner := c.AddNode("l1", "--learner")
	learner.Start()
	learner.WaitReady()
	for _, level := range Levels {
		proctest.InParallel(t, 8, len(written), func(i int) error { return ReadBack(learner, written[i], level) })
	}
	d := Put(learner, "through-the-learner", "x")
	for _, n := range c.Nodes {
		if err := ReadBack(n, d, Levels[0]); err != nil {
			t.Error(err)
		}
	}
	// It has caught up, but is not promoted.
	for i := range 40 {
		Put(voters[i%3], fmt.Sprintf("later-%d", i), "x")
	}
	self, err := learner.Self()
	if err != nil {
		t.Fatal(err)
	}
	if self.Voter || self.Role != "learner" {
		t.Fatalf("the learner is %+v", self)
	}
	// One of three voters and the learner are not a majority.
	leader := c.Leader()
	for _, n := range voters {
		if n != leader {
			n.Kill()
		}
	}
	proctest.Eventually(t, "the leader steps down", func() error {
		status, err := leader.Self()
		if err == nil && status.Role == "leader" {
			err = ErrNotYet
		}
		return err
	})
	answer, err := learner.Do(context.Background(), http.MethodPut, Docs+"/never",
		map[string]any{"content": "x"}, wire.HeaderTimeout, "2s")
	if err == nil && answer.Status < 500 {
		t.Fatalf("one voter and a learner accepted a write: %d %.200s", answer.Status, answer.Body)
	}
	// A local read needs no leader.
	if err := ReadBack(learner, written[0], "consistency=local"); err != nil {
		t.Error(err)
	}
}
