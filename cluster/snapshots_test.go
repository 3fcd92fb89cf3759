package cluster

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/raftlog"
)

func TestSnapshotsKeepTheLogSmall(t *testing.T) {
	const snapshotBytes, trailing = 200 << 10, 50 << 10
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) { o.SnapshotBytes, o.TrailingBytes = snapshotBytes, trailing }
	n := c.start("n1", 0)
	c.allReady()
	text := strings.Repeat("x", 10<<10)
	for i := range 60 { // 600 KiB, enough for three snapshots
		if _, err := n.Propose(t.Context(), put(fmt.Sprint("d", i), text)); err != nil {
			t.Fatal(err)
		}
	}
	eventually(t, "a snapshot that keeps the log small", func() error {
		if n.snapshots.index() == 0 || n.entries.Bytes() > snapshotBytes+trailing {
			return fmt.Errorf("snapshot at %d, log of %d bytes", n.snapshots.index(), n.entries.Bytes())
		}
		return nil
	})
	index, err := n.Snapshot(t.Context())
	must(t, err)
	if got := n.entries.Bytes(); got > trailing+20<<10 || got < trailing/2 {
		t.Errorf("after a snapshot the log has %d bytes, TrailingBytes is %d", got, trailing)
	}
	s := n.LocalStatus()
	if s.SnapshotIndex != index || s.SnapshotAge > 60 || s.FirstLogIndex < 2 {
		t.Errorf("status: %+v", s)
	}
	c.stop("n1")
	n = c.start("n1", 0)
	c.allReady()
	if n.sm.restores != 0 {
		t.Error("the start restored a snapshot without need")
	}
	if got := n.sm.title("d59"); got != text {
		t.Error("a write is missing after the restart")
	}
}

