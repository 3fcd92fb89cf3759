package nodes

import (
	"encoding/json"
	"os/signal"
	"strings"
	"syscall"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

func TestAllKilledAtOnceLosesNothing(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{})
	load := StartLoad(t, c)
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
	EndLoad(t, c, load)
}

// A leader that is stopped transfers the leadership, so that writers need not wait for an
// election timeout.
func TestSIGTERMTransfersTheLeadership(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Args: Steady})
	Put(c.Nodes[0], "before", "before")
	leader := c.Leader()
	// SIGHUP does not stop a node. Under nohup, which child processes inherit, it is never delivered.
	if !signal.Ignored(syscall.SIGHUP) {
		leader.Signal(syscall.SIGHUP)
		leader.WaitLog("SIGHUP")
	}
	before := LostLeaders(c)
	stopped := time.Now()
	leader.Stop()
	took := WaitWritable(t, c, stopped)
	t.Logf("a write was acknowledged %v after SIGTERM", took.Round(time.Millisecond))
	if LostLeaders(c) != before {
		t.Errorf("the next write took %v: it waited for an election", took)
	}
	leader.Start()
	leader.WaitReady()
	for _, n := range c.Nodes {
		if err := ReadBack(n, Document{ID: "before", Content: "before"}, "consistency=linearizable"); err != nil {
			t.Error(err)
		}
	}
}

func TestSecondProcessOnTheSameDirectoryIsRefused(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Nodes: 1})
	out, err := RunSnipdb(t, append(c.Nodes[0].Args(), "--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0")...)
	if err == nil {
		t.Fatal("a second process runs on the same directory")
	}
	WantText(t, out, "another snipdb process uses the data directory")
	Put(c.Nodes[0], "still", "here")
}

// With --log-format json, the errors of a process that can't start are JSON too.
func TestFatalErrorsAreJSON(t *testing.T) {
	t.Parallel()
	for name, args := range map[string][]string{
		"data directory": {"serve", "--log-format", "json", "--data-dir", "/dev/null/x"},
		"settings":       {"serve", "--log-format", "json", "--profile", "huge", "--config", "/nowhere"},
		"unknown flag":   {"serve", "--log-format", "json", "--frob"},
	} {
		out, err := RunSnipdb(t, args...)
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
