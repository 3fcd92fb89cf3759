package sandbox

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"time"
)

// When a job doesn't finish, either its input or the node is to blame. Clients retry only in the second case, so a
// wrong verdict either drops a good file or has a bad one sent for ever.

// ErrInterrupted means that a job has failed for a reason outside of its input. It may succeed if it is repeated.
var ErrInterrupted = errors.New("the parser was interrupted")

var (
	errSignalled = fmt.Errorf("%w by a signal", ErrInterrupted)
	errStarved   = fmt.Errorf("%w, because the node is short of CPU time", ErrInterrupted)
)

// A job that runs out of time counts as starved if it has had less than 1/starvedShare of a core. A larger part would
// never blame a file on a node with a small CPU quota.
const starvedShare = 4

// timeoutError returns the error for a job that has run out of time, and has used so much CPU time.
func (p *Pool) timeoutError(worked time.Duration) error {
	if worked < p.leastWork {
		return errStarved
	}
	return &InputError{Reason: fmt.Sprintf("parsing it takes longer than %v", p.options.Timeout), Limit: true}
}

// shortages are the errors of a machine that has no room for a temporary file, or for another process.
var shortages = []syscall.Errno{syscall.ENOSPC, syscall.EDQUOT, syscall.ENFILE, syscall.EAGAIN}

// outOfMemory has the words with which Go's runtime, also with the race detector, and the C library report a failed
// allocation.
var outOfMemory = []string{
	"out of memory", "cannot allocate memory", "pthread_create failed",
	"address space collisions", "failed to allocate",
}

// sentByAProcess is in the report of Go's runtime if a signal such as SIGQUIT came from kill(2), and not from a fault.
const sentByAProcess = " sigcode=0"

// crash returns the error for a child that has ended early, after end has returned.
func (c *child) crash(j job) error {
	stderr := string(c.stderr)
	if strings.Contains(stderr, "stack overflow") { // this limit doesn't depend on the node's free memory
		return &InputError{Reason: fmt.Sprintf("parsing it takes more than %d MiB of stack", maxStack>>20), Limit: true}
	}
	for _, words := range outOfMemory {
		if strings.Contains(stderr, words) {
			return &MemoryError{Free: j.Memory}
		}
	}
	// Go's runtime turns a fault of the parser into an exit code. So a fatal signal has come from outside, for example
	// from a supervisor or the kernel's OOM killer.
	status := c.cmd.ProcessState.Sys().(syscall.WaitStatus)
	if status.Signaled() || status.ExitStatus() == exitSignalled || strings.Contains(stderr, sentByAProcess) {
		return errSignalled
	}
	return crashError(fmt.Sprintf("%v: %s", c.cmd.ProcessState, stderr))
}

func crashError(report string) error {
	return &InputError{Reason: "the parser crashed; the file is probably damaged", Crash: report}
}

// blameMemory turns the error of a job that has run out of ample memory into a fault of its input.
func (p *Pool) blameMemory(err error) error {
	if short, ok := errors.AsType[*MemoryError](err); ok && short.Free >= p.options.AmpleMemory {
		return &InputError{
			Reason: fmt.Sprintf("parsing it takes more than %d MiB of memory", short.Free>>20), Limit: true,
		}
	}
	return err
}
