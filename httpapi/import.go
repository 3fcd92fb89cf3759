package httpapi

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"runtime/debug"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// An import reads lines of NDJSON and writes their results at the same time, on one connection. Each line is a command
// of its own, which the group commit combines with others, so there is nothing to undo and nothing to remember.
//
// At most settings.ImportWindow lines are between the reader and the writer. That gives backpressure: if the client
// doesn't read its results, the writer blocks, the window fills, the reader stops, and TCP holds the client back.
// Results are held back while a proxy may still be sending the body: see holdResponse.

// importBuffer is the reader's buffer; lines may be longer.
const importBuffer = 64 << 10

// importLine is one line on its way. Its result is there when done is closed.
type importLine struct {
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
	before *importLine
	result wire.ImportResult
	// If the line was applied with wait=embedded, the writer takes its texts, and the log index that has them.
	texts []write.Texts
	index uint64
	// stops is set if the import ends with this line. That happens after any error with stop_on_error, and otherwise
	// after an error of the node, which the following lines would meet too.
	stops bool
	done  chan struct{}
}

// importRun is one import.
type importRun struct {
	x *exchange
	// queue holds the lines in their order. slots is the window: a line takes a slot before it is queued, so a send on
	// queue never blocks.
	queue chan *importLine
	slots chan struct{}
	// memory bounds the bytes of the lines in the window.
	memory *semaphore.Weighted
	// turn lets one line at a time wait for a rate limit: see transport.WaitTurn.
	turn   *semaphore.Weighted
	permit *importPermit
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
	inFlight map[snippet.Key]*importLine
	// idsPerOwner is set if the collection had ids per owner when the import began.
	idsPerOwner bool
	// newest is the line that was read last; only the reader uses it.
	newest *importLine
	body   *transport.StreamReader
	// response is used only by the writer.
	response *importResponseWriter
	// queuedFor is the owner in whose queue the lines wait. The first line sets it before it is linked.
	queuedFor fair.Owner
	// sample has some of the applied texts that came with vectors.
	sample write.Sample
}

// importDocuments serves the import.
func importDocuments(x *exchange) (*reply, error) {
	if rep, err := x.redirect(); rep != nil || err != nil {
		return rep, err
	}
	permit := &importPermit{x: x}
	defer permit.release()
	err := x.admitStream(permit)
	if err == nil {
		err = x.checkCollectionExists()
	}
	if err == nil && x.s.isStopping() {
		// A draining node still serves its open connections. It would end the import before the first line, but after
		// the status 200, so that no proxy would try another node.
		err = contract.ErrShutdown
	}
	if err != nil {
		x.endConnection() // the body is not read to its end
		return nil, err
	}
	x.beginWrite()
	im := &importRun{
		x:        x,
		permit:   permit,
		queue:    make(chan *importLine, x.s.opts.ImportWindow),
		slots:    make(chan struct{}, x.s.opts.ImportWindow),
		memory:   semaphore.NewWeighted(x.s.opts.ImportWindowBytes),
		turn:     semaphore.NewWeighted(1),
		inFlight: map[snippet.Key]*importLine{},
	}
	im.idsPerOwner = x.importsPerOwner()
	return &reply{written: true}, im.run()
}

// importsPerOwner reports whether lines with the same id and different owners are independent, so that they need not
// wait for each other. In doubt it says no, which is only slower.
func (x *exchange) importsPerOwner() bool {
	ctx, cancel := context.WithTimeout(x.ctx(), x.timeout)
	defer cancel()
	if coll, _ := query.CollectionAt(ctx, x.s.node, x.collection, contract.Local); coll != nil && !coll.IDsPerOwner {
		return false
	}
	coll, _ := query.CollectionAt(ctx, x.s.node, x.collection, contract.Linearizable)
	return coll != nil && coll.IDsPerOwner
}

