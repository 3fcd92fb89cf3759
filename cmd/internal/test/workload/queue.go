package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// maxQueue is how long a queue grows.
const maxQueue = 12

// queue is a document to which one client appends snippets and from which it removes the first. So the
// document shows if a write was applied twice or not at all.
type queue struct {
	name    string
	length  int
	calls   int
	pending *queueCall // not acknowledged yet
}

// queueCall is a write to a queue that is repeated under its idempotency key
// until it is acknowledged.
type queueCall struct {
	key    string
	ops    []*Op
	change int // of the length
	do     func(ctx context.Context, opts ...client.WriteOption) (client.Meta, error)
}

// add records a part of the call.
func (c *queueCall) add(w *worker, kind, token string) {
	o := w.begin(kind, w.queue.name)
	o.Token = token
	o.Keyed = true
	c.ops = append(c.ops, o)
}

// changeQueue appends some snippets to the client's queue, removes the first, or does both at once.
func (w *worker) changeQueue() {
	q := w.queue
	if q.pending == nil {
		switch {
		case q.length > 1 && w.rng.IntN(6) == 0:
			q.pending = w.turnCall()
		case q.length > 1 && (q.length >= maxQueue || w.rng.IntN(3) == 0):
			q.pending = w.popCall()
		default:
			q.pending = w.appendCall(1 + w.rng.IntN(4)/3)
		}
	}
	w.sendQueueCall()
}

// appendQueue appends a snippet without saying at which index.
func (w *worker) appendQueue() {
	if q := w.queue; q.pending == nil && q.length > 0 && q.length < maxQueue {
		name, token := q.name, w.token()
		q.pending = w.newQueueCall(1)
		q.pending.add(w, KindAppend, token)
		q.pending.do = func(ctx context.Context, opts ...client.WriteOption) (client.Meta, error) {
			_, meta, err := w.session.AppendSnippets(ctx, collQueues, name, wire.SnippetsInput{Content: wire.Content{textOf(token)}}, opts...)
			return meta, err
		}
	}
	if w.queue.pending != nil {
		w.sendQueueCall()
	}
}

// trimQueue removes the first snippet without an idempotency key. This is the only call that reveals a log
// entry that is applied twice: with a key, the second one would have no effect, and most other writes are
// idempotent. If the outcome is unknown, the client starts a new queue.
func (w *worker) trimQueue() {
	q := w.queue
	if q.pending == nil && q.length < 2 {
		q.pending = w.appendCall(maxQueue)
	}
	if q.pending != nil {
		w.sendQueueCall()
		return
	}
	o := w.begin(KindPop, q.name)
	ctx, cancel := w.callContext(plainWait)
	defer cancel()
	meta, err := w.session.DeleteSnippet(ctx, collQueues, q.name, 0,
		client.WithoutIdempotencyKey(), client.OnEndpoint(w.endpoint()))
	w.finish(meta, err, o)
	switch o.Outcome {
	case OK:
		q.length--
	case Unknown:
		w.beginQueue()
	}
}

// beginQueue gives the client a new queue.
func (w *worker) beginQueue() {
	number := w.queues.Add(1)
	w.queue = &queue{name: queueName(w.id, number)}
}

func queueName(client int, number int64) string { return fmt.Sprintf("q%d-%d", client, number) }

// someQueue is the name of some client's newest queue.
func (w *worker) someQueue() string {
	owner := w.load.workers[w.rng.IntN(len(w.load.workers))]
	return queueName(owner.id, owner.queues.Load())
}

func (w *worker) newQueueCall(change int) *queueCall {
	w.queue.calls++
	return &queueCall{key: fmt.Sprintf("%s-call-%d", w.queue.name, w.queue.calls), change: change}
}

func (w *worker) popCall() *queueCall {
	name := w.queue.name
	c := w.newQueueCall(-1)
	c.add(w, KindPop, "")
	c.do = func(ctx context.Context, opts ...client.WriteOption) (client.Meta, error) {
		return w.session.DeleteSnippet(ctx, collQueues, name, 0, opts...)
	}
	return c
}

