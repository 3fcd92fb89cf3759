package backups

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/fsm/backup"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// In a cluster of several shards, a backup covers all shards, whichever node was asked. The backup node of the default
// shard coordinates it:
//
//  1. The backup nodes of all shards pin their logs and make their backups, in parallel.
//  2. Each of these nodes archives its log up to now, so that all shards can be restored to the time of the latest of
//     these backups.
//  3. The coordinator reads the store, and checks that such a restore is possible.
//
// Requests that arrive meanwhile join the running backup. Step 2 runs after the last request has arrived, so the store
// has every write that was acknowledged before any of the requests.
//
// The backup fails for a shard without a leader. That shard's state is older than the other shards' backups, so the
// shards would have no common restore point.

const (
	// joinWindow is how long a requested backup waits before it starts. A client may send its request to all shards at
	// once, and a small backup could otherwise end before the last of them has joined it.
	joinWindow = 250 * time.Millisecond
	// logRetryPause is the pause before step 2 is repeated, because a shard whose clock is behind hasn't reached the
	// restore point yet.
	logRetryPause = 500 * time.Millisecond
)

// createAll makes a backup of the whole cluster.
func (b *Runner) createAll(
	ctx context.Context, store *backup.Store, in wire.BackupInput, scheduled bool, progress progressFunc,
) ([]wire.Backup, error) {
	if !b.shards.Several() {
		made, w, err := b.createUnsharded(ctx, store, in, progress)
		if w.text != "" {
			b.log.Warn("a backup was made with a warning", "warning", w.text)
			if !scheduled {
				b.warn(w)
			}
		}
		return made, err
	}
	coordinator, err := b.backupNode(ctx, shards.Default)
	if err != nil {
		return nil, fmt.Errorf("shard %s: %w", shards.Default, err)
	}
	request := jobRequest{Op: opCluster, Input: in, Scheduled: scheduled}
	return b.runOn(ctx, shards.Default, coordinator, request, progress)
}

// backupNode returns the node that is to back up a shard now.
func (b *Runner) backupNode(ctx context.Context, shard string) (string, error) {
	node, err := b.askBackupNode(ctx, shard, "", false)
	if err == nil && node != "" {
		// Ask the chosen node to catch up. It may have fallen behind so recently that it still counts as the backup
		// node.
		node, err = b.askBackupNode(ctx, shard, node, true)
	}
	switch {
	case errors.Is(err, contract.ErrOldRelease):
		return "", errors.New("it runs an older release: finish the upgrade first")
	case err == nil && node == "":
		return "", errors.New("no node can make backups now")
	}
	return node, err
}

// backupNodes returns the backup node of each shard that has one, by shard name. The error names the other shards.
func (b *Runner) backupNodes(ctx context.Context) (map[string]string, error) {
	var mu sync.Mutex // guards nodes
	nodes := map[string]string{}
	err := inEach(b.shards.Clusters(), func(shard string) error {
		node, err := b.backupNode(ctx, shard)
		if err != nil {
			return err
		}
		mu.Lock()
		defer mu.Unlock()
		nodes[shard] = node
		return nil
	})
	return nodes, err
}

// inEach calls f concurrently for each shard that is a key of byShard.
func inEach(byShard map[string]string, f func(shard string) error) error {
	names := slices.Sorted(maps.Keys(byShard))
	errs := make([]error, len(names))
	var wait sync.WaitGroup
	for i, shard := range names {
		wait.Go(func() {
			if err := f(shard); err != nil {
				errs[i] = fmt.Errorf("shard %s: %w", shard, err)
			}
		})
	}
	wait.Wait()
	return errors.Join(errs...)
}

