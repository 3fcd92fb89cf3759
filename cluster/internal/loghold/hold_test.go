package loghold

import (
	"context"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/raftlog"
)

// entryBytes makes 128 entries fill minLimit.
const entryBytes = minLimit / 128

// inflated reports large entries, so that a test reaches the limit without writing that much.
type inflated struct{ raftlog.Store }

func (inflated) EntryBytes(uint64) uint64 { return entryBytes - raftlog.EntrySize(&raft.Log{}) }

// newHold returns the hold of the entries 1 to 200, of which those up to 190 may go.
func newHold(t *testing.T, o Options, members ...Member) *Hold {
	t.Helper()
	files, err := raftlog.OpenFiles(t.TempDir(), raftlog.FilesOptions{NoSync: true})
	for index := uint64(1); err == nil && index <= 200; index++ {
		err = files.StoreLog(&raft.Log{Index: index})
	}
	if err == nil {
		o.Log, err = raftlog.Open(inflated{files}, raftlog.Options{})
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = o.Log.Close() })
	o.Members = func(context.Context) []Member { return members }
	o.DatabaseBytes = func() uint64 { return 1 << 40 }
	o.SpareBytes = func() int64 { return 1 << 40 }
	o.Logger = slog.New(slog.DiscardHandler)
	h := New(o)
	h.Allow(190)
	return h
}

func wantFirst(t *testing.T, h *Hold, what string, want uint64) {
	t.Helper()
	held, err := h.Truncate(t.Context())
	if first, _ := h.o.Log.FirstIndex(); err != nil || first != want || held != (want <= 190) {
		t.Errorf("%s: the log begins at %d, want %d (held: %v, error: %v)", what, first, want, held, err)
	}
}

func TestTheLogIsTruncatedUpToItsSlowestReader(t *testing.T) {
	archiver := Member{Applied: 200, Archived: 70}
	for what, c := range map[string]struct {
		o       Options
		members []Member
		want    uint64
	}{
		"no reader":                 {Options{}, []Member{{}, archiver}, 191},
		"members that keep up":      {Options{ForMembers: true}, []Member{archiver}, 191},
		"a slow member":             {Options{ForMembers: true}, []Member{archiver, {Applied: 50}}, 50},
		"a silent member":           {Options{ForMembers: true}, []Member{archiver, {}}, 1},
		"another member's archiver": {Options{ForArchiver: true}, []Member{archiver, {}}, 70},
		"an archiver after a start": {Options{ForArchiver: true}, nil, 1},
		"another member's backup":   {Options{}, []Member{{Pinned: 30}}, 30},
	} {
		wantFirst(t, newHold(t, c.o, c.members...), what, c.want)
	}
}

func TestTheHoldGivesWayAtItsLimit(t *testing.T) {
	h := newHold(t, Options{ForArchiver: true})
	h.o.DatabaseBytes = func() uint64 { return 150 * entryBytes }
	wantFirst(t, h, "the database's size", 60) // 150 entries less a sixteenth
	wantFirst(t, h, "below the limit", 60)
	h.o.DatabaseBytes = func() uint64 { return 0 }
	wantFirst(t, h, "a small database", 81)
	h.o.SpareBytes = func() int64 { return 20 * entryBytes }
	wantFirst(t, h, "a disk with room for 140 entries", 135)
	h.o.SpareBytes = func() int64 { return -1 << 40 }
	wantFirst(t, h, "a low disk", 191)
}

func TestPinsEnd(t *testing.T) {
	h := newHold(t, Options{})
	synctest.Test(t, func(t *testing.T) {
		unpin := h.Pin(20)
		_ = h.Sending(10, io.NopCloser(nil)).Close() // to a dead follower
		snapshot := h.Sending(40, io.NopCloser(strings.NewReader("state")))
		_, _ = io.ReadAll(snapshot)
		wantFirst(t, h, "a backup", 20)
		if got := h.Positions().Pinned; got != 20 {
			t.Errorf("the other members keep their logs from %d", got)
		}
		unpin()
		time.Sleep(time.Hour)
		wantFirst(t, h, "a long transfer", 40)
		_ = snapshot.Close()
		time.Sleep(time.Hour - time.Second)
		wantFirst(t, h, "the follower catches up", 40)
		time.Sleep(2 * time.Second)
		wantFirst(t, h, "afterwards", 191)
	})
}