// A follower goes on from the snapshot that it has installed, so the log since then must still be there.
func TestTheLogSinceASentSnapshotIsKept(t *testing.T) {
	c := newTestCluster(t)
	c.opts = func(_ string, o *nodeOptions) { o.TrailingBytes = 1 }
	n := c.start("n1", 0)
	c.allReady()
	write := func(count int) {
		for i := range count {
			if _, err := n.Propose(t.Context(), put(fmt.Sprint("d", i), strings.Repeat("x", 10<<10))); err != nil {
				t.Fatal(err)
			}
		}
		if _, err := n.Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	write(20)
	store := guardedSnapshots{n.parts.Snapshots, n.replica.leads, n.check.Diverged, n.snapshots.hold}
	meta, rc, err := store.Open(mustNewest(t, n.parts.Snapshots).ID)
	must(t, err)
	var writers sync.WaitGroup
	for i := range 8 {
		writers.Go(func() {
			for range 50 {
				if _, err := n.Propose(t.Context(), put(fmt.Sprint("d", i), "short")); err != nil {
					t.Error(err)
				}
			}
		})
	}
	for range 5 {
		_, err := n.Snapshot(t.Context())
		must(t, err)
	}
	writers.Wait()
	write(5)
	if first := n.LocalStatus().FirstLogIndex; first > meta.Index {
		t.Errorf("the log begins at %d, and a follower is installing the snapshot at %d", first, meta.Index)
	}
	must(t, rc.Close())
}

// The hook runs while entries are applied, so it may wait for a write. If it fails, the snapshot
// fails.
func TestBeforeSnapshot(t *testing.T) {
	c := newTestCluster(t)
	before := func() error { return nil }
	c.parts = func(_ string, p *Parts) { p.BeforeSnapshot = func() error { return before() } }
	n := c.start("n1", 0)
	c.allReady()
	var wrote uint64
	before = func() error {
		r, err := n.Propose(t.Context(), put("d", "x"))
		wrote = r.GetIndex()
		return err
	}
	if index, err := n.Snapshot(t.Context()); err != nil || wrote == 0 || index < wrote {
		t.Errorf("snapshot at %d, the hook's write at %d: %v", index, wrote, err)
	}
	failure := errors.New("no space")
	before = func() error { return failure }
	if _, err := n.Snapshot(t.Context()); !errors.Is(err, failure) {
		t.Errorf("the hook failed, and the snapshot returned %v", err)
	}
}

func TestRepeatedInstallsOverAConflictingLogAreFatal(t *testing.T) {
	d := newDisk(t)
	d.logs(1, 8, 1, raft.LogCommand) // the snapshot has another term
	d.snapshot(8, 2, 8)
	f, fatal := d.guarded()
	for i := range installLimit {
		if *fatal != nil {
			t.Fatalf("fatal after %d installs: %v", i, *fatal)
		}
		d.install(f)
	}
	if *fatal == nil {
		t.Errorf("not fatal after %d installs", installLimit)
	}
}

// The leader may send a snapshot several times over a slow link.
func TestRepeatedInstallsWithoutAConflictAreAllowed(t *testing.T) {
	d := newDisk(t)
	d.snapshot(8, 2, 8)
	f, fatal := d.guarded()
	for range 2 * installLimit {
		d.install(f)
	}
	if *fatal != nil {
		t.Errorf("fatal: %v", *fatal)
	}
}

// indexed is a snapshot's reader that returns its index.
type indexed struct {
	io.ReadCloser
	index uint64
}

func (r indexed) SnapshotIndex() uint64 { return r.index }

// wrapped is like the reader that Raft passes to Restore.
type wrapped struct{ io.ReadCloser }

func (w wrapped) WrappedReadCloser() io.ReadCloser { return w.ReadCloser }

// An old InstallSnapshot must not roll the state back.
func TestALateInstallIsRefused(t *testing.T) {
	d := newDisk(t)
	d.snapshot(8, 2, 8)
	f, _ := d.guarded()
	d.install(f)
	d.sm.s.Index = 11
	_, rc, err := d.parts.Snapshots.Open(mustNewest(t, d.parts.Snapshots).ID)
	must(t, err)
	defer rc.Close()
	if err := f.Restore(wrapped{indexed{rc, 8}}); err == nil {
		t.Error("the state was rolled back from 11 to 8")
	}
	if a, _ := d.sm.Applied(); a != 11 {
		t.Errorf("the state is at %d", a)
	}
}

// guarded returns the state machine that Raft gets, and the error that was fatal.
func (d *disk) guarded() (*guardedState, *error) {
	var fatal error
	log, err := raftlog.Open(d.parts.Log, raftlog.Options{})
	must(d.t, err)
	return &guardedState{StateMachine: d.sm, store: d.parts.Snapshots, log: log, window: newApplyWindow(nil),
		fatal: func(err error) { fatal = err }}, &fatal
}

// install restores the newest snapshot like Raft.
func (d *disk) install(f *guardedState) {
	d.t.Helper()
	_, rc, err := d.parts.Snapshots.Open(mustNewest(d.t, d.parts.Snapshots).ID)
	must(d.t, err)
	must(d.t, f.Restore(rc))
}

func mustNewest(t *testing.T, s raft.SnapshotStore) *raft.SnapshotMeta {
	t.Helper()
	m, err := newestSnapshot(s)
	if err != nil || m == nil {
		t.Fatalf("newest snapshot: %v, %v", m, err)
	}
	return m
}

func TestAnotherNodesDirectoryIsRefused(t *testing.T) {
	c := newTestCluster(t)
	c.start("n1", 0)
	c.allReady()
	c.stop("n1")
	if _, err := openIdentity(c.nodes["n1"].dir, "n2"); err == nil ||
		!strings.Contains(err.Error(), `belongs to node "n1"`) {
		t.Errorf("another node's directory: %v", err)
	}
	id, err := openIdentity(c.nodes["n1"].dir, "n1")
	must(t, err)
	if err := id.update(func(r *identityRecord) { r.ClusterID = "another" }); err == nil {
		t.Error("a node changed its cluster")
	}
	// The state belongs to another cluster than the identity.
	c.nodes["n1"].sm.get(func(s *machineState) { s.Cluster = "another" })
	if _, err := c.open("n1", 0); err == nil || !strings.Contains(err.Error(), "mixed") {
		t.Errorf("a mixed directory: %v", err)
	}
	c.nodes["n1"].sm.get(func(s *machineState) { s.Index += 1000 })
	if _, err := c.open("n1", 0); err == nil || !strings.Contains(err.Error(), "I3 violated") {
		t.Errorf("a state ahead of the log: %v", err)
	}
}
