package storage

import (
	"context"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Lists and counts wait for CPU time in the queue of searches (searchqueue.Ranking), and the snippets of a list in one
// of their own (searchqueue.ListedSnippets). A permit is held only inside one call on a view, and such a call takes no
// second one. So no request waits for a permit, a shard or its client while it holds one.

const (
	// freeRows is how many documents and snippets the lists of a view may read without a permit. A lookup by id, or a
	// page of the default size with a snippet for each document, never waits behind its owner's expensive requests.
	freeRows = 256
	// rowsPerTurn is how many rows a list reads before it queues again. A filter without an index can scan for seconds,
	// and a few owners with such filters would otherwise hold all permits for that long.
	rowsPerTurn = 1024
)

// turn is the place of one call on a view in the queue. It begins without a permit, and the caller must release it.
type turn struct {
	view  *View
	queue SearchQueue // nil: nothing waits
	// owners are those whose documents are read; none: the whole collection.
	owners []snippet.Owner
	holder string
	held   bool
	rows   int // read with the permit that is held
}

// charge must be called before rows are read. Once the view has read freeRows, it waits for a permit.
func (t *turn) charge(ctx context.Context, rows int) error {
	if t.view.listedRows.Add(int64(rows)) <= freeRows && !t.held {
		return nil
	}
	if t.rows >= rowsPerTurn {
		t.release()
	}
	t.rows += rows
	return t.acquire(ctx)
}

// acquire waits for a permit, unless one is held. Work that grows with the collection begins with it.
func (t *turn) acquire(ctx context.Context) (err error) {
	if t.held || t.queue == nil {
		return nil
	}
	t.holder, err = t.queue.Acquire(ctx, t.owners)
	t.held = err == nil
	return err
}

// release gives the permit back, if one is held.
func (t *turn) release() {
	if t.held {
		t.queue.Release(t.holder)
	}
	t.held = false
	t.rows = 0
}
