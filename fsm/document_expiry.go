package fsm

import (
	"cmp"
	"context"
	"fmt"
	"sync"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// relistAfterMs is by how much the time of a call of Expired must differ from that of the last listing, before the
// collections are listed again although some are still queued.
const relistAfterMs = 1000

// expiryQueue has the collections with expired documents, which Expired serves round-robin. So one listing of all
// collections serves many commands, and no backlog holds up another collection. The queue isn't replicated, and only
// decides the order of the leader's proposals.
type expiryQueue struct {
	mu    sync.Mutex // held during a call of Expired
	names []string
	// listedMs is the time for which the collections were last listed.
	listedMs int64
}

// Expired returns a command that deletes documents that have expired by a time, in Unix milliseconds, or nil if there
// are none. The leader proposes it. The command covers one collection, and is one step (command.Cost.FitsStep) or
// one document; later calls return the rest, with the collections taking turns. After the documents, it removes the
// tombstones that are past their retention.
func (f *FSM) Expired(ctx context.Context, ms int64) (*command.Command, error) {
	q := &f.expiry
	q.mu.Lock()
	defer q.mu.Unlock()
	v, err := f.View(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer v.Close()
	if isRecent := max(ms-q.listedMs, q.listedMs-ms) < relistAfterMs; isRecent {
		if deletion, err := f.nextExpired(ctx, v, ms); deletion != nil || err != nil {
			return deletion, err
		}
	}
	// An empty queue doesn't prove that nothing has expired, so only a listing in this view leads to the result nil.
	collections, err := v.Collections("", 0)
	if err != nil {
		return nil, err
	}
	if err := q.refill(ctx, v, collections, ms); err != nil {
		return nil, err
	}
	if deletion, err := f.nextExpired(ctx, v, ms); deletion != nil || err != nil {
		return deletion, err
	}
	return f.expiredTombstones(ctx, v, collections)
}

// refill appends the collections that have expired documents. Those that are queued already keep their places.
func (q *expiryQueue) refill(ctx context.Context, v *View, collections []snippet.Collection, ms int64) error {
	queued := make(map[string]bool, len(q.names))
	for _, name := range q.names {
		queued[name] = true
	}
	for i := range collections {
		c := &collections[i]
		if c.Expiring == 0 || queued[c.Name] {
			continue
		}
		ids, err := v.ExpiredIDs(ctx, c.ID, ms, 1)
		if err != nil {
			return err
		}
		if len(ids) > 0 {
			q.names = append(q.names, c.Name)
		}
	}
	q.listedMs = ms
	return nil
}

// nextExpired returns a command for the first queued collection that still has expired documents, and moves that
// collection to the end of the queue. It returns nil once the queue is empty.
func (f *FSM) nextExpired(ctx context.Context, v *View, ms int64) (*command.Command, error) {
	q := &f.expiry
	for len(q.names) > 0 {
		name := q.names[0]
		q.names = q.names[1:]
		c, err := v.Collection(name)
		if err != nil {
			return nil, err
		}
		if c == nil || c.Expiring == 0 {
			continue
		}
		found, err := f.expiredStep(ctx, v, c, ms)
		if err != nil {
			return nil, err
		}
		if len(found) == 0 {
			continue
		}
		q.names = append(q.names, name)
		deletion := &command.DeleteDocuments{Documents: found}
		return &command.Command{Op: &command.Command_Mutation{Mutation: &command.Mutation{
			Collection: name, Op: &command.Mutation_DeleteDocuments{DeleteDocuments: deletion},
		}}}, nil
	}
	q.names = nil
	return nil, nil
}

// expiredStep returns as many of a collection's expired documents as one step deletes, and at least one if any.
func (f *FSM) expiredStep(
	ctx context.Context, v *View, c *snippet.Collection, ms int64,
) (found []*command.FoundDocument, err error) {
	ids, err := v.ExpiredIDs(ctx, c.ID, ms, snippet.MaxOwnerDelete)
	if err != nil {
		return nil, err
	}
	e := &estimate{ctx: ctx, view: v, rules: &f.rules, nowMs: ms}
	e.openCollection(c.Name)
	for _, id := range ids {
		d, _ := e.lookUp(id)
		if d.unread == nil {
			return nil, cmp.Or(e.err, fmt.Errorf("fsm: F10 violated: document %s of collection %q is listed as "+
				"expired but does not exist", snippet.QuoteDocument(id), c.Name))
		}
		next := command.Found(d.unread)
		e.remove(d)
		if len(found) > 0 && !e.cost(0).FitsStep() {
			break
		}
		found = append(found, next)
	}
	return found, e.err
}
