package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// Share is a backup store that can be unmounted, like a network share. It is a symbolic link, which points to a folder
// while the store is mounted, and to /dev/null otherwise.
type Share struct {
	T            *testing.T
	Link, Folder string
}

func (s Share) pointTo(target string) {
	s.T.Helper()
	err := os.Symlink(target, s.Link+".new")
	if err == nil {
		err = os.Rename(s.Link+".new", s.Link)
	}
	if err != nil {
		s.T.Fatal(err)
	}
}

func (s Share) Mount() { s.pointTo(s.Folder) }

func (s Share) Unmount() { s.pointTo(os.DevNull) }

// RefuseBackups makes new backups fail until accept is called. The store still accepts the archived log.
func (s Share) RefuseBackups() (accept func()) {
	files := filepath.Join(s.Folder, "data")
	if err := errors.Join(os.Rename(files, files+".away"), os.WriteFile(files, nil, 0o600)); err != nil {
		s.T.Fatal(err)
	}
	return func() {
		if err := errors.Join(os.Remove(files), os.Rename(files+".away", files)); err != nil {
			s.T.Fatal(err)
		}
	}
}

// WaitArchived writes a document, and waits until the log that is archived after the newest backup contains the write.
// It returns all backups in the store.
func (s Share) WaitArchived(c *proctest.Cluster, id string) (all []backup.Backup) {
	s.T.Helper()
	index := Fill(s.T, []*proctest.Node{c.Leader()}, id, 1)[0].Index
	proctest.Eventually(s.T, "the write can be restored", func() error {
		all = StoredBackups(s.T, s.Folder)
		if len(all) == 0 {
			return ErrNotYet
		}
		if _, last := all[0].Until(); last < index {
			return fmt.Errorf("the archive ends at %d, before %d", last, index)
		}
		return nil
	})
	return all
}

// BackupTask runs `snipctl backup` and returns the finished task. A node that has a store in its settings starts tasks
// of its own, such as its first backup, and BackupTask waits for those.
func BackupTask(t *testing.T, nodes []*proctest.Node, store string, args ...string) (task wire.BackupTask) {
	t.Helper()
	var code int
	var out string
	proctest.Eventually(t, "the node has no other backup task", func() error {
		code, out = Snipctl(t, nodes, append([]string{"backup", "-o", "json", "--to", "file://" + store}, args...)...)
		const unavailable = 5 // a busy node that knows of a gap in the log gives another exit code
		if code == unavailable && strings.Contains(out, "busy with another backup task") {
			return errors.New(out)
		}
		return nil
	})
	if code != 0 {
		t.Fatalf("backup %s: exit code %d\n%s", args, code, out)
	}
	if err := json.Unmarshal([]byte(out), &task); err != nil {
		t.Fatalf("%v in\n%s", err, out)
	}
	return task
}

// ScheduledBackups returns a store, and a configuration file with which nodes archive their logs there every second.
func ScheduledBackups(t *testing.T) (store, config string) {
	t.Helper()
	store, config = filepath.Join(t.TempDir(), "store"), filepath.Join(t.TempDir(), "config.yaml")
	text := fmt.Sprintf("backup: {to: 'file://%s', every: 1h, log_every: 1s}\n", store)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return store, config
}

// StoredBackups lists a store directly. Through the API, a scheduled backup could replace the node's list task before
// its result is read.
func StoredBackups(t *testing.T, dir string) []backup.Backup {
	t.Helper()
	store, err := backup.Open(t.Context(), "file://"+dir, 0, time.Now)
	if err != nil {
		t.Fatal(err)
	}
	all, _ := store.List(t.Context()) // the callers wait for what isn't there yet
	return all
}
