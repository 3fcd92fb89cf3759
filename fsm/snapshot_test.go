package fsm

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/fsm/snapshot"
	"github.com/snipdb/snipdb/storage"
)

// filled returns a machine with some data of every kind.
func filled(t *testing.T) *machine {
	t.Helper()
	m := newMachine(t)
	m.one(initCluster("cluster-1"))
	m.one(setMember("n1", "h:1"))
	m.must(ownedDoc("d", "o", embedded("a", 2), text("b")), in("other", putDoc("x", text("y"))))
	m.one(keyed("k", "r", mutation(putDoc("e", text(strings.Repeat("long ", 2000))))))
	return m
}

// databases returns the directories of the machine's databases. A replaced one stays until its last
// reader is done.
func databases(m *machine) []string {
	names, err := filepath.Glob(filepath.Join(m.dir, "state", "db-*"))
	must(m.tb, err)
	return names
}

// TestSnapshotIsRestored restores a node's own snapshot, and one that was received.
func TestSnapshotIsRestored(t *testing.T) {
	m := filled(t)
	id := m.snapshot()
	want := m.dump()
	at, term := m.f.Applied()

	m.must(deleteDoc("d"), putDoc("late"))
	must(t, m.restoreOwn(id))
	if i, tm := m.f.Applied(); i != at || tm != term || m.dump() != want {
		t.Errorf("own snapshot: applied %d term %d", i, tm)
	}
	m.index = at
	m.must(putDoc("late"))
	m.restart()
	m.index = at + 1
	m.must(putDoc("later"))

	follower := newFollower(t)
	waited := make(chan error, 1)
	go func() { waited <- follower.f.WaitApplied(context.Background(), at+2) }()
	must(t, follower.receive(m, m.snapshot()))
	must(t, <-waited)
	if follower.dump() != m.dump() || follower.f.ClusterID() != "cluster-1" ||
		follower.snaps.ClusterID() != "cluster-1" {
		t.Error("received snapshot: the states differ")
	}
	follower.restart()
	if follower.dump() != m.dump() {
		t.Error("after the restart: the states differ")
	}

	for _, x := range []*machine{m, follower} {
		waitFor(t, func() bool { return len(databases(x)) == 1 })
	}
}

// TestSnapshotHoldsTheStateOfItsIndex checks invariant F7.
func TestSnapshotHoldsTheStateOfItsIndex(t *testing.T) {
	m := filled(t)
	snap, err := m.f.Snapshot()
	must(t, err)
	at, _ := m.f.Applied()
	m.must(putDoc("after")) // applied before the snapshot is written
	id := m.persist(snap, at, 1)
	snap.Release()
	p, cluster, err := storage.VerifyCheckpoint(filepath.Join(m.snaps.Dir(), id, "db"),
		storage.Options{Profile: storage.Small})
	if err != nil || p.Index != at || cluster != "cluster-1" {
		t.Errorf("the snapshot holds %s of %q, %v; want index %d", p, cluster, err, at)
	}

	// After a restart Raft replays entries that are applied already. Meanwhile it would
	// give a snapshot a lower index than that of the state.
	m.restart()
	if _, err := m.f.Snapshot(); !errors.Is(err, ErrReplaying) {
		t.Errorf("before the replay: %v", err)
	}
	m.f.Apply(logOf(at, 1, nil)) // skipped: not even decoded
	if _, err := m.f.Snapshot(); !errors.Is(err, ErrReplaying) {
		t.Errorf("during the replay: %v", err)
	}
	m.f.Apply(logOf(at+1, 1, nil))
	snap, err = m.f.Snapshot()
	if err != nil {
		t.Fatalf("after the replay: %v", err)
	}
	snap.Release()
}

func TestReleasedSnapshotLeavesNoFiles(t *testing.T) {
	m := filled(t)
	snap, err := m.f.Snapshot()
	must(t, err)
	if files := entriesOf(t, m.snaps.Dir()); len(files) != 1 {
		t.Errorf("before the release: %v", files)
	}
	snap.Release()
	snap.Release()
	if files := entriesOf(t, m.snaps.Dir()); len(files) != 0 {
		t.Errorf("after the release: %v", files)
	}
}

