package client

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"sync"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// The defaults of BulkOptions.
const (
	DefaultBulkBytes    = 1 << 20
	DefaultBulkCount    = 256
	DefaultBulkInFlight = 4
)

// BulkOptions are the settings of a BulkWriter. The zero value works.
type BulkOptions struct {
	// MaxBytes and MaxCount bound one request: when one of them is reached, Put waits.
	// 0 means the default.
	MaxBytes int
	MaxCount int
	// MaxInFlight is how many requests are under way at once. While one is sent,
	// the next is collected. 0 means the default.
	MaxInFlight int
	// MaxResumes is as in ImportOptions.
	MaxResumes int
	// NoCreateCollection is as in ImportOptions.
	NoCreateCollection bool
	// OnResult, if set, gets the result of each document, in the goroutine that
	// sent it, one call at a time. It must not call the BulkWriter.
	OnResult func(BulkItem)
}

// BulkItem is the result of one document.
type BulkItem struct {
	ID string
	// Owner is the one that the document named, zero for none.
	Owner wire.Owner
	// Status is the node's: 201 created, 200 replaced, or that of the error.
	Status   int
	Revision uint64
	// Err is nil if the document was stored, otherwise an *Error or ErrClosed.
	// If OutcomeUnknown(Err), it may have been stored after all. Putting it again
	// is always safe.
	Err error
}

// BulkStats are the counters of a BulkWriter.
type BulkStats struct {
	Applied, Failed, Requests, Resumes uint64
}

// BulkError reports the documents that failed since the last Flush.
type BulkError struct {
	Failed int
	// First is the first error and FirstID the document that caused it.
	First   error
	FirstID string
}

func (e *BulkError) Error() string {
	return fmt.Sprintf("client: %d documents failed, the first is %q: %v", e.Failed, e.FirstID, e.First)
}

// Unwrap returns the first error.
func (e *BulkError) Unwrap() error { return e.First }

// BulkWriter collects documents and puts them in the background. It is safe
// for concurrent use. Documents with the same id are stored in the order of
// the Puts; others in any order.
type BulkWriter struct {
	c    *Client
	o    BulkOptions
	req  *request
	ctx  context.Context // cancelled by Close and by Client.Close
	stop context.CancelFunc
	wg   sync.WaitGroup
	// lanes send their requests one after the other. All documents with one id go through
	// the same lane, which keeps their order.
	lanes []chan bulkDoc
	seed  maphash.Seed
	// results serialises calls to OnResult. Lock it before mu.
	results sync.Mutex

	mu       sync.Mutex // guards the fields below
	failures *BulkError // since the last Flush
	stats    BulkStats
}

// bulkDoc is a document, or the end of those that a Flush waits for.
type bulkDoc struct {
	item    BulkItem // its ID and Owner
	line    []byte
	flushed chan<- struct{}
}

type bulkRequest struct {
	items   []BulkItem
	lines   lines
	bytes   int
	flushed []chan<- struct{}
}

// NewBulkWriter returns a BulkWriter for one collection. The caller must close it.
func (c *Client) NewBulkWriter(coll string, o BulkOptions) (*BulkWriter, error) {
	orInt(&o.MaxBytes, DefaultBulkBytes)
	orInt(&o.MaxCount, DefaultBulkCount)
	orInt(&o.MaxInFlight, DefaultBulkInFlight)
	orInt(&o.MaxResumes, c.core.opts.MaxAttempts)
	if o.MaxBytes < 1 || o.MaxCount < 1 || o.MaxInFlight < 1 || o.MaxResumes < 1 {
		return nil, errors.New("client: BulkOptions must not be negative")
	}
	req := importRequest(c.session, coll, ImportOptions{NoCreateCollection: o.NoCreateCollection})
	b := &BulkWriter{c: c, o: o, req: req, seed: maphash.MakeSeed()}
	b.ctx, b.stop = context.WithCancel(c.core.ctx)
	for range o.MaxInFlight {
		lane, requests := make(chan bulkDoc), make(chan bulkRequest)
		b.lanes = append(b.lanes, lane)
		b.wg.Go(func() { b.collect(lane, requests) })
		b.wg.Go(func() { b.send(requests) })
	}
	return b, nil
}

