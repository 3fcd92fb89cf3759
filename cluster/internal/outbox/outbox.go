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
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
)

const (
	// maxRequests bounds the requests in flight. With more, each batch is smaller, which costs both nodes CPU time.
	// With only one, a command may have to wait for two log entries. As a compromise, a second request is sent only
	// if it has at least as many commands as the first.
	maxRequests = 2
	// maxAloneRequests bounds the further requests, each with one costly command. maxWaitingRequests bounds those whose
	// command waits for the leader's memory, which only one gets at a time. They are counted apart, so that such a wait
	// holds up no smaller command. Together they must leave most of the connections to the leader to other requests.
	maxAloneRequests   = 4
	maxWaitingRequests = 1
	// maxRequestBytes bounds the commands of one request, unless there is only one.
	maxRequestBytes = 1 << 20
	// maxRequestCommands bounds their number. They all fit into one log entry.
	maxRequestCommands = 512
	// maxOwnerEntries bounds the log entries that one owner's commands in a request need. The response comes after the
	// last of them, and the other owners in the request wait for it too.
	maxOwnerEntries = 16
	// maxQueue bounds the commands that wait for a request.
	maxQueue = 16 << 10
	// MaxResponseBytes bounds the results of one request. A small change of a document with much
	// metadata has a large result.
	MaxResponseBytes = 64 << 20
)

// Outbox forwards the commands of this node's clients to another node, in batches. Owners take turns.
type Outbox struct {
	// Ctx ends when the node stops. Run starts a goroutine that ends with it.
	Ctx context.Context
	Run func(func(context.Context))
	// Deliver sends a request and returns its response.
	Deliver func(ctx context.Context, body []byte) (response []byte, err error)

	mu       sync.Mutex // guards what follows
	queue    fair.Queue[*queuedCommand]
	requests int // goroutines that send what is in the queue
	inFlight int // commands in their requests
	// alone and aloneWaiting have a unit for each request of sendAlone. makeSemaphores creates them.
	alone, aloneWaiting *fair.Semaphore
	makeSemaphores      sync.Once
}

// queuedCommand is a command that is being forwarded. It leaves the state "waiting" exactly once, so a client that
// gives up learns for certain whether the command may still be applied.
type queuedCommand struct {
	owner    fair.Owner
	write    contract.Write
	encoded  []byte // nil: there is no command
	key      command.ConflictKey
	deadline time.Time
	state    atomic.Int32
	done     chan struct{} // closed once result and err are set
	result   *command.Result
	err      error
}

// The states of a queuedCommand.
const (
	waiting int32 = iota
	sent
	abandoned // its client left before it was sent
)

// Send forwards an encoded command with that conflict key, and returns its result. If encoded is nil, the other node
// only checks whether it would admit a write now.
func (o *Outbox) Send(
	ctx context.Context, w contract.Write, encoded []byte, key command.ConflictKey,
) (*command.Result, error) {
	deadline, _ := ctx.Deadline()
	l := &queuedCommand{
		owner: fair.OwnerOf(ctx), write: w, encoded: encoded, key: key, deadline: deadline, done: make(chan struct{}),
	}
	if err := o.enqueue(l); err != nil {
		return nil, err
	}
	result, err := o.await(ctx, l)
	o.makeSemaphores.Do(func() {
		o.alone = fair.NewSemaphore(fair.Limits{Capacity: maxAloneRequests, Waiters: maxQueue})
		o.aloneWaiting = fair.NewSemaphore(fair.Limits{Capacity: maxWaitingRequests, Waiters: maxQueue})
	})
	switch {
	case errors.Is(err, peers.ErrSendAlone):
		return o.sendAlone(ctx, l, o.alone)
	case errors.Is(err, peers.ErrSendAloneToWait):
		return o.sendAlone(ctx, l, o.aloneWaiting)
	}
	return result, err
}

// sendAlone sends a costly command in a request of its own, while the other commands go on.
func (o *Outbox) sendAlone(ctx context.Context, l *queuedCommand, requests *fair.Semaphore) (*command.Result, error) {
	// Check the context first, because Acquire takes a free unit even if its context has ended.
	if ctx.Err() != nil || requests.Acquire(ctx, l.owner, 1) != nil {
		return nil, contract.ErrExpired
	}
	defer requests.Release(l.owner, 1)
	l.err = nil
	l.write.Operations = 0 // the rate limit was charged for the first request
	if err := o.exchange(ctx, []*queuedCommand{l}, false); err != nil {
		return nil, err
	}
	return l.result, l.err
}

