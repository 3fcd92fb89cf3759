package nodes

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// This follows "A disk is damaged" in the runbook.
func TestANodeWithDamagedFilesStopsAndGetsItsDataBack(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{})
	var written []Document
	for i := range 20 {
		written = append(written, Put(c.Nodes[0], fmt.Sprint("d", i), fmt.Sprint("text ", i)))
	}
	bad := c.Followers()[0]
	bad.WaitApplied(written[len(written)-1].Index)
	bad.Must(http.StatusOK, http.MethodPost, "/v1/cluster/snapshot", nil, nil) // flushes the memtables

	tables, err := filepath.Glob(filepath.Join(bad.Dir, "state", "db-*", "*.sst"))
	if err != nil || len(tables) == 0 {
		t.Fatalf("no table files: %v", err)
	}
	for _, path := range tables {
		file, err := os.OpenFile(path, os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := file.WriteAt([]byte("damage"), 4); err != nil {
			t.Fatal(err)
		}
		file.Close()
	}
	// The node may have exited already, if it has read the files by itself.
	answer, err := bad.Do(t.Context(), http.MethodGet, Docs, nil)
	if err == nil && answer.Status != http.StatusInternalServerError {
		t.Errorf("a listing of damaged files has the status %d", answer.Status)
	}
	if err := bad.Wait(); err == nil {
		t.Error("the exit code is 0")
	}
	WantText(t, bad.Log(), "checksum mismatch")

	bad.Wipe()
	bad.Start()
	bad.WaitReady()
	bad.WaitApplied(written[len(written)-1].Index)
	ReadAll(t, bad, written)
}
