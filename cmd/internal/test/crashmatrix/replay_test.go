package crashmatrix

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// inspection is the output of `snipdb inspect -o json`.
type inspection struct {
	Restore   bool   `json:"restore_snapshot"`
	DropLog   bool   `json:"drop_log"`
	Reason    string `json:"reason"`
	Violation string `json:"violation"`
	Applied   uint64 `json:"applied_index"`
	Snapshot  uint64 `json:"snapshot_index"`
	FirstLog  uint64 `json:"first_log_index"`
	LastLog   uint64 `json:"last_log_index"`
	Replay    struct {
		Index       uint64   `json:"index"`
		Snapshot    uint64   `json:"snapshot_index"`
		Entries     uint64   `json:"entries"`
		Rows        uint64   `json:"rows"`
		Digest      string   `json:"digest"`
		Compared    bool     `json:"compared"`
		Different   uint64   `json:"different_rows"`
		Differences []string `json:"differences"`
		Impossible  string   `json:"impossible"`
		Problems    []string `json:"problems"`
	} `json:"replay"`
}

// examine inspects a copy of the dead node's directory. It needs a copy because
// opening the stores repairs them, and the restart must do that.
func (c *crash) examine(n *proctest.Node) {
	c.t.Helper()
	copied := filepath.Join(c.dir, n.ID+"-at-the-crash")
	if err := os.RemoveAll(copied); err != nil {
		c.t.Fatal(err)
	}
	if out, err := exec.Command("cp", "-a", n.Dir, copied).CombinedOutput(); err != nil {
		c.t.Fatalf("copy the directory of %s: %v: %s", n.ID, err, out)
	}
	i, text, err := c.inspect(copied)
	switch {
	case err != nil && strings.Contains(text, "never run"):
		c.result.plan = "new"
	case err != nil:
		c.violate("inspect", "the data directory of %s after the crash: %v: %s", n.ID, err, text)
	default:
		c.result.plan = i.plan()
		if !i.Restore && !c.result.drive.noSnapshot { // a state older than the snapshot can't be replayed
			c.checkReplay(n.ID+" after the crash", i)
		}
	}
}

// inspect runs `snipdb inspect --replay` on the directory of a stopped node, with
// the same failpoint values.
func (c *crash) inspect(dir string, more ...string) (inspection, string, error) {
	arguments := append([]string{"inspect", "-o", "json", "--replay", "--data-dir", dir}, more...)
	cmd := exec.Command(proctest.Binary(c.t, "snipdb", "failpoints"), arguments...)
	cmd.Env = append(os.Environ(), "SNIPDB_FAILPOINTS="+c.result.drive.values)
	var warnings strings.Builder
	cmd.Stderr = &warnings
	out, err := cmd.Output()
	var i inspection
	// If inspect finds a problem, it prints its result and fails.
	if bad := json.Unmarshal(out, &i); err == nil {
		err = bad
	}
	return i, fmt.Sprint(warnings.String(), i.Violation, i.Replay.Differences, i.Replay.Problems), err
}

func (i inspection) plan() string {
	switch {
	case i.Restore && i.DropLog:
		return "restore, drop log"
	case i.Restore:
		return "restore"
	case i.DropLog:
		return "drop log"
	}
	return "start"
}

// checkStopped stops all nodes and checks their directories.
func (c *crash) checkStopped() {
	c.t.Helper()
	for _, n := range c.Nodes {
		// Nodes that have applied more can be compared better.
		n.WaitApplied(c.load.History.Highest())
	}
	for _, n := range slices.Backward(c.Nodes) {
		n.Stop()
	}
	at := map[*proctest.Node]inspection{}
	for _, n := range c.Nodes {
		i, text, err := c.inspect(n.Dir)
		if err != nil || i.Restore || i.DropLog {
			c.violate("inspect", "%s at the end: %v %s %+v", n.ID, err, text, i)
		}
		c.checkReplay(n.ID+" at the end", i)
		for _, left := range n.Leftovers() {
			c.violate("leftovers", "%s left %s", n.ID, left)
		}
		at[n] = i
	}
	c.checkDigests(at)
}

// checkReplay compares the state of a node, row by row, with a replay of its
// snapshot and log.
func (c *crash) checkReplay(who string, i inspection) {
	c.t.Helper()
	r := i.Replay
	if !r.Compared || r.Different > 0 || r.Rows == 0 && i.Applied > 0 {
		c.violate("replay", "%s: the state at %d against a replay: compared %v, %d of %d rows differ: %q %s",
			who, i.Applied, r.Compared, r.Different, r.Rows, r.Differences, r.Impossible)
		return
	}
	c.result.rebuilt++
}

// checkDigests replays every node's log to one index, and compares the results.
func (c *crash) checkDigests(at map[*proctest.Node]inspection) {
	c.t.Helper()
	var to uint64
	for _, i := range at {
		if reached := max(i.Applied, i.Snapshot); to == 0 || reached < to {
			to = reached
		}
	}
	digests := map[string][]string{}
	for n, i := range at {
		if i.Snapshot > to {
			// The nodes stop one after the other, while the leader still writes Ticks. This node took a
			// snapshot after the last entry of the first node that stopped.
			c.t.Logf("no digest: the snapshot of %s is of index %d, another node had only applied %d", n.ID, i.Snapshot, to)
			continue
		}
		at, text, err := c.inspect(n.Dir, "--replay-to", fmt.Sprint(to))
		if err != nil || at.Replay.Digest == "" {
			c.violate("replay", "replay %s to %d: %v %s %s", n.ID, to, err, text, at.Replay.Impossible)
			continue
		}
		c.result.digests++
		digests[at.Replay.Digest] = append(digests[at.Replay.Digest], n.ID)
	}
	if len(digests) > 1 {
		c.violate("digest", "replays to index %d differ: %v", to, digests)
	}
}
