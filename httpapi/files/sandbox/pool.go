// Package sandbox runs the importer for a node, in child processes with limits on memory and time. It knows no file
// format itself: those are in package files.
//
// The importer and its libraries parse what clients upload. In the node's own process, a decompression bomb, a stack
// overflow or an endless loop in one of them would take the node down, because Go can't stop a goroutine or limit its
// memory. So jobs run in other processes of the node's own program, which call Main. The parent sends a job, the child
// sends the documents, and the parent kills the child when the time is up. The limits protect the node's availability;
// they are no sandbox for malicious code.
//
// pool.go is the parent's side, idle.go keeps children for their owner's next job, and memory.go watches their memory.
// child.go is the child's side, with the messages between the two, and limits_linux.go sets the child's resource
// limits. blame.go decides whether a failure is the input's fault, and advice.go rewrites the importer's messages for
// clients of the API.
package sandbox

import (
	"bufio"
	"cmp"
	"context"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"sync/atomic"
	"time"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/httpapi/files"
)

const (
	// DefaultTimeout bounds one job. It leaves half of the longest request for receiving and storing the file.
	DefaultTimeout = 30 * time.Second
	// MinMemory and MaxMemory bound the address space that a child may add. Go reserves it in large blocks, and doesn't
	// run with less than MinMemory, however little of it is used.
	MinMemory = 192 << 20
	MaxMemory = 1 << 30
	// maxDocument bounds one document of a file, and maxMessage what the parent reads for one message. A text of the
	// most snippets that a document may have takes up to 20 MiB.
	maxDocument = 24 << 20
	maxMessage  = 32 << 20
	// maxStderr is how much of a failed child's standard error is kept, for the log.
	maxStderr = 2 << 10
	// shortText is the length up to which Split saves the cost of a process. The worst such text takes milliseconds.
	shortText = 16 << 10
)

// Options are the settings of a Pool.
type Options struct {
	// Command is the program and the arguments of a process that calls Main.
	Command []string
	// Workers bounds the child processes that run at once. Further jobs wait, and owners take turns. A job can take
	// all of Timeout, so there is one more process for an owner who has none.
	Workers int
	// Memory returns how many bytes the children may use now, for each of Workers; nil means MaxMemory.
	Memory func() int64
	// AmpleMemory tells a large input from a busy node: a job that runs out of at least this much memory fails with an
	// *InputError, and otherwise with ErrNoMemory. 0 means MinMemory.
	AmpleMemory int64
	// FreeMemory, if not nil, is called when a job has run out of memory. If Memory is higher afterwards, the job runs
	// once more.
	FreeMemory func()
	// Charge, if not nil, is told of each change in the memory of the idle children, which Memory must leave out.
	Charge func(bytes int64)
	// Timeout bounds one job; 0 means DefaultTimeout.
	Timeout time.Duration
}

// Pool runs jobs in child processes. It is safe for concurrent use.
type Pool struct {
	options Options
	workers *fair.Semaphore
	usage   usage
	idle    idleChildren
	// leastWork is the CPU time below which a job that runs out of time counts as starved.
	leastWork time.Duration
}

// NewPool returns a Pool. It starts no process. The caller must call Close.
func NewPool(o Options) *Pool {
	if o.Memory == nil {
		o.Memory = func() int64 { return MaxMemory }
	}
	if o.Charge == nil {
		o.Charge = func(int64) {}
	}
	o.AmpleMemory = cmp.Or(o.AmpleMemory, MinMemory)
	o.Timeout = cmp.Or(o.Timeout, DefaultTimeout)
	o.Workers = max(o.Workers, 1)
	return &Pool{
		options: o,
		workers: fair.NewSemaphore(fair.Limits{Capacity: int64(o.Workers), Reserve: 1}),
		idle:    idleChildren{limit: o.Workers + 1, wait: idleTime, charge: o.Charge},

		leastWork: o.Timeout / starvedShare,
	}
}

// Close ends the idle children.
func (p *Pool) Close() { p.idle.endAll() }

// ErrNoMemory means that the node can't spare the memory for a job now. A *MemoryError says how much it could.
var ErrNoMemory = errors.New("parser: the node has too little free memory")

// InputError says why an input can't be parsed. Sending it again won't help.
type InputError struct {
	// Reason is for the client.
	Reason string
	// Field is the parameter of an upload that may mend it, or "".
	Field string
	// Limit is set if the input exceeds a limit on memory or time.
	Limit bool
	// Crash has the beginning of the standard error of a child that crashed, for the log.
	Crash string
}

