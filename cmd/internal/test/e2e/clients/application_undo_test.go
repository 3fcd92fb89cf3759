package clients

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// mistake is a deletion that the operator will undo.
type mistake struct {
	// before is the flag of snipdb export that selects the state before the deletion.
	before string
	index  uint64 // the log index of the deletion
}

// deleteDocuments deletes the application's first two documents.
func (app *application) deleteDocuments() mistake {
	app.t.Helper()
	app.awaitArchive(0)
	ids := app.awaitWorkers()[:2]
	before := "--to-time " + time.Now().UTC().Format(time.RFC3339Nano)
	app.awaitWorkers() // so that the deletion has a later time
	path := "/v1/collections/notes/docs?owner_type=agent&owner_id=a1&id=" + strings.Join(ids, "&id=")
	var result struct{ Deleted int }
	answer := app.cluster.Leader().Must(http.StatusOK, http.MethodDelete, path, nil, &result)
	if result.Deleted != len(ids) {
		app.t.Fatalf("%d of the documents %q are deleted", result.Deleted, ids)
	}
	return mistake{before, answer.Index()}
}

// deleteCollection deletes the application's collection, and waits until a worker has created it again.
func (app *application) deleteCollection() mistake {
	app.t.Helper()
	leader := app.cluster.Leader()
	index := leader.Must(http.StatusNoContent, http.MethodDelete, "/v1/collections/notes", nil, nil).Index()
	app.awaitWorkers()
	// Select the state by log index. --to-time would miss the documents that were written just before the deletion.
	return mistake{fmt.Sprint("--to-index ", index-1), index}
}

// undo runs the runbook's commands, and waits for the vectors of the documents that come back.
func (app *application) undo(m mistake) {
	app.t.Helper()
	app.awaitArchive(m.index)
	script := strings.Join(CommandsUnder(app.t, RunbookPage, "Somebody deleted or changed the wrong data"), "\n")
	script = regexp.MustCompile(`--to-time \S+`).ReplaceAllString(script, m.before)
	// The runbook omits --wait, because the import waits by default at a terminal. This test has no real terminal.
	app.term.Run(strings.ReplaceAll(script, "/mnt/backups", app.backups) + " --wait")
}

// awaitArchive waits until there is a backup, and the archived log reaches an index.
func (app *application) awaitArchive(index uint64) {
	app.t.Helper()
	proctest.Eventually(app.t, "the log is archived", func() error {
		for _, b := range StoredBackups(app.t, app.backups) {
			if _, last := b.Until(); last >= index {
				return nil
			}
		}
		return ErrNotYet
	})
}
