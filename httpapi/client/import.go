package client

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"net/url"
	"sync/atomic"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// The defaults and limits of an import.
const (
	// DefaultImportBytes and DefaultImportLines bound one request of an import. Its
	// lines stay in memory until they have a result, so that they can be resent.
	DefaultImportBytes = 4 << 20
	DefaultImportLines = 10_000
	// MaxLineBytes bounds one line of an import. It is also the node's limit.
	MaxLineBytes = 4 << 20
)

// ImportOptions are the settings of one import. The zero value works.
type ImportOptions struct {
	// MaxBytes and MaxLines bound one request; 0 means the default.
	MaxBytes int
	MaxLines int
	// MaxResumes is how many times in a row the import is resumed without making
	// progress. Waiting for an election does not count. 0 means Options.MaxAttempts.
	MaxResumes int
	// Endpoint sends the import to one node; empty means the leader.
	Endpoint string
	// StopOnError ends the import with an *Error at the first document that the node
	// refuses. Later documents that were already sent may have been applied; OnResult
	// is called for those with a known result.
	StopOnError bool
	// NoCreateCollection refuses the documents if the collection doesn't exist, rather than create it.
	NoCreateCollection bool
	// OnResult, if set, is called once with the result of each document, in order. If
	// it returns an error, the import ends. Line numbers start at 1 and refer to the
	// whole input.
	OnResult func(wire.ImportResult) error
}

// ImportSummary is what an import has done, even if it failed.
type ImportSummary struct {
	// Lines is the number of lines with a result: Applied + Failed.
	Lines, Applied, Failed int
	// LastLine is the last line up to which every line has a final result. With
	// StopOnError, that is at most the refused line. To continue later, skip this
	// many lines of the input, or fix the refused line and start with it.
	LastLine int
	// Resumes is how many times the import resumed after a failure.
	Resumes int
	// VectorReport is about the vectors of the applied lines.
	wire.VectorReport
}

// Import writes documents from NDJSON: one JSON object with an "id" per line. Empty
// lines are skipped. If the connection breaks or the leader fails, the import resumes
// after the last line with a result. Refused documents are counted in Failed and do
// not end the import unless StopOnError is set. If a proxy refuses a request as too
// large, the import goes on with smaller ones.
//
// A line whose result was lost is sent again. That is harmless unless another client
// has changed the document in the meantime: its change is then overwritten.
func (c *Client) Import(ctx context.Context, coll string, in io.Reader, o ImportOptions) (ImportSummary, error) {
	r := bufio.NewReaderSize(in, 64<<10)
	number := 0
	return c.importAll(ctx, coll, o, func() ([]byte, int, error) {
		for {
			number++
			line, err := wire.ReadLine(r, MaxLineBytes+len("\n"))
			if errors.Is(err, wire.ErrLineTooLong) {
				err = fmt.Errorf("client: %w: it may have %d bytes", err, MaxLineBytes)
			}
			text := bytes.TrimSpace(line)
			if len(text) > 0 && errors.Is(err, io.EOF) {
				err = nil
			}
			if err != nil || len(text) > 0 {
				return text, number, err
			}
		}
	})
}

// ImportDocuments is like Import but takes documents, each of which must have an ID.
func (c *Client) ImportDocuments(
	ctx context.Context, coll string, docs iter.Seq[wire.DocumentInput], o ImportOptions,
) (ImportSummary, error) {
	next, stop := iter.Pull(docs)
	defer stop()
	number := 0
	return c.importAll(ctx, coll, o, func() ([]byte, int, error) {
		number++
		doc, ok := next()
		if !ok {
			return nil, number, io.EOF
		}
		line, err := encodeLine(doc)
		return line, number, err
	})
}

// encodeLine returns the document as a line of an import.
func encodeLine(doc wire.DocumentInput) ([]byte, error) {
	if doc.ID == "" {
		return nil, errors.New("client: each imported document needs an ID, so that retries are safe")
	}
	line, err := encode(doc)
	if err != nil {
		return nil, fmt.Errorf("client: encode document %q: %w", doc.ID, err)
	}
	if len(line) >= MaxLineBytes {
		return nil, fmt.Errorf("client: document %q takes %d bytes as JSON, the limit is %d", doc.ID, len(line), MaxLineBytes)
	}
	return line, nil
}

// importRequest returns the request of an import without its body.
func importRequest(session *sessionState, coll string, o ImportOptions) *request {
	r := &request{
		method: http.MethodPost, path: path("collections", coll, "import"), contentType: wire.TypeNDJSON,
		kind: kindWrite, resumes: true, pin: o.Endpoint, stopOnError: o.StopOnError, session: session,
		query: url.Values{}, proxyLimit: new(atomic.Int64),
	}
	if o.StopOnError {
		r.query.Set(wire.ParamStopOnError, "true")
	}
	if o.NoCreateCollection {
		r.query.Set(wire.ParamCreateCollection, "false")
	}
	return r
}

// nextLine returns the next line of an import and its number, or io.EOF.
type nextLine func() (line []byte, number int, err error)

// importAll splits the lines into requests. It sends them one at a time, so that the
// last line wins if a document occurs twice.
func (c *Client) importAll(
	ctx context.Context, coll string, o ImportOptions, next nextLine,
) (sum ImportSummary, err error) {
	orInt(&o.MaxBytes, DefaultImportBytes)
	orInt(&o.MaxLines, DefaultImportLines)
	orInt(&o.MaxResumes, c.core.opts.MaxAttempts)
	if o.MaxBytes < 1 || o.MaxLines < 1 || o.MaxResumes < 1 {
		return sum, errors.New("client: ImportOptions must not be negative")
	}
	req := importRequest(c.session, coll, o)
	var (
		chunk   lines
		numbers []int
		size    int
		stopped bool // line LastLine was refused, and StopOnError is set
	)
	flush := func() error {
		resumes, err := c.core.sendLines(ctx, req, o.MaxResumes, chunk, func(i int, res wire.ImportResult) error {
			res.Line = numbers[i]
			if !stopped {
				sum.LastLine, stopped = res.Line, o.StopOnError && !applied(res)
			}
			return sum.add(res, o.OnResult)
		})
		sum.Resumes += resumes
		chunk, numbers, size = chunk[:0], numbers[:0], 0
		if own, ok := errors.AsType[*callbackError](err); ok {
			return own.err
		}
		if stopped && err != nil {
			return fmt.Errorf("line %d: %w", sum.LastLine, err)
		}
		return err
	}
	for {
		if err := ctx.Err(); err != nil {
			return sum, err
		}
		line, number, err := next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			// Send the lines before the bad one, so that LastLine points just
			// before it.
			return sum, errors.Join(flush(), fmt.Errorf("line %d: %w", number, err))
		}
		if len(chunk) > 0 && (size+len(line) > o.MaxBytes || len(chunk) >= o.MaxLines) {
			if err := flush(); err != nil {
				return sum, err
			}
		}
		chunk, numbers, size = append(chunk, line), append(numbers, number), size+len(line)+1
	}
	return sum, flush()
}

// add counts a result and passes it to fn, if set.
func (s *ImportSummary) add(res wire.ImportResult, fn func(wire.ImportResult) error) error {
	s.Lines++
	if applied(res) {
		s.Applied++
		s.Add(res.VectorReport)
	} else {
		s.Failed++
	}
	if fn == nil {
		return nil
	}
	return fn(res)
}

func applied(res wire.ImportResult) bool { return res.Status >= 200 && res.Status < 300 }

func orInt(v *int, def int) {
	if *v == 0 {
		*v = def
	}
}