func (e *InputError) Error() string { return e.Reason }

// Item is a document of a file, or the reason why it can't be imported.
type Item struct {
	// Document has at most its number and id if Problem is set.
	Document files.Document
	Problem  string
	// Field is as in InputError.
	Field string
}

// File parses a file and calls each with its items. An error of each ends the job and is returned. Other errors are
// *InputError, ErrNoMemory, ErrInterrupted, that of ctx, or the failure to start a process. The notes say what was left
// out or converted. The child gives up when the documents have more than maxResult bytes.
func (p *Pool) File(
	ctx context.Context, name string, data []byte, o files.Options, maxResult int, each func(Item) error,
) (notes []string, err error) {
	last, err := p.run(ctx, "", job{Name: name, Options: o, MaxResult: maxResult}, data, each)
	return last.Notes, err
}

// Split is files.SplitText for the text of an owner, who may be zero. Its errors are those of File.
func (p *Pool) Split(ctx context.Context, of fair.Owner, text string, o files.SplitOptions) ([]string, error) {
	if len(text) <= shortText {
		return files.SplitText(text, o), nil
	}
	last, err := p.run(ctx, of, job{Split: &o}, []byte(text), nil)
	return last.Snippets, err
}

// run waits for a free worker, runs one job, and returns the child's last message. of is the owner of the data, if ctx
// may not name that owner.
func (p *Pool) run(ctx context.Context, of fair.Owner, j job, data []byte, each func(Item) error) (message, error) {
	queue := fair.OwnerOf(ctx)
	if err := p.workers.Acquire(ctx, queue, 1); err != nil {
		return message{}, err
	}
	defer p.workers.Release(queue, 1)
	owner := cmp.Or(of, queue)
	idle := p.idle.take(owner)
	memory := min(p.options.Memory(), MaxMemory)
	delivered := 0
	attempt := func(c *child) (message, error) {
		// Each attempt yields the same items in the same order, so skip those that an earlier one has delivered.
		seen := 0
		return p.runChild(ctx, c, owner, j, data, memory, func(item Item) error {
			seen++
			if seen <= delivered {
				return nil
			}
			delivered++
			return each(item)
		})
	}
	last, err := attempt(idle)
	input, isInput := errors.AsType[*InputError](err)
	crashed := isInput && input.Crash != ""
	if idle != nil && (crashed || errors.Is(err, errSignalled) || errors.Is(err, ErrNoMemory)) {
		// The input may not be to blame: earlier jobs leave garbage, and the kernel may kill a child while it is idle.
		last, err = attempt(nil)
	}
	if errors.Is(err, ErrNoMemory) && p.options.FreeMemory != nil && memory < MaxMemory {
		p.idle.endAll()
		p.options.FreeMemory()
		if more := min(p.options.Memory(), MaxMemory); more > memory {
			memory = more
			last, err = attempt(nil)
		}
	}
	return last, p.blameMemory(err)
}

