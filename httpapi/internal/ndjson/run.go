package ndjson

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net/http"
	"runtime/debug"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// inputLine is one line on its way. Its result is there when done is closed.
type inputLine struct {
	number int
	size   int64 // its share of the window, in bytes
	in     wire.DocumentInput
	// account has the line's memory, from its first byte until it has its result.
	account *budget.Account
	// proposal is the line's command. wrong is the error, if any, from decoding the line or building the command.
	proposal *write.Proposal
	wrong    error
	// linked is closed once linkToPrevious has set the field before.
	linked chan struct{}
	// key identifies the line's document.
	key snippet.Key
	// before is the line before it with the same key, still in flight: the two
	// must be applied in their order.
	before *inputLine
	result wire.ImportResult
	// If the line was applied with wait=embedded, the writer takes its texts, and the log index that has them.
	texts []write.Texts
	index uint64
	// stops is set if the import ends with this line. That happens after any error with stop_on_error, and otherwise
	// after an error of the node, which the following lines would meet too.
	stops bool
	done  chan struct{}
}

// owner returns the owner that a valid line names, or nil.
func (l *inputLine) owner() *wire.Owner {
	if l.wrong != nil {
		return nil
	}
	return l.in.Owner
}

// importRun is one import.
type importRun struct {
	*Importer
	Request
	// queue holds the lines in their order. slots is the window: a line takes a slot before it is queued, so a send on
	// queue never blocks.
	queue chan *inputLine
	slots chan struct{}
	// memory bounds the bytes of the lines in the window.
	memory *semaphore.Weighted
	// turn lets one line at a time wait for a rate limit: see transport.WaitTurn.
	turn *semaphore.Weighted
	// giveUp ends the waits of the lines that are not proposed yet. Its cause is the error that they would have got.
	giveUp context.CancelCauseFunc
	// reading lasts until end is called; no line is started after that. The first
	// call says why: io.EOF after a whole body, nil if a line or the server ended
	// the import.
	reading context.Context
	end     context.CancelCauseFunc
	workers sync.WaitGroup
	// mu guards inFlight, and makes "still reading, so put it into the queue" one step.
	mu sync.Mutex
	// inFlight is the newest line of each document key that is in flight.
	inFlight map[snippet.Key]*inputLine
	// newest is the line that was read last, and received counts the bytes of all lines. Only the reader uses them.
	newest   *inputLine
	received int64
	body     *transport.StreamReader
	// response is used only by the writer.
	response *responseWriter
	// queuedFor is the owner in whose queue the lines wait. The first line sets it before it is linked.
	queuedFor fair.Owner
	// sample has some of the applied texts that came with vectors.
	sample write.Sample
}

// run reads in the background and writes here. It returns when both are done.
func (im *importRun) run() error {
	control := http.NewResponseController(im.Writer)
	if err := control.EnableFullDuplex(); err != nil && im.HTTP.ProtoMajor < 2 {
		return fmt.Errorf("ndjson: %w", err)
	}
	ctx, cancel, body := transport.Detach(im.HTTP, im.Sent, control, im.opts.Idle, im.stopped)
	defer cancel()
	waits, giveUp := context.WithCancelCause(ctx)
	im.body = body
	im.giveUp = giveUp
	im.reading, im.end = context.WithCancelCause(ctx)
	im.body.Ask(im.HTTP.Header.Get("Expect"))
	held := im.holdResponse()
	lines := bufio.NewReaderSize(held, BufferBytes)

	// When the server stops, no further line is proposed. Shutdown waits for those that have been.
	unwatch := context.AfterFunc(im.opts.Running, func() {
		giveUp(contract.ErrShutdown)
		im.end(nil)
	})
	defer unwatch()
	read := make(chan struct{})
	go func() {
		defer close(read)
		im.end(im.read(ctx, waits, lines))
		held.Wait()
		im.body.Discard()
	}()
	writeErr := im.write(ctx)
	cancel()
	im.end(nil)
	im.body.Finish(writeErr == nil)
	<-read
	im.workers.Wait()
	return writeErr
}

// stopped says whether no more lines are started.
func (im *importRun) stopped() bool { return im.reading.Err() != nil }

