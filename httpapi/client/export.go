package client

import (
	"bufio"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// ExportQuery selects the documents to export.
type ExportQuery struct {
	Filter
	// After resumes an export after this id: the LastID of the one that failed.
	After string
	// AfterOwner is the owner of that document, its LastOwner. Set it only if the collection has ids per owner.
	AfterOwner wire.Owner
	// Partial leaves out the shards that are down, instead of failing. The summary names them.
	Partial bool
	// WithSavedAt adds saved_at to the lines of documents that have changed since their text was written.
	WithSavedAt bool
}

// ExportSummary is what an export has written, even if it failed.
type ExportSummary struct {
	Documents int
	// LastID is the id of the last document written.
	LastID string
	// LastOwner is the owner of that document, zero if it has none.
	LastOwner wire.Owner
	// missingShards is a string so that summaries can be compared with ==.
	missingShards string
}

// MissingShards returns the shards whose documents an export with Partial has left out.
func (s ExportSummary) MissingShards() []string {
	if s.missingShards == "" {
		return nil
	}
	return strings.Split(s.missingShards, ",")
}

// Export writes the documents of a collection to w, one JSON object per line, in
// order of id. Import reads this format. The documents are a consistent snapshot.
//
// If the export fails midway, w contains only complete lines. To continue, set After to LastID
// and, if ids are per owner, AfterOwner to LastOwner. The remaining documents then come from a
// newer snapshot.
func (c *Client) Export(
	ctx context.Context, coll string, w io.Writer, query ExportQuery, opts ...ReadOption,
) (ExportSummary, error) {
	var sum ExportSummary
	cfg := readConfig(opts)
	if cfg.embeddings != "" {
		return sum, errors.New("client: Export does not take WithEmbeddings: it always includes the vectors")
	}
	if query.Owners != nil {
		return sum, errOwners
	}
	if isEmptyList(query.IDs) {
		return sum, nil
	}
	q := query.values()
	if query.After != "" {
		q.Set(wire.ParamAfter, query.After)
	}
	if query.AfterOwner != (wire.Owner{}) {
		q.Set(wire.ParamAfterOwnerType, query.AfterOwner.Type)
		q.Set(wire.ParamAfterOwnerID, query.AfterOwner.ID)
	}
	if err := cfg.addOwner(q); err != nil {
		return sum, err
	}
	if query.Partial {
		q.Set(wire.ParamPartial, "true")
	}
	if query.WithSavedAt {
		q.Set(wire.ParamWithSavedAt, "true")
	}
	if err := c.addConsistency(cfg, q); err != nil {
		return sum, err
	}
	r := &request{
		method:  http.MethodGet,
		path:    path("collections", coll, "export"),
		query:   q,
		kind:    kindRead,
		pin:     cfg.endpoint,
		session: c.session,
	}
	if c.core.isClosed() {
		return sum, ErrClosed
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	// The export times out if the node sends nothing for this long. Time spent
	// writing to w does not count.
	watchdog := time.AfterFunc(c.core.opts.Timeout, func() { cancel(errExportStalled) })
	defer watchdog.Stop()
	for t := newRetryState(c.core, r); ; {
		ep, err := t.pick()
		if err != nil {
			return sum, err
		}
		// The export may switch to another node only while it waits for the response header. Once the body has begun,
		// it can't resume elsewhere.
		attempt, abandon := context.WithCancelCause(ctx)
		end := t.watch(ep, abandon)
		resp, fail := c.core.open(attempt, ep, r)
		end(fail)
		t.attempts++
		if fail != nil {
			if t.again(ctx, ep, fail) {
				continue
			}
			return sum, t.final(ctx, fail)
		}
		defer resp.Body.Close()
		if err := r.observe(&answer{status: resp.StatusCode, header: resp.Header}, ep, t.attempts); err != nil {
			return sum, err
		}
		t.succeeded(ep, resp.Header)
		sum.missingShards = resp.Header.Get(wire.HeaderMissingShards)
		err = sum.copy(w, &watchedReader{r: resp.Body, watchdog: watchdog, timeout: c.core.opts.Timeout})
		if err != nil && context.Cause(ctx) != nil {
			err = context.Cause(ctx)
		}
		if err != nil {
			return sum, fmt.Errorf("client: export %q failed after %d documents: %w", coll, sum.Documents, err)
		}
		return sum, nil
	}
}

var errExportStalled = errors.New("timed out waiting for data")

// watchedReader runs a watchdog during each read.
type watchedReader struct {
	r        io.Reader
	watchdog *time.Timer
	timeout  time.Duration
}

func (r *watchedReader) Read(p []byte) (int, error) {
	r.watchdog.Reset(r.timeout)
	defer r.watchdog.Stop()
	return r.r.Read(p)
}

// copy copies complete lines to w and counts them.
func (s *ExportSummary) copy(w io.Writer, from io.Reader) error {
	in := bufio.NewReaderSize(from, 64<<10)
	for {
		line, err := in.ReadBytes('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return nil
		}
		if errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
		var doc struct {
			ID    string     `json:"id"`
			Owner wire.Owner `json:"owner"`
		}
		if err := json.Unmarshal(line, &doc); err != nil {
			return fmt.Errorf("decode line %.100q of the export: %w", line, err)
		}
		if _, err := w.Write(line); err != nil {
			return err
		}
		s.Documents, s.LastID, s.LastOwner = s.Documents+1, doc.ID, doc.Owner
	}
}
