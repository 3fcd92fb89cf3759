package httpapi

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// errStalled is why an import ends whose client sends and does not read.
var errStalled = errors.New("httpapi: the answers of an import are not read")

// importResponseWriter writes the lines of an import's response to the client. One that
// reads nothing before it has sent everything, as Python's requests does, ends
// up in a deadlock when the buffers on the way are full. So when a write has
// waited for settings.ImportStall, stalled is called, which ends the import. The
// write still has time: what the client sends is thrown away then, until it
// comes to read the responses, and the last line says why.
type importResponseWriter struct {
	c       *call
	stalled func()
}

func (w importResponseWriter) Write(p []byte) (int, error) {
	o := &w.c.s.opts
	defer w.c.writeWithin(o.ImportStall + o.ImportIdle)()
	timer := time.AfterFunc(o.ImportStall, w.stalled)
	defer timer.Stop()
	n, err := w.c.g.Writer.Write(p)
	if err != nil {
		return n, err
	}
	return n, http.NewResponseController(w.c.g.Writer).Flush()
}

// write sends the results in the order of the lines, and the last line, which
// says why the import ended and up to where it is answered.
func (im *importRun) write(ctx context.Context) error {
	out := bufio.NewWriterSize(importResponseWriter{&im.x.call, func() { im.end(errStalled) }}, importBuffer)
	flush := out.Flush
	if im.x.query.errorsOnly {
		// Nothing is sent before the body has ended, so that no client, however
		// it sends, can be held up by responses.
		flush = func() error { return nil }
	}
	sum := importSum{stopOnError: im.x.query.stopOnError}
	last := &sum.last
	full := false
	for {
		if len(im.queue) == 0 {
			_ = flush() // before a wait for the client; the error comes again with the next line
		}
		line := im.next()
		if line == nil {
			break
		}
		if err := im.await(ctx, line, flush); err != nil {
			return fmt.Errorf("httpapi: import: write results: %w", err)
		}
		sum.add(&line.result)
		if line.stops && last.Code == "" {
			last.Status, last.Code = line.result.Status, line.result.Code
			last.Detail = fmt.Sprintf("the import ended at line %d: %s", line.number, line.result.Detail)
		}
		if im.x.query.errorsOnly && (line.result.Code == "" || full) {
			continue
		}
		text, err := jsonbody.Encode(&line.result)
		if err != nil {
			return err
		}
		if full = im.x.query.errorsOnly && len(text) > out.Available(); full {
			continue
		}
		if _, err := out.Write(text); err != nil {
			return fmt.Errorf("httpapi: import: write results: %w", err)
		}
	}
	last.Done = true
	im.explainEnd(last)
	text, err := jsonbody.Encode(last)
	if err != nil {
		return err
	}
	_, _ = out.Write(text) // Flush returns its error
	if err := out.Flush(); err != nil {
		return fmt.Errorf("httpapi: import: write results: %w", err)
	}
	return nil
}

// next waits for the next line; nil: there is none any more.
func (im *importRun) next() *importLine {
	select {
	case line := <-im.queue:
		<-im.slots
		return line
	case <-im.reading.Done():
	}
	im.mu.Lock() // after that, no line comes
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
func (im *importRun) await(ctx context.Context, line *importLine, flush func() error) error {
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
	case <-ctx.Done():
		return ctx.Err()
	}
}

// explainEnd says in the last line why the import ended before its body did.
// Nothing is read any more when it is called.
func (im *importRun) explainEnd(last *wire.ImportResult) {
	readErr := context.Cause(im.reading)
	if last.Code != "" || errors.Is(readErr, io.EOF) {
		return
	}
	o := &im.x.s.opts
	e := &apierr.Error{Code: wire.CodeTimeout}
	switch {
	case errors.As(readErr, &e): // it can't be decompressed
	case errors.Is(readErr, context.Canceled):
		e = apierr.Translate(contract.ErrShutdown) // a line that ends the import has explained itself
	case errors.Is(readErr, errStalled):
		e.Detail = fmt.Sprintf("the answers were not read for %v, so no more lines were taken; "+
			"read them while you send, or ask for %s=%s, which answers at the end",
			o.ImportStall, wire.ParamResults, resultsErrors)
	case errors.Is(readErr, wire.ErrLineTooLong):
		e.Code = wire.CodeBodyTooLarge
		e.Detail = fmt.Sprintf("the line after %d is longer than %d bytes; nothing behind it was read",
			last.LastLine, maxImportLine)
	default:
		e.Detail = fmt.Sprintf("the body broke off, or nothing came for %v", o.ImportIdle)
	}
	last.Status, last.Code, last.Detail = e.Code.Info().Status, string(e.Code), e.Detail
}

// importSum counts the results of an import for its last line.
type importSum struct {
	stopOnError bool
	last        wire.ImportResult
	// stands is set when LastLine moves no more.
	stands bool
}

// add counts the next result. Revision is the newest that the import has made.
// LastLine goes up to the first line that is to be sent again, or that ends the
// import by a fault of its own. Lines behind it may have been applied as well;
// whoever resumes there loses nothing.
func (s *importSum) add(r *wire.ImportResult) {
	refused := r.Code != ""
	if refused {
		s.last.Failed++
	} else {
		s.last.Applied++
		s.last.Add(r.VectorReport)
		s.last.Revision = max(s.last.Revision, r.Revision)
	}
	if s.stands || nodesTrouble(r) {
		s.stands = true
		return
	}
	s.last.LastLine, s.stands = r.Line, refused && s.stopOnError
}

// nodesTrouble says whether a line failed for no fault of its own, so that it
// is to be sent again. The Go client resumes at the same lines.
func nodesTrouble(r *wire.ImportResult) bool {
	return r.Status >= http.StatusInternalServerError ||
		r.Status == http.StatusTooManyRequests ||
		r.Status == http.StatusUnauthorized || // the token was revoked meanwhile
		r.Code == string(wire.CodeWriteConflict)
}
