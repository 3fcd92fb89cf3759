package client

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// maxResultLine bounds one line of the response to an import.
	maxResultLine = 1 << 20
	// stallFactor times Options.Timeout is how long an import may go without a new
	// result before it fails. A single attempt is given up after one Timeout.
	stallFactor = 4
	// lastResultsTimeout is how long to wait for the remaining results after a node has
	// refused a line and ended the import. It only delays the next attempt.
	lastResultsTimeout = time.Second
)

// lines is the body of one import request: documents as NDJSON, without line ends.
// They are kept until each has a result, so that the rest can be resent.
type lines [][]byte

func (l lines) body() []byte { return append(bytes.Join(l, []byte("\n")), '\n') }

// callbackError marks an error returned by the caller's callback.
type callbackError struct{ err error }

func (e *callbackError) Error() string { return e.err.Error() }
func (e *callbackError) Unwrap() error { return e.err }

// onResult is called with the result of line i of those sent.
type onResult func(i int, res wire.ImportResult) error

// sendLines imports the lines and calls fn once with the result of each, in order.
// It returns how many times it resumed, and an error if some lines have no result or
// the import was stopped by a refused line or by fn.
func (c *core) sendLines(
	ctx context.Context, r *request, maxResumes int, l lines, fn onResult,
) (resumes int, err error) {
	if c.isClosed() {
		return 0, ErrClosed
	}
	maybe := false
	for done := 0; ; {
		rest := func(i int, res wire.ImportResult) error { return fn(done+i, res) }
		some, size := l[done:].within(r.proxyLimit.Load())
		n, epochResumes, err := c.sendEpoch(ctx, r, maxResumes, &maybe, some, rest)
		if errors.Is(err, errSendFewer) {
			r.proxyLimit.Store(size / 2)
			err = nil
		}
		done += n
		resumes += epochResumes
		if err != nil || done == len(l) {
			return resumes, err
		}
	}
}

// sendEpoch retries until an attempt yields results, and returns their number. The
// deadline of an epoch therefore bounds the time without progress, not the import.
func (c *core) sendEpoch(
	ctx context.Context, r *request, maxResumes int, maybe *bool, l lines, fn onResult,
) (answered, resumes int, err error) {
	t := newRetryState(c, r)
	t.maxSpent, t.maybe = maxResumes+1, *maybe
	epoch, cancel := context.WithTimeout(ctx, stallFactor*c.opts.Timeout)
	defer cancel()
	for {
		ep, err := t.pick()
		if err != nil {
			return 0, resumes, err
		}
		n, fail, err := c.importAttempt(ctx, ep, t, l, fn)
		t.attempts++
		switch {
		case err != nil:
			return n, resumes, err
		case fail == nil:
			return n, resumes, nil
		case fail.err.tooLargeForProxy() && len(l) > 1:
			// A streaming proxy may have forwarded the first lines before it refused the request.
			*maybe = true
			return 0, resumes, errSendFewer
		case fail.err.tooLargeForProxy() && len(l) == 1:
			return 1, resumes, refuseLine(r, ep, tooLargeResult(l[0], fail.err), fn)
		}
		again := t.again(epoch, ep, fail)
		*maybe = t.maybe
		if !again {
			return n, resumes, t.final(epoch, fail)
		}
		resumes++
		if n > 0 {
			return n, resumes, nil
		}
	}
}

// errSendFewer tells the caller of sendEpoch to retry with fewer lines, because a proxy has refused the request as too
// large.
var errSendFewer = errors.New("client: too many lines for a proxy")

// refuseLine reports the result of a request's only line, as if a node had refused it.
func refuseLine(r *request, ep *endpoint, res wire.ImportResult, fn onResult) error {
	if err := fn(0, res); err != nil {
		return &callbackError{err}
	}
	if r.stopOnError {
		return lineError(r, ep.url, &res)
	}
	return nil
}

