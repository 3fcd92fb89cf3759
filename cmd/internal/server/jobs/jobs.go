// Package jobs lets one node have another do work that takes longer than an RPC may, such as a backup or a step of a
// purge. The working node runs the job in the background and keeps its state in a Table. The requesting node follows
// it by long polling (Await), so that a broken connection doesn't cancel hours of work.
//
// The package sends nothing itself. Packages backups and purge each have their own messages, which are part of the
// protocol between releases. Jobs are kept in memory only: a node that restarts has forgotten them.
package jobs

import (
	"context"
	"errors"
	"maps"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
)

// pollWait is how long a poll waits for the end of its job, and the pause after a poll that got no response. It must
// stay well below the timeouts of the RPCs that carry polls.
const pollWait = 500 * time.Millisecond

// ErrBusy means that a table already runs as many jobs as it may.
var ErrBusy = errors.New("too many jobs are running")

// Limits bound the jobs of a Table. Old results are dropped when a job is started, not by a timer.
type Limits struct {
	// MaxRunning is how many jobs may run at once.
	MaxRunning int
	// Timeout is how long a job may run before its context ends.
	Timeout time.Duration
	// KeepFor is how long the result of a job is kept; 0: no limit.
	KeepFor time.Duration
	// MaxEnded is the number of results at which the oldest is dropped; 0: no limit.
	MaxEnded int
}

// Table has the jobs that a node runs for other nodes, by a key of type K. S is what a job tells those who poll it: its
// progress and its result. No method but Close waits for a job, so callers may hold locks that their jobs take.
type Table[K comparable, S any] struct {
	limits Limits

	ctx    context.Context // ends with Close
	cancel context.CancelFunc
	wait   sync.WaitGroup

	mu     sync.Mutex // guards what follows; taken before Job.mu
	closed bool
	jobs   map[K]*Job[S]
}

// NewTable returns an empty table. Its jobs are interrupted when ctx ends, and by Close.
func NewTable[K comparable, S any](ctx context.Context, limits Limits) *Table[K, S] {
	t := &Table[K, S]{limits: limits, jobs: map[K]*Job[S]{}}
	t.ctx, t.cancel = context.WithCancel(ctx)
	return t
}

// Close refuses further jobs, interrupts the running ones and waits for their end.
func (t *Table[K, S]) Close() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.cancel()
	t.wait.Wait()
}

// Find returns the job with a key, or nil if there was none or its result has been dropped.
func (t *Table[K, S]) Find(key K) *Job[S] {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.jobs[key]
}

// Start runs work in the background, as a job with an initial state. The key must be new or that of an ended job, which
// is then replaced. The error is ErrBusy, or contract.ErrShutdown after Close.
func (t *Table[K, S]) Start(key K, state S, work func(context.Context, *Job[S]) error) (*Job[S], error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return nil, contract.ErrShutdown
	}
	t.dropOldResults()
	if t.running() >= t.limits.MaxRunning {
		return nil, ErrBusy
	}
	job := &Job[S]{status: Status[S]{State: state}, done: make(chan struct{})}
	t.jobs[key] = job
	t.wait.Go(func() {
		ctx, cancel := context.WithTimeout(t.ctx, t.limits.Timeout)
		defer cancel()
		job.end(work(ctx, job))
	})
	return job, nil
}

// running counts the jobs that haven't ended. t.mu is held.
func (t *Table[K, S]) running() (count int) {
	for _, job := range t.jobs {
		if _, ended := job.endTime(); !ended {
			count++
		}
	}
	return count
}

// dropOldResults applies KeepFor and MaxEnded. Start adds one job at a time, so dropping the oldest result is enough to
// keep the table from growing. t.mu is held.
func (t *Table[K, S]) dropOldResults() {
	var results int
	oldest := time.Now()
	for _, job := range t.jobs {
		if at, ended := job.endTime(); ended {
			results++
			if at.Before(oldest) {
				oldest = at
			}
		}
	}
	full := t.limits.MaxEnded > 0 && results >= t.limits.MaxEnded
	maps.DeleteFunc(t.jobs, func(_ K, job *Job[S]) bool {
		at, ended := job.endTime()
		if !ended {
			return false
		}
		expired := t.limits.KeepFor > 0 && time.Since(at) > t.limits.KeepFor
		evicted := full && !at.After(oldest)
		return expired || evicted
	})
}

// Job is one piece of work in a Table.
type Job[S any] struct {
	done chan struct{} // closed when the job has ended

	mu      sync.Mutex // guards what follows
	status  Status[S]
	endedAt time.Time
}

// Status is a copy of what is known of a job.
type Status[S any] struct {
	State S
	Ended bool
	// Error is the text of the error with which the job has ended, or "".
	Error string
}

// Update changes the job's state. change runs under the job's lock, and must only assign.
func (j *Job[S]) Update(change func(*S)) {
	j.mu.Lock()
	defer j.mu.Unlock()
	change(&j.status.State)
}

// Status returns the job's status at once.
func (j *Job[S]) Status() Status[S] {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.status
}

// Poll returns the job's status when the job has ended, after pollWait, or when ctx ends, whichever comes first.
func (j *Job[S]) Poll(ctx context.Context) Status[S] {
	select {
	case <-j.done:
	case <-time.After(pollWait):
	case <-ctx.Done():
	}
	return j.Status()
}

func (j *Job[S]) end(err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.status.Ended = true
	j.endedAt = time.Now()
	if err != nil {
		j.status.Error = err.Error()
	}
	close(j.done)
}

func (j *Job[S]) endTime() (at time.Time, ended bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.endedAt, j.status.Ended
}

// Await polls a job on another node until it has ended. Each call of poll sends one request, and returns one of:
//
//   - true, and nil or an error: the job has ended, or there is no point in asking again. Await returns that error.
//   - false and nil: the job is still running.
//   - false and an error: the node didn't respond. Await asks again, and returns the last such error once the node has
//     been silent for longer than silenceLimit, or ctx has ended.
func Await(ctx context.Context, silenceLimit time.Duration, poll func() (ended bool, err error)) error {
	lastResponse := time.Now()
	for {
		ended, err := poll()
		if ended {
			return err
		}
		if err != nil {
			if time.Since(lastResponse) > silenceLimit {
				return err
			}
			if !contract.Pause(ctx, pollWait) {
				return err
			}
			continue
		}
		// There is no pause after a response, because the other node has waited in Job.Poll.
		lastResponse = time.Now()
		// A poll of the node's own job returns at once and without an error when ctx has ended, so the loop would spin.
		if err := ctx.Err(); err != nil {
			return err
		}
	}
}
