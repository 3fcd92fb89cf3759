package shards

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Reading the unsettled removals of facts is a scatter-gather. It needs no consistent cut: a shard records a removal
// atomically with it, and the caller asks only about documents that it has already found missing. Records don't move
// with their slot: a migration ends only after they are cleared (migrator.migrate).

// removalsPage is how many removals one response has. Even with the longest ids, it stays below maxReadBytes.
const removalsPage = 1_000

// removalsRequest asks for a page of View.Removals.
type removalsRequest struct {
	Versions       []snippet.Key `json:"versions"`
	OfPredecessors bool          `json:"of_predecessors"`
	Skip           int           `json:"skip"`
}

// shardRemovals returns a page of one shard's removals from its view.
func shardRemovals(
	ctx context.Context, v View, collection string, in *removalsRequest,
) ([]*command.VersionChange, error) {
	all, err := v.Removals(ctx, collection, in.Versions, in.OfPredecessors)
	return all[min(in.Skip, len(all)):min(in.Skip+removalsPage, len(all))], err
}

// Removals implements View.
func (v *view) Removals(
	ctx context.Context, collection string, versions []snippet.Key, ofPredecessors bool,
) ([]*command.VersionChange, error) {
	var owners []snippet.Owner
	for _, version := range versions {
		owners = append(owners, version.Owner())
	}
	names := v.reads.catalog.shardsOfOwners(collection, owners)
	if slices.Contains(owners, snippet.Owner{}) { // documents without an owner are in all shards
		names = dataShards(v.reads.catalog.current())
	}
	parts, err := askShards(names, func(shard string) ([]*command.VersionChange, error) {
		if remote := v.remote(shard); remote != nil {
			return remote.removals(ctx, collection, removalsRequest{Versions: versions, OfPredecessors: ofPredecessors})
		}
		return v.View.Removals(ctx, collection, versions, ofPredecessors)
	})
	return slices.Concat(parts...), err
}

// removals reads all pages of a shard's removals. A node of format level 14 ignores the request, and so reports none.
func (rv *remoteView) removals(
	ctx context.Context, collection string, page removalsRequest,
) (all []*command.VersionChange, _ error) {
	rv.mu.Lock()
	defer rv.mu.Unlock()
	for {
		page.Skip = len(all)
		out, err := rv.call(ctx, &readRequest{Collection: collection, Removals: &page})
		if err != nil {
			return nil, err
		}
		all = append(all, out.Removals...)
		if len(out.Removals) < removalsPage {
			return all, nil
		}
	}
}
