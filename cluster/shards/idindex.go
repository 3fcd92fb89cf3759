package shards

import (
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The id index is a global secondary index from a document's id to its owner.
//
// A document with an owner is stored in the owner's slot, so that a search of one owner reads one shard. But ids are
// unique in the whole collection, and a request may name only the id. So the shard that owns the slot of the id stores
// an index entry (id, owner, version) for a document that lives in another shard.
//
// The index is maintained without a transaction. The entry is written before the document is created, and is not
// removed when the document is deleted, so an entry may be stale but is not missing. The entry's version acts as a
// fencing token: the creation carries it to the owner's shard. Before a stale entry is given to another owner, its
// version is fenced in the old owner's shard, so that a delayed creation can't produce a second document with the id.

// idEntryBatcher combines the id index entries that this node writes to one shard, like a group commit. Entries that
// arrive while a command is in flight go into the next command, which costs little more than a single entry.
type idEntryBatcher struct {
	mu       sync.Mutex                  // guards the fields below
	waiting  map[string][]*queuedIDEntry // by collection
	flushing bool                        // a goroutine is running flush; always true while entries are waiting
}

type queuedIDEntry struct {
	entry *command.IDEntry
	done  chan *command.Result // receives the entry's result, or nil if its batch failed as a whole
}

// setIDEntryBatched writes an id index entry in a shard as part of a batch, and returns the entry's result. It returns
// nil and no error if the batch failed as a whole, perhaps because of another entry. The caller then writes its entry
// alone.
func (s *Shards) setIDEntryBatched(
	ctx context.Context, shard, collection string, entry *command.IDEntry,
) (*command.Result, error) {
	queued := &queuedIDEntry{entry, make(chan *command.Result, 1)}
	s.remote(shard).idEntries.add(s, shard, collection, queued)
	select {
	case r := <-queued.done:
		return r, nil
	case <-ctx.Done():
		return nil, contract.ErrExpired
	case <-s.ctx.Done():
		return nil, contract.ErrShutdown
	}
}

// add queues an entry, and starts flush unless it is running.
func (b *idEntryBatcher) add(s *Shards, shard, collection string, queued *queuedIDEntry) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.waiting == nil {
		b.waiting = map[string][]*queuedIDEntry{}
	}
	b.waiting[collection] = append(b.waiting[collection], queued)
	if !b.flushing {
		b.flushing = true
		s.run(func(ctx context.Context) { b.flush(ctx, s, shard) })
	}
}

// flush proposes the waiting entries, one command at a time, until none are left.
func (b *idEntryBatcher) flush(ctx context.Context, s *Shards, shard string) {
	for {
		runtime.Gosched() // let runnable requests add their entries to this batch
		collection, batch := b.take()
		if len(batch) == 0 {
			return
		}
		in := &command.IDEntries{Collection: collection}
		for _, queued := range batch {
			in.IdEntries = append(in.IdEntries, queued.entry)
		}
		ctx, cancel := context.WithTimeout(ctx, stepTimeout)
		r, err := s.proposeTo(ctx, shard, contract.Write{Authenticated: true},
			&command.Command{Op: &command.Command_SetIdEntries{SetIdEntries: in}})
		cancel()
		for i, queued := range batch {
			if err == nil && len(r.GetItems()) == len(batch) {
				queued.done <- r.GetItems()[i]
			} else {
				queued.done <- nil
			}
		}
	}
}

// take removes the next batch from the queue. If the batch is empty, take has cleared flushing and flush must return.
func (b *idEntryBatcher) take() (collection string, batch []*queuedIDEntry) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for collection, batch = range b.waiting {
		if len(batch) > snippet.MaxBatch {
			b.waiting[collection] = batch[snippet.MaxBatch:]
			return collection, batch[:snippet.MaxBatch]
		}
		delete(b.waiting, collection)
		return collection, batch
	}
	b.flushing = false
	return "", nil
}