// appendCall appends n snippets. The first call makes the document.
func (w *worker) appendCall(n int) *queueCall {
	name := w.queue.name
	at := w.queue.length
	c := w.newQueueCall(n)
	snippets := make([]wire.SnippetInput, n)
	operations := make([]wire.Operation, n)
	for i := range n {
		token := w.token()
		c.add(w, KindAppend, token)
		index := at + i
		snippets[i] = wire.SnippetInput{Content: textOf(token)}
		operations[i] = wire.Operation{Op: wire.OpPutSnippet, ID: name, Index: &index, Snippet: &snippets[i]}
	}
	isFirst := w.queue.calls == 1
	c.do = func(ctx context.Context, opts ...client.WriteOption) (meta client.Meta, err error) {
		switch {
		case isFirst:
			doc := wire.DocumentInput{Title: name, Snippets: snippets}
			_, meta, err = w.session.PutDocument(ctx, collQueues, name, doc, opts...)
		case n == 1:
			_, meta, err = w.session.PutSnippet(ctx, collQueues, name, at, snippets[0], opts...)
		default:
			_, meta, err = w.session.Batch(ctx, collQueues, operations, opts...)
		}
		return meta, err
	}
	return c
}

// turnCall removes the first snippet and appends one, in one batch.
func (w *worker) turnCall() *queueCall {
	name := w.queue.name
	first := 0
	last := w.queue.length - 1
	token := w.token()
	c := w.newQueueCall(0)
	c.add(w, KindPop, "")
	c.add(w, KindAppend, token)
	c.do = func(ctx context.Context, opts ...client.WriteOption) (client.Meta, error) {
		_, meta, err := w.session.Batch(ctx, collQueues, []wire.Operation{
			{Op: wire.OpDeleteSnippet, ID: name, Index: &first},
			{Op: wire.OpPutSnippet, ID: name, Index: &last, Snippet: &wire.SnippetInput{Content: textOf(token)}},
		}, opts...)
		return meta, err
	}
	return c
}

func (w *worker) sendQueueCall() {
	ctx, cancel := w.callContext(w.load.o.Patience)
	defer cancel()
	w.tryQueueCall(ctx)
}

// tryQueueCall sends the pending call, and forgets it once it is acknowledged.
// Any other answer is a reason to try again: a queue has one writer, which
// knows its length, so there is nothing that a node could refuse for good.
func (w *worker) tryQueueCall(ctx context.Context) bool {
	c := w.queue.pending
	meta, err := c.do(ctx, client.IdempotencyKey(c.key))
	if err != nil {
		c.ops[0].Error = err.Error()
		return false
	}
	w.queue.length += c.change
	w.finish(meta, nil, c.ops...)
	w.queue.pending = nil
	return true
}

// settle ends the pending call after the run, or records that it could not.
func (w *worker) settle(ctx context.Context) {
	for w.queue.pending != nil && ctx.Err() == nil {
		if !w.tryQueueCall(ctx) {
			select {
			case <-ctx.Done():
			case <-time.After(100 * time.Millisecond):
			}
		}
	}
	if w.queue.pending == nil {
		return
	}
	for _, o := range w.queue.pending.ops {
		o.Return = w.load.History.Now()
		o.Outcome = Unknown
	}
	w.load.History.Add(w.queue.pending.ops...)
}

// readQueue reads some client's queue.
func (w *worker) readQueue() {
	name := w.someQueue()
	o := w.begin(KindQueueRead, name)
	w.look(o, func(ctx context.Context, opts []client.ReadOption) (*Seen, client.Meta, error) {
		doc, meta, err := w.session.GetDocument(ctx, collQueues, name, opts...)
		if err != nil {
			return nil, meta, err
		}
		return seeQueue(doc), meta, nil
	})
}
