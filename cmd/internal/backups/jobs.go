package backups

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/google/uuid"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// A job is work that a node does for another node, as part of a backup of all shards. Jobs run beside the node's one
// task, which is what clients see: that task may itself be waiting for the backup.

// The operations of a jobRequest. They are part of the protocol between releases.
const (
	opNode    = "node"    // return the backup node of the receiver's shard
	opCluster = "cluster" // start a job that backs up all shards, or join the running one
	opCreate  = "create"  // start a job that backs up the receiver's shard
	opLog     = "log"     // start a job that archives the shard's log up to now
	opPoll    = "poll"    // return the state of a job once it has ended, or after pollWait
)

const (
	// pollWait is how long a poll waits for the end of a job.
	pollWait = 500 * time.Millisecond
	// callLimit bounds one RPC, including the failover to other nodes.
	callLimit = 10 * time.Second
	// silenceLimit is how long the polls of a job may fail before the job counts as failed.
	silenceLimit = 15 * time.Second
	// jobKept is how long the result of a job can be polled.
	jobKept = time.Minute
	// maxJobs bounds the running jobs of a node.
	maxJobs = 16
)

type jobRequest struct {
	Op    string           `json:"op"`
	Job   string           `json:"job,omitempty"` // for opPoll
	Input wire.BackupInput `json:"input,omitzero"`
	// Scheduled makes opCluster back up the shards that respond, even if others don't.
	Scheduled bool `json:"scheduled,omitempty"`
}

// jobState is the response to every operation.
type jobState struct {
	BackupNode string `json:"backup_node,omitempty"` // for opNode
	ID         string `json:"id,omitempty"`
	// Joined is true in the response to an opCluster that has joined a running job.
	Joined      bool          `json:"joined,omitempty"`
	Ended       bool          `json:"ended,omitempty"`
	DoneBytes   int64         `json:"done_bytes,omitempty"`
	CopiedBytes int64         `json:"copied_bytes,omitempty"`
	Backups     []wire.Backup `json:"backups,omitempty"`
	Error       string        `json:"error,omitempty"`
}

// job is guarded by Runner.mu.
type job struct {
	jobState
	request        jobRequest
	started, ended time.Time
	done           chan struct{} // closed when the job has ended
	// joins counts the requests that have joined the job.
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
		status, err := b.group.Status(ctx)
		if err != nil {
			return nil, err
		}
		return jobState{BackupNode: status.BackupNode}, nil
	case opPoll:
		return b.pollJob(ctx, in.Job)
	case opCluster, opCreate, opLog:
		return b.startJob(in)
	}
	return nil, fmt.Errorf("%w: unknown operation %q", contract.ErrOldRelease, in.Op)
}

func (b *Runner) startJob(in jobRequest) (jobState, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if j := b.clusterJob; in.Op == opCluster && j != nil {
		if j.request.Input.To != in.Input.To {
			return jobState{}, errors.New("a backup to another store is running; try again later")
		}
		j.joins++
		return jobState{ID: j.ID, Joined: true}, nil
	}
	maps.DeleteFunc(b.jobs, func(_ string, j *job) bool { return j.Ended && time.Since(j.ended) > jobKept })
	running := 0
	for _, j := range b.jobs {
		if !j.Ended {
			running++
		}
	}
	if b.closed || running >= maxJobs {
		return jobState{}, errors.New("the node is stopping, or busy with other backups; try again later")
	}
	j := &job{jobState: jobState{ID: uuid.NewString()}, request: in, started: b.now(), done: make(chan struct{})}
	b.jobs[j.ID] = j
	if in.Op == opCluster {
		b.clusterJob = j
	}
	b.wait.Go(func() {
		ctx, cancel := context.WithTimeout(b.ctx, taskLimit)
		defer cancel()
		found, err := b.runJob(ctx, j)
		b.mu.Lock()
		defer b.mu.Unlock()
		if b.clusterJob == j {
			b.clusterJob = nil
		}
		j.Ended, j.ended, j.Backups = true, time.Now(), found
		if err != nil {
			j.Error = err.Error()
		}
		close(j.done)
	})
	return j.jobState, nil
}

func (b *Runner) runJob(ctx context.Context, j *job) ([]wire.Backup, error) {
	progress := func(done, copied int64) {
		b.mu.Lock()
		defer b.mu.Unlock()
		j.DoneBytes, j.CopiedBytes = done, copied
	}
	store, status, err := b.open(ctx, j.request.Input)
	if err != nil {
		return nil, err
	}
	switch j.request.Op {
	case opCluster:
		return b.coordinate(ctx, j, store, progress)
	case opCreate:
		return render(b.create(ctx, store, progress))
	}
	return render(b.archiveNow(ctx, store, j.request.Input.To, status))
}

func (b *Runner) pollJob(ctx context.Context, id string) (jobState, error) {
	b.mu.Lock()
	j := b.jobs[id]
	b.mu.Unlock()
	if j == nil {
		return jobState{Ended: true, Error: "the node was restarted"}, nil
	}
	select {
	case <-j.done:
	case <-time.After(pollWait):
	case <-ctx.Done():
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return j.jobState, nil
}

// call sends one request to a node of a shard, or to any if node is "".
func (b *Runner) call(ctx context.Context, shard, node string, in jobRequest) (out jobState, err error) {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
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
	for heard := time.Now(); ; {
		state, err := b.call(ctx, shard, node, jobRequest{Op: opPoll, Job: started.ID})
		if err != nil {
			if time.Since(heard) > silenceLimit || !contract.Pause(ctx, pollWait) {
				return nil, err
			}
			continue
		}
		if heard = time.Now(); !started.Joined {
			progress(state.DoneBytes, state.CopiedBytes)
		}
		switch {
		case state.Error != "":
			return state.Backups, errors.New(state.Error)
		case state.Ended:
			return state.Backups, nil
		case ctx.Err() != nil:
			return nil, ctx.Err()
		}
	}
}
