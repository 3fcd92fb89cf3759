package search

import "github.com/snipdb/snipdb/storage/internal/searchqueue"

// defaultPermits is the queue that all searches of the process share if their Sources have no Permits.
var defaultPermits = searchqueue.Ranking.New(nil)

// permit is a search's right to rank (searchqueue.Ranking).
type permit struct {
	queue  searchqueue.Queue
	holder string
	held   bool
}

// acquirePermit waits for a permit, and sets x.permit. It comes after the waits for vectors and vocabularies to be
// loaded, during which a permit would be unused.
func (x *searcher) acquirePermit() error {
	queue := x.sources.Permits
	if queue == nil {
		queue = defaultPermits
	}
	holder, err := queue.Acquire(x.ctx, x.q.Owners)
	x.permit = &permit{queue: queue, holder: holder, held: err == nil}
	return err
}

// release gives the permit back, if it is held. p may be nil.
func (p *permit) release() {
	if p != nil && p.held {
		p.held = false
		p.queue.Release(p.holder)
	}
}
