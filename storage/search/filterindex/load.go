package filterindex

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"sync/atomic"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Database is what indexes are loaded from.
type Database interface {
	// View opens a view of the newest state between two commits: each commit for which Indexes.Commit has been called
	// before is in it.
	View() (View, error)
}

// View is one state of the database. If a loop ends without all items, failed is set.
type View interface {
	// Index is the index of the last commit in the view.
	Index() uint64
	// Documents yields the documents of a collection. It may reuse the struct, but not its texts and its metadata.
	Documents(ctx context.Context, coll uint32, failed *error) iter.Seq[*snippet.Document]
	// SnippetNumbers yields the ordinal of each document that has snippets, with their numbers in ascending order. The
	// slice is valid until the next document.
	SnippetNumbers(ctx context.Context, coll uint32, failed *error) iter.Seq2[uint64, []uint64]
	Close()
}

// The reasons for which a load gives up, besides errors of the database.
var (
	errCancelled = errors.New("the collection was deleted, or the database closed")
	errEmpty     = errors.New("the collection has no documents")
	errNoRoom    = errors.New("the index doesn't fit into the memory for filters; raise --vector-memory")
	errBacklog   = errors.New("the collection changes faster than the index is loaded")
)

// maxBacklogBytes bounds the updates that wait for the end of a load. So does the limit of an index, if it is lower.
const maxBacklogBytes = 256 << 20

// load builds the index of a collection from a view, and then applies the commits that came after the view. Indexes.mu
// guards its fields.
type load struct {
	coll uint32
	of   *collection
	// running ends with the load, whether that has succeeded or not.
	running context.Context
	// started is set when it is the load's turn. Earlier commits are in its view.
	started      bool
	backlog      []postponedCommit
	backlogBytes int
	bytes        int64 // of the new index, as counted in Indexes.used
	err          error // why the load must give up
	// weight is the weight of the documents read so far. Only the goroutine of the load uses it, without the lock.
	weight int64
	// documents counts the documents read so far, and since is index.since. They need no lock.
	documents atomic.Int64
	since     atomic.Uint64
}

// postponedCommit has the updates of one commit.
type postponedCommit struct {
	updates []update
	at      uint64
}

func (l *load) postpone(updates []update, at uint64, limitBytes int64) {
	const bytesPerUpdate = 300
	if !l.started || l.err != nil {
		return
	}
	l.backlog = append(l.backlog, postponedCommit{updates, at})
	for i := range updates {
		u := &updates[i]
		l.backlogBytes += bytesPerUpdate + len(u.document.Title) + len(u.document.Metadata) +
			8*(len(u.added)+len(u.removed))
	}
	if int64(l.backlogBytes) > min(limitBytes, maxBacklogBytes) {
		l.cancel(errBacklog)
	}
}

// cancel makes the load give up at its next call of reserve.
func (l *load) cancel(why error) {
	l.err = why
	l.backlog = nil
}

