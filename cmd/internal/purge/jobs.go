package purge

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"time"

	"github.com/google/uuid"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/shards"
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
	// pollWait is how long a request waits for the end of its job, and callLimit bounds the RPC.
	pollWait  = 500 * time.Millisecond
	callLimit = 5 * time.Second
	// silenceLimit is how long a node may fail to respond before the purge fails. It allows for a restart. A node that
	// is down from the start is given firstSilenceLimit.
	silenceLimit      = time.Minute
	firstSilenceLimit = 2 * time.Second
	// maxJobs bounds the running jobs of a node, and maxEndedJobs those whose result it remembers.
	maxJobs      = 256
	maxEndedJobs = 1024
)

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

// job is guarded by Runner.mu.
type job struct {
	response
	state origin // when the job began
	ended time.Time
	done  chan struct{} // closed when the job has ended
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
	j, err := r.job(in)
	if err != nil {
		return nil, err
	}
	select {
	case <-j.done:
	case <-time.After(pollWait):
	case <-ctx.Done():
	}
	if r.ctx.Err() != nil { // the job was interrupted, and can begin again after a restart
		return nil, contract.ErrShutdown
	}
	r.mu.Lock()
	out := j.response
	out.Ended = j.Ended && !r.outdated(in, j)
	r.mu.Unlock()
	out.Members, out.Store = r.members(), r.o.Backups.Scheduled()
	out.Clusters = append([]string{r.o.FSM.ClusterID()}, r.o.FSM.Replaces()...)
	return out, nil
}

// members returns the members of this node's shard.
func (r *Runner) members() (nodes []shards.Node) {
	for _, m := range r.o.Group.Members() {
		nodes = append(nodes, shards.Node{Shard: r.o.Shards.Name(), ID: m.ID, RaftAddr: m.RaftAddr})
	}
	return nodes
}

// outdated reports whether an ended job must begin again, because the node has other files by now. r.mu is held.
func (r *Runner) outdated(in request, j *job) bool {
	return j.Ended && in.Step == stepErase && j.state != r.origin()
}

// job returns the job for a request, and starts it if necessary.
func (r *Runner) job(in request) (*job, error) {
	step := r.step(in.Step)
	if step == nil {
		return nil, fmt.Errorf("%w: unknown step %q", contract.ErrOldRelease, in.Step)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if j := r.jobs[in]; j != nil && !r.outdated(in, j) {
		return j, nil
	}
	if r.closed {
		return nil, contract.ErrShutdown
	}
	if r.forgetOldJobs() >= maxJobs {
		return nil, errors.New("the node is busy with other purges")
	}
	j := &job{response: response{Attempt: uuid.NewString()}, state: r.origin(), done: make(chan struct{})}
	r.jobs[in] = j
	r.wait.Go(func() {
		ctx, cancel := context.WithTimeout(r.ctx, timeLimit)
		defer cancel()
		index, err := step(ctx, in, func(doing string) {
			r.mu.Lock()
			defer r.mu.Unlock()
			j.Doing = doing
		})
		r.mu.Lock()
		defer r.mu.Unlock()
		if j.Ended, j.ended, j.Index = true, time.Now(), index; err != nil {
			j.Error = err.Error()
		}
		close(j.done)
	})
	return j, nil
}

// forgetOldJobs removes the oldest results if there are too many, and returns the number of running jobs. r.mu is held.
func (r *Runner) forgetOldJobs() (running int) {
	oldest := time.Now()
	for _, j := range r.jobs {
		if !j.Ended {
			running++
		} else if j.ended.Before(oldest) {
			oldest = j.ended
		}
	}
	if len(r.jobs)-running >= maxEndedJobs {
		maps.DeleteFunc(r.jobs, func(_ request, j *job) bool { return j.Ended && !j.ended.After(oldest) })
	}
	return running
}

// runOn runs a job on a node, which may be this one, and waits for its end. doing is told the job's progress.
func (r *Runner) runOn(ctx context.Context, n shards.Node, in request, doing func(string)) (response, error) {
	limit := silenceLimit
	if in.Step == stepBegin {
		limit = firstSilenceLimit
	}
	for heard := time.Now(); ; {
		var out response
		callCtx, cancel := context.WithTimeout(ctx, callLimit)
		err := r.o.Shards.CallPurge(callCtx, n, &in, &out)
		cancel()
		switch {
		case errors.Is(err, contract.ErrOldRelease):
			return out, errors.New("it runs an older release: finish the upgrade first")
		case err != nil:
			doing("not responding")
			if time.Since(heard) > limit || !contract.Pause(ctx, pollWait) {
				return out, fmt.Errorf("it doesn't respond; start it, or remove it from the cluster: %w", err)
			}
		case !out.Ended:
			heard = time.Now()
			doing(out.Doing)
			if ctx.Err() != nil {
				return out, ctx.Err()
			}
		case out.Error != "":
			return out, errors.New(out.Error)
		default:
			return out, nil
		}
	}
}