// runChild runs a job in c or, if that is nil, in a new child. Afterwards the child is idle or has ended. memory is the
// result of Options.Memory.
func (p *Pool) runChild(
	ctx context.Context, c *child, owner fair.Owner, j job, data []byte, memory int64, each func(Item) error,
) (_ message, err error) {
	total := memory * int64(p.options.Workers)
	if total < baseMemory+int64(len(data)) { // the child could not even read its input
		c.end()
		return message{}, &MemoryError{Free: total}
	}
	if c == nil {
		if c, err = start(p.options.Command, owner); err != nil {
			return message{}, fmt.Errorf("parser: start a child process: %w", err)
		}
	}
	j.Size = len(data)
	j.Timeout = p.options.Timeout
	j.Memory = max(memory, MinMemory)
	j.Heap = memory / 2
	// A killed child can't remove its temporary files. Few formats need any, so a job also runs without the directory.
	j.Temp = os.TempDir()
	if dir, err := os.MkdirTemp("", "snipdb-parser-"); err == nil {
		j.Temp = dir
		defer os.RemoveAll(dir)
	}
	watched, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	limited, cancel := context.WithTimeout(watched, j.Timeout)
	defer cancel()
	earlierJobs := cpuTime(c.cmd.Process.Pid)
	var worked atomic.Int64
	spare := context.AfterFunc(limited, func() {
		worked.Store(int64(cpuTime(c.cmd.Process.Pid) - earlierJobs))
		c.kill()
	})
	var watching sync.WaitGroup
	watching.Go(func() { p.usage.watch(limited, c, total, stop) })
	last, err := c.exchange(j, data, each)
	stopped := context.Cause(limited) // before cancel, which would set a cause of its own
	alive := spare() && err == nil
	cancel()
	watching.Wait()
	if alive && time.Since(c.started) < j.Timeout { // an older child might run out of CPU time during its next job
		p.idle.keep(c, memory)
	} else {
		c.end()
	}
	switch {
	case err == nil && last.Shortage != 0:
		return message{}, fmt.Errorf("%w: %w", ErrInterrupted, last.Shortage)
	case err == nil && last.Problem != "":
		return message{}, &InputError{Reason: last.Problem, Field: last.Field, Limit: last.Limit}
	case !errors.Is(err, errChildLost):
		return last, err
	// The child has ended early. The pool has killed it for one of three reasons, or else it has died by itself.
	case ctx.Err() != nil:
		return message{}, ctx.Err()
	case errors.Is(stopped, ErrNoMemory):
		return message{}, stopped
	case stopped != nil:
		return message{}, p.timeoutError(time.Duration(worked.Load()))
	}
	return message{}, c.crash(j)
}

// child is a running child process. All its jobs are of one owner, so that no parser can leak another's data.
type child struct {
	owner   fair.Owner
	started time.Time
	cmd     *exec.Cmd
	// kill kills the child with its own children.
	kill context.CancelFunc

	stdin    io.Writer
	jobs     *gob.Encoder
	stdout   io.LimitedReader
	messages *gob.Decoder
	stderr   prefixBuffer
}

// start starts a child. The caller must call end.
func start(command []string, owner fair.Owner) (c *child, err error) {
	if len(command) == 0 {
		return nil, errors.New("there is no command")
	}
	ctx, kill := context.WithCancel(context.Background())
	c = &child{owner: owner, started: time.Now(), cmd: exec.CommandContext(ctx, command[0], command[1:]...), kill: kill}
	// The node's environment may have secrets. One thread for Go code leaves the other cores to the node, and one malloc
	// arena keeps glibc from reserving 64 MiB of the child's address space for each thread.
	c.cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GOMAXPROCS=1", "MALLOC_ARENA_MAX=1"}
	c.cmd.Stderr = &c.stderr
	c.cmd.WaitDelay = time.Second // Wait must not hang on a pipe that a descendant keeps open
	killAsGroup(c.cmd)
	if c.stdin, err = c.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	if c.stdout.R, err = c.cmd.StdoutPipe(); err != nil {
		return nil, err
	}
	c.jobs = gob.NewEncoder(c.stdin)
	c.messages = gob.NewDecoder(bufio.NewReader(&c.stdout))
	return c, c.cmd.Start()
}

// end kills a child, which may be nil, and waits for it.
func (c *child) end() {
	if c != nil {
		c.kill()
		_ = c.cmd.Wait() // the child was killed, unless it has ended by itself
	}
}

// errChildLost means that a child ended before its last message.
var errChildLost = errors.New("parser: the child process ended early")

// exchange sends the job and receives messages up to the last one. The child reads all of its input before it writes,
// so the two can't block each other.
func (c *child) exchange(j job, data []byte, each func(Item) error) (message, error) {
	if c.jobs.Encode(j) != nil {
		return message{}, errChildLost
	}
	if _, err := c.stdin.Write(data); err != nil {
		return message{}, errChildLost
	}
	for {
		var m message
		c.stdout.N = maxMessage
		if err := c.messages.Decode(&m); err != nil {
			// A child that sends too much or nonsense still runs, so the signal that ends it says nothing.
			ended := c.stdout.N > 0 && (errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF))
			if !ended {
				return message{}, crashError(fmt.Sprintf("its message is too long or invalid: %v", err))
			}
			return message{}, errChildLost
		}
		if m.Item == nil {
			return m, nil
		}
		if err := each(*m.Item); err != nil {
			return message{}, err
		}
	}
}

// prefixBuffer keeps the first maxStderr bytes that are written to it.
type prefixBuffer []byte

func (b *prefixBuffer) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), maxStderr-len(*b))]...)
	return len(p), nil
}