// run is the goroutine of a load.
func (w *Indexes) run(l *load) {
	err := errCancelled
	select {
	case w.turn <- struct{}{}:
		var x *index
		if x, err = w.read(l); err == nil {
			err = w.catchUp(l, x)
		}
		defer func() { <-w.turn }()
	case <-w.ctx.Done():
	}
	if err == nil { // catchUp has installed the index
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.used -= l.bytes
	l.of.load = nil
	if errors.Is(err, errNoRoom) {
		l.of.lost = true
		l.of.shortfall = shortfall{indexBytes: l.bytes, excessWeight: l.weight / shrinkShare}
	}
	switch {
	case errors.Is(err, errEmpty): // or it is deleted, and only an old view still has it
		w.forget(l.coll)
	case !errors.Is(err, errCancelled) && w.ctx.Err() == nil:
		l.of.retry = w.o.Now().Add(retryAfter)
		w.o.Log.Warn("can't load the filter index of a collection, so its filters read documents",
			"collection_id", l.coll, "err", err)
	}
}

// ordinalRow is the row of the document with an ordinal.
type ordinalRow struct {
	ordinal uint64
	row     uint32
}

func (r ordinalRow) compare(ordinal uint64) int { return cmp.Compare(r.ordinal, ordinal) }

// read builds an index from a new view.
func (w *Indexes) read(l *load) (*index, error) {
	// The backlog starts before the view is opened, so that no commit falls between the two. replay skips the commits
	// that are in both.
	w.mu.Lock()
	l.started = true
	w.mu.Unlock()
	v, err := w.db.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	x := newIndex(v.Index())
	l.since.Store(x.since)
	var rows []ordinalRow
	// reserve takes the lock that commits need, so it is called only after each reserveBytes of growth.
	const reserveBytes = 1 << 20
	reserved := int64(0)
	for d := range readAhead(v.Documents(w.ctx, l.coll, &err)) {
		rows = append(rows, ordinalRow{d.Ordinal, uint32(len(rows))})
		x.appendRow(d, 0, x.since)
		l.weight += weight(d)
		l.documents.Add(1)
		if bytes := x.bytes(); bytes > reserved {
			if err := w.reserve(l, bytes); err != nil {
				return nil, err
			}
			reserved = bytes + reserveBytes
		}
	}
	if err != nil {
		return nil, err
	}
	if len(rows) == 0 {
		return nil, errEmpty
	}
	// The ordinals mostly come in ascending order, so a binary search finds its rows in the CPU's cache, unlike a map.
	slices.SortFunc(rows, func(a, b ordinalRow) int { return a.compare(b.ordinal) })
	for ordinal, numbers := range v.SnippetNumbers(w.ctx, l.coll, &err) {
		if i, ok := slices.BinarySearchFunc(rows, ordinal, ordinalRow.compare); ok {
			x.snippets[rows[i].row] = x.snippetsOf(numbers)
		}
	}
	x.chooseFrequent()
	return x, err
}

// reserve counts the memory of a load's index, and makes room for it: first at the cost of idle collections, then of
// the index that it is going to replace.
func (w *Indexes) reserve(l *load, bytes int64) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if l.err != nil {
		return l.err
	}
	w.used += bytes - l.bytes
	l.bytes = bytes
	if bytes > w.indexLimit() {
		return errNoRoom
	}
	if !w.makeRoom(w.o.Now().Add(-idleAfter)) {
		w.evict(l.of)
	}
	if w.used > w.o.LimitBytes {
		return errNoRoom
	}
	return nil
}

// catchUp applies the backlog to a new index, without keeping commits waiting, until none is left. Then it installs the
// index.
func (w *Indexes) catchUp(l *load, x *index) error {
	// Under constant writes the backlog is never empty, but it shrinks from round to round.
	const lockedUpdatesBytes = 256 << 10
	for {
		if err := w.reserve(l, x.bytes()); err != nil {
			return err
		}
		w.mu.Lock()
		backlog := l.backlog
		limit := w.indexLimit()
		// A cancelled load has lost updates, and must not be installed. It ends in the next round, at reserve.
		last := l.backlogBytes <= lockedUpdatesBytes && l.err == nil
		l.backlog = nil
		l.backlogBytes = 0
		if last {
			// The rest is applied under the lock, so that no commit comes between it and the installation.
			x.replay(backlog, limit)
			w.used -= l.bytes // measure counts the index from here on
			l.of.load = nil
			w.evict(l.of)
			l.of.current = x
			w.measure(l.of)
			w.makeRoom(w.o.Now())
			w.mu.Unlock()
			return nil
		}
		w.mu.Unlock()
		x.replay(backlog, limit)
		if x.bytes() > limit { // it lacks updates, so it must go even if the limit has risen since
			return cmp.Or(w.reserve(l, x.bytes()), errNoRoom)
		}
	}
}

// replay applies those commits of a backlog that the index was not loaded with. limitBytes is as for apply.
func (x *index) replay(backlog []postponedCommit, limitBytes int64) {
	for _, p := range backlog {
		if p.at > x.since {
			x.apply(p.updates, p.at, limitBytes)
		}
	}
}
