// Package loghold truncates a node's Raft log, but only up to its slowest reader. The readers are:
//
//   - the archiver of a backup schedule, on whichever member it runs;
//   - a running backup of several shards, which pins the log;
//   - the other members;
//   - a follower to which this node sends a snapshot.
//
// Every member holds its log, because any member may be the next leader or archiver. The hold needs no stored state: a
// node asks the others for their positions before it truncates, and keeps the whole log for a reader whose position is
// unknown.
//
// The held log has a size limit, so that a dead reader can't fill the disk and stop writes. Beyond the limit, the
// oldest entries are removed even if a reader needs them.
package loghold

import (
	"context"
	"log/slog"
	"math"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/raftlog"
)

const (
	// The held log may grow to the size of the database, because beyond that, copying the database is cheaper than
	// replaying the log. For a database smaller than minLimit, the log may still grow to minLimit bytes.
	minLimit = 1 << 30
	// maxEntries limits the log too, because each entry takes 20 bytes of memory.
	maxEntries = 4 << 20
	// A log that exceeds its limit is cut to 1/limitParts below the limit, that is, to 15/16 of it. The margin keeps
	// truncations rare, because each one copies the log's index in memory.
	limitParts = 16
	// recheckInterval is how often the readers and the disk are checked while entries are held.
	recheckInterval = time.Second
	// warnInterval is the least time between two warnings that the hold has reached its limit.
	warnInterval = 10 * time.Minute
)

// Positions tells the other members how much of the log this member's archiver and backups still need.
type Positions struct {
	Archive
	// Pinned is the lowest index that is pinned on the member; 0: none.
	Pinned uint64 `json:"pinned,omitempty"`
}

// Member is the response of another member. It is zero for one that hasn't responded.
type Member struct {
	Positions
	Applied uint64
}

// Options configure a Hold.
type Options struct {
	Log *raftlog.Log
	// ForArchiver keeps the entries that aren't archived yet. ForMembers keeps the entries that another member hasn't
	// applied yet.
	ForArchiver, ForMembers bool
	// Members asks all other members for their positions.
	Members func(context.Context) []Member
	// DatabaseBytes returns the size of the state.
	DatabaseBytes func() uint64
	// SpareBytes returns how much can be written to the log's disk before it is low. That is negative if it is low.
	SpareBytes func() int64
	Logger     *slog.Logger
}

// Hold delays the truncation of a log. Its methods may be called from any goroutine.
type Hold struct {
	o    Options
	wake chan struct{}

	mu sync.Mutex // guards the fields below
	// obsolete is the highest index passed to Allow. The entries up to it are kept only for the readers.
	obsolete uint64
	archive  Archive
	pins     map[*pin]bool
	warned   time.Time
}

// ForBackups is what backups need of a Hold.
type ForBackups interface {
	Pin(index uint64) (unpin func())
	NoteArchived(index uint64)
	NoteGap(first, last uint64)
	NoteUsableBackup(index, losses uint64)
	Positions() Positions
}

// pin keeps the log from an index on.
type pin struct {
	index uint64
	// shared says that the other members keep their logs too.
	shared bool
	// until is when the pin expires. If it is zero, the pin lasts until it is removed.
	until time.Time
}

// New returns a Hold. Call Run.
func New(o Options) *Hold {
	return &Hold{o: o, wake: make(chan struct{}, 1), pins: map[*pin]bool{}}
}

// Allow permits the removal of the entries up to last, as soon as no reader needs them. A snapshot must cover these
// entries. Allow doesn't block.
func (h *Hold) Allow(last uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.obsolete = max(h.obsolete, last)
	select {
	case h.wake <- struct{}{}:
	default:
	}
}

// Pin keeps the log from an index on, on all members, until unpin is called.
func (h *Hold) Pin(index uint64) (unpin func()) {
	p := &pin{index: max(1, index), shared: true}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pins[p] = true
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.pins, p)
	}
}

