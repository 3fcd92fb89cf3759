package purge

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"uuid"

	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// maxRounds bounds the rounds of eraseEverywhere. It needs at least two.
const maxRounds = 10

// coordinator is one purge, on the node that was asked for it.
type coordinator struct {
	*Runner
	in wire.PurgeInput
	// base has the fields that all requests of the purge share.
	base request
	// indexes has, by shard, the log index that the previous step has returned.
	indexes map[string]uint64
}

// result is the end of a job on a node.
type result struct {
	shards.Node
	response
}

func newCoordinator(r *Runner, in wire.PurgeInput) *coordinator {
	return &coordinator{Runner: r, in: in, base: request{Purge: uuid.New().String(), StartedMs: r.o.Now().UnixMilli()}}
}

func (c *coordinator) run(ctx context.Context) error {
	layout, err := c.layout(ctx)
	if err != nil {
		return fmt.Errorf("list the nodes: %w", err)
	}
	if layout.Migrating {
		return shards.ErrMigrating
	}
	if len(layout.Nodes) == 0 {
		return errors.New("this node is not a member of a cluster yet")
	}
	c.update(func(p *wire.Purge) { p.FormerShards = layout.Former })
	begun, err := c.runStep(ctx, stepBegin, layout.Nodes)
	if err != nil {
		return err
	}
	c.indexes = highestIndexes(begun)
	c.base.Move, err = c.o.Shards.FenceIDIndex(ctx)
	if err != nil {
		return fmt.Errorf("fence the id index: %w", err)
	}
	// The next two steps work through the log, so one node of a shard does them for all.
	sameShard := func(a, b shards.Node) bool { return a.Shard == b.Shard }
	onePerShard := slices.CompactFunc(slices.Clone(layout.Nodes), sameShard)
	if _, err := c.runStep(ctx, stepSettle, onePerShard); err != nil {
		return err
	}
	scrubbed, err := c.runStep(ctx, stepScrub, onePerShard)
	if err != nil {
		return err
	}
	c.indexes = highestIndexes(scrubbed)
	// The members are those that the shards have just reported, because the layout may lack a node that has joined.
	erased, err := c.eraseEverywhere(ctx, membersOf(scrubbed))
	if err != nil {
		return err
	}
	// A migration copies rows between shards, so it may have brought back what a shard had removed.
	layout, err = c.layout(ctx)
	if err != nil {
		return fmt.Errorf("check for new shards: %w", err)
	}
	if layout.Move != c.base.Move {
		return errors.New("documents have begun to move between shards, or another purge has started: purge again")
	}
	return c.listBackups(ctx, erased)
}

// eraseEverywhere runs stepErase until a whole round of polls has found all members done, with nothing to do again.
// Before that, a node could still get a snapshot from a node that wasn't purged.
func (c *coordinator) eraseEverywhere(ctx context.Context, nodes []shards.Node) ([]result, error) {
	var previous []result
	for range maxRounds {
		results, err := c.runStep(ctx, stepErase, nodes)
		if err != nil {
			return nil, err
		}
		members := membersOf(results)
		sameNodes := slices.EqualFunc(nodes, members, func(a, b shards.Node) bool { return a.ID == b.ID })
		// A node that is still done returns the attempt of the previous round, without any work.
		sameAttempts := slices.EqualFunc(previous, results, func(a, b result) bool { return a.Attempt == b.Attempt })
		if sameNodes && sameAttempts {
			return results, nil
		}
		previous = results
		nodes = members
	}
	return nil, errors.New("nodes keep restarting, joining or receiving snapshots: purge again when they are stable")
}

