package outbox

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
)

const (
	// maxRequests is how many are on the way at a time. With more, each has fewer commands, which costs both nodes
	// processor time; with one, a command waits for two log entries. So a second one goes only with at least as many
	// commands as the first has.
	maxRequests = 2
	// maxRequestBytes bounds the commands of one request, unless there is only one.
	maxRequestBytes = 1 << 20
	// maxRequestCommands bounds their number. They all fit into one log entry.
	maxRequestCommands = 512
	// maxQueue bounds the commands that wait for a request.
	maxQueue = 16 << 10
	// MaxResponseBytes bounds the results of one request. A small change of a document with much
	// metadata has a large result.
	MaxResponseBytes = 64 << 20
)

// Outbox sends the commands of this node's clients to another node. Those that wait go together.
type Outbox struct {
	// Ctx ends when the node stops. Run starts a goroutine that ends with it.
	Ctx context.Context
	Run func(func(context.Context))
	// Deliver sends a request and returns its answer.
	Deliver func(ctx context.Context, body []byte) (answer []byte, err error)

	mu       sync.Mutex // guards what follows
	queue    []*letter
	requests int // goroutines that send what is in the queue
	underWay int // commands in their requests
}

// letter is a command on its way. It leaves "waiting" once, so its client learns for certain
// whether it may still be applied.
type letter struct {
	write    contract.Write
	encoded  []byte // nil: there is no command
	deadline time.Time
	state    atomic.Int32
	done     chan struct{} // closed once result and err are set
	result   *command.Result
	err      error
}

// The states of a letter.
const (
	waiting int32 = iota
	sent
	abandoned // its client left before it was sent
)

// Send sends an encoded command and returns its result. With nil, the other node only says whether it
// would take a command now.
func (o *Outbox) Send(ctx context.Context, w contract.Write, encoded []byte) (*command.Result, error) {
	deadline, _ := ctx.Deadline()
	l := &letter{write: w, encoded: encoded, deadline: deadline, done: make(chan struct{})}
	if err := o.enqueue(l); err != nil {
		return nil, err
	}
	var why error
	select {
	case <-l.done:
		return l.result, l.err
	case <-ctx.Done():
		why = fmt.Errorf("%w: %w", contract.ErrExpired, ctx.Err())
	case <-o.Ctx.Done():
		why = contract.ErrShutdown
	}
	if l.state.CompareAndSwap(waiting, abandoned) {
		return nil, why
	}
	select {
	case <-l.done:
		return l.result, l.err
	default:
		return nil, &contract.OutcomeUnknownError{Cause: why}
	}
}

func (o *Outbox) enqueue(l *letter) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if len(o.queue) >= maxQueue {
		return &contract.OverloadError{
			Reason:     contract.QueueFull,
			RetryAfter: time.Second,
			Detail:     "too many writes wait for the leader",
		}
	}
	o.queue = append(o.queue, l)
	if o.requests < maxRequests && len(o.queue) >= o.underWay {
		o.requests++
		o.Run(o.send)
	}
	return nil
}

// send sends what waits, one request after the other, until nothing does.
func (o *Outbox) send(ctx context.Context) {
	var batch []*letter
	for {
		// Clients that can run now may have more for this request. On an idle node, this takes no time.
		runtime.Gosched()
		batch = o.take(len(batch))
		if len(batch) == 0 {
			return
		}
		if err := o.exchange(ctx, batch); err != nil {
			for _, l := range batch {
				l.err = err
			}
		}
		for _, l := range batch {
			close(l.done)
		}
	}
}

// take removes from the queue what goes into the next request. If that is nothing, the caller ends. answered is how
// many commands its last request had.
func (o *Outbox) take(answered int) (batch []*letter) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.underWay -= answered
	if len(o.queue) < o.underWay { // they go when the other request is answered, if no more come
		o.requests--
		return nil
	}
	taken, size := 0, 0
	for _, l := range o.queue {
		size += len(l.encoded)
		if len(batch) > 0 && (size > maxRequestBytes || len(batch) == maxRequestCommands) {
			break
		}
		taken++
		if l.state.CompareAndSwap(waiting, sent) {
			batch = append(batch, l)
		}
	}
	clear(o.queue[:taken]) // so that the array doesn't keep them alive
	o.queue = o.queue[taken:]
	o.underWay += len(batch)
	if len(batch) == 0 {
		o.requests--
	}
	return batch
}

// exchange sends commands and sets their results. An error is that of all.
func (o *Outbox) exchange(ctx context.Context, batch []*letter) error {
	heads := make([]head, len(batch))
	entries := make([][]byte, 0, 2*len(batch)) // each has one command, and is in two pieces to save a copy
	var deadline time.Time
	for i, l := range batch {
		// The other node gives up a little earlier, so that the client gets its answer and not this node's guess.
		left := time.Until(l.deadline)
		left -= min(left/10, 100*time.Millisecond)
		heads[i] = head{Write: l.write, LeftMs: left.Milliseconds()}
		if l.encoded != nil {
			begin := command.BeginCommand(nil, len(l.encoded))
			entries, heads[i].Bytes = append(entries, begin, l.encoded), len(begin)+len(l.encoded)
		}
		if l.deadline.After(deadline) {
			deadline = l.deadline
		}
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	answer, err := o.Deliver(ctx, peers.Pack(heads, entries))
	switch {
	case errors.Is(err, peers.ErrNotSent):
		return fmt.Errorf("%w: %w", contract.ErrNoLeader, err)
	case err != nil && contract.Outcome(err) == contract.OutcomeUnknown:
		return &contract.OutcomeUnknownError{Cause: err}
	case err != nil:
		return err
	}
	var results []resultHead
	parts, err := peers.Unpack(answer, &results, func(r resultHead) int { return r.Bytes })
	if err == nil && len(results) != len(batch) {
		err = fmt.Errorf("outbox: %d results for %d commands", len(results), len(batch))
	}
	if err != nil {
		return &contract.OutcomeUnknownError{Cause: err}
	}
	for i, l := range batch {
		if e := results[i].Error; e != nil {
			l.err = peers.DecodeError(e)
		} else if len(parts[i]) > 0 {
			l.result = new(command.Result)
			if err := proto.Unmarshal(parts[i], l.result); err != nil {
				l.err = &contract.OutcomeUnknownError{Cause: err}
			}
		}
	}
	return nil
}
