package ndjson

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// minReadAhead equals client.DefaultImportBytes, the size of the Go client's import requests. That client gives
// up if it sees no results, and results may be held back until the whole body has been read. So even a small node must
// read this far ahead.
const minReadAhead = 4 << 20

// errStalled ends an import whose client sends lines without reading their results.
var errStalled = errors.New("ndjson: the answers of an import are not read")

// responseWriter writes the lines of an import's response. A client that sends everything before it reads, as
// Python's requests does, deadlocks once the connection's buffers are full. So when a write has blocked for
// Options.Stall, stalled is called, which ends the import. The write goes on waiting, while the rest of the
// body is discarded. The client then gets to read the results, whose last line says why the import ended.
type responseWriter struct {
	to      http.ResponseWriter
	request *http.Request
	limits  *Limits
	stalled func()
	// due is closed when the response should begin, and nil once it has. Until then the results collect in held.
	due  <-chan struct{}
	held []byte
	// overflowed is called if the response begins early, because held has reached Options.WindowBytes.
	overflowed func()
	// err is the first error of the connection.
	err error
}

// holdResponse prepares the response without sending any of it, and returns the request's body. The response begins
// when that body has been read, or earlier as transport.Hold describes.
func (im *importRun) holdResponse() *transport.HeldBody {
	o := &im.opts
	im.Writer.Header().Set("X-Accel-Buffering", "no") // nginx then passes each result on at once
	im.StartResponse()
	due, release := context.WithCancel(im.reading)
	im.response = &responseWriter{
		to:      im.Writer,
		request: im.HTTP,
		limits:  &o.Limits,
		stalled: func() { im.end(errStalled) },
		due:     due.Done(),
		// A proxy may stop sending once the response begins. Detect that stall early, so that the last line of the
		// response can report it before the proxy times out.
		overflowed: func() { im.body.ShortenIdle(o.Stall) },
	}
	readAhead := max(o.WindowBytes, minReadAhead)
	if im.Sent.ContentLength > readAhead { // reading ahead would use memory without reaching the body's end
		readAhead = 0
	}
	return transport.NewHeldBody(im.body, transport.HoldFor(im.Sent, im.ErrorsOnly), o.Hold, readAhead, release)
}

func (w *responseWriter) Write(p []byte) (int, error) {
	if w.due == nil {
		w.send(p)
		return len(p), w.err
	}
	w.held = append(w.held, p...)
	select {
	case <-w.due:
		w.begin()
	default:
		if int64(len(w.held)) >= w.limits.WindowBytes {
			w.overflowed()
			w.begin()
		}
	}
	return len(p), w.err
}

// begin sends the header and the results that were held back, if it hasn't yet.
func (w *responseWriter) begin() {
	if w.due == nil {
		return
	}
	w.due = nil
	w.send(nil)
	for piece := range slices.Chunk(w.held, BufferBytes) {
		w.send(piece)
	}
	w.held = nil
}

// send writes to the connection, unless that has failed before.
func (w *responseWriter) send(p []byte) {
	if w.err != nil {
		return
	}
	o := w.limits
	defer transport.WriteWithin(w.to, w.request, o.Stall+o.Idle)()
	timer := time.AfterFunc(o.Stall, w.stalled)
	defer timer.Stop()
	_, err := w.to.Write(p)
	if err == nil {
		err = http.NewResponseController(w.to).Flush()
	}
	if err != nil {
		w.err = fmt.Errorf("%w: %w", transport.ErrClientGone, err)
	}
}

// write sends the results in the order of the lines. A last line says why the import ended, and where to resume.
func (im *importRun) write(ctx context.Context) error {
	out := bufio.NewWriterSize(im.response, BufferBytes)
	flush := out.Flush
	if im.ErrorsOnly {
		// Nothing is sent before the body has ended, so that no client, however
		// it sends, can be held up by responses.
		flush = func() error { return nil }
	}
	sum := summary{stopOnError: im.StopOnError}
	last := &sum.last
	full := false
	vectors := vectorWait{Request: &im.Request, began: time.Now()}
	for {
		if len(im.queue) == 0 {
			_ = flush() // the client may wait for these results; bufio repeats an error at the next write
		}
		line := im.next()
		if line == nil {
			break
		}
		if err := im.await(ctx, line, flush); err != nil {
			return fmt.Errorf("ndjson: write results: %w", err)
		}
		sum.add(&line.result)
		vectors.add(ctx, line)
		if line.stops && last.Code == "" {
			last.Status = line.result.Status
			last.Code = line.result.Code
			last.Detail = fmt.Sprintf("the import ended at line %d: %s", line.number, line.result.Detail)
		}
		applied := line.result.Code == ""
		if im.ErrorsOnly && (applied || full) {
			continue
		}
		text, err := jsonbody.Encode(&line.result)
		if err != nil {
			return err
		}
		if im.ErrorsOnly && len(text) > out.Available() {
			// The write would flush the buffer before the body has ended. Further errors are only counted.
			full = true
			continue
		}
		if _, err := out.Write(text); err != nil {
			return fmt.Errorf("ndjson: write results: %w", err)
		}
	}
	im.response.begin()
	last.Done = true
	im.explainEnd(last)
	warning := im.Write.CompareVectors(ctx, &im.sample)
	if im.Wait && last.Code == "" {
		_ = flush() // the client needn't send these lines again if it gives up the wait
		warning = vectors.finish(ctx, last, warning)
	}
	last.Warning, last.WarningCodes = warning.Text, warning.Codes()
	text, err := jsonbody.Encode(last)
	if err != nil {
		return err
	}
	_, _ = out.Write(text) // Flush returns its error
	if err := out.Flush(); err != nil {
		return fmt.Errorf("ndjson: write results: %w", err)
	}
	return nil
}

