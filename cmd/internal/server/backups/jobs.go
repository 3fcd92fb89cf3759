package backups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"
	"uuid"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cmd/internal/server/jobs"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// A job is work that a node does for another node, as part of a backup of all shards. Jobs run beside the node's one
// task, which is what clients see: that task may itself be waiting for the backup. Package jobs runs them; this file
// has their messages. One request starts a job and returns its id, and further requests poll that id.

// The operations of a jobRequest. They are part of the protocol between releases.
const (
	opNode    = "node"    // return the backup node of the receiver's shard
	opCluster = "cluster" // start a job that backs up all shards, or join the running one
	opCreate  = "create"  // start a job that backs up the receiver's shard
	opLog     = "log"     // start a job that archives the shard's log up to now
	opPin     = "pin"     // pin the shard's log for a job of the sender, or renew that pin
	opUnpin   = "unpin"   // remove that pin
	opGap     = "gap"     // report a gap in the shard's archived log, in jobState.Error
	opPoll    = "poll"    // return the state of a job once it has ended, or after a short wait
)

const (
	// callLimit bounds one RPC, including the failover to other nodes.
	callLimit = 10 * time.Second
	// silenceLimit is how long the polls of a job may fail before the job counts as failed.
	silenceLimit = 15 * time.Second
)

// jobLimits bound the jobs of a node. A result is kept for longer than silenceLimit, so a node that is still polling
// finds it.
var jobLimits = jobs.Limits{MaxRunning: 16, Timeout: taskLimit, KeepFor: time.Minute}

type jobRequest struct {
	Op    string           `json:"op"`
	Job   string           `json:"job,omitempty"` // for opPoll, opPin and opUnpin
	Input wire.BackupInput `json:"input,omitzero"`
	// Scheduled makes opCluster back up the shards that respond, even if others don't.
	Scheduled bool `json:"scheduled,omitempty"`
	// CatchUp makes the receiver of opNode try to catch up with the leader. If it succeeds, it names itself as the
	// backup node.
	CatchUp bool `json:"catch_up,omitempty"`
}

// jobState is the response to every operation.
type jobState struct {
	BackupNode string `json:"backup_node,omitempty"` // for opNode
	// AskInstead lists the shard's other members. It is set in the response to opNode if the receiver can't reach a
	// leader.
	AskInstead []string `json:"ask_instead,omitempty"`
	ID         string   `json:"id,omitempty"`
	// Joined is true in the response to an opCluster that has joined a running job.
	Joined      bool          `json:"joined,omitempty"`
	Ended       bool          `json:"ended,omitempty"`
	DoneBytes   int64         `json:"done_bytes,omitempty"`
	CopiedBytes int64         `json:"copied_bytes,omitempty"`
	Backups     []wire.Backup `json:"backups,omitempty"`
	Error       string        `json:"error,omitempty"`
}

// job is what this node knows of a job beyond the state that it reports.
type job struct {
	id      string
	request jobRequest
	started time.Time // by the cluster's clock
	// joins counts the requests that have joined the job. Runner.mu guards it.
	joins int
}

// progressFunc is told how many bytes are done, and how many of them were copied.
type progressFunc func(done, copied int64)

// serveJobs is this node's shards.BackupHandler.
func (b *Runner) serveJobs(ctx context.Context, body json.RawMessage) (any, error) {
	var in jobRequest
	if err := json.Unmarshal(body, &in); err != nil {
		return nil, err
	}
	switch in.Op {
	case opNode:
		return b.serveNode(ctx, in)
	case opPin:
		b.pin(in.Job)
		return jobState{}, nil
	case opUnpin:
		b.unpin(in.Job)
		return jobState{}, nil
	case opGap:
		return b.serveGap(ctx, in.Input.To), nil
	case opPoll:
		return b.pollJob(ctx, in.Job), nil
	case opCluster, opCreate, opLog:
		return b.startJob(in)
	}
	return nil, fmt.Errorf("%w: unknown operation %q", contract.ErrOldRelease, in.Op)
}

// serveNode names the backup node of this node's shard.
func (b *Runner) serveNode(ctx context.Context, in jobRequest) (jobState, error) {
	if in.CatchUp && b.catchUp(ctx) == nil {
		return jobState{BackupNode: b.node}, nil
	}
	status, err := b.group.Status(ctx)
	if err != nil {
		return jobState{}, err
	}
	state := jobState{BackupNode: status.BackupNode}
	if !reachesLeader(status) {
		for _, n := range status.Nodes {
			if n.ID != b.node {
				state.AskInstead = append(state.AskInstead, n.ID)
			}
		}
	}
	return state, nil
}

