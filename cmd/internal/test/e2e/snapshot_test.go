package e2e

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// smallLog makes a node take a snapshot and truncate its log after a few hundred KiB.
var smallLog = []string{"--snapshot-log-bytes", "256KiB", "--trailing-log-bytes", "64KiB"}

// fill writes documents of 4 KiB through the nodes in turn, and repeats each write until it succeeds.
func fill(t *testing.T, nodes []*proctest.Node, prefix string, count int) []document {
	t.Helper()
	written := make([]document, count)
	proctest.InParallel(t, 8, count, func(i int) (err error) {
		d := document{id: fmt.Sprintf("%s-%d", prefix, i), content: strings.Repeat(prefix, 4096/len(prefix))}
		for until := time.Now().Add(proctest.Timeout); time.Now().Before(until); time.Sleep(20 * time.Millisecond) {
			var answer *proctest.Answer
			answer, err = tryPut(nodes[i%len(nodes)], d.id, d.content)
			if err == nil && answer.Status < 300 {
				d.index = answer.Index()
				written[i] = d
				return nil
			}
			if err == nil {
				err = fmt.Errorf("%s: status %d: %.300s", d.id, answer.Status, answer.Body)
			}
		}
		return err
	})
	return written
}

// waitTruncated waits until the node's log begins after the index, so that a node at that index needs a
// snapshot.
func waitTruncated(t *testing.T, n *proctest.Node, index uint64) {
	t.Helper()
	proctest.Eventually(t, fmt.Sprintf("the log of %s begins after %d", n.ID, index), func() error {
		self, err := n.Self()
		if err != nil {
			return err
		}
		if self.FirstLogIndex <= index+1 || self.SnapshotIndex == 0 {
			return fmt.Errorf("the log begins at %d, the snapshot is at %d", self.FirstLogIndex, self.SnapshotIndex)
		}
		return nil
	})
}

// readAll checks that the node has the documents.
func readAll(t *testing.T, n *proctest.Node, written []document) {
	t.Helper()
	proctest.InParallel(t, 8, len(written), func(i int) error { return readBack(n, written[i], levels[0]) })
}

// A follower was down while the log was truncated. While it receives and restores a snapshot, it answers
// reads from its old state.
func TestReadsDuringASnapshotRestore(t *testing.T) {
	skipIfShort(t)
	c := proctest.Start(t, proctest.Options{Args: smallLog})
	old := fill(t, c.Nodes, "old", 50)
	follower := c.Followers()[0]
	for _, d := range old {
		if err := readBack(follower, d, levels[0]); err != nil {
			t.Fatal(err)
		}
	}
	self, err := follower.Self()
	if err != nil {
		t.Fatal(err)
	}
	follower.Kill()
	written := fill(t, c.Others(follower), "new", 1500)
	waitTruncated(t, c.Leader(), self.LastLogIndex)

	follower.Start()
	proctest.Eventually(t, "the follower's API answers", func() error {
		_, err := follower.Do(context.Background(), http.MethodGet, "/livez", nil)
		return err
	})
	reads := 0
	restored := false
	deadline := time.Now().Add(proctest.Timeout)
	for !restored {
		if err := readBack(follower, old[reads%len(old)], "consistency=local"); err != nil {
			t.Fatalf("read %d during the restore: %v", reads, err)
		}
		reads++
		now, err := follower.Self()
		restored = err == nil && now.SnapshotIndex > self.LastLogIndex &&
			now.AppliedIndex >= written[len(written)-1].index
		if time.Now().After(deadline) {
			t.Fatalf("the follower has not caught up: %+v", now)
		}
	}
	follower.WaitReady() // Raft still has to note the snapshot
	readAll(t, follower, written)
	readAll(t, follower, old)
}

func TestLearnerServesReadsAndNeverVotes(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Args: smallLog})
	written := fill(t, c.Nodes, "learned", 200)
	voters := append([]*proctest.Node(nil), c.Nodes...)
	learner := c.AddNode("l1", "--learner")
	learner.Start()
	learner.WaitReady()
	for _, level := range levels {
		proctest.InParallel(t, 8, len(written), func(i int) error { return readBack(learner, written[i], level) })
	}
	d := put(learner, "through-the-learner", "x")
	for _, n := range c.Nodes {
		if err := readBack(n, d, levels[0]); err != nil {
			t.Error(err)
		}
	}
	// It has caught up, but is not promoted.
	for i := range 40 {
		put(voters[i%3], fmt.Sprintf("later-%d", i), "x")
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
			err = errNotYet
		}
		return err
	})
	answer, err := learner.Do(context.Background(), http.MethodPut, docs+"/never",
		map[string]any{"content": "x"}, wire.HeaderTimeout, "2s")
	if err == nil && answer.Status < 500 {
		t.Fatalf("one voter and a learner accepted a write: %d %.200s", answer.Status, answer.Body)
	}
	// A local read needs no leader.
	if err := readBack(learner, written[0], "consistency=local"); err != nil {
		t.Error(err)
	}
}
