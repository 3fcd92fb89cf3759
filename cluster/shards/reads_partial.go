package shards

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// A list or search that allows partial results first probes its shards, by opening a view of each, and then runs as
// usual on those that have responded. The probe costs a round trip. In return a slow search is never mistaken for a
// missing shard, and an export knows which shards are missing before it sends its header. A shard that fails after its
// probe fails the request.

const (
	// probeTimeout is how long a probe waits for a shard. It is long enough to get past one frozen node.
	probeTimeout = maxSilence + time.Second
	// After a shard was found missing, probes use quickProbeTimeout instead of probeTimeout, until missingFor has
	// passed. Otherwise every page of a list would wait the full probeTimeout for a shard without a majority.
	quickProbeTimeout = 300 * time.Millisecond
	missingFor        = 5 * time.Second
)

// partialRead is the state of one read that allows partial results. A nil *partialRead stands for a read that doesn't.
type partialRead struct {
	available map[string]bool // by shard name, for the shards that have been probed
}

func newPartialRead() *partialRead { return &partialRead{available: map[string]bool{}} }

// missing returns the sorted names of the shards that the read has left out.
func (p *partialRead) missing() []string {
	if p == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.available)), func(name string) bool { return p.available[name] })
}

// withMissingSlots returns the positions and, for each missing shard, one that claims the shard's slots. coversSlots
// then fails only for slots whose absence the response would not explain.
func (p *partialRead) withMissingSlots(c *command.Catalog, positions map[string]readPosition) map[string]readPosition {
	missing := p.missing()
	if len(missing) == 0 {
		return positions
	}
	all := maps.Clone(positions)
	for _, name := range missing {
		var slots slotSet
		for slot := range slotCount {
			if shardOf(c, byte(slot)) == name || targetOf(c, byte(slot)) == name {
				slots.add(byte(slot))
			}
		}
		// As both leaving and arriving, a slot counts as covered: see coversSlots.
		all[name] = readPosition{Leaving: slots, Arriving: slots}
	}
	return all
}

// availableShards returns those of the named shards that can serve a read with consistency c. It probes each shard once
// per read. If p is nil, it returns all names.
func (cr *clusterReader) availableShards(
	ctx context.Context, p *partialRead, c contract.Consistency, names []string,
) []string {
	if p == nil {
		return names
	}
	available := make([]bool, len(names))
	var wait sync.WaitGroup
	for i, name := range names {
		earlier, probed := p.available[name]
		available[i] = earlier
		if !probed {
			wait.Go(func() { available[i] = name == cr.o.Name || cr.client.remote(name).probe(ctx, c) })
		}
	}
	wait.Wait()
	for i, name := range names {
		p.available[name] = available[i]
	}
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !p.available[name] })
}

// probe reports whether the shard can serve a read with consistency c. It uses at most half of ctx's time. A shard that
// is overloaded or has an internal error counts as available, so that the read reports that error.
func (r *remoteShard) probe(ctx context.Context, c contract.Consistency) bool {
	timeout := probeTimeout
	quick := time.Now().UnixNano() < r.missingUntil.Load()
	if quick {
		timeout = quickProbeTimeout
	}
	if deadline, ok := ctx.Deadline(); ok {
		timeout = min(timeout, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	v := &remoteView{shard: r, want: r.client.consistencyIn(r.name, c)}
	defer v.close()
	_, err := v.collection(ctx, "")
	if err == nil || isInternal(err) || errors.As(err, new(*contract.OverloadError)) {
		r.missingUntil.Store(0)
		return true
	}
	if !quick { // a failed quick probe doesn't extend the period, so that a slow shard gets the full time again
		r.missingUntil.Store(time.Now().Add(missingFor).UnixNano())
	}
	return false
}

// AllowPartial lets Documents leave out the shards that are unavailable. MissingShards names them afterwards.
func (v *view) AllowPartial() { v.partial = newPartialRead() }

// MissingShards returns the shards that Documents has left out so far.
func (v *view) MissingShards() []string { return v.partial.missing() }
