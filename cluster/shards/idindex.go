package shards

import (
	"context"
	"runtime"
	"sync"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// idEntryBatcher are those that new documents of this node's clients need in a shard. What waits while others are set goes
// together in one command, which costs little more than for one of them.
type idEntryBatcher struct {
	mu       sync.Mutex                  // guards what follows
	waiting  map[string][]*queuedIDEntry // by collection
	flushing bool
}

type queuedIDEntry struct {
	entry *command.IDEntry
	done  chan *command.Result // gets the result; nil: it must be set alone
}

// setIDEntryBatched sets a signpost in a shard, together with others. It returns nil if the shard has refused some of them.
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

// flush sets what waits, until nothing does.
func (b *idEntryBatcher) flush(ctx context.Context, s *Shards, shard string) {
	for {
		runtime.Gosched() // clients that can run now may need more of them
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

// take removes what goes into the next command. If that is nothing, the caller ends.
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