// coordinate runs the job that backs up all shards.
//
// If a shard fails, a requested backup leaves nothing behind that can't be restored. A scheduled one keeps what the
// other shards have made, because the failed shard's previous backup and its archived log complete it.
func (b *Runner) coordinate(
	ctx context.Context, j *job, store *backup.Store, progress progressFunc,
) ([]wire.Backup, error) {
	scheduled := j.request.Scheduled
	if !scheduled {
		contract.Pause(ctx, joinWindow)
	}
	nodes, err := b.backupNodes(ctx)
	if err != nil && !scheduled {
		return nil, err
	}
	unpin := b.pinLogs(ctx, j.id, nodes)
	defer unpin()
	made, createErr := b.createInEach(ctx, nodes, j.request.Input, progress)
	err = errors.Join(err, createErr)
	if err != nil && scheduled {
		return made, err
	}
	if err != nil {
		for _, one := range made {
			err = errors.Join(err, store.Discard(ctx, one.ClusterID, one.ID))
		}
		return nil, err
	}
	// Steps 2 and 3 are repeated if a request has joined meanwhile, and while a shard's log ends before the restore
	// point. A shard whose clock is behind reaches that point late, by at most the permitted clock skew.
	var deadline time.Time
	for {
		b.mu.Lock()
		joins := j.joins
		b.mu.Unlock()
		err := inEach(nodes, func(shard string) error {
			request := jobRequest{Op: opLog, Input: j.request.Input}
			_, err := b.runOn(ctx, shard, nodes[shard], request, func(_, _ int64) {})
			return err
		})
		if err != nil {
			return made, fmt.Errorf("archive the log: %w", err)
		}
		// The deadline starts only now, because archiving a backlog may have taken long.
		if deadline.IsZero() {
			deadline = time.Now().Add(shards.ClockSkew + clockNoise)
		}
		stored, err := readBack(ctx, store, made)
		if err != nil {
			timedOut := time.Now().After(deadline)
			if !timedOut && contract.Pause(ctx, logRetryPause) {
				continue
			}
			return made, fmt.Errorf("%w. All nodes must reach the same store at this URL, "+
				"and their clocks must differ by less than %v", err, shards.ClockSkew)
		}
		if b.stopJoins(j, joins) {
			b.checkRestorePoints(ctx, store)
			return stored, nil
		}
	}
}

// stopJoins closes a job to further requests, if it still has the given number of joins. Otherwise a request has joined
// after step 2 began, and the archived log may lack writes that were acknowledged before that request.
func (b *Runner) stopJoins(j *job, joins int) (stopped bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if j.joins != joins {
		return false
	}
	b.clusterJob = nil
	return true
}

// createInEach has a node of each shard make a backup. It returns those that were made, even with an error.
func (b *Runner) createInEach(
	ctx context.Context, nodes map[string]string, in wire.BackupInput, progress progressFunc,
) (made []wire.Backup, err error) {
	var mu sync.Mutex // guards made, done and copied
	var done, copied int64
	err = inEach(nodes, func(shard string) error {
		// A shard reports its totals, so the sums grow by the difference from its previous report.
		var lastDone, lastCopied int64
		request := jobRequest{Op: opCreate, Input: in}
		one, err := b.runOn(ctx, shard, nodes[shard], request, func(shardDone, shardCopied int64) {
			mu.Lock()
			defer mu.Unlock()
			done += shardDone - lastDone
			copied += shardCopied - lastCopied
			lastDone = shardDone
			lastCopied = shardCopied
			progress(done, copied)
		})
		mu.Lock()
		defer mu.Unlock()
		made = append(made, one...)
		return err
	})
	return made, err
}

// readBack returns new backups as the store has them, that of the default shard first. It fails unless all of them can
// be restored with all shards.
func readBack(ctx context.Context, store *backup.Store, made []wire.Backup) (stored []wire.Backup, err error) {
	all, err := store.List(ctx)
	// An old backup that is damaged must not fail the new ones. If a new one is damaged, it is missing below.
	if err != nil && !errors.Is(err, backup.ErrDamaged) {
		return nil, err
	}
	for _, one := range made {
		at := slices.IndexFunc(all, func(b backup.Backup) bool {
			return b.ClusterID == one.ClusterID && b.ID == one.ID
		})
		switch {
		case at < 0:
			return nil, fmt.Errorf("the backup that shard %s has made is not in the store", one.Shard)
		case all[at].Incomplete != nil:
			return nil, all[at].IncompleteError()
		case one.Shard == shards.Default:
			stored = slices.Insert(stored, 0, renderBackup(&all[at]))
		default:
			stored = append(stored, renderBackup(&all[at]))
		}
	}
	return stored, nil
}
