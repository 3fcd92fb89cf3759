package proctest

import (
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"
)

// Arm sets the failpoints of a node, running or not; "" disarms it. The rules
// are those of package storage/failpoint. The cluster needs its tag.
func (n *Node) Arm(rules string) {
	n.tb.Helper()
	// Disarming leaves an empty file: a running node keeps the rules of a file
	// that is gone. The rename makes the change atomic.
	err := os.WriteFile(n.pointsFile()+".new", []byte(rules), 0o600)
	if err == nil {
		// The node notices new rules by the file's time. The kernel's own times advance only every few milliseconds.
		err = os.Chtimes(n.pointsFile()+".new", time.Time{}, time.Now())
	}
	if err == nil {
		err = os.Rename(n.pointsFile()+".new", n.pointsFile())
	}
	if err != nil {
		n.tb.Fatalf("proctest: arm %s: %v", n.ID, err)
	}
}

func (n *Node) pointsFile() string { return filepath.Join(n.cluster.dir, n.ID+".failpoints") }

// Wipe removes the data directory of a node that does not run.
func (n *Node) Wipe() {
	n.tb.Helper()
	if n.Running() {
		n.tb.Fatalf("proctest: wipe %s while it runs", n.ID)
	}
	if err := os.RemoveAll(n.Dir); err != nil {
		n.tb.Fatal(err)
	}
}

// Keep copies the data and logs of all nodes to a folder, for debugging a failure. It kills the running
// nodes.
func (c *Cluster) Keep(dir string) {
	for _, n := range c.Nodes {
		if n.Running() {
			n.Kill()
		}
		if _, err := os.Stat(n.Dir); err == nil {
			if out, err := exec.Command("cp", "-a", n.Dir, filepath.Join(dir, n.ID)).CombinedOutput(); err != nil {
				c.tb.Logf("proctest: keep the data of %s: %v: %s", n.ID, err, out)
			}
		}
		if err := os.WriteFile(filepath.Join(dir, n.ID+".log"), []byte(n.Log()), 0o600); err != nil {
			c.tb.Logf("proctest: keep the log of %s: %v", n.ID, err)
		}
	}
}

var (
	snapshotName = regexp.MustCompile(`^\d+-\d+-\d+$`)
	databaseName = regexp.MustCompile(`^db-\d+$`)
)

// Leftovers returns what the data directory of a stopped node has too much:
// half-made files, and more than one database or snapshot.
func (n *Node) Leftovers() (found []string) {
	_ = filepath.WalkDir(n.Dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			found = append(found, err.Error())
		} else if strings.HasSuffix(d.Name(), ".tmp") || strings.HasPrefix(d.Name(), "restore-") {
			found = append(found, path)
		}
		return nil
	})
	for folder, name := range map[string]*regexp.Regexp{"state": databaseName, "snapshots": snapshotName} {
		entries, _ := filepath.Glob(filepath.Join(n.Dir, folder, "*"))
		kept := 0
		for _, entry := range entries {
			switch base := filepath.Base(entry); {
			case base == "CURRENT_DB":
			case name.MatchString(base):
				kept++
			default:
				found = append(found, entry)
			}
		}
		if kept > 1 {
			found = append(found, fmt.Sprintf("%d directories in %s instead of one", kept, folder))
		}
	}
	return found
}
