package shards

import (
	"context"
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Reading the usage of owners is a scatter-gather. While an owner's slot migrates, two shards have a share of its
// documents, and the coordinator adds them up. Documents migrate in transactions, so a consistent cut has each of them
// once.

// shardUsage returns a page of one shard's usage from its view.
func shardUsage(ctx context.Context, v View, collection string, q snippet.UsageQuery) (*snippet.UsagePage, error) {
	coll, err := v.Collection(collection)
	if err != nil || coll == nil {
		return &snippet.UsagePage{}, err
	}
	return v.Usage(ctx, coll, q)
}

// Usage implements View.
func (v *view) Usage(ctx context.Context, _ *snippet.Collection, q snippet.UsageQuery) (*snippet.UsagePage, error) {
	var owners []snippet.Owner
	if !q.Owner.IsZero() {
		owners = []snippet.Owner{q.Owner}
	}
	for {
		names := v.reads.catalog.shardsOfOwners(v.collection, owners)
		pages, err := askShards(names, func(shard string) (*snippet.UsagePage, error) {
			return v.usageIn(ctx, shard, q)
		})
		if err != nil {
			return nil, err
		}
		consistent, err := v.ensureConsistent(ctx, names, owners)
		if err != nil {
			return nil, err
		}
		if consistent {
			return mergeUsage(pages, q.Limit), nil
		}
	}
}

func (v *view) usageIn(ctx context.Context, shard string, q snippet.UsageQuery) (*snippet.UsagePage, error) {
	remote := v.remote(shard)
	if remote == nil {
		return shardUsage(ctx, v.View, v.collection, q)
	}
	remote.mu.Lock()
	defer remote.mu.Unlock()
	out, err := remote.call(ctx, &readRequest{Collection: v.collection, Usage: &q})
	if err != nil {
		return nil, err
	}
	if out.Usage == nil {
		return nil, fmt.Errorf("shards: the response of shard %s has no usage", shard)
	}
	return out.Usage, nil
}

// mergeUsage merges the pages of several shards. The result ends no later than the page of any shard that has more,
// because that shard may have documents of the owners that follow.
func mergeUsage(pages []*snippet.UsagePage, limit int) *snippet.UsagePage {
	var all []snippet.Usage
	for _, p := range pages {
		all = append(all, p.Owners...)
	}
	merged := &snippet.UsagePage{}
	for _, p := range pages {
		if p.More {
			merged.More = true
			last := p.Owners[len(p.Owners)-1].Owner
			all = slices.DeleteFunc(all, func(u snippet.Usage) bool { return snippet.CompareOwners(u.Owner, last) > 0 })
		}
	}
	slices.SortFunc(all, func(a, b snippet.Usage) int { return snippet.CompareOwners(a.Owner, b.Owner) })
	for _, u := range all {
		switch n := len(merged.Owners); {
		case n > 0 && merged.Owners[n-1].Owner == u.Owner: // two shards have a share
			merged.Owners[n-1].Documents += u.Documents
			merged.Owners[n-1].Bytes += u.Bytes
		case n == limit:
			merged.More = true
		default:
			merged.Owners = append(merged.Owners, u)
		}
	}
	return merged
}
