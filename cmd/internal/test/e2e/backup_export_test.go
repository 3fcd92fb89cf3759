package e2e

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

//test:shards
func TestExportFromTheBackupsOfTwoShards(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	nodes := startBothShards(t)
	for i := range 20 {
		nodes[0].Must(http.StatusCreated, http.MethodPut, fmt.Sprintf("%s/d%d", docs, i), ownedBy(i, "text"), nil)
	}
	store := filepath.Join(t.TempDir(), "store")
	backupTask(t, nodes, store, "create")
	file := filepath.Join(t.TempDir(), "past.ndjson")
	collection := strings.Split(docs, "/")[3]
	export := func(flags ...string) (string, error) {
		return runSnipdb(t, append([]string{"export", collection, file, "--from", "file://" + store}, flags...)...)
	}
	for want, flags := range map[int][]string{20: nil, 1: {"--owner", "agent/a3"}} {
		out, err := export(flags...)
		lines, _ := os.ReadFile(file)
		if got := strings.Count(string(lines), "\n"); err != nil || got != want {
			t.Fatalf("%v: %d documents, want %d; %v\n%s", flags, got, want, err, out)
		}
	}
	for _, flags := range [][]string{{"--owner", ""}, {"--to-time", "2001-01-01T00:00:00Z"}} {
		if out, err := export(flags...); err == nil {
			t.Errorf("%v is accepted:\n%s", flags, out)
		}
	}
	if left, _ := os.ReadDir(filepath.Dir(file)); len(left) != 2 {
		t.Errorf("the folder has %v, want the export and its settings", left)
	}
	// The cluster hasn't met its copy, which would have stopped one of them.
	nodes[1].Must(http.StatusCreated, http.MethodPut, docs+"/later", ownedBy(0, "text"), nil)
}
