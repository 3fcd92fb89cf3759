package search

import (
	"runtime"

	"github.com/snipdb/snipdb/cluster/fair"
)

// permits bounds the searches of the process that rank at once. Go's scheduler shares the CPUs among goroutines, so
// without it an owner with 200 searches would get 200 times the CPU time of an owner with one. There are several
// permits for each CPU, because searches also wait for the disk, and so that a few slow ones don't hold up their
// owner's others.
var permits = fair.NewSemaphore(fair.Limits{
	Capacity: 4 * int64(runtime.GOMAXPROCS(0)),
	Reserve:  2 * int64(runtime.GOMAXPROCS(0)),
})

// owner returns for whom the search is queued. The query comes first, because the context of a search from another
// shard names only the node that sent it.
func (x *searcher) owner() fair.Owner {
	if owners := x.q.Owners; len(owners) == 1 {
		return fair.DocumentOwner(owners[0].Type, owners[0].ID)
	}
	return fair.OwnerOf(x.ctx)
}

// permit is a search's share of the semaphore.
type permit struct {
	owner fair.Owner
	held  bool
}

// acquirePermit waits for a permit, and sets x.permit. It comes after the waits for vectors and vocabularies to be
// loaded, during which a permit would be unused.
func (x *searcher) acquirePermit() error {
	x.permit = &permit{owner: x.owner()}
	err := permits.Acquire(x.ctx, x.permit.owner, 1)
	x.permit.held = err == nil
	return err
}

// release gives the permit back, if it is held. p may be nil.
func (p *permit) release() {
	if p != nil && p.held {
		p.held = false
		permits.Release(p.owner, 1)
	}
}
