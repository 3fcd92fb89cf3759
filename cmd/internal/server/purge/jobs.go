package purge

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"
	"uuid"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/cmd/internal/server/jobs"
)

// The steps. Like the JSON names below, they are part of the protocol between releases.
const (
	stepBegin  = "begin"
	stepSettle = "settle"
	stepScrub  = "scrub"
	stepErase  = "erase"
	// stepArchive is requested by a node that is about to erase its log, from its shard's backup node.
	stepArchive = "archive"
)

const (
	// callLimit bounds one RPC.
	callLimit = 5 * time.Second
	// silenceLimit is how long a node may fail to respond before the purge fails. It allows for a restart. A node that
	// is down from the start is given firstSilenceLimit.
	silenceLimit      = time.Minute
	firstSilenceLimit = 2 * time.Second
	// reportInterval is how often a node logs what a running step is doing. Most steps end before the first report.
	reportInterval = time.Minute
)

// jobLimits bound the jobs of a node. Results don't expire: the coordinator polls an ended job again after the slowest
// node is done, and a job that was forgotten by then would run again.
var jobLimits = jobs.Limits{MaxRunning: 256, Timeout: timeLimit, MaxEnded: 1024}

// request starts a job, or polls the one that an equal request has started.
type request struct {
	Purge string `json:"purge"` // a random id
	Step  string `json:"step"`
	// Index is the result of the previous step in the node's shard. For stepArchive, it is the last entry to archive.
	Index uint64 `json:"index,omitempty"`
	// Move is the move number that fences the id index; 0 with one shard.
	Move uint64 `json:"move,omitempty"`
	// StartedMs is when the purge began, by the coordinator's clock.
	StartedMs int64 `json:"started_ms,omitempty"`
}

// response is the state of a job.
type response struct {
	// Attempt is a random id, which changes when the job begins again.
	Attempt string `json:"attempt"`
	Doing   string `json:"doing,omitempty"`
	Ended   bool   `json:"ended,omitempty"`
	Error   string `json:"error,omitempty"`
	// Index is a log index of the shard: see the steps.
	Index uint64 `json:"index,omitempty"`

	// The remaining fields describe the node, at the time of the response.
	Members []shards.Node `json:"members,omitempty"` // of its shard
	// Clusters has its shard's cluster id, followed by those from which the shard was recovered.
	Clusters []string `json:"clusters,omitempty"`
	Store    string   `json:"store,omitempty"` // the URL of its scheduled backups
}

// jobState is what a node keeps of a job. The first three fields go into the response.
type jobState struct {
	attempt string
	doing   string
	index   uint64
	origin  origin // when the job began
}

// origin changes whenever files from another node come into the data directory.
type origin struct {
	database          string
	receivedSnapshots uint64
}

func (r *Runner) origin() origin { return origin{r.o.Store.Generation(), r.o.Snapshots.Received()} }

// serve is this node's shards.PurgeHandler.
func (r *Runner) serve(ctx context.Context, body json.RawMessage) (any, error) {
	var in request
	if err := json.Unmarshal(body, &in); err != nil {
		return nil, err
	}
	job, err := r.job(in)
	if err != nil {
		return nil, err
	}
	status := job.Poll(ctx)
	if r.ctx.Err() != nil { // the job was interrupted, and can begin again after a restart
		return nil, contract.ErrShutdown
	}
	return response{
		Attempt: status.State.attempt,
		Doing:   status.State.doing,
		// An outdated job is reported as running, so that the coordinator polls once more, which starts it again.
		Ended:    status.Ended && !r.outdated(in, status),
		Error:    status.Error,
		Index:    status.State.index,
		Members:  r.members(),
		Store:    r.o.Backups.Scheduled(),
		Clusters: append([]string{r.o.FSM.ClusterID()}, r.o.FSM.Replaces()...),
	}, nil
}

// members returns the members of this node's shard.
func (r *Runner) members() (nodes []shards.Node) {
	for _, m := range r.o.Group.Members() {
		nodes = append(nodes, shards.Node{Shard: r.o.Shards.Name(), ID: m.ID, RaftAddr: m.RaftAddr})
	}
	return nodes
}

// outdated reports whether an ended job must begin again, because the node has received other files since it began.
func (r *Runner) outdated(in request, job jobs.Status[jobState]) bool {
	return job.Ended && in.Step == stepErase && job.State.origin != r.origin()
}

// job returns the job for a request, and starts it if necessary.
func (r *Runner) job(in request) (*jobs.Job[jobState], error) {
	step := r.step(in.Step)
	if step == nil {
		return nil, fmt.Errorf("%w: unknown step %q", contract.ErrOldRelease, in.Step)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if job := r.jobs.Find(in); job != nil && !r.outdated(in, job.Status()) {
		return job, nil
	}
	state := jobState{attempt: uuid.New().String(), origin: r.origin()}
	job, err := r.jobs.Start(in, state, func(ctx context.Context, job *jobs.Job[jobState]) error {
		stop := r.reportProgress(ctx, func() string { return job.Status().State.doing })
		defer stop()
		index, err := step(ctx, in, func(doing string) {
			job.Update(func(s *jobState) { s.doing = doing })
		})
		job.Update(func(s *jobState) { s.index = index })
		return err
	})
	if errors.Is(err, jobs.ErrBusy) {
		return nil, errors.New("the node is busy with other purges")
	}
	return job, err
}

// reportProgress logs what a step is doing, until stop is called. A step may wait for an hour, and a script that runs
// "snipctl purge" doesn't show what for.
func (r *Runner) reportProgress(ctx context.Context, doing func() string) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var wait sync.WaitGroup
	wait.Go(func() {
		for contract.Pause(ctx, reportInterval) {
			r.log.Info("the purge is still running on this node", "doing", doing())
		}
	})
	return func() {
		cancel()
		wait.Wait()
	}
}

// runOn runs a job on a node, which may be this one, and waits for its end. doing is told the job's progress.
func (r *Runner) runOn(ctx context.Context, n shards.Node, in request, doing func(string)) (response, error) {
	limit := silenceLimit
	if in.Step == stepBegin {
		limit = firstSilenceLimit
	}
	var out response
	err := jobs.Await(ctx, limit, func() (ended bool, err error) {
		callCtx, cancel := context.WithTimeout(ctx, callLimit)
		defer cancel()
		out = response{} // decoding would keep the previous values of the fields that this response omits
		err = r.o.Shards.CallPurge(callCtx, n, &in, &out)
		switch {
		case errors.Is(err, contract.ErrOldRelease):
			return true, errors.New("it runs an older release: finish the upgrade first")
		case err != nil:
			doing("not responding")
			return false, fmt.Errorf("it doesn't respond; start it, or remove it from the cluster: %w", err)
		case !out.Ended:
			doing(out.Doing)
			return false, nil
		case out.Error != "":
			return true, errors.New(out.Error)
		}
		return true, nil
	})
	return out, err
}