// Raft keeps some entries for itself, so the state's index may be below the snapshot's.
// After the restore it must not be, or the check at the next start would refuse it.
func TestRestoredStateHasTheIndexOfTheSnapshot(t *testing.T) {
	m := filled(t)
	at, _ := m.f.Applied()
	snap, err := m.f.Snapshot()
	must(t, err)
	defer snap.Release()
	id := m.persist(snap, at+3, 2)
	other := newFollower(t)
	must(t, other.receive(m, id))
	other.restart()
	if i, term := other.f.Applied(); i != at+3 || term != 2 || other.dump() != m.dump() {
		t.Errorf("applied %d term %d, want %d and 2", i, term, at+3)
	}
}

// TestFailedRestoreLeavesTheOldState checks invariant F8. TestFailedInstallKeepsTheOldState in package
// storage damages the files in more ways.
func TestFailedRestoreLeavesTheOldState(t *testing.T) {
	source := filled(t)
	id := source.snapshot()
	at, term := source.f.Applied()
	for _, tt := range []struct {
		name        string
		cluster     string // of the machine that restores
		says        string // the cluster in the snapshot's metadata
		index, term uint64 // there too
		remove      string // files that are missing
		want        error
	}{
		{"another cluster", "cluster-2", "cluster-1", at, term, "nothing", snapshot.ErrCluster},
		{"files of another cluster than it says", "cluster-2", "cluster-2", at, term, "nothing", snapshot.ErrCluster},
		{"a state that is ahead of its index", "cluster-1", "cluster-1", at - 1, term, "nothing", snapshot.ErrCorrupt},
		{"a state that is ahead of its term", "cluster-1", "cluster-1", at, term - 1, "nothing", snapshot.ErrCorrupt},
		{"no table", "cluster-1", "cluster-1", at, term, "*.sst", nil},
		{"no manifest", "cluster-1", "cluster-1", at, term, "MANIFEST-*", nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			m := newMachine(t)
			m.one(initCluster(tt.cluster))
			m.must(putDoc("mine", text("x")))
			before, entries := m.dump(), entriesOf(t, filepath.Join(m.dir, "state"))
			scratch := m.snaps.Scratch()
			must(t, os.CopyFS(scratch, os.DirFS(filepath.Join(source.snaps.Dir(), id, "db"))))
			missing, err := filepath.Glob(filepath.Join(scratch, tt.remove))
			must(t, err)
			for _, name := range missing {
				must(t, os.RemoveAll(name))
			}
			r, err := m.snaps.Import(scratch, tt.says, tt.index, tt.term)
			must(t, err)
			defer r.Close()
			err = m.f.Restore(r)
			if err == nil || tt.want != nil && !errors.Is(err, tt.want) {
				t.Fatalf("Restore: %v, want %v", err, tt.want)
			}
			if m.dump() != before {
				t.Error("the old state changed")
			}
			if m.fatal != nil || m.f.Restoring() {
				t.Errorf("fatal %v, restoring %t", m.fatal, m.f.Restoring())
			}
			if got := entriesOf(t, filepath.Join(m.dir, "state")); !slices.Equal(got, entries) {
				t.Errorf("left behind: %v", got)
			}
			m.must(putDoc("more"))
			m.restart()
			m.must(deleteDoc("more"))
			if d, s := m.document("c", "mine"); d == nil || len(s) != 1 || s[0].Content != "x" {
				t.Errorf("the old state is gone: %v %v", d, s)
			}
		})
	}
}

// The leader would send the snapshot again and again.
func TestSnapshotOfANewerReleaseStopsTheProcess(t *testing.T) {
	newer := newMachine(t)
	newer.one(initCluster("cluster-1"))
	newer.storeLevel(storage.NewestLevel + 1)
	m := newMachine(t)
	before := m.dump()
	err := m.receive(newer, newer.snapshot())
	if !errors.Is(err, storage.ErrLevel) || !errors.Is(m.fatal, storage.ErrLevel) {
		t.Errorf("Restore: %v; Fatal got %v", err, m.fatal)
	}
	if m.dump() != before {
		t.Error("the old state changed")
	}
}
