package ingest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/cmd/internal/exportfile"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// A document is written in parts if it is refused as too large: by a proxy, by a cluster below format level 7, or by a
// node's limit for one request. The first part replaces the stored version, so that is read before, and put back if a
// later part fails. The clients for Python and TypeScript follow the same rules: see httpapi/clients/CASES.md.

// writtenInParts is the note for such a document.
const writtenInParts = "it is written in parts and not atomically, because it is too large for one write to this " +
	"cluster or its proxy (in nginx, raise client_max_body_size)"

// maxPartAttempts is how often the stored version is read, if others keep changing it before the first part.
const maxPartAttempts = 5

// An undo may take undoTimeout, which outlasts an election or a restart, and undoTimePerMiB for the stored version.
const (
	undoTimeout    = time.Minute
	undoTimePerMiB = 5 * time.Second
)

// storedVersion is a document as an export has it. The revision is 0 if there is none.
type storedVersion struct {
	revision uint64
	updated  time.Time
	doc      wire.DocumentInput
}

// putInParts writes a document in several requests. created is its revision if it is new.
func (r *importRun) putInParts(ctx context.Context, doc *importer.Document) (created uint64, _ error) {
	for attempt := 1; ; attempt++ {
		old, err := r.readStored(ctx, &doc.First)
		if err != nil {
			return 0, fmt.Errorf("read the stored version of %s: %w", doc.First.ID, err)
		}
		if err := r.checkQuota(ctx, doc, &old.doc); err != nil {
			return 0, err
		}
		parts, err := keepVectors(doc, &old.doc)
		if err != nil {
			return 0, err
		}
		w := &partWriter{run: r, doc: &parts, revision: old.revision, count: r.countVectors}
		err = w.write(ctx)
		switch code := client.CodeOf(err); {
		case err == nil && old.revision == 0:
			return w.finish(ctx, &doc.First, nil), nil
		case err == nil:
			w.finish(ctx, new(doc.Whole()), &old)
			return 0, nil
		case w.begun:
			return 0, w.undo(ctx, old, err)
		case attempt == maxPartAttempts, code != wire.CodeRevisionMismatch && code != wire.CodeAlreadyExists:
			return 0, err
		}
	}
}

// checkQuota refuses to replace a document of an owner that is above its quota and would stay so. The first part would
// pass if it is smaller. But the last wouldn't, and neither would the stored version.
func (r *importRun) checkQuota(ctx context.Context, doc *importer.Document, old *wire.DocumentInput) error {
	if old.Owner == nil {
		return nil
	}
	quota, _, err := r.Quota(ctx)
	if err != nil || quota.Bytes == 0 {
		return err
	}
	used, err := r.Usage(ctx, old.Owner)
	if err != nil {
		return err
	}
	growth := quotaBytes(doc.Whole().Snippets) - quotaBytes(old.Snippets)
	if int64(used.Bytes)+min(growth, 0) <= int64(quota.Bytes) {
		return nil
	}
	detail := fmt.Sprintf("the owner has %d bytes, which is above its quota of %d; delete documents first",
		used.Bytes, quota.Bytes)
	return &client.Error{Status: http.StatusForbidden, Problem: wire.Problem{
		Code: wire.CodeQuotaExceeded, Detail: detail, Outcome: client.OutcomeNotApplied,
	}}
}

// quotaBytes returns about how much snippets count toward a quota. An embedder's vectors are free.
func quotaBytes(snippets []wire.SnippetInput) (n int64) {
	for _, s := range snippets {
		n += int64(len(s.Content))
		if s.EmbeddedBy != wire.EmbeddedByEmbedder {
			n += int64(4*len(s.Vector) + len(s.VectorBase64)*3/4)
		}
	}
	return n
}