// Positions returns what the other members need to know.
func (h *Hold) Positions() Positions {
	h.mu.Lock()
	defer h.mu.Unlock()
	out := Positions{Archive: h.archive}
	for p := range h.pins {
		if p.shared && (out.Pinned == 0 || p.index < out.Pinned) {
			out.Pinned = p.index
		}
	}
	return out
}

// Run truncates the log as its readers advance, until the context ends.
func (h *Hold) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-h.wake:
		}
		for held := true; held && contract.Pause(ctx, recheckInterval); {
			held, _ = h.Truncate(ctx) // an error of the log ends the process
		}
	}
}

// Truncate removes the entries that Allow has released, if no reader needs them or they exceed the limit. It reports
// whether any released entries are still held.
func (h *Hold) Truncate(ctx context.Context) (held bool, err error) {
	// Read obsolete before the readers' positions. A reader that starts in between needs only entries after it.
	h.mu.Lock()
	obsolete := h.obsolete
	h.mu.Unlock()
	first, err := h.o.Log.FirstIndex()
	if err != nil || first == 0 || first > obsolete {
		return false, err
	}
	needed, reader := h.slowest(h.o.Members(ctx))
	last, err := h.o.Log.LastIndex()
	if err != nil {
		return false, err
	}
	needed = max(needed, first)
	keepFrom := min(obsolete+1, last) // a follower may have dropped the end of its log since Allow
	if needed < keepFrom {
		limit := h.limit()
		if fit := min(h.o.Log.EntriesIn(limit), maxEntries); last+1-needed > fit {
			h.warn(reader, limit)
			needed = last + 1 - (fit - fit/limitParts)
		}
		keepFrom = min(keepFrom, needed)
	}
	if keepFrom > first {
		err = h.o.Log.DeleteRange(first, keepFrom-1)
	}
	return keepFrom <= obsolete, err
}

// AreReadersPast reports whether no reader needs the entries up to index. The other members count even without
// ForMembers, and one that doesn't respond needs all entries.
func (h *Hold) AreReadersPast(ctx context.Context, index uint64) bool {
	members := h.o.Members(ctx)
	position, _ := h.slowest(members)
	for _, m := range members {
		position = min(position, m.Applied)
	}
	return position > index
}

// slowest returns the lowest position of a reader, and what kind of reader has it. The entry at that position stays
// too, because Raft needs its term to send the next one.
func (h *Hold) slowest(members []Member) (position uint64, reader string) {
	position = math.MaxUint64
	consider := func(index uint64, kind string) {
		if index < position {
			position = index
			reader = kind
		}
	}
	for _, m := range members {
		h.NoteArchive(m.Archive)
		if h.o.ForMembers {
			consider(m.Applied, "a member")
		}
		if m.Pinned != 0 {
			consider(m.Pinned, "a backup")
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.o.ForArchiver {
		consider(h.archive.Archived, "the archiver")
	}
	h.removeExpiredPins()
	for p := range h.pins {
		consider(p.index, "a backup or a snapshot transfer")
	}
	return position, reader
}

// removeExpiredPins deletes the pins that have expired. The caller holds h.mu.
func (h *Hold) removeExpiredPins() {
	for p := range h.pins {
		if !p.until.IsZero() && time.Now().After(p.until) {
			delete(h.pins, p)
		}
	}
}

// limit returns the size up to which the log may grow for its readers. It leaves half of the disk's room for
// compactions, and for the writes until the next check.
func (h *Hold) limit() uint64 {
	room := max(0, h.o.SpareBytes()+int64(h.o.Log.Bytes()))
	return min(max(h.o.DatabaseBytes(), minLimit), uint64(room/2))
}

func (h *Hold) warn(reader string, limit uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Since(h.warned) < warnInterval {
		return
	}
	h.warned = time.Now()
	h.o.Logger.Warn("the log has reached its limit, and drops entries that a reader may still need: "+
		"a member then gets a snapshot, and the archive a gap", "reader", reader, "limit_bytes", limit)
}
