package purge

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/storage"
)

// The id index keeps the entry of a deleted document, so it would grow with every id that was ever used. A sweep is the
// part of a purge that removes such entries, for one shard. The shard's leader starts it by itself.

const (
	// sweepPrefix begins the id of a sweep's requests.
	sweepPrefix = "sweep-"
	// A sweep is due when the shard has twice as many entries as the last one has left, and minSweptEntries more. So
	// its cost is constant for each new entry.
	minSweptEntries = 10_000
)

// sweepLoop runs until the Runner is closed.
func (r *Runner) sweepLoop() {
	left := 0 // the entries after this node's last sweep
	for contract.Pause(r.ctx, r.o.SweepInterval) {
		if !r.o.Group.Leader().Self || r.purgeMayRun() {
			continue
		}
		ctx, cancel := context.WithTimeout(r.ctx, timeLimit)
		var err error
		left, err = r.sweepIfDue(ctx, left)
		cancel()
		if err != nil && r.ctx.Err() == nil {
			r.log.Warn("can't remove the id index entries of deleted documents; it will be retried", "error", err)
		}
	}
}

// notePurge records that this node takes part in a request's purge. The caller holds mu.
func (r *Runner) notePurge(in request) {
	if !strings.HasPrefix(in.Purge, sweepPrefix) {
		r.lastPurge = time.Now()
	}
}

// purgeMayRun reports whether an operator's purge may still be running. The fence of a sweep would make it fail.
func (r *Runner) purgeMayRun() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.lastPurge.IsZero() && time.Since(r.lastPurge) < timeLimit
}

// sweepIfDue takes and returns the number of entries that the last sweep has left.
func (r *Runner) sweepIfDue(ctx context.Context, left int) (int, error) {
	before, err := r.countIDEntries(ctx)
	if err != nil {
		return left, err
	}
	if before < 2*left+minSweptEntries {
		return min(left, before), nil // there are fewer after the deletion of a collection
	}
	if err := r.sweep(ctx); err != nil {
		return left, err
	}
	after, err := r.countIDEntries(ctx)
	if err != nil {
		return left, err
	}
	r.log.Info("removed the id index entries of deleted documents", "before", before, "after", after)
	return after, nil
}

// countIDEntries counts the id index entries and fences of this shard.
func (r *Runner) countIDEntries(ctx context.Context) (entries int, err error) {
	v, err := r.o.FSM.View(ctx, 0)
	if err != nil {
		return 0, err
	}
	defer v.Close()
	collections, err := v.Collections("", 0)
	if err != nil {
		return 0, err
	}
	for _, c := range collections {
		err := v.EachIDEntry(ctx, c.ID, "", func(string, *storage.IDEntry) bool {
			entries++
			return true
		})
		if err != nil {
			return 0, err
		}
	}
	return entries, nil
}

// sweep runs the steps begin and settle of a purge in all shards, and then scrubs this shard's id index.
func (r *Runner) sweep(ctx context.Context) error {
	layout, err := r.layout(ctx)
	if err != nil {
		return fmt.Errorf("list the nodes: %w", err)
	}
	in := request{Purge: sweepPrefix + uuid.NewString(), Step: stepBegin, StartedMs: r.o.Now().UnixMilli()}
	if err := r.runInEachShard(ctx, layout.Nodes, in); err != nil {
		return err
	}
	if r.purgeMayRun() { // it has begun meanwhile
		return errors.New("a purge is running")
	}
	in.Move, err = r.o.Shards.FenceIDIndex(ctx)
	if err != nil {
		return fmt.Errorf("fence the id index: %w", err)
	}
	// A shard that has joined since the first list must have applied the fence too.
	if layout, err = r.layout(ctx); err != nil {
		return fmt.Errorf("list the nodes: %w", err)
	}
	in.Step = stepSettle
	if err := r.runInEachShard(ctx, layout.Nodes, in); err != nil {
		return err
	}
	return r.scrubIDIndex(ctx, in.Move, r.o.Shards.FindDocuments)
}

// runInEachShard runs a job on one node of each shard. It tries a shard's nodes in turn, because some may be down.
func (r *Runner) runInEachShard(ctx context.Context, nodes []shards.Node, in request) error {
	var done []string // shards
	failed := map[string]error{}
	for _, n := range nodes {
		if slices.Contains(done, n.Shard) {
			continue
		}
		if _, err := r.runOn(ctx, n, in, func(string) {}); err != nil {
			failed[n.Shard] = fmt.Errorf("node %s: %w", n.ID, err)
			continue
		}
		done = append(done, n.Shard)
		delete(failed, n.Shard)
	}
	return errors.Join(slices.Collect(maps.Values(failed))...)
}
