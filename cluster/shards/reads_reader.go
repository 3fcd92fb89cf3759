package shards

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// clusterReader serves reads, searches and the change feed across shards: as the coordinator for this node's clients,
// and as the remote side for the nodes of other shards. The types view, shardSearch and pageReader hold its state for
// one request. It owns the views that it keeps open for other nodes, which have their own lock.
type clusterReader struct {
	*localNode
	catalog *localCatalog
	client  *shardClient
	syncer  *catalogSyncer

	views views
	// initialized becomes true once this node's state has been assigned slots. It saves checkServing from checking
	// again.
	initialized atomic.Bool
}

func newClusterReader(ln *localNode, catalog *localCatalog, client *shardClient, syncer *catalogSyncer) *clusterReader {
	return &clusterReader{
		localNode: ln, catalog: catalog, client: client, syncer: syncer,
		// Other nodes may still hold the ids of views from before a restart. Those ids must not name the views of this
		// run, so the ids start at random.
		views: views{pinned: map[uint64]pinnedView{}, last: rand.Uint64N(1 << 52)},
	}
}

// openView implements Shards.View.
func (cr *clusterReader) openView(ctx context.Context, c contract.Consistency) (View, error) {
	g, err := cr.client.servingGroup()
	if err != nil {
		return nil, err
	}
	if !cr.catalog.several() {
		v, err := g.ReadView(ctx, c)
		if err != nil || !cr.catalog.several() {
			return v, err
		}
		v.Close() // a second shard joined during the wait, and documents may have moved there already
	}
	own, err := cr.servingView(ctx, g, c)
	if err != nil {
		return nil, cr.nameOwnShard(err)
	}
	return cr.clusterView(ctx, c, own), nil
}

// servingView opens a view of this node's shard for a client's read. Every shard that may serve has all collections.
func (cr *clusterReader) servingView(ctx context.Context, g Group, c contract.Consistency) (View, error) {
	own, err := g.ReadView(ctx, cr.client.localConsistency(c))
	if err != nil {
		return nil, err
	}
	if err := cr.checkServing(own); err != nil {
		own.Close()
		return nil, err
	}
	return own, nil
}

// linearizableView opens a linearizable view of all shards. The caller closes it.
func (cr *clusterReader) linearizableView(ctx context.Context) (*view, error) {
	g, err := cr.client.servingGroup()
	if err != nil {
		return nil, err
	}
	own, err := g.ReadView(ctx, linearizable)
	if err != nil {
		return nil, err
	}
	if err := cr.checkServing(own); err != nil {
		own.Close()
		return nil, err
	}
	return cr.clusterView(ctx, linearizable, own).(*view), nil
}

// withView calls f with a new linearizable view of a collection in all shards.
func (cr *clusterReader) withView(ctx context.Context, collection string, f func(*view) error) error {
	g, err := cr.client.servingGroup()
	if err != nil {
		return err
	}
	own, err := g.ReadView(ctx, linearizable)
	if err != nil {
		return err
	}
	v := cr.clusterView(ctx, linearizable, own).(*view)
	defer v.Close()
	v.collection = collection
	return f(v)
}

// clusterView returns a view of all shards with consistency c. It takes ownership of own, a view of this node's shard.
func (cr *clusterReader) clusterView(ctx context.Context, c contract.Consistency, own View) View {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(readTimeout)
	}
	return &view{View: own, reads: cr, want: c, deadline: deadline, remotes: map[string]*remoteView{}}
}

// checkServing returns nil if this node can serve clients, given a view of its own shard. The error wraps
// contract.ErrNotReady if the shard is excluded, drained or still joining. Requests take the collections from the
// node's own shard, and a joining shard has them all only once it has been assigned slots.
func (cr *clusterReader) checkServing(own View) error {
	if err := cr.catalog.excluded(); err != nil {
		return err
	}
	state := findShard(cr.catalog.current(), cr.o.Name).GetState()
	switch {
	case cr.o.Name == Default || state == command.ShardState_DRAINING:
		return nil // these shards have all collections, even without slots
	case state == command.ShardState_DRAINED:
		return fmt.Errorf("%w: its shard %s was drained, so the node can be stopped", contract.ErrNotReady, cr.o.Name)
	case cr.initialized.Load():
		return nil
	case state == command.ShardState_ACTIVE && cr.o.State.Closed():
		// A closed shard reports no slots, and would look as if it were joining. Its reads wait until it reopens.
		return nil
	}
	has := 0
	for slot := range slotCount {
		if in := own.Slot(byte(slot)); in.Here || in.Arriving != 0 {
			has++
		}
	}
	if 0 < has && has < slotCount { // before its first assignment, a state claims all slots
		cr.initialized.Store(true)
		return nil
	}
	return fmt.Errorf("%w: its shard %s is joining the cluster", contract.ErrNotReady, cr.o.Name)
}

// openReader opens a new view of a shard. The caller closes the reader.
func (cr *clusterReader) openReader(ctx context.Context, shard string, c contract.Consistency) (shardReader, error) {
	if shard != cr.o.Name {
		return &remoteView{shard: cr.client.remote(shard), want: c}, nil
	}
	g, err := cr.client.servingGroup()
	if err != nil {
		return nil, err
	}
	v, err := g.ReadView(ctx, c)
	if err != nil {
		return nil, err
	}
	return localReader{&v, cr, c}, nil
}