// ensureIDEntry writes the id index entry that a new document needs, and updates the document's route for the next
// attempt. If the id turns out to belong to another document, the route leads to that document instead. If the route
// has followed another owner's entry and found no document, ensureIDEntry only fences that stale entry; a later attempt
// replaces it.
//
// Calls for different ids of one plan may run concurrently.
func (s *Shards) ensureIDEntry(ctx context.Context, w contract.Write, p *plan, want *command.IDEntry) error {
	at := p.routes[want.GetId()]
	if at == nil {
		return fmt.Errorf("shards: a shard wants an id index entry for %q, which is not in the request", want.GetId())
	}
	if at.followed != nil && ownerOf(at.followed.GetOwner()) != ownerOf(want.GetOwner()) {
		return s.fenceStaleEntry(ctx, w, p, at)
	}
	item, err := s.writeIDEntry(ctx, w, p.collection, at.idSlot, false, &command.IDEntry{
		Id: want.GetId(), Owner: want.GetOwner(), Version: at.fencedVersion, Above: want.GetAbove(),
	})
	if err != nil {
		return err
	}
	switch item.GetOutcome() {
	case command.Outcome_DONE:
		at.entryVersion = item.GetIdEntries()[0].GetVersion()
	case command.Outcome_ALREADY_EXISTS: // the document is in the shard of the id: send the write there
		at.slot, at.redirect = at.idSlot, nil
	case command.Outcome_REDIRECTED:
		at.follow(item.GetIdEntries()[0], p.collection)
	case command.Outcome_COLLECTION_NOT_FOUND: // an earlier operation of the batch creates it, or it was just deleted
		_, err = s.putCollection(ctx, w, p, &command.ResultCollection{Name: p.collection}) // a refusal comes again
	}
	return err
}

// fenceStaleEntry fences the id index entry that a route has followed without finding a document. Afterwards the old
// owner's shard creates no document with that version of the entry, so the id can go to another document. If the old
// owner's shard has the document after all, nothing is fenced. Either way the route starts over.
func (s *Shards) fenceStaleEntry(ctx context.Context, w contract.Write, p *plan, at *route) error {
	item, err := s.writeIDEntry(ctx, w, p.collection, at.slot, true, at.followed)
	if err != nil {
		return err
	}
	if item.GetOutcome() == command.Outcome_DONE {
		if at.fencedVersion == at.followed.GetVersion() {
			// The route has followed this entry again after fencing it. A restore has brought the entry back, and the
			// owner's shard refuses it because of a later fence. Clear it, or the route would follow it forever.
			_, err = s.writeIDEntry(ctx, w, p.collection, at.idSlot, false,
				&command.IDEntry{Id: at.followed.GetId(), Version: at.fencedVersion})
		}
		at.fencedVersion = at.followed.GetVersion()
	}
	at.reset()
	return err
}

// writeIDEntry sets or, with fence, fences an id index entry in the shard that owns a slot, and returns the entry's
// result, or COLLECTION_NOT_FOUND. Both commands are idempotent. It retries after lock conflicts and a stale catalog,
// and follows a migrating slot to its target.
func (s *Shards) writeIDEntry(
	ctx context.Context, w contract.Write, collection string, slot byte, fence bool, entry *command.IDEntry,
) (*command.Result, error) {
	if !fence {
		if r, err := s.setIDEntryBatched(ctx, shardOf(s.catalog(), slot), collection, entry); r != nil || err != nil {
			return r, err
		}
	}
	in := &command.IDEntries{Collection: collection, IdEntries: []*command.IDEntry{entry}}
	for {
		shard := shardOf(s.catalog(), slot)
		if in.GetMove() != 0 {
			shard = targetOf(s.catalog(), slot)
		}
		c := &command.Command{Op: &command.Command_SetIdEntries{SetIdEntries: in}}
		if fence {
			c.Op = &command.Command_FenceIdEntries{FenceIdEntries: in}
		}
		r, err := s.proposeTo(ctx, shard, w, c)
		if err != nil {
			return nil, err
		}
		if r.GetOutcome() == command.Outcome_DONE && len(r.GetItems()) == 1 {
			return r.GetItems()[0], nil
		}
		switch r.GetOutcome() {
		case command.Outcome_WRITE_CONFLICT:
			if err := s.checkLockAge(r); err != nil {
				return nil, err
			}
		case command.Outcome_WRONG_SHARD:
			if in.Move = r.GetMove(); in.Move != 0 && shard != targetOf(s.catalog(), slot) {
				continue
			}
			in.Move = 0
			if err := s.refreshAfterPause(ctx); err != nil {
				return nil, err
			}
		case command.Outcome_COLLECTION_NOT_FOUND:
			return r, nil
		default:
			return nil, fmt.Errorf("shards: write an id index entry: %v: %s", r.GetOutcome(), r.GetDetail())
		}
		if !contract.Pause(ctx, rand.N(retryPause)) {
			return nil, contract.ErrExpired
		}
	}
}
