// Package purge removes deleted data from the files of all nodes.
// DESIGN.md says where such data stays.
//
// The node that gets the request coordinates the purge (coordinator.go). It stores nothing, so after a failure the
// operator starts another. It runs four steps (steps.go), each in all shards before the next begins:
//
//  1. begin, on every node: catch up with the log. This finds unreachable nodes before anything is changed.
//  2. settle, on one node of each shard: wait for the fence on the id index and for unfinished transactions, and delete
//     the documents that have expired.
//  3. scrub, on one node of each shard: remove, through the log, the rows that still name deleted documents.
//  4. erase, on every node: rewrite the database, replace the snapshot, and erase the log up to here.
//
// A node runs a step as a job in the background (jobs.go). The same request both starts and polls a job, so a node that
// has restarted begins its step again at the next poll. A node that has received a snapshot also begins again, because
// the snapshot's sender may not have been purged yet. The purge is done when a poll of all members finds that none has
// had to begin again.
package purge

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster"
	"github.com/snipdb/snipdb/cluster/embedder"
	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/cmd/internal/server/backups"
	"github.com/snipdb/snipdb/cmd/internal/server/jobs"
	"github.com/snipdb/snipdb/fsm"
	"github.com/snipdb/snipdb/fsm/snapshot"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage"
)

// timeLimit is how long a purge, and each of its jobs, may take.
const timeLimit = 24 * time.Hour

// Options are the parts of the node that a Runner works with. All are required.
type Options struct {
	NodeID    string
	Store     *storage.Store
	FSM       *fsm.FSM
	Snapshots *snapshot.Store
	Group     *cluster.Group
	Shards    *shards.Shards
	Backups   *backups.Runner
	// Embedders is nil if the node has none.
	Embedders *embedder.Embedders
	// Now is this node's wall clock, as Group.Now corrects it.
	Now    func() time.Time
	Logger *slog.Logger
}

// Runner coordinates the purges that this node is asked for, and runs this node's part in all purges.
type Runner struct {
	o   Options
	log *slog.Logger
	// erasing has an element while this node runs the step erase. Purges with different coordinators take turns.
	erasing chan struct{}

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	wait   sync.WaitGroup
	jobs   *jobs.Table[request, jobState]

	mu     sync.Mutex // guards what follows, and makes finding and starting a job atomic
	closed bool
	newest wire.Purge // the latest purge that this node has coordinated
}

// Start returns a Runner that serves the requests of other nodes. Close stops it.
func Start(o Options) *Runner {
	r := &Runner{
		o:       o,
		log:     o.Logger.With("component", "purge"),
		erasing: make(chan struct{}, 1),
		newest:  wire.Purge{Node: o.NodeID, Status: wire.PurgeNone},
	}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	r.jobs = jobs.NewTable[request, jobState](r.ctx, jobLimits)
	o.Shards.ServePurge(r.serve)
	return r
}

// Close interrupts what is running and waits for its end.
func (r *Runner) Close() {
	r.cancel()
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.jobs.Close()
	r.wait.Wait()
}

// Newest returns the running purge that this node coordinates, or the last one.
func (r *Runner) Newest() wire.Purge {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := r.newest
	now.Nodes = slices.Clone(now.Nodes)
	return now
}

// Begin starts a purge in the background, unless this node is coordinating one.
func (r *Runner) Begin(in wire.PurgeInput) (now wire.Purge, started bool) {
	r.mu.Lock()
	started = !r.closed && r.newest.Status != wire.PurgeRunning
	if started {
		r.newest = wire.Purge{Node: r.o.NodeID, Status: wire.PurgeRunning, Started: &wire.Time{Time: r.o.Now()}}
		r.wait.Go(func() {
			ctx, cancel := context.WithTimeout(r.ctx, timeLimit)
			defer cancel()
			r.end(newCoordinator(r, in).run(ctx))
		})
	}
	r.mu.Unlock()
	return r.Newest(), started
}

// end records the outcome of the running purge.
func (r *Runner) end(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p := &r.newest
	p.Ended = &wire.Time{Time: r.o.Now()}
	if err == nil {
		p.Status = wire.PurgeOK
		r.log.Info("deleted data is purged from all nodes", "started", p.Started.Time, "nodes", len(p.Nodes))
		return
	}
	p.Status = wire.PurgeFailed
	p.Error = err.Error()
	for i := range p.Nodes {
		if n := &p.Nodes[i]; n.Status == wire.PurgeRunning {
			n.Status = wire.PurgeStopped
			n.Step = ""
		}
	}
	r.log.Error("the purge has failed", "error", err)
}
