package ndjson

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// serve applies one line and fills in its result.
func (im *importRun) serve(ctx, waits context.Context, line *inputLine) {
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
		im.opts.Lines.WithLabelValues("applied").Inc()
		return
	}
	e, outcome := apierr.TranslateWrite(err)
	line.result.Status = e.Code.Info().Status
	line.result.Code = string(e.Code)
	line.result.Detail = e.Detail
	line.result.Outcome = outcome
	line.result.Quota = e.Quota
	nodeFault := isNodeFault(&line.result)
	line.stops = nodeFault || im.StopOnError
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
	im.opts.Lines.WithLabelValues(kind).Inc()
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
func (im *importRun) apply(ctx, waits context.Context, line *inputLine) error {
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
	line.result.Status = transport.AppliedStatus[result.GetOutcome()]
	line.result.Revision = result.GetDocument().GetRevision()
	line.result.VectorReport = p.Vectors
	im.sample.Add(p)
	if im.Wait {
		line.texts, line.index = p.Texts(result), result.GetIndex()
	}
	return nil
}

// submit proposes the command of a line. It waits out overload and write conflicts for up to Options.Retry, and
// rate limits for any length of time.
func (im *importRun) submit(ctx, waits context.Context, line *inputLine) (*command.Result, error) {
	retryUntil := time.Now().Add(im.opts.Retry)
	whileBusy := func(attempt int, result *command.Result, err error) (time.Duration, bool) {
		retryAfter, busy := write.Busy(result, err)
		if !busy || time.Now().After(retryUntil) {
			return 0, false
		}
		im.opts.Retries.Inc()
		longest := min(max(write.Backoff(attempt), retryAfter), write.MaxBackoff)
		return rand.N(longest), true
	}
	attempts := write.Retry(waits, whileBusy, func() (*command.Result, error) {
		var result *command.Result
		err := transport.WaitTurn(waits, im.turn, func() (err error) {
			// Check the context first, because Acquire takes a free permit even if its context has ended.
			if waits.Err() != nil || im.Proposed.Acquire(waits, fair.OwnerOf(ctx), 1) != nil {
				return transport.ErrGaveUp
			}
			result, err = im.propose(ctx, line.proposal)
			if transport.OverRate(err) > 0 {
				line.account.Park()
				_ = im.Permit.Throttle() // on failure, the import continues with its bulk permit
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

// propose submits a line's command once, and then releases the line's permit in Importer.Proposed.
func (im *importRun) propose(ctx context.Context, p *write.Proposal) (*command.Result, error) {
	defer im.Proposed.Release(fair.OwnerOf(ctx), 1)
	ctx, cancel := context.WithTimeout(ctx, im.Timeout)
	defer cancel()
	return im.Write.Submit(ctx, p)
}
