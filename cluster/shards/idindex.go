package shards

import (
	"context"
	"runtime"
	"sync"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// signposts are those that new documents of this node's clients need in a shard. What waits while others are set goes
// together in one command, which costs little more than for one of them.
type signposts struct {
	mu      sync.Mutex             // guards what follows
	waiting map[string][]*signpost // by collection
	setting bool
}

type signpost struct {
	want *command.IDEntry
	done chan *command.Result // gets the result; nil: it must be set alone
}

// setSignpost sets a signpost in a shard, together with others. It returns nil if the shard has refused some of them.
func (s *Shards) setSignpost(
	ctx context.Context, shard, collection string, want *command.IDEntry,
) (*command.Result, error) {
	one := &signpost{want, make(chan *command.Result, 1)}
	s.shard(shard).signposts.add(s, shard, collection, one)
	select {
	case r := <-one.done:
		return r, nil
	case <-ctx.Done():
		return nil, contract.ErrExpired
	case <-s.ctx.Done():
		return nil, contract.ErrShutdown
	}
}

func (p *signposts) add(s *Shards, shard, collection string, one *signpost) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.waiting == nil {
		p.waiting = map[string][]*signpost{}
	}
	p.waiting[collection] = append(p.waiting[collection], one)
	if !p.setting {
		p.setting = true
		s.run(func(ctx context.Context) { p.set(ctx, s, shard) })
	}
}

// set sets what waits, until nothing does.
func (p *signposts) set(ctx context.Context, s *Shards, shard string) {
	for {
		runtime.Gosched() // clients that can run now may need more of them
		collection, batch := p.take()
		if len(batch) == 0 {
			return
		}
		in := &command.IDEntries{Collection: collection}
		for _, one := range batch {
			in.IdEntries = append(in.IdEntries, one.want)
		}
		ctx, cancel := context.WithTimeout(ctx, stepTimeout)
		r, err := s.to(ctx, shard, contract.Write{Authenticated: true},
			&command.Command{Op: &command.Command_SetIdEntries{SetIdEntries: in}})
		cancel()
		for i, one := range batch {
			if err == nil && len(r.GetItems()) == len(batch) {
				one.done <- r.GetItems()[i]
			} else {
				one.done <- nil
			}
		}
	}
}

// take removes what goes into the next command. If that is nothing, the caller ends.
func (p *signposts) take() (collection string, batch []*signpost) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for collection, batch = range p.waiting {
		if len(batch) > snippet.MaxBatch {
			p.waiting[collection] = batch[snippet.MaxBatch:]
			return collection, batch[:snippet.MaxBatch]
		}
		delete(p.waiting, collection)
		return collection, batch
	}
	p.setting = false
	return "", nil
}