// Put queues a document. It blocks while the buffer is full. A document without an id is
// given one.
//
// An error means that the document was not queued: the context ended, the writer is
// closed, or the document can't be encoded. Failed writes are reported to OnResult
// and by Flush.
func (b *BulkWriter) Put(ctx context.Context, doc wire.DocumentInput) error {
	if doc.ID == "" {
		// If the node chose the id, a retry would create a second document.
		doc.ID = newKey()
	}
	line, err := encodeLine(doc)
	if err != nil {
		return err
	}
	lane := b.lanes[maphash.String(b.seed, doc.ID)%uint64(len(b.lanes))]
	item := BulkItem{ID: doc.ID}
	if doc.Owner != nil {
		item.Owner = *doc.Owner
	}
	return b.queue(ctx, lane, bulkDoc{item: item, line: line})
}

func (b *BulkWriter) queue(ctx context.Context, lane chan<- bulkDoc, d bulkDoc) error {
	select {
	case lane <- d:
		return nil
	case <-b.ctx.Done():
		return ErrClosed
	case <-ctx.Done():
		return ctx.Err()
	}
}

// collect makes requests of the documents of a lane. Each has the documents that arrived while the
// previous one was sent.
func (b *BulkWriter) collect(lane <-chan bulkDoc, requests chan<- bulkRequest) {
	defer close(requests)
	var next bulkRequest
	for {
		in, out := lane, requests
		if next.bytes >= b.o.MaxBytes || len(next.lines) >= b.o.MaxCount {
			in = nil
		}
		if len(next.lines) == 0 && len(next.flushed) == 0 {
			out = nil
		}
		select {
		case d := <-in:
			if d.flushed != nil {
				next.flushed = append(next.flushed, d.flushed)
				continue
			}
			next.items = append(next.items, d.item)
			next.lines = append(next.lines, d.line)
			next.bytes += len(d.line)
		case out <- next:
			next = bulkRequest{}
		case <-b.ctx.Done():
			requests <- next // it fails, and is reported
			return
		}
	}
}

// send sends the requests of a lane and reports a result for each document.
func (b *BulkWriter) send(requests <-chan bulkRequest) {
	for r := range requests {
		if len(r.lines) > 0 {
			b.sendLines(r)
		}
		for _, flushed := range r.flushed {
			flushed <- struct{}{}
		}
	}
}

func (b *BulkWriter) sendLines(r bulkRequest) {
	answered := 0
	resumes, err := b.c.core.sendLines(b.ctx, b.req, b.o.MaxResumes, r.lines, func(i int, res wire.ImportResult) error {
		item := r.items[i]
		item.Status, item.Revision = res.Status, res.Revision
		if !applied(res) {
			item.Err = lineError(b.req, "", &res)
		}
		b.result(item)
		answered++
		return nil
	})
	status := 0
	if e, ok := errors.AsType[*Error](err); ok {
		status = e.Status
	}
	for _, item := range r.items[answered:] {
		item.Status, item.Err = status, err
		b.result(item)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.stats.Requests++
	b.stats.Resumes += uint64(resumes)
}

// result reports and counts the result of one document.
func (b *BulkWriter) result(item BulkItem) {
	if b.o.OnResult != nil {
		b.results.Lock()
		b.o.OnResult(item)
		b.results.Unlock()
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if item.Err == nil {
		b.stats.Applied++
		return
	}
	b.stats.Failed++
	if b.failures == nil {
		b.failures = &BulkError{First: item.Err, FirstID: item.ID}
	}
	b.failures.Failed++
}

// Flush sends the buffer and waits for the results of all documents put so far. It
// returns a *BulkError if any have failed since the last Flush, or the context's
// error.
func (b *BulkWriter) Flush(ctx context.Context) error {
	if err := b.wait(ctx); err != nil {
		return err
	}
	return b.takeFailures()
}

// wait waits until the lanes have sent what they have now, or the writer is closed.
func (b *BulkWriter) wait(ctx context.Context) error {
	flushed := make(chan struct{}, len(b.lanes))
	for _, lane := range b.lanes {
		if err := b.queue(ctx, lane, bulkDoc{flushed: flushed}); err != nil {
			return err
		}
	}
	for range b.lanes {
		select {
		case <-flushed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (b *BulkWriter) takeFailures() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	failures := b.failures
	b.failures = nil
	if failures == nil {
		return nil // not the nil pointer in an interface
	}
	return failures
}

// Close flushes and stops the writer. If the context ends first, the remaining
// documents are abandoned and reported as failed. All goroutines of the writer have
// stopped when Close returns. Calling it twice is safe.
func (b *BulkWriter) Close(ctx context.Context) error {
	err := b.wait(ctx)
	b.stop()
	b.wg.Wait()
	if err != nil && !errors.Is(err, ErrClosed) {
		return err
	}
	return b.takeFailures()
}

// Stats returns the counters.
func (b *BulkWriter) Stats() BulkStats {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.stats
}