// reachesLeader reports whether the node that has collected a status could reach the leader.
func reachesLeader(status *wire.Status) bool {
	return slices.ContainsFunc(status.Nodes, func(n wire.NodeStatus) bool {
		return n.Reachable && contract.Role(n.Role) == contract.Leader
	})
}

// askBackupNode asks a member of a shard which node is the shard's backup node. If node is "", it asks any member. A
// member that is cut off sees only itself. In that case askBackupNode asks the other members too, and prefers the
// answer of a member that reaches the leader.
func (b *Runner) askBackupNode(ctx context.Context, shard, node string, catchUp bool) (string, error) {
	first, err := b.call(ctx, shard, node, jobRequest{Op: opNode, CatchUp: catchUp})
	for _, other := range first.AskInstead {
		second, err := b.call(ctx, shard, other, jobRequest{Op: opNode})
		if err == nil && second.BackupNode != "" && len(second.AskInstead) == 0 {
			return second.BackupNode, nil
		}
	}
	return first.BackupNode, err
}

// startJob starts a job, or joins the running backup of all shards.
func (b *Runner) startJob(in jobRequest) (jobState, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if j := b.clusterJob; in.Op == opCluster && j != nil {
		if j.request.Input.To != in.Input.To {
			return jobState{}, errors.New("a backup to another store is running; try again later")
		}
		j.joins++
		return jobState{ID: j.id, Joined: true}, nil
	}
	j := &job{id: uuid.New().String(), request: in, started: b.now()}
	state := jobState{ID: j.id}
	_, err := b.jobs.Start(j.id, state, func(ctx context.Context, running *jobs.Job[jobState]) error {
		found, err := b.runJob(ctx, j, func(done, copied int64) {
			running.Update(func(s *jobState) {
				s.DoneBytes = done
				s.CopiedBytes = copied
			})
		})
		running.Update(func(s *jobState) { s.Backups = found })
		// A backup of all shards that has failed is still open to joins. A later request must start a new one.
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.clusterJob == j {
			b.clusterJob = nil
		}
		return err
	})
	if err != nil {
		return jobState{}, errors.New("the node is stopping, or busy with other backups; try again later")
	}
	// The job can't clear this field before it is set, because b.mu is still held.
	if in.Op == opCluster {
		b.clusterJob = j
	}
	return state, nil
}

func (b *Runner) runJob(ctx context.Context, j *job, progress progressFunc) ([]wire.Backup, error) {
	store, status, err := b.open(ctx, j.request.Input)
	if err != nil {
		return nil, err
	}
	switch j.request.Op {
	case opCluster:
		return b.coordinate(ctx, j, store, progress)
	case opCreate:
		return render(b.create(ctx, store, j.request.Input.To, upToDate, progress))
	}
	return render(b.archiveNow(ctx, store, j.request.Input.To, status))
}

func (b *Runner) pollJob(ctx context.Context, id string) jobState {
	running := b.jobs.Find(id)
	if running == nil {
		return jobState{Ended: true, Error: "the node was restarted"}
	}
	status := running.Poll(ctx)
	state := status.State
	state.Ended = status.Ended
	state.Error = status.Error
	return state
}

// call sends one request to a node of a shard, or to any if node is "".
func (b *Runner) call(ctx context.Context, shard, node string, in jobRequest) (out jobState, err error) {
	limit := callLimit
	if in.CatchUp {
		limit += catchUpLimit
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err = b.shards.CallBackups(ctx, shard, node, &in, &out)
	return out, err
}

// runOn starts a job on a node, which may be this one, and waits for its end. A request that has joined a running job
// reports no progress, so that the sum over all requests is right.
func (b *Runner) runOn(
	ctx context.Context, shard, node string, in jobRequest, progress progressFunc,
) ([]wire.Backup, error) {
	started, err := b.call(ctx, shard, node, in)
	if err != nil {
		return nil, err
	}
	var made []wire.Backup
	err = jobs.Await(ctx, silenceLimit, func() (ended bool, err error) {
		state, err := b.call(ctx, shard, node, jobRequest{Op: opPoll, Job: started.ID})
		if err != nil {
			return false, err
		}
		if !started.Joined {
			progress(state.DoneBytes, state.CopiedBytes)
		}
		if !state.Ended {
			return false, nil
		}
		made = state.Backups // a job that has failed may have made some
		if state.Error != "" {
			return true, errors.New(state.Error)
		}
		return true, nil
	})
	return made, err
}
