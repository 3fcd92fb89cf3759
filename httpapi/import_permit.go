package httpapi

import (
	"sync"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
)

// importPermit is the concurrency permit of one import. An import starts with a permit of class bulk. If it hits a rate
// limit, it may run for hours, so it trades that permit for one from service.throttled, which it keeps until it ends.
type importPermit struct {
	x *exchange

	mu        sync.Mutex // guards throttled
	throttled bool
}

// throttle trades the bulk permit for a throttled permit, unless it has already done so. After an error, the import
// still holds its bulk permit.
func (p *importPermit) throttle() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.throttled {
		return nil
	}
	p.throttled = p.x.s.throttled.TryAcquire(p.owner(), 1)
	if !p.throttled {
		return &contract.OverloadError{
			Reason:     contract.Concurrency,
			RetryAfter: minRetryAfter,
			Detail:     "all places for imports that wait for a rate limit are taken; run fewer at a time",
		}
	}
	p.x.leave()
	return nil
}

// owner returns whose fair share the throttled permit counts against. A caller has a separate share for each
// collection, so that the imports into one rate-limited collection can't use up the reserved permits. A token for one
// owner has a single share, because it could otherwise take all reserved permits by creating collections.
func (p *importPermit) owner() fair.Owner {
	owner := fair.OwnerOf(p.x.ctx())
	if p.x.scope.IsZero() {
		owner += fair.Owner(" " + p.x.collection)
	}
	return owner
}

func (p *importPermit) isThrottled() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.throttled
}

// release gives back what throttle has taken.
func (p *importPermit) release() {
	if p.isThrottled() {
		p.x.s.throttled.Release(p.owner(), 1)
	}
}