// start waits for room in the window, queues a line, and starts a goroutine that applies the line and releases its
// account. If the import ends first, start returns false, and the caller must release the account.
func (im *importRun) start(ctx, waits context.Context, number int, text []byte, account *budget.Account) bool {
	line := &inputLine{
		account: account,
		number:  number,
		size:    im.windowShare(len(text)),
		linked:  make(chan struct{}),
		done:    make(chan struct{}),
	}
	if im.memory.Acquire(ctx, line.size) != nil {
		return false
	}
	if !im.enqueue(line) {
		im.memory.Release(line.size)
		return false
	}
	ahead := im.newest
	im.newest = line
	im.workers.Go(func() {
		defer im.memory.Release(line.size)
		defer close(line.done)
		defer account.Release()
		// Lines are built concurrently, but linked in input order, so that lines with the same key are applied in
		// order.
		line.wrong = im.safely(func() error { return im.build(waits, line, text) })
		if ahead != nil {
			<-ahead.linked
		} else {
			im.queuedFor = im.Queue(line.owner())
		}
		im.linkToPrevious(line)
		im.serve(fair.WithOwner(ctx, im.queuedFor), waits, line)
	})
	return true
}

// The window of a rate-limited import is about 1/limitedWindows of the node's memory, or less.
const limitedWindows = 512

// windowShare returns how many bytes of the window a line of the given length takes. A very long line takes the whole
// window.
//
// The lines of a rate-limited import may hold their memory for minutes. They take a larger share, which in effect
// shrinks the window.
func (im *importRun) windowShare(length int) int64 {
	o := &im.opts
	share := int64(length)
	if im.limited() {
		factor := max(o.WindowBytes*limitedWindows/o.MemoryLimit, 1)
		share = (share + lineBytes/lineCopies) * factor
	}
	return min(share, o.WindowBytes)
}

// limited reports whether the import has hit a rate limit, or is subject to a limit below Window lines per
// second. Such a low limit counts from the start, because the reader could fill the whole window before the leader's
// first refusal arrives.
func (im *importRun) limited() bool {
	return im.Permit.isThrottled() || im.RateLimit() < float64(im.opts.Window)
}

// build decodes a line and makes its command, as PUT does. It makes the last charges to the line's account, and must
// run before the line is linked. After that, a later line may take the overdraft and wait for this line, so a further
// charge could deadlock.
func (im *importRun) build(waits context.Context, line *inputLine, text []byte) error {
	ctx := budget.With(waits, line.account)
	line.account.Credit(int64(len(text)) + lineBytes/2) // readLine has charged for an ordinary document
	err := jsonbody.Decode(ctx, text, &line.in, im.opts.Lists...)
	if err != nil && waits.Err() != nil {
		return gaveUp(waits)
	}
	if err != nil {
		return err
	}
	if err := snippet.ValidateID("id", line.in.ID); err != nil {
		return err
	}
	b := im.Write.NewBuilder(ctx)
	m, err := b.PutDocument(line.in.ID, &line.in)
	if err != nil {
		return err
	}
	line.proposal = write.NewProposal(b, m)
	return nil
}

// linkToPrevious links the line to the previous line with the same key, if that is still in flight.
func (im *importRun) linkToPrevious(line *inputLine) {
	defer close(line.linked)
	if line.wrong != nil {
		return
	}
	line.key = snippet.KeyOf(line.in.ID, snippet.Owner{})
	if owner := line.in.Owner; im.KeyedByOwner && owner != nil {
		line.key = snippet.KeyOf(line.in.ID, snippet.Owner{Type: owner.Type, ID: owner.ID})
	}
	im.mu.Lock()
	defer im.mu.Unlock()
	line.before = im.inFlight[line.key]
	im.inFlight[line.key] = line
}

// safely turns a panic into an error. Nothing else recovers in the goroutines of an import, so a panic would end the
// process.
func (im *importRun) safely(do func() error) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			im.opts.Panics.Inc()
			im.opts.Log.Error("an import line panicked",
				"request_id", im.ID, "panic", cause, "stack", string(debug.Stack()))
			err = errors.New("ndjson: an import line panicked")
		}
	}()
	return do()
}

// enqueue gives the line to the writer, unless the import has ended.
func (im *importRun) enqueue(line *inputLine) bool {
	select {
	case im.slots <- struct{}{}:
	case <-im.reading.Done():
		return false
	}
	im.mu.Lock()
	defer im.mu.Unlock()
	if im.stopped() {
		return false
	}
	im.queue <- line
	return true
}
