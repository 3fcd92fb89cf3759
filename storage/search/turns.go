package search

import (
	"runtime"

	"github.com/snipdb/snipdb/cluster/fair"
)

// turns bounds the searches of the process that rank at once. Go's scheduler shares the CPUs among goroutines, so
// without it an owner with 200 searches would get 200 times the CPU time of an owner with one. There are several places
// for each CPU, because searches also wait for the disk, and so that a few slow ones don't hold up their owner's
// others.
var turns = fair.NewSemaphore(fair.Limits{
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

// turn is a search's place in turns.
type turn struct {
	owner fair.Owner
	held  bool
}

// takeTurn waits for a place in turns, and sets x.turn. It comes after the waits for vectors and vocabularies to be
// loaded, during which a place would be unused.
func (x *searcher) takeTurn() error {
	x.turn = &turn{owner: x.owner()}
	err := turns.Acquire(x.ctx, x.turn.owner, 1)
	x.turn.held = err == nil
	return err
}

// end gives the place back, if it is held. t may be nil.
func (t *turn) end() {
	if t != nil && t.held {
		t.held = false
		turns.Release(t.owner, 1)
	}
}