// await waits for the result of a queued command.
func (o *Outbox) await(ctx context.Context, l *queuedCommand) (*command.Result, error) {
	var cause, notSent error
	select {
	case <-l.done:
		return l.result, l.err
	case <-ctx.Done():
		cause = ctx.Err()
		notSent = fmt.Errorf("%w: %w", contract.ErrExpired, cause)
	case <-o.Ctx.Done():
		cause = contract.ErrShutdown
		notSent = cause
	}
	// A command that hasn't been sent never will be, so it is certainly not applied.
	if l.state.CompareAndSwap(waiting, abandoned) {
		return nil, notSent
	}
	// It was sent. Unless its result has just arrived, the outcome is unknown.
	select {
	case <-l.done:
		return l.result, l.err
	default:
		return nil, &contract.OutcomeUnknownError{Cause: cause}
	}
}

func (o *Outbox) enqueue(l *queuedCommand) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.queue.Len() >= maxQueue {
		full := &contract.OverloadError{
			Reason:     contract.QueueFull,
			RetryAfter: time.Second,
			Detail:     "too many writes wait for the leader",
		}
		dropped, ok := o.queue.DropFor(l.owner)
		if !ok {
			return full
		}
		dropped.err = full
		close(dropped.done)
	}
	o.queue.Push(l.owner, l)
	if o.requests < maxRequests && o.queue.Len() >= o.inFlight { // see maxRequests
		o.requests++
		o.Run(o.send)
	}
	return nil
}

// send sends one batch after the other until take returns none.
func (o *Outbox) send(ctx context.Context) {
	var batch []*queuedCommand
	for {
		// Yield, so that runnable clients can add their commands to this batch. On an idle node this takes no time.
		runtime.Gosched()
		batch = o.take(len(batch))
		if len(batch) == 0 {
			return
		}
		if err := o.exchange(ctx, batch, true); err != nil {
			for _, l := range batch {
				l.err = err
			}
		}
		for _, l := range batch {
			close(l.done)
		}
	}
}

// take removes the next batch from the queue. If it returns none, the calling goroutine must end. completed is the
// number of commands in the caller's previous request.
func (o *Outbox) take(completed int) (batch []*queuedCommand) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.inFlight -= completed
	if o.queue.Len() < o.inFlight { // too few for a second request: the other sender takes them later
		o.requests--
		return nil
	}
	size := 0
	keys := make(map[command.ConflictKey]struct{}, min(o.queue.Len(), maxRequestCommands))
	entries := map[fair.Owner]int{} // counts the commands that can't share an entry with those before them
	o.queue.Fill(func(l *queuedCommand) (accepted, full bool) {
		_, conflict := keys[l.key]
		sameDocument := conflict && l.key != 0
		ownEntry := l.encoded != nil && (l.key == command.Whole || sameDocument)
		tooLarge := len(batch) > 0 && size+len(l.encoded) > maxRequestBytes
		tooManyEntries := ownEntry && entries[l.owner] == maxOwnerEntries
		if tooLarge || tooManyEntries {
			return false, false // the commands of other owners may still fit
		}
		// An abandoned command is accepted too, which removes it from the queue, but it isn't sent.
		if l.state.CompareAndSwap(waiting, sent) {
			batch = append(batch, l)
			size += len(l.encoded)
			keys[l.key] = struct{}{}
			if ownEntry {
				entries[l.owner]++
			}
		}
		return true, len(batch) == maxRequestCommands
	})
	o.inFlight += len(batch)
	if len(batch) == 0 {
		o.requests--
	}
	return batch
}

// exchange sends a batch and sets the result of each command. A returned error applies to the whole batch. shared says
// that other commands wait for the response, in this request or in the queue.
func (o *Outbox) exchange(ctx context.Context, batch []*queuedCommand, shared bool) error {
	heads := make([]head, len(batch))
	// Each command has two parts, its framing and its bytes. Joining them here would cost a copy.
	entries := make([][]byte, 0, 2*len(batch))
	var deadline time.Time
	for i, l := range batch {
		// The receiver's deadline is a little earlier than the client's. That way the client gets the receiver's
		// definite response instead of an unknown outcome from this node.
		left := time.Until(l.deadline)
		left -= min(left/10, 100*time.Millisecond)
		heads[i] = head{Write: l.write, LeftMs: left.Milliseconds(), Shared: shared}
		if l.encoded != nil {
			begin := command.BeginCommand(nil, len(l.encoded))
			entries = append(entries, begin, l.encoded)
			heads[i].Bytes = len(begin) + len(l.encoded)
		}
		if l.deadline.After(deadline) {
			deadline = l.deadline
		}
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	response, err := o.Deliver(ctx, peers.Pack(heads, entries))
	switch {
	case errors.Is(err, peers.ErrNotSent):
		return fmt.Errorf("%w: %w", contract.ErrNoLeader, err)
	case err != nil && contract.Outcome(err) == contract.OutcomeUnknown:
		return &contract.OutcomeUnknownError{Cause: err}
	case err != nil:
		return err
	}
	var results []resultHead
	parts, err := peers.Unpack(response, &results, func(r resultHead) int { return r.Bytes })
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
