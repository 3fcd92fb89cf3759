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
// node's limit for one request. The first part replaces the stored version. So the import reads the stored version
// beforehand, and puts it back if a later part fails. The clients for Python and TypeScript follow the same rules: see
// httpapi/clients/CASES.md.

// writtenInParts is the report's note for a document that is written in parts.
const writtenInParts = "it is written in parts and not atomically, because it is too large for one write to this " +
	"cluster or its proxy (in nginx, raise client_max_body_size)"

// maxPartAttempts limits the attempts of putInParts, which starts again if another writer changes the document between
// the read of the stored version and the write of the first part.
const maxPartAttempts = 5

// The time limit for undoing a failed write in parts is undoTimeout, plus undoTimePerMiB for each MiB that must be put
// back. undoTimeout is long enough for an election or a restart.
const (
	undoTimeout    = time.Minute
	undoTimePerMiB = 5 * time.Second
)

// storedVersion is a stored document in the format of an export. revision is 0 if the document doesn't exist.
type storedVersion struct {
	revision uint64
	updated  time.Time
	doc      wire.DocumentInput
}

// putInParts writes a document in several requests. created is the revision of a new document, and 0 if an existing one
// was replaced.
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

// checkQuota refuses to replace a document if its owner is above the quota, and would still be afterwards. Such a write
// would lose text: the node accepts the first part if that shrinks the document, but then refuses both a later part and
// the attempt to put the stored version back.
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

// quotaBytes estimates how many bytes of a quota the snippets use. An embedder's vectors don't count.
func quotaBytes(snippets []wire.SnippetInput) (n int64) {
	for _, s := range snippets {
		n += int64(len(s.Content))
		if s.EmbeddedBy != wire.EmbeddedByEmbedder {
			n += int64(4*len(s.Vector) + len(s.VectorBase64)*3/4)
		}
	}
	return n
}

// undo restores the old version after a part has failed, or deletes the document if it was new. It changes nothing if
// another writer has changed the texts. It returns the part's error, with a note on whether the undo worked.
func (w *partWriter) undo(ctx context.Context, old storedVersion, failure error) error {
	interrupted := ctx.Err() != nil
	timeout := undoTimeout + time.Duration(importer.Item{Doc: old.doc}.Size()>>20)*undoTimePerMiB
	// The undo goes on after an interrupt, because the old text would otherwise be lost.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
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

// putBack writes the old version back, including its times, provided that the document still has the given revision.
func (r *importRun) putBack(ctx context.Context, old wire.DocumentInput, revision uint64) error {
	text := old
	// keepTimes sets saved_at separately. During an upgrade, an older node may refuse a put with that field, and the
	// old text would then be lost.
	text.SavedAt = nil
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

// readStored returns the version that a put of doc would replace. That takes two reads, because only an export has all
// the fields needed to put the version back, but an export lacks the revision. The revision is read first. If a later
// write that is conditional on this revision succeeds, the document can't have changed between the two reads.
func (r *importRun) readStored(ctx context.Context, doc *wire.DocumentInput) (old storedVersion, _ error) {
	var found wire.Document
	err := r.Read(ctx, []string{r.keyOf(doc)}, false, func(_ string, stored *wire.Document) { found = *stored })
	if err != nil || found.Revision == 0 {
		return old, err
	}
	// An export can't select by id, so it selects by the millisecond of the last change.
	query := client.ExportQuery{Filter: client.Filter{
		Owner:        found.Owner.OrAny(),
		UpdatedSince: found.UpdatedAt.Time, UpdatedBefore: found.UpdatedAt.Add(time.Millisecond),
	}}
	var lines bytes.Buffer
	export := exportfile.Export(func(w io.Writer, query client.ExportQuery) (client.ExportSummary, error) {
		return r.cl.Export(ctx, r.name, w, query, remote.Linearizable)
	})
	query.WithSavedAt = true
	if _, err := export(&lines, query); err != nil {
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
	// The document has changed between the two reads. Treat it as missing: if it still exists, the node refuses the
	// first part, and putInParts tries again.
	return old, nil
}

// keepVectors returns doc with the stored vectors copied into those snippets of its later parts whose texts are
// unchanged. These vectors would otherwise be lost: the first part replaces the stored version, and the node keeps only
// the vectors of the snippets in that part.
func keepVectors(doc *importer.Document, old *wire.DocumentInput) (importer.Document, error) {
	// The title is embedded with each text, so the stored vectors are of no use if it has changed.
	if len(old.Snippets) == 0 || old.Title != doc.First.Title {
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
	// Divide the document again, because the added vectors may have made its parts too large.
	return importer.Item{Doc: whole}.Divide()
}