// undo takes back the parts, unless another writer has changed the texts. It returns the failure of the next part, with
// what is stored now.
func (w *partWriter) undo(ctx context.Context, old storedVersion, failure error) error {
	interrupted := ctx.Err() != nil
	timeout := undoTimeout + time.Duration(importer.Item{Doc: old.doc}.Size()>>20)*undoTimePerMiB
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout) // an interrupt must not cost the text
	defer cancel()
	id := w.doc.First.ID
	err := w.whileOwn(ctx, func() error {
		if old.revision != 0 {
			return w.run.putBack(ctx, old.doc, w.revision)
		}
		_, err := w.run.cl.DeleteDocument(ctx, w.run.name, id, client.IfMatch(w.revision), w.owner())
		return err
	})
	if err == nil {
		return fmt.Errorf("%w; the earlier parts were undone", failure)
	}
	damage := fmt.Sprintf("only the beginning of %s may be stored, because its parts couldn't be undone: %s",
		id, remote.Message(err))
	if interrupted { // the import then reports the interrupt instead of this error
		w.run.note(damage)
	}
	return fmt.Errorf("%w; %s", failure, damage)
}

// putBack replaces a revision by a stored version, with its times.
func (r *importRun) putBack(ctx context.Context, old wire.DocumentInput, revision uint64) error {
	text := old
	text.SavedAt = nil // during an upgrade, the next node may refuse the field, which must not cost the text
	stored, _, err := r.cl.PutDocument(ctx, r.name, text.ID, text, client.IfMatch(revision))
	if err == nil {
		r.keepTimes(ctx, &old, nil, stored.Revision)
	}
	if !isTooLarge(err) {
		return err
	}
	parts, err := importer.Item{Doc: text}.Divide()
	if err != nil {
		return err
	}
	w := &partWriter{run: r, doc: &parts, revision: revision, count: func(wire.VectorReport) {}}
	if err := w.write(ctx); err != nil {
		return err
	}
	w.finish(ctx, &old, nil)
	return nil
}

// readStored returns the version that a put of doc would replace. Only an export has all that a put needs, but it has
// no revision. It is read second, so a write on condition of that revision proves that both belong together.
func (r *importRun) readStored(ctx context.Context, doc *wire.DocumentInput) (old storedVersion, _ error) {
	var found wire.Document
	err := r.Read(ctx, []string{r.keyOf(doc)}, false, func(_ string, stored *wire.Document) { found = *stored })
	if err != nil || found.Revision == 0 {
		return old, err
	}
	// An export can't select by id, so it selects by the millisecond of the last change.
	query := client.ExportQuery{Filter: client.Filter{
		Owner: found.Owner, UpdatedSince: found.UpdatedAt.Time, UpdatedBefore: found.UpdatedAt.Add(time.Millisecond),
	}}
	var lines bytes.Buffer
	export := exportfile.Export(func(w io.Writer, query client.ExportQuery) (client.ExportSummary, error) {
		return r.cl.Export(ctx, r.name, w, query, remote.Linearizable)
	})
	if _, err := export.WithTimes(&lines, query, io.Discard); err != nil {
		return old, err
	}
	for line := range bytes.Lines(lines.Bytes()) {
		var exported wire.DocumentInput
		if err := json.Unmarshal(line, &exported); err != nil {
			return old, err
		}
		if exported.ID == found.ID && remote.SameOwner(exported.Owner, found.Owner) {
			return storedVersion{revision: found.Revision, updated: found.UpdatedAt.Time, doc: exported}, nil
		}
	}
	return old, nil // it has changed between the two reads; if it still exists, the first part is refused
}

// keepVectors returns a document with the vectors that its texts have in the stored version. The first request replaces
// that version, and keeps only the vectors of its own snippets.
func keepVectors(doc *importer.Document, old *wire.DocumentInput) (importer.Document, error) {
	if len(old.Snippets) == 0 || old.Title != doc.First.Title { // a model reads the title too
		return *doc, nil
	}
	stored := map[string]wire.SnippetInput{}
	for _, s := range old.Snippets {
		stored[s.Content] = s
	}
	whole := doc.Whole()
	for i := len(doc.First.Snippets); i < len(whole.Snippets); i++ {
		s := &whole.Snippets[i]
		hasVector := s.Vector != nil || s.VectorBase64 != ""
		if known := stored[s.Content]; !hasVector && known.VectorBase64 != "" {
			*s = known
		}
	}
	return importer.Item{Doc: whole}.Divide() // the vectors have made the groups too large
}
