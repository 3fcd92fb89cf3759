package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// waitWritable waits until a running node accepts a write, and returns the time since then.
func waitWritable(t *testing.T, c *proctest.Cluster, since time.Time) time.Duration {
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
			answer, err = n.Do(ctx, http.MethodPost, docs, body, wire.HeaderIdempotencyKey, key)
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
	earlyElection     = "a majority has lost the leader"
	electionByTimeout = "heartbeat timeout reached, starting election"
)

// lostLeaders counts the elections that began without a leadership transfer.
func lostLeaders(c *proctest.Cluster) (count int) {
	for _, n := range c.Nodes {
		count += strings.Count(n.Log(), earlyElection) + strings.Count(n.Log(), electionByTimeout)
	}
	return count
}

//test:smoke
func TestLeaderKilledUnderLoadLosesNothing(t *testing.T) {
	skipIfShort(t)
	c := proctest.Start(t, proctest.Options{})
	load := startLoad(t, c)
	var gaps []time.Duration // without a leader
	for range 3 {
		load.WaitWrites(80)
		leader := c.Leader()
		killed := time.Now()
		leader.Kill()
		c.Leader()
		gaps = append(gaps, time.Since(killed))
		writable := waitWritable(t, c, killed)
		t.Logf("killed %s; the next write succeeded after %v", leader.ID, writable.Round(time.Millisecond))
		load.WaitWrites(20)
		leader.Start()
		leader.WaitReady()
	}
	endLoad(t, c, load)
	t.Logf("without a leader: %v", gaps)
	if lostLeaders(c) == 0 { // TestSIGTERMTransfersTheLeadership relies on the message
		t.Errorf("no node has logged %q", earlyElection)
	}
	// Split votes cost more rounds, and other programs may need the CPU. But not every time.
	if limit := 15 * proctest.Election; slices.Min(gaps) > limit {
		t.Errorf("each election took longer than %v: %v", limit, gaps)
	}
}

func TestAllKilledAtOnceLosesNothing(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{})
	load := startLoad(t, c)
	for range 2 {
		load.WaitWrites(100)
		for _, n := range c.Nodes {
			n.Signal(syscall.SIGKILL)
		}
		for _, n := range c.Nodes {
			_ = n.Wait()
		}
		for _, n := range c.Nodes {
			n.Start()
		}
		c.WaitReady()
	}
	load.WaitWrites(20)
	endLoad(t, c, load)
}

// A leader that is stopped transfers the leadership, so that writers need not wait for an
// election timeout.
func TestSIGTERMTransfersTheLeadership(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Args: steady})
	put(c.Nodes[0], "before", "before")
	leader := c.Leader()
	// SIGHUP does not stop a node. Under nohup, which child processes inherit, it is never delivered.
	if !signal.Ignored(syscall.SIGHUP) {
		leader.Signal(syscall.SIGHUP)
		leader.WaitLog("SIGHUP")
	}
	before := lostLeaders(c)
	stopped := time.Now()
	leader.Stop()
	took := waitWritable(t, c, stopped)
	t.Logf("a write was acknowledged %v after SIGTERM", took.Round(time.Millisecond))
	if lostLeaders(c) != before {
		t.Errorf("the next write took %v: it waited for an election", took)
	}
	leader.Start()
	leader.WaitReady()
	for _, n := range c.Nodes {
		if err := readBack(n, document{"before", "before", 0}, "consistency=linearizable"); err != nil {
			t.Error(err)
		}
	}
}

func TestSecondProcessOnTheSameDirectoryIsRefused(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Nodes: 1})
	out, err := runSnipdb(t, append(c.Nodes[0].Args(), "--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0")...)
	if err == nil {
		t.Fatal("a second process runs on the same directory")
	}
	wantText(t, out, "another snipdb process uses the data directory")
	put(c.Nodes[0], "still", "here")
}

// With --log-format json, the errors of a process that can't start are JSON too.
func TestFatalErrorsAreJSON(t *testing.T) {
	t.Parallel()
	for name, args := range map[string][]string{
		"data directory": {"serve", "--log-format", "json", "--data-dir", "/dev/null/x"},
		"settings":       {"serve", "--log-format", "json", "--profile", "huge", "--config", "/nowhere"},
		"unknown flag":   {"serve", "--log-format", "json", "--frob"},
	} {
		out, err := runSnipdb(t, args...)
		if err == nil {
			t.Fatalf("%s: it started", name)
		}
		for line := range strings.Lines(out) {
			var entry struct{ Level, Msg string }
			if err := json.Unmarshal([]byte(line), &entry); err != nil || entry.Level == "" || entry.Msg == "" {
				t.Errorf("%s: %q is not a JSON log line", name, line)
			}
		}
	}
}