// admitStream refuses an import that would have to wait from its first line on. A later overload only slows the import
// down (see submit), because by then the client has sent a part of its lines.
func (x *exchange) admitStream(permit *importPermit) error {
	ctx, cancel := context.WithTimeout(x.ctx(), x.timeout)
	defer cancel()
	err := x.s.backend.CheckAdmission(ctx, x.origin(1))
	if wait := transport.OverRate(err); wait > 0 && wait <= minRetryAfter {
		// Imports into one collection share its rate limit by waiting for it one line at a time, so a short wait
		// means only that another import is running.
		return permit.throttle()
	}
	x.s.metrics.CountRate(err)
	if err != nil {
		return err
	}
	err = x.s.readyWithoutVote()
	// A new leader admits writes a moment before it is ready. A linearizable read waits for just that.
	if contract.NeedsNextLeader(err) && x.awaitConsistency(contract.Consistency{Level: contract.Linearizable}) == nil {
		err = x.s.readyWithoutVote()
	}
	return err
}

// checkCollectionExists refuses an import with create_collection=false as a whole if there is no collection. If the
// collection is deleted later, the state machine refuses each line.
func (x *exchange) checkCollectionExists() error {
	if !x.query.existingCollection {
		return nil
	}
	ctx, cancel := context.WithTimeout(x.ctx(), x.timeout)
	defer cancel()
	v, _, err := x.s.backend.View(ctx, contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return err
	}
	defer v.Close()
	_, err = x.openCollection(v)
	return err
}

