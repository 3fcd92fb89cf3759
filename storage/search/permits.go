package search

import (
	"cmp"

	"github.com/snipdb/snipdb/storage/search/searchqueue"
)

// defaultPermits is the queue that all searches of the process share if their Sources have no Permits.
var defaultPermits = searchqueue.Ranking.New(nil)

// permit is a search's right to rank (searchqueue.Ranking).
type permit struct {
	queue         searchqueue.Queue
	holder        string
	leaveThrottle func()
	held          bool
}

// acquirePermit waits for a permit, and sets x.permit. It comes after the waits for vectors and vocabularies to be
// loaded, during which a permit would be unused.
func (x *searcher) acquirePermit() error {
	// The throttle comes first, so that throttled searches don't take the permits of small ones.
	leaveThrottle, err := x.throttle.Wait(x.ctx, x.q.Owners)
	if err != nil {
		return err
	}
	queue := cmp.Or(x.sources.Permits, defaultPermits)
	holder, err := queue.Acquire(x.ctx, x.q.Owners)
	if err != nil {
		leaveThrottle()
		return err
	}
	x.permit = &permit{queue: queue, holder: holder, leaveThrottle: leaveThrottle, held: true}
	return nil
}

// release gives the permit back, if it is held. p may be nil.
func (p *permit) release() {
	if p != nil && p.held {
		p.held = false
		p.queue.Release(p.holder)
		p.leaveThrottle()
	}
}