// importAttempt sends the lines to one node and reads the results. n is the number
// of lines with a final result. err, unlike fail, ends the import.
func (c *core) importAttempt(
	ctx context.Context, ep *endpoint, t *retryState, l lines, fn onResult,
) (n int, fail *failure, err error) {
	r := t.r
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watchdog := time.AfterFunc(c.opts.Timeout, func() { cancel(errStalled) })
	defer watchdog.Stop()
	end := t.watch(ep, cancel)
	defer func() { end(fail) }()
	failed := func(f *failure) *failure {
		f.partial = f.sent && f.err.Status == 0
		if f.timeout && context.Cause(ctx) != nil {
			f.err.Cause = context.Cause(ctx)
		}
		return f
	}
	attempt := *r
	attempt.body = l.body()
	resp, fail := c.open(ctx, ep, &attempt)
	if fail != nil {
		return 0, failed(fail), nil
	}
	defer resp.Body.Close()
	in := bufio.NewReaderSize(resp.Body, 32<<10)
	var refused *wire.ImportResult // set if the import stops because of this line
	for ; n < len(l); n++ {
		res, err := readResult(in)
		if refused != nil && (err != nil || res.Done || res.Line != n+1) {
			break // no more results of lines that were already in progress
		}
		if err != nil {
			return n, failed(r.lost(ep, err, true)), nil
		}
		watchdog.Reset(c.opts.Timeout)
		t.progressed()
		if refused == nil {
			if fail := resultFailure(r, ep, resp, res, n+1); fail != nil {
				if res.Outcome == OutcomeNotApplied && res.Line == n+1 {
					watchdog.Reset(min(c.opts.Timeout, lastResultsTimeout))
					fail.partial = !restIsNotApplied(in, len(l)-res.Line)
				}
				return n, fail, nil
			}
		}
		if err := observeLine(r, ep, resp, res); err != nil {
			return n, nil, err
		}
		if err := fn(n, res); err != nil {
			return n, nil, &callbackError{err}
		}
		if refused == nil && r.stopOnError && !applied(res) {
			refused = new(res)
		}
	}
	if refused != nil {
		return n, nil, lineError(r, ep.url, refused)
	}
	if summary, err := readResult(in); err == nil && summary.Warning != "" {
		c.warnings.report(summary.Warning, c.opts.OnWarning)
	}
	// Read to the end, so that the connection can be reused.
	_, _ = io.Copy(io.Discard, io.LimitReader(in, maxResultLine))
	t.succeeded(ep, resp.Header)
	return n, nil, nil
}

// restIsNotApplied reads the results of at most so many further lines, and reports
// whether the node has applied none of them. Lines are applied concurrently, so the
// refusal of one says nothing about the next. A node reports every line that it has
// begun, before the summary.
func restIsNotApplied(in *bufio.Reader, lines int) bool {
	for range lines + 1 {
		res, err := readResult(in)
		if err != nil {
			return false
		}
		if res.Done {
			return true
		}
		if res.Outcome != OutcomeNotApplied {
			return false
		}
	}
	return false
}

// observeLine updates the session with the revision of an applied line. The index in
// the response's header does not include it, because it was sent first.
func observeLine(r *request, ep *endpoint, resp *http.Response, res wire.ImportResult) error {
	if !applied(res) {
		return nil
	}
	header := http.Header{}
	header.Set(wire.HeaderCluster, resp.Header.Get(wire.HeaderCluster))
	header.Set(wire.HeaderIndex, strconv.FormatUint(res.Revision, 10))
	return r.observe(&answer{status: res.Status, header: header}, ep, 1)
}

// lineError returns the error of a line that was not applied.
func lineError(r *request, endpoint string, res *wire.ImportResult) *Error {
	e := r.fail(endpoint)
	e.Status = res.Status
	e.Problem = wire.Problem{
		Status:  res.Status,
		Code:    wire.Code(res.Code),
		Detail:  fmt.Sprintf("%s (document %q)", res.Detail, res.ID),
		Outcome: res.Outcome,
		Quota:   res.Quota,
	}
	return e
}

var errStalled = errors.New("client: import timed out waiting for results")

// readResult reads one line of the response.
func readResult(in *bufio.Reader) (res wire.ImportResult, err error) {
	line, err := wire.ReadLine(in, maxResultLine)
	switch {
	case errors.Is(err, wire.ErrLineTooLong):
		return res, ErrAnswerTooLarge
	case errors.Is(err, io.EOF):
		err = io.ErrUnexpectedEOF // an incomplete line is no result
	}
	if err != nil {
		return res, fmt.Errorf("read the answer: %w", err)
	}
	if err := json.Unmarshal(line, &res); err != nil {
		return res, fmt.Errorf("decode line %.100q of the answer: %w", line, err)
	}
	return res, nil
}

// resultFailure returns nil if the result of a line is final. Otherwise the import
// resumes at that line and resends everything after it.
func resultFailure(r *request, ep *endpoint, resp *http.Response, res wire.ImportResult, want int) *failure {
	again := wire.RetryOf(wire.Code(res.Code), res.Status) != wire.RetryNever
	if !res.Done && res.Line == want && !again {
		return nil
	}
	e := lineError(r, ep.url, &res)
	switch {
	case res.Done: // the node ended the import early
		e.Problem.Detail = res.Detail
		if res.Code == "" {
			e.Status, e.Cause = 0, fmt.Errorf("the node answered %d lines only: %w", want-1, io.ErrUnexpectedEOF)
		} else if e.Status == 0 {
			e.Status = e.Problem.Code.Info().Status
		}
	case res.Line != want:
		e.Status, e.Problem = 0, wire.Problem{}
		e.Cause = fmt.Errorf("the node answered line %d, the next is line %d", res.Line, want)
	}
	return &failure{err: e, header: resp.Header, sent: true, partial: true}
}
