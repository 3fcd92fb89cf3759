package ndjson

import (
	"sync"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
)

// Permit is the concurrency permit of one import. An import starts with a permit of class bulk. If it hits a rate
// limit, it may run for hours, so it trades that permit for one from Importer.Throttled, which it keeps until it ends.
type Permit struct {
	places *fair.Semaphore
	owner  fair.Owner
	leave  func()

	mu        sync.Mutex // guards throttled
	throttled bool
}

// NewPermit returns the permit of an import. A throttled permit counts against owner's fair share. leave releases the
// bulk permit, and may be called twice.
func (i *Importer) NewPermit(owner fair.Owner, leave func()) *Permit {
	return &Permit{places: i.Throttled, owner: owner, leave: leave}
}

// Throttle trades the bulk permit for a throttled permit, unless it has already done so. After an error, the import
// still holds its bulk permit.
func (p *Permit) Throttle() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.throttled {
		return nil
	}
	p.throttled = p.places.TryAcquire(p.owner, 1)
	if !p.throttled {
		return &contract.OverloadError{
			Reason:     contract.Concurrency,
			RetryAfter: transport.MinRetryAfter,
			Detail:     "all places for imports that wait for a rate limit are taken; run fewer at a time",
		}
	}
	p.leave()
	return nil
}

func (p *Permit) isThrottled() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.throttled
}

// Release gives back what Throttle has taken.
func (p *Permit) Release() {
	if p.isThrottled() {
		p.places.Release(p.owner, 1)
	}
}