// run reads in the background and writes here. It returns when both are done.
func (im *importRun) run() error {
	control := http.NewResponseController(im.x.g.Writer)
	if err := control.EnableFullDuplex(); err != nil && im.x.g.Request.ProtoMajor < 2 {
		return fmt.Errorf("httpapi: import: %w", err)
	}
	ctx, cancel, body := transport.Detach(im.x.g.Request, im.x.sent, control, im.x.s.opts.ImportIdle, im.stopped)
	defer cancel()
	waits, giveUp := context.WithCancelCause(ctx)
	im.body = body
	im.giveUp = giveUp
	im.reading, im.end = context.WithCancelCause(ctx)
	im.body.Ask(im.x.g.GetHeader("Expect"))
	held := im.holdResponse()
	lines := bufio.NewReaderSize(held, importBuffer)

	// When the server stops, no further line is proposed. Shutdown waits for those that have been.
	unwatch := context.AfterFunc(im.x.s.running, func() {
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
	line := &importLine{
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
			im.queuedFor = im.x.queueOfImport(line)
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
	o := &im.x.s.opts
	share := int64(length)
	if im.limited() {
		factor := max(o.ImportWindowBytes*limitedWindows/o.MemoryLimit, 1)
		share = (share + lineBytes/lineCopies) * factor
	}
	return min(share, o.ImportWindowBytes)
}

// limited reports whether the import has hit a rate limit, or is subject to a limit below ImportWindow lines per
// second. Such a low limit counts from the start, because the reader could fill the whole window before the leader's
// first refusal arrives.
func (im *importRun) limited() bool {
	s := im.x.s
	rate := transport.LowestRate(s.backend.Limits(), im.x.origin(1))
	return im.permit.isThrottled() || rate < float64(s.opts.ImportWindow)
}

// build decodes a line and makes its command, as PUT does. It makes the last charges to the line's account, and must
// run before the line is linked. After that, a later line may take the overdraft and wait for this line, so a further
// charge could deadlock.
func (im *importRun) build(waits context.Context, line *importLine, text []byte) error {
	ctx := budget.With(waits, line.account)
	line.account.Credit(int64(len(text)) + lineBytes/2) // readLine has charged for an ordinary document
	err := jsonbody.Decode(ctx, text, &line.in, writeLists...)
	if err != nil && waits.Err() != nil {
		return gaveUp(waits)
	}
	if err != nil {
		return err
	}
	if err := snippet.ValidateID("id", line.in.ID); err != nil {
		return err
	}
	b := im.x.write.NewBuilder(ctx)
	m, err := b.PutDocument(line.in.ID, &line.in)
	if err != nil {
		return err
	}
	line.proposal = write.NewProposal(b, m)
	return nil
}

// linkToPrevious links the line to the previous line with the same key, if that is still in flight.
func (im *importRun) linkToPrevious(line *importLine) {
	defer close(line.linked)
	if line.wrong != nil {
		return
	}
	line.key = snippet.KeyOf(line.in.ID, snippet.Owner{})
	if owner := line.in.Owner; im.idsPerOwner && owner != nil && im.x.scope.IsZero() {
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
			im.x.s.metrics.panics.Inc()
			im.x.s.log.Error("an import line panicked",
				"request_id", im.x.requestID, "panic", cause, "stack", string(debug.Stack()))
			err = errors.New("httpapi: an import line panicked")
		}
	}()
	return do()
}

// enqueue gives the line to the writer, unless the import has ended.
func (im *importRun) enqueue(line *importLine) bool {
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

// serve applies one line and fills in its result.
func (im *importRun) serve(ctx, waits context.Context, line *importLine) {
	err := im.safely(func() error { return im.apply(ctx, waits, line) })
	id := line.in.ID
	im.mu.Lock()
	if im.inFlight[line.key] == line {
		delete(im.inFlight, line.key)
	}
	im.mu.Unlock()
	// The line stays in the window until the client reads its result, so the rest of its memory is released.
	line.in = wire.DocumentInput{}
	line.proposal = nil
	line.key = ""
	line.before = nil
	line.result.Line = line.number
	if len(id) <= snippet.MaxIDBytes {
		line.result.ID = id
	}
	if err == nil {
		im.x.s.metrics.importLines.WithLabelValues("applied").Inc()
		return
	}
	e, outcome := apierr.TranslateWrite(err)
	line.result.Status = e.Code.Info().Status
	line.result.Code = string(e.Code)
	line.result.Detail = e.Detail
	line.result.Outcome = outcome
	line.result.Quota = e.Quota
	nodeFault := isNodeFault(&line.result)
	line.stops = nodeFault || im.x.flag(wire.ParamStopOnError)
	if nodeFault {
		im.giveUp(err)
	}
	if line.stops {
		im.end(nil)
	}
	kind := "refused"
	if line.result.Outcome == contract.OutcomeUnknown {
		kind = "unknown"
	}
	im.x.s.metrics.importLines.WithLabelValues(kind).Inc()
}

// gaveUp returns the error of a line whose wait ended before it was proposed. If the node is unavailable, that is the
// error which ended the wait. Any other cause, such as the unknown outcome of another line, doesn't apply to this one.
func gaveUp(waits context.Context) error {
	cause := context.Cause(waits)
	if apierr.Translate(cause).Code.Info().Status == http.StatusServiceUnavailable {
		return cause
	}
	return &apierr.Error{
		Code:   wire.CodeTimeout,
		Detail: "the import ended before this line was proposed; nothing was written",
	}
}

// apply waits for the line's turn and writes the document, as PUT does. While the
// node is overloaded or the collection is over its rate, it tries again: that
// holds the client back instead of failing the line.
func (im *importRun) apply(ctx, waits context.Context, line *importLine) error {
	if line.wrong != nil {
		return line.wrong
	}
	if line.before != nil {
		select {
		case <-line.before.done:
		case <-waits.Done():
			return gaveUp(waits)
		}
	}
	p := line.proposal
	result, err := im.submit(ctx, waits, line)
	if err != nil {
		return err
	}
	if err := apierr.Refusal(result, false); err != nil {
		return err
	}
	line.result.Status = appliedStatus[result.GetOutcome()]
	line.result.Revision = result.GetDocument().GetRevision()
	line.result.VectorReport = p.Vectors
	im.sample.Add(p)
	if im.x.query.wait {
		line.texts, line.index = p.Texts(result), result.GetIndex()
	}
	return nil
}

// submit proposes the command of a line. It waits out overload and write conflicts for up to settings.ImportRetry, and
// rate limits for any length of time.
func (im *importRun) submit(ctx, waits context.Context, line *importLine) (*command.Result, error) {
	s := im.x.s
	retryUntil := time.Now().Add(s.opts.ImportRetry)
	whileBusy := func(attempt int, result *command.Result, err error) (time.Duration, bool) {
		retryAfter, busy := write.Busy(result, err)
		if !busy || time.Now().After(retryUntil) {
			return 0, false
		}
		s.metrics.importRetry.Inc()
		longest := min(max(write.Backoff(attempt), retryAfter), write.MaxBackoff)
		return rand.N(longest), true
	}
	attempts := write.Retry(waits, whileBusy, func() (*command.Result, error) {
		var result *command.Result
		err := transport.WaitTurn(waits, im.turn, func() (err error) {
			// Check the context first, because Acquire takes a free permit even if its context has ended.
			if waits.Err() != nil || s.imported.Acquire(waits, fair.OwnerOf(ctx), 1) != nil {
				return transport.ErrGaveUp
			}
			result, err = im.propose(ctx, line.proposal)
			if transport.OverRate(err) > 0 {
				line.account.Park()
				_ = im.permit.throttle() // on failure, the import continues with its bulk permit
			}
			return err
		})
		return result, err
	})
	if attempts.Interrupted || errors.Is(attempts.Err, transport.ErrGaveUp) {
		return nil, gaveUp(waits)
	}
	return attempts.Result, attempts.Err
}

// propose submits a line's command once, and then releases the line's permit in service.imported.
func (im *importRun) propose(ctx context.Context, p *write.Proposal) (*command.Result, error) {
	defer im.x.s.imported.Release(fair.OwnerOf(ctx), 1)
	ctx, cancel := context.WithTimeout(ctx, im.x.timeout)
	defer cancel()
	return im.x.write.Submit(ctx, p)
}

// read cuts the body into lines and starts each. It returns io.EOF at the end of the body, nil if the import was
// stopped, or else the error of the read. Blank lines are skipped, but have a number.
func (im *importRun) read(ctx, waits context.Context, body *bufio.Reader) error {
	for number := 1; ; number++ {
		// Under a rate limit, don't read the next line while the window is full. The line would hold memory for a long
		// time.
		if im.limited() {
			im.awaitWindow()
		}
		account := im.x.s.accounts.Open(fair.OwnerOf(ctx))
		if im.newest != nil {
			account.After = im.newest.linked // a line waits for the earlier ones to be built
		}
		text, err := im.readLine(body, &account)
		im.x.received += int64(len(text))
		whole := err == nil || errors.Is(err, io.EOF) // after another error, it may be half of a line
		text = bytes.TrimSpace(text)
		started := whole && len(text) > 0 && !im.stopped() && im.start(ctx, waits, number, text, &account)
		if !started {
			account.Release()
		}
		if !started && im.stopped() {
			return nil
		}
		if err != nil {
			return err
		}
	}
}

// awaitWindow waits until the window is not full, or the import ends.
func (im *importRun) awaitWindow() {
	err := im.memory.Acquire(im.reading, 1)
	if err == nil {
		im.memory.Release(1)
	}
}

// A line is in memory lineCopies times: as text, decoded, and as a command. Its goroutine takes lineBytes.
const lineCopies, lineBytes = 3, 4 << 10

// readLine reads a line like wire.ReadLine, and charges for it as it arrives. So imports slow down when their lines
// fill the node's memory.
func (im *importRun) readLine(body *bufio.Reader, account *budget.Account) ([]byte, error) {
	var line []byte
	var deadline *time.Timer
	for {
		piece, readErr := body.ReadSlice('\n')
		length := len(line) + len(piece)
		if length > maxImportLine {
			return nil, wire.ErrLineTooLong
		}
		more := errors.Is(readErr, bufio.ErrBufferFull)
		broken := readErr != nil && !more && !errors.Is(readErr, io.EOF)
		if length == 0 || broken {
			return line, readErr
		}
		size := len(piece)
		if !more { // the copies are charged last, so that a slow client holds only what it has sent
			size += (lineCopies-1)*length + lineBytes
		}
		if err := account.Charge(im.reading, "the next line", int64(size)); err != nil {
			return nil, apierr.Translate(err)
		}
		line = append(line, piece...)
		if !more {
			return line, readErr
		}
		if account.Overdrawn() && deadline == nil {
			// This line holds the overdraft, so all other large requests wait for this client. The rest of the line
			// must therefore arrive within MaxTimeout, the longest time that any other body may take.
			deadline = time.AfterFunc(im.x.s.opts.MaxTimeout, im.endSlowLine)
			defer deadline.Stop()
		}
	}
}

func (im *importRun) endSlowLine() {
	im.end(apierr.New(wire.CodeTimeout, "", "a long line took more than %v to arrive while the node was short of "+
		"memory; send it faster, or raise --memory-limit", im.x.s.opts.MaxTimeout))
}
