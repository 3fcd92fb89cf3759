// Package e2e tests snipdb as a whole, through its API and commands. Most tests start the real programs (package
// proctest); some run nodes in the test's own process (package nodetest).
//
// A test that mostly waits for timers calls t.Parallel. A test that saturates the CPU, measures time or needs fixed
// ports doesn't, and so runs alone. For the same reason, a test builds its programs before it calls t.Parallel.
package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/cmd/internal/test/workload"
	"github.com/snipdb/snipdb/httpapi/wire"
)

//test:e2e
func TestMain(m *testing.M) { os.Exit(proctest.Main(m)) }

// skipIfShort skips a test that starts processes under -short. Otherwise it builds the two programs.
func skipIfShort(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("starts processes")
	}
	proctest.Binary(t, "snipdb")
	proctest.Binary(t, "snipctl")
}

const docs = "/v1/collections/e2e/docs"

// The consistency levels as query strings. %d is the index that the read must include.
var levels = []string{
	"consistency=session&min_index=%d",
	"consistency=linearizable",
	"consistency=bounded&max_staleness=5s",
	"consistency=local",
}

func atLevel(level string, index uint64) string {
	if level == levels[0] {
		return fmt.Sprintf(level, index)
	}
	return level
}

// document is a document that a test wrote, and the index of the write.
type document struct {
	id, content string
	index       uint64
}

// put creates a document.
func put(n *proctest.Node, id, content string) document {
	answer := n.Must(http.StatusCreated, http.MethodPut, docs+"/"+id, map[string]any{"content": content}, nil)
	return document{id, content, answer.Index()}
}

// steady are flags with which a busy machine causes no election.
var steady = []string{"--heartbeat-timeout", "10s", "--election-timeout", "10s"}

// tryPut writes a document once, and returns the answer, whatever its status is.
func tryPut(n *proctest.Node, id, content string) (*proctest.Answer, error) {
	return n.Do(context.Background(), http.MethodPut, docs+"/"+id, map[string]any{"content": content})
}

// readBack checks that a read with this consistency level returns the document.
func readBack(n *proctest.Node, d document, level string) error {
	answer, err := n.Do(context.Background(), http.MethodGet, docs+"/"+d.id+"?"+atLevel(level, d.index), nil)
	if err != nil {
		return err
	}
	var got struct {
		Snippets []struct{ Content string }
	}
	if answer.Status != http.StatusOK {
		return fmt.Errorf("%s from %s with %s: status %d: %.300s", d.id, n.ID, level, answer.Status, answer.Body)
	}
	if err := answer.JSON(&got); err != nil {
		return err
	}
	if len(got.Snippets) != 1 || got.Snippets[0].Content != d.content {
		return fmt.Errorf("%s from %s with %s: %.300s; want %q", d.id, n.ID, level, answer.Body, d.content)
	}
	if level == levels[0] && answer.Index() < d.index {
		return fmt.Errorf("%s from %s was read at %d, before %d", d.id, n.ID, answer.Index(), d.index)
	}
	return nil
}

// startLoad starts clients that make calls of all kinds.
func startLoad(t *testing.T, c *proctest.Cluster) *workload.Workload {
	t.Helper()
	load := workload.New(t, c.Nodes, workload.Options{})
	load.Start()
	return load
}

// endLoad stops the clients and checks everything that they saw.
func endLoad(t *testing.T, c *proctest.Cluster, load *workload.Workload) {
	t.Helper()
	load.Finish(30 * time.Second)
	verdict := load.Verify(c.Nodes...)
	for _, check := range verdict.Checks {
		t.Logf("%s: %d, violations %d", check.What, check.Looked, check.Wrong)
	}
	const most = 10
	for _, v := range verdict.Violations[:min(most, len(verdict.Violations))] {
		t.Error(v)
	}
}

// Documents are written through all nodes, and read from all nodes with every consistency level.
//
//test:smoke
func TestWriteAndReadAtEveryNode(t *testing.T) {
	skipIfShort(t)
	c := proctest.Start(t, proctest.Options{Args: steady})
	const count = 2000
	written := make([]document, count)
	var forwarded atomic.Int64
	proctest.InParallel(t, 16, count, func(i int) error {
		node := c.Nodes[i%len(c.Nodes)]
		id := "doc-" + strconv.Itoa(i)
		answer, err := tryPut(node, id, "content of "+id)
		if err != nil {
			return err
		}
		if answer.Status != http.StatusCreated || answer.Index() == 0 {
			return fmt.Errorf("%s at %s: status %d, index %d: %.300s",
				id, node.ID, answer.Status, answer.Index(), answer.Body)
		}
		if answer.Header.Get(wire.HeaderForwardedBy) != "" {
			forwarded.Add(1)
		}
		written[i] = document{id, "content of " + id, answer.Index()}
		// Read it at once from another node.
		return readBack(c.Nodes[(i+1)%len(c.Nodes)], written[i], levels[0])
	})
	if forwarded.Load() < count/2 {
		t.Errorf("only %d writes were forwarded by a follower", forwarded.Load())
	}
	for _, node := range c.Nodes {
		for _, level := range levels {
			proctest.InParallel(t, 16, count, func(i int) error { return readBack(node, written[i], level) })
		}
	}
	t.Run("another analyzer", func(t *testing.T) { reindexUnderLoad(t, c) })
}

// Two clients replace the same revision of a document through different nodes. One of them must fail.
func TestConcurrentConditionalWrites(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Args: steady})
	for round := range 100 {
		id := fmt.Sprintf("contended-%d", round)
		revision := put(c.Nodes[0], id, "first").index
		var statuses [2]int
		proctest.InParallel(t, 2, 2, func(i int) error {
			body := map[string]any{"content": fmt.Sprintf("writer %d", i)}
			match := strconv.Quote(strconv.FormatUint(revision, 10))
			answer, err := c.Nodes[(round+i)%3].Do(context.Background(), http.MethodPut, docs+"/"+id, body, "If-Match",
				match)
			if err != nil {
				return err
			}
			if answer.Status != http.StatusOK && answer.Status != http.StatusPreconditionFailed {
				return fmt.Errorf("status %d: %.300s", answer.Status, answer.Body)
			}
			statuses[i] = answer.Status
			return nil
		})
		if (statuses[0] == http.StatusOK) == (statuses[1] == http.StatusOK) {
			t.Fatalf("round %d: statuses %v; exactly one may win", round, statuses)
		}
	}
}

// errNotYet is for checks of proctest.Eventually that have nothing more to say.
var errNotYet = errors.New("not yet")
