package node

import (
	"context"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

// searchQueue is a storage.SearchQueue that owners share fairly.
type searchQueue struct{ permits *fair.Semaphore }

func newSearchQueue(permits, reserve int) storage.SearchQueue {
	return searchQueue{fair.NewSemaphore(fair.Limits{Capacity: int64(permits), Reserve: int64(reserve)})}
}

func (q searchQueue) Acquire(ctx context.Context, owners []snippet.Owner) (holder string, err error) {
	owner := fair.OwnerOf(ctx)
	if len(owners) == 1 {
		// The query's owner takes precedence, because the context of a search from another shard names only the node
		// that sent it.
		owner = fair.DocumentOwner(owners[0].Type, owners[0].ID)
	}
	return string(owner), q.permits.Acquire(ctx, owner, 1)
}

func (q searchQueue) Release(holder string) { q.permits.Release(fair.Owner(holder), 1) }
