package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Steady are flags with which a busy machine causes no election.
var Steady = []string{"--heartbeat-timeout", "10s", "--election-timeout", "10s"}

// ErrNotYet is for checks of proctest.Eventually that have nothing more to say.
var ErrNotYet = errors.New("not yet")

// WaitWritable waits until a running node accepts a write, and returns the time since then.
func WaitWritable(t *testing.T, c *proctest.Cluster, since time.Time) time.Duration {
	t.Helper()
	body := map[string]any{"content": "x"}
	key := fmt.Sprint("probe-", since.UnixNano()) // the same for each attempt, so that one document is created
	var took time.Duration
	proctest.Eventually(t, "a write succeeds", func() error {
		err := errors.New("no node runs")
		for _, n := range c.Nodes {
			if !n.Running() {
				continue
			}
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			var answer *proctest.Answer
			answer, err = n.Do(ctx, http.MethodPost, Docs, body, wire.HeaderIdempotencyKey, key)
			cancel()
			if err == nil && answer.Status == http.StatusCreated {
				took = time.Since(since)
				return nil
			}
			if err == nil {
				err = fmt.Errorf("%s: status %d: %.200s", n.ID, answer.Status, answer.Body)
			}
		}
		return err
	})
	return took
}

// A node that has lost its leader logs one of these: that it succeeds the leader at once, or that the library's
// heartbeat timeout has expired.
const (
	EarlyElection     = "a majority has lost the leader"
	electionByTimeout = "heartbeat timeout reached, starting election"
)

// LostLeaders counts the elections that began without a leadership transfer.
func LostLeaders(c *proctest.Cluster) (count int) {
	for _, n := range c.Nodes {
		count += strings.Count(n.Log(), EarlyElection) + strings.Count(n.Log(), electionByTimeout)
	}
	return count
}

// LockedBuffer is a log that a test reads while a node writes.
type LockedBuffer struct {
	Mu sync.Mutex
	bytes.Buffer
}

func (b *LockedBuffer) Write(p []byte) (int, error) {
	b.Mu.Lock()
	defer b.Mu.Unlock()
	return b.Buffer.Write(p)
}

// StartRelease starts a cluster of one node that runs the given server. Nodes that are added run these sources.
func StartRelease(t *testing.T, server string) *proctest.Cluster {
	t.Helper()
	return proctest.Start(t, proctest.Options{Nodes: 1, NodeArgs: func(n *proctest.Node) []string {
		if n.ID == "n1" {
			n.Binary = server
		}
		return nil
	}})
}

// SmallLog makes a node take a snapshot and truncate its log after a few hundred KiB.
var SmallLog = []string{"--snapshot-log-bytes", "256KiB", "--trailing-log-bytes", "64KiB"}

// WaitTruncated waits until the node's log begins after the index, so that a node at that index needs a
// snapshot.
func WaitTruncated(t *testing.T, n *proctest.Node, index uint64) {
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

// StartSingle starts a cluster of one node that takes snapshots often.
func StartSingle(t *testing.T) *proctest.Node {
	t.Helper()
	return proctest.Start(t, proctest.Options{Nodes: 1, Args: SmallLog}).Nodes[0]
}
