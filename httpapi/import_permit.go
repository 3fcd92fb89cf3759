package httpapi

import (
	"sync"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
)

// importPermit is the permit of one import. An import that reaches a rate limit may take hours, so it trades its permit
// of class bulk for one of service.throttled, and keeps that to its end.
type importPermit struct {
	x *exchange

	mu        sync.Mutex // guards throttled
	throttled bool
}

// throttle trades the permit, unless it has done so before. After an error, it is still of class bulk.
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

// owner returns whose share the permit counts against. Each collection has its own, so that one rate limit can't take
// the reserve. That doesn't apply to an owner's token, which could take all of it by creating collections.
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