// next waits for the next line. It returns nil after the last one.
func (im *importRun) next() *inputLine {
	select {
	case line := <-im.queue:
		<-im.slots
		return line
	case <-im.response.due:
		im.response.begin()
		return im.next()
	case <-im.reading.Done():
	}
	// Reading has ended. Once this holds the lock, enqueue adds no more lines, so an empty queue stays empty.
	im.mu.Lock()
	defer im.mu.Unlock()
	select {
	case line := <-im.queue:
		return line
	default:
		return nil
	}
}

// await waits until the line has its result. Before it waits, it sends what is
// in the buffer: the client may wait for these responses before it goes on.
func (im *importRun) await(ctx context.Context, line *inputLine, flush func() error) error {
	select {
	case <-line.done:
		return nil
	default:
	}
	if err := flush(); err != nil {
		return err
	}
	select {
	case <-line.done:
		return nil
	case <-im.response.due:
		im.response.begin()
		return im.await(ctx, line, flush)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// explainEnd says in the last line why the import ended before its body did.
// Reading must have ended.
func (im *importRun) explainEnd(last *wire.ImportResult) {
	readErr := context.Cause(im.reading)
	if last.Code != "" || errors.Is(readErr, io.EOF) {
		return
	}
	o := &im.opts
	e := &apierr.Error{Code: wire.CodeTimeout}
	switch {
	case errors.As(readErr, &e): // it can't be decompressed, or a line takes too much memory or time
	case errors.Is(readErr, context.Canceled):
		e = apierr.Translate(contract.ErrShutdown) // a line that ends the import has explained itself
	case errors.Is(readErr, errStalled):
		e.Detail = fmt.Sprintf("the answers were not read for %v, so no more lines were taken; "+
			"read them while you send, or ask for %s=%s, which answers at the end",
			o.Stall, wire.ParamResults, ResultsErrors)
	case errors.Is(readErr, wire.ErrLineTooLong):
		e.Code = wire.CodeBodyTooLarge
		e.Detail = fmt.Sprintf("the line after %d is longer than %d bytes; nothing after it was read",
			last.LastLine, im.opts.MaxLineBytes)
	default:
		e.Detail = fmt.Sprintf("the body broke off, or nothing came for %v. A proxy may stop sending once the response "+
			"has begun: then send fewer lines at a time, or ask for %s=%s, which answers at the end",
			im.body.Idle(), wire.ParamResults, ResultsErrors)
	}
	last.Status = e.Code.Info().Status
	last.Code = string(e.Code)
	last.Detail = e.Detail
}

// summary counts the results of an import for its last line.
type summary struct {
	stopOnError bool
	last        wire.ImportResult
	// frozen is set once LastLine must not advance any more.
	frozen bool
}

// add counts the next result. Revision is the newest that the import has made.
//
// LastLine stops before the first line that must be sent again, or at a line whose own fault ends the import. Later
// lines may have been applied as well, but a client that resumes after LastLine loses nothing.
func (s *summary) add(r *wire.ImportResult) {
	refused := r.Code != ""
	if refused {
		s.last.Failed++
	} else {
		s.last.Applied++
		s.last.Add(r.VectorReport)
		s.last.Revision = max(s.last.Revision, r.Revision)
	}
	if s.frozen || isNodeFault(r) {
		s.frozen = true
		return
	}
	s.last.LastLine = r.Line
	s.frozen = refused && s.stopOnError
}

// isNodeFault reports whether a line failed through no fault of its own, and so must be sent again. The Go client
// resumes at the same lines.
func isNodeFault(r *wire.ImportResult) bool {
	return r.Status >= http.StatusInternalServerError ||
		r.Status == http.StatusTooManyRequests ||
		r.Status == http.StatusUnauthorized || // the token was revoked meanwhile
		r.Code == string(wire.CodeWriteConflict)
}
