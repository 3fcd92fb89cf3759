package chaos

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/cmd/internal/test/workload"
)

// Entry is an entry of a Raft log, as `snipdb inspect-log` prints it.
type Entry struct {
	Index  uint64 `json:"index"`
	Term   uint64 `json:"term"`
	Type   string `json:"type"`
	Bytes  int    `json:"bytes"`
	Digest string `json:"digest"`
}

// checkLog checks the log of a node, and compares its entries with those of the others. It ignores entries above
// committed: they may still be overwritten. Two nodes must never have different committed entries at an index
// (hashicorp/raft #695 can cause that, and the state may hide it for long).
func checkLog(book *Book[Entry], node string, entries []Entry, committed uint64) (found workload.Violations) {
	for i, e := range entries {
		if i > 0 && (e.Index <= entries[i-1].Index || e.Term < entries[i-1].Term) {
			found.Add(book.checker, "", "%s has entry %d of term %d behind entry %d of term %d",
				node, e.Index, e.Term, entries[i-1].Index, entries[i-1].Term)
		}
		if e.Index <= committed {
			found = append(found, book.Add(node, e.Index, e)...)
		}
	}
	return found
}

// compareLog reads the log of a stopped node. It reads a copy, because opening
// the log repairs what a crash has left, and the next start must do that. What
// clients have seen is committed, and so is what the final scans have seen: by
// then, the embedder's entries may have pushed the clients' out of the logs.
func (r *Run) compareLog(n *proctest.Node) {
	r.tb.Helper()
	committed := max(r.load.History.Highest(), r.verified)
	dir, err := os.MkdirTemp("", "snipdb-chaos-log-")
	if err != nil {
		r.tb.Fatal(err)
	}
	defer os.RemoveAll(dir)
	if _, err := os.Stat(filepath.Join(n.Dir, "log")); err != nil {
		return // it was killed before it had a log
	}
	cmd := exec.Command("cp", "-a", filepath.Join(n.Dir, "log"), filepath.Join(n.Dir, "node"), dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		r.violate("equal_logs", "", "copy the log of %s: %v: %s", n.ID, err, out)
		return
	}
	log, err := readEntries(proctest.Binary(r.tb, "snipdb", r.tags...), dir)
	if err != nil {
		r.violate("equal_logs", "", "the log of %s can't be read: %v", n.ID, err)
		return
	}
	r.mu.Lock()
	found := checkLog(r.log, n.ID, log.Entries, max(committed, log.Applied))
	r.mu.Unlock()
	r.found(found...)
}

type entriesOf struct {
	Applied uint64  `json:"applied_index"`
	Entries []Entry `json:"entries"`
}

// readEntries lists the log in the data directory of a stopped node.
func readEntries(binary, dir string) (*entriesOf, error) {
	cmd := exec.Command(binary, "inspect-log", "--data-dir", dir, "-o", "json")
	out, err := cmd.Output()
	if err != nil {
		text := ""
		if exit, ok := err.(*exec.ExitError); ok {
			text = string(exit.Stderr)
		}
		return nil, fmt.Errorf("inspect-log: %w: %s", err, text)
	}
	log := new(entriesOf)
	if err := json.Unmarshal(out, log); err != nil {
		return nil, fmt.Errorf("inspect-log: %w", err)
	}
	return log, nil
}