// runStep runs a step on nodes at the same time, and waits for all of them. The error names those that have failed.
func (c *coordinator) runStep(ctx context.Context, step string, nodes []shards.Node) ([]result, error) {
	results := make([]result, len(nodes))
	errs := make([]error, len(nodes))
	var wait sync.WaitGroup
	for i, n := range nodes {
		in := c.base
		in.Step = step
		in.Index = c.indexes[n.Shard]
		c.show(n, wire.PurgeNode{Status: wire.PurgeRunning})
		wait.Go(func() {
			out, err := c.runOn(ctx, n, in, func(doing string) {
				c.show(n, wire.PurgeNode{Status: wire.PurgeRunning, Step: doing})
			})
			results[i] = result{n, out}
			switch {
			case err != nil:
				errs[i] = fmt.Errorf("node %s: %w", n.ID, err)
				c.show(n, wire.PurgeNode{Status: wire.PurgeFailed, Error: err.Error()})
			case step == stepErase: // the last step
				c.show(n, wire.PurgeNode{Status: wire.PurgeOK})
			default:
				c.show(n, wire.PurgeNode{Status: wire.PurgeRunning})
			}
		})
	}
	wait.Wait()
	return results, errors.Join(errs...)
}

// update changes what clients see of the purge.
func (c *coordinator) update(change func(*wire.Purge)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	change(&c.newest)
}

// show sets what clients see of a node.
func (c *coordinator) show(n shards.Node, state wire.PurgeNode) {
	state.ID = n.ID
	state.Shard = n.Shard
	c.update(func(p *wire.Purge) {
		if i := slices.IndexFunc(p.Nodes, func(shown wire.PurgeNode) bool { return shown.ID == n.ID }); i >= 0 {
			p.Nodes[i] = state
		} else {
			p.Nodes = append(p.Nodes, state)
		}
	})
}

// listBackups records what the backup stores still have.
func (c *coordinator) listBackups(ctx context.Context, erased []result) error {
	urls := map[string]bool{}     // the stores; true for those that the request names
	purged := map[string]uint64{} // by cluster id, the last log index that may have deleted data
	for _, url := range c.in.Backups {
		urls[strings.TrimRight(url, "/")] = true
	}
	for _, r := range erased {
		if url := strings.TrimRight(r.Store, "/"); url != "" && !urls[url] {
			urls[url] = false
		}
		for i, cluster := range r.Clusters {
			if i == 0 {
				purged[cluster] = c.indexes[r.Shard]
			} else { // the shard was recovered from this cluster, whose whole log is from before the purge
				purged[cluster] = math.MaxUint64
			}
		}
	}
	var errs []error
	var warnings []string
	for _, url := range slices.Sorted(maps.Keys(urls)) {
		store, err := c.o.Backups.Before(ctx, url, purged)
		if err == nil {
			c.update(func(p *wire.Purge) { p.Stores = append(p.Stores, store) })
			continue
		}
		err = fmt.Errorf("all nodes are purged, but the backups in %s can't be listed: %w", store.URL, err)
		errs = append(errs, err)
		// An unreachable store is only a warning if it comes from the schedule, and the request hasn't named it.
		if !urls[url] && !errors.Is(err, backup.ErrDamaged) {
			warnings = append(warnings, err.Error())
		}
	}
	// Even if all errors are only warnings, the purge's status is "failed". A client that doesn't read warnings would
	// take "ok" to mean that the list of remaining backups is complete.
	if len(warnings) == len(errs) {
		c.update(func(p *wire.Purge) {
			p.Warnings = warnings
			p.WarningCodes = slices.Repeat([]string{wire.WarningStoreUnreachable}, len(warnings))
		})
	}
	return errors.Join(errs...)
}

// highestIndexes returns the highest index among the results of each shard.
func highestIndexes(results []result) map[string]uint64 {
	indexes := map[string]uint64{}
	for _, r := range results {
		indexes[r.Shard] = max(indexes[r.Shard], r.Index)
	}
	return indexes
}

// membersOf returns the nodes that any of the results lists as a member, sorted by shard and id.
func membersOf(results []result) (nodes []shards.Node) {
	for _, r := range results {
		nodes = append(nodes, r.Members...)
	}
	slices.SortStableFunc(nodes, func(a, b shards.Node) int {
		return cmp.Or(cmp.Compare(a.Shard, b.Shard), cmp.Compare(a.ID, b.ID))
	})
	return slices.CompactFunc(nodes, func(a, b shards.Node) bool { return a.ID == b.ID })
}
