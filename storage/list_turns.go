package storage

import (
	"context"
	"errors"
	"math"

	"github.com/snipdb/snipdb/storage/search/filterindex"
	"github.com/snipdb/snipdb/storage/search/searchqueue"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Lists, counts and the filters of searches wait for CPU time in the queue of searches (searchqueue.Ranking), and the
// snippets of a list in one of their own (searchqueue.ListedSnippets). A permit is held only inside one call on a view,
// and such a call takes no second one. So no request waits for a permit, a shard or its client while it holds one.
//
// While the collection's filter index is loaded, a long scan yields to that load after each rowsPerTurn rows, so a
// short scan never waits for the whole of a long one. Once the index has arrived, the scan is given up, and the read
// starts again with the index. A list queues again even without a load.
//
// Many scans together are each slower than the load. So a scan of all documents that falls behind the load can't end
// first, and it waits for the index instead.

const (
	// freeRows is how many documents and snippets the lists of a view may read without a permit. A lookup by id, or a
	// page of the default size with a snippet for each document, never waits behind its owner's expensive requests.
	freeRows = 256
	// rowsPerTurn is how many rows a list reads before it queues again. A filter without an index can scan for seconds,
	// and a few owners with such filters would otherwise hold all permits for that long.
	rowsPerTurn = 1024
)

// errIndexLoaded ends a scan that the filter index has made needless. It never leaves this package: see retryWithIndex.
var errIndexLoaded = errors.New("storage: the filter index has been loaded")

// retryWithIndex calls read again whenever it fails with errIndexLoaded.
func retryWithIndex[T any](read func() (T, error)) (T, error) {
	for {
		if result, err := read(); !errors.Is(err, errIndexLoaded) {
			return result, err
		}
	}
}

// turn is the place of one call on a view in the queues. It begins without a permit, and the caller must release it.
type turn struct {
	*searchqueue.Turn
	view *View
	rows int // read with the permit that is held
	// keepsPermit says that the call queues again only to yield to a load. A search or a count is of no use before its
	// scan ends, and on a busy node it would time out in hundreds of waits behind other searches.
	keepsPermit bool

	// filters has the filter index of the collection coll. It is nil if the call has no use for that index.
	filters *filterindex.Indexes
	coll    uint32
	// missedIndex says that the call has asked for the filter index in vain, and scans instead.
	missedIndex bool
	// takesNewView says that the call starts again in a new view, so that any index will serve it. An index can't serve
	// a view that is older than its load.
	takesNewView bool
	// scansAll says that the call reads every document of the collection. firstLead is the load's lead when it began.
	scansAll  bool
	firstLead int64
}

// newTurn returns the turn of a call that reads the documents of some owners in a collection.
func (v *View) newTurn(coll uint32, owners []snippet.Owner) *turn {
	place := &searchqueue.Turn{Permits: v.db.searchPermits, DuringLoads: v.db.scansDuringLoads, Owners: owners}
	return &turn{Turn: place, view: v, filters: v.db.filters, coll: coll}
}

// charge must be called before rows are read. Once the view has read freeRows, it waits for a permit.
func (t *turn) charge(ctx context.Context, rows int) error {
	listed := t.view.listedRows.Add(int64(rows))
	if !t.Held() && listed <= freeRows {
		return nil
	}
	if t.Held() && t.rows < rowsPerTurn {
		t.rows += rows
		return nil
	}
	t.rows = rows
	if listed > fewDocuments { // this includes the rows of earlier pages, because a count may list them all
		return t.yield(ctx)
	}
	t.Release()
	return t.Acquire(ctx)
}

// beginFullScan must be called before the call reads every document of the collection.
func (t *turn) beginFullScan() {
	t.scansAll = true
	_, t.firstLead = t.load()
}

// at returns the log index of the view that the filter index must serve.
func (t *turn) at() uint64 {
	if t.takesNewView {
		return math.MaxUint64
	}
	return t.view.position.Index
}

// load returns the running load of the filter index, or nil, and how many more rows that has read than the view.
func (t *turn) load() (load context.Context, lead int64) {
	if t.filters == nil {
		return nil, 0
	}
	load, documents := t.filters.Loading(t.coll, t.at())
	return load, documents - t.view.listedRows.Load()
}

// yield queues again, behind the load of the filter index if there is one. The error is errIndexLoaded or ctx's.
func (t *turn) yield(ctx context.Context) error {
	load, lead := t.load()
	t.YieldTo(load)
	if t.Yields() || !t.keepsPermit {
		t.Release()
	}
	if load != nil && t.scansAll && lead-t.firstLead > manyDocuments {
		select {
		case <-load.Done():
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	if err := t.Acquire(ctx); err != nil {
		return err
	}
	if t.missedIndex && t.filters.Serves(t.coll, t.at()) {
		return errIndexLoaded
	}
	return nil
}