// awaitUnlocked waits until no prepared part locks a document, and returns a view from that time. The part's
// transaction may have committed, so reading past the lock could return an old value after another shard has shown the
// new one. Local reads don't wait.
//
// It takes ownership of v, and always returns an open view for the caller to close, even with an error.
func (cr *clusterReader) awaitUnlocked(
	ctx context.Context, v View, c contract.Consistency, collection, id string,
) (View, error) {
	begun := time.Now()
	for c.Level != contract.Local {
		p := v.Locked(collection, id)
		if p == nil {
			break
		}
		lockAge := time.Since(time.UnixMilli(p.Ms))
		if lockAge >= cr.o.lockTimeout && time.Since(begun) >= minLockWait {
			return v, lockedError(fmt.Sprintf(
				"a cross-shard transaction locks document %s, and waits for shard %q",
				snippet.QuoteDocument(id), p.CommitShard))
		}
		g, err := cr.client.servingGroup()
		if err == nil && !contract.Pause(ctx, lockPollInterval) {
			err = fmt.Errorf("%w: a cross-shard transaction is changing the document", contract.ErrBehind)
		}
		if err != nil {
			return v, err
		}
		// The first view has satisfied the consistency, and so does any later state of this node.
		next, err := g.ReadView(ctx, contract.Consistency{Level: contract.Local})
		if err != nil {
			return v, err
		}
		v.Close()
		v = next
	}
	return v, nil
}

// locateDocuments returns the shard of each document that exists, by id.
func (cr *clusterReader) locateDocuments(
	ctx context.Context, collection string, ids []string,
) (map[string]string, error) {
	v, err := cr.linearizableView(ctx)
	if err != nil {
		return nil, err
	}
	defer v.Close()
	v.collection = collection
	if err := v.Gather(ctx, ids); err != nil {
		return nil, err
	}
	locations := map[string]string{}
	for id, in := range v.locations {
		locations[id] = in.shard
	}
	return locations, nil
}

// findDocuments implements Shards.FindDocuments.
func (cr *clusterReader) findDocuments(
	ctx context.Context, collection string, wanted []snippet.Document,
) ([]*snippet.Document, error) {
	c := cr.catalog.current()
	byShard := map[string][]int{} // indexes of wanted
	for i, d := range wanted {
		shard := shardOf(c, command.DocumentSlot(collection, d.ID, d.Owner))
		byShard[shard] = append(byShard[shard], i)
	}
	found := make([]*snippet.Document, len(wanted))
	for shard, indexes := range byShard {
		for some := range slices.Chunk(indexes, snippet.MaxPage) {
			ids := make([]string, len(some))
			probes := map[string]probe{}
			for j, i := range some {
				ids[j] = wanted[i].ID
				probes[ids[j]] = probe{slot: command.DocumentSlot(collection, ids[j], wanted[i].Owner)}
			}
			err := cr.withView(ctx, collection, func(v *view) error {
				located, err := v.locateCommitted(ctx, shard, ids, probes)
				for j, result := range located {
					// The shard's own state decides, because this node's catalog may be stale.
					if result.empty() && !result.Slot.authoritative(0) {
						return ErrMigrating
					}
					d, err := v.whole(ctx, &gatheredDocument{result, shard})
					if err != nil {
						return err
					}
					if d != nil {
						d.Metadata = snippet.MetadataDigest(d.Metadata)
					}
					found[some[j]] = d
				}
				return err
			})
			if err != nil {
				return nil, err
			}
		}
	}
	return found, nil
}

// locateCommitted is locate in a view that has no prepared part of a committed transaction. Such a part may create a
// document whose id index entry or stored result is in another shard already.
func (v *view) locateCommitted(
	ctx context.Context, shard string, ids []string, probes map[string]probe,
) ([]*lookupResult, error) {
	for {
		located, err := v.locate(ctx, shard, ids, probes)
		if err != nil {
			return nil, err
		}
		behind, err := v.reads.catchUp(ctx, v.want.Level, v.collection, v.positions([]string{shard}), nil)
		current, err := v.reopenLagging(ctx, behind, err)
		if err != nil {
			return nil, err
		}
		if current {
			return located, nil
		}
	}
}

// settledCollection returns a collection as a shard has it, or nil. It fails while a transaction on the collection is
// prepared there, because the transaction may create or delete it.
func (cr *clusterReader) settledCollection(ctx context.Context, name, shard string) (c *snippet.Collection, err error) {
	err = cr.withView(ctx, name, func(v *view) (err error) {
		if remote := v.remote(shard); remote != nil {
			c, err = remote.collection(ctx, name)
		} else {
			c, err = v.View.Collection(name)
		}
		if err == nil && len(v.positions([]string{shard})[shard].Txns.GetWaiting()) > 0 {
			err = errors.New("a cross-shard transaction is changing it")
		}
		return err
	})
	return c, err
}
