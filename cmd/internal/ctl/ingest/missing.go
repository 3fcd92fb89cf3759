package ingest

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// An import of the missing documents compares a group of documents with the stored ones, and then puts each that is
// missing, on the condition that it still is. The lines of a bulk import have no condition, while every release
// honours that of a put.

const (
	// comparedDocuments and comparedBytes bound a group.
	comparedDocuments = 200
	comparedBytes     = 8 << 20
	// parallelPuts is how many documents are written at once, so that they share log entries.
	parallelPuts = 16
	// listedRunes is how much of a text is shown, since an id may say nothing.
	listedRunes = 60
)

// Comparison is what an import of the missing documents has found.
type Comparison struct {
	// Different counts the documents that exist but differ.
	Different int `json:"different"`
	// Missing and Differing have the first 1000 of their documents. The messages have all.
	Missing   []Listed `json:"missing"`
	Differing []Listed `json:"differing"`
}

// Listed is a document of the input.
type Listed struct {
	Number int         `json:"number"`
	ID     string      `json:"id"`
	Owner  *wire.Owner `json:"owner,omitempty"`
	// In names the parts in which the stored document differs.
	In []string `json:"in,omitempty"`
}

// missingWriter writes the documents of a run that the collection lacks.
type missingWriter struct {
	*importRun
	onlyList bool
}

// writeMissing is write for Job.OnlyMissing.
func (j *Job) writeMissing(ctx context.Context, r *importRun) error {
	r.missing = &missingWriter{importRun: r, onlyList: j.DryRun}
	r.dryRun = false // prepare must pass the documents on, to be compared
	r.withVectors = true
	r.report.Comparison = &Comparison{Missing: []Listed{}, Differing: []Listed{}}
	err := j.write(ctx, r)
	r.report.ContinueFrom = 0 // the same command finds by itself what is still missing
	if err == nil && j.DryRun {
		fmt.Fprintln(j.Stderr, "nothing is changed; this is what --only-missing would do")
	}
	return err
}

// send handles the documents from this number on, in groups.
func (w *missingWriter) send(ctx context.Context, from int) error {
	var group []sentDocument
	var size int64
	keys := map[string]bool{}
	for item := range w.source.Items {
		if errors.Is(item.Err, importer.ErrInput) {
			w.broken = item.Err
			break
		}
		doc, ok := w.prepare(item, from)
		if !ok {
			continue
		}
		key := w.keyOf(&doc.First)
		if err := snippet.ValidateDocumentKey("id", key); err != nil { // it would fail the read of its whole group
			w.fail(item.File, Failure{Number: doc.Number, ID: doc.First.ID, Detail: err.Error()})
			continue
		}
		// A key that comes again begins a new group, so that the two don't race.
		if len(group) == comparedDocuments || size > comparedBytes || keys[key] {
			if err := w.sendGroup(ctx, group); err != nil {
				return err
			}
			group = nil
			size = 0
			clear(keys)
		}
		group = append(group, sentDocument{doc, item.File})
		size += doc.Bytes
		keys[key] = true
	}
	return w.sendGroup(ctx, group)
}

func (w *missingWriter) sendGroup(ctx context.Context, group []sentDocument) error {
	w.wait(time.Now())
	defer w.wait(time.Time{})
	missing, err := w.compare(ctx, group)
	if err != nil {
		return err
	}
	if w.onlyList {
		for _, doc := range missing {
			w.countMissing("would store", doc)
		}
		return nil
	}
	missing, err = w.storeSample(ctx, missing)
	if err != nil {
		return fmt.Errorf("%w; repeat the command to store the rest", err)
	}
	for docs := range slices.Chunk(missing, parallelPuts) {
		errs := make([]error, len(docs))
		var puts sync.WaitGroup
		for i := range docs {
			puts.Go(func() { errs[i] = w.create(ctx, &docs[i].Document) })
		}
		puts.Wait()
		w.wait(time.Now())
		for i, doc := range docs {
			errs[i] = w.settle(ctx, doc, errs[i])
		}
		if err := cmp.Or(errs...); err != nil {
			return fmt.Errorf("%w; repeat the command to store the rest", err)
		}
	}
	return nil
}

// settle reports the outcome of a creation. It returns an error that ends the import.
func (w *missingWriter) settle(ctx context.Context, doc sentDocument, outcome error) error {
	if outcome == nil {
		w.countMissing("stored", doc)
		return nil
	}
	if client.IsAlreadyExists(outcome) { // another client has written it since the comparison
		if missing, err := w.compare(ctx, []sentDocument{doc}); err != nil || len(missing) == 0 {
			return err
		}
	}
	refusal, err := asRefusal(ctx, outcome)
	if refusal != nil {
		w.fail(doc.file, Failure{doc.Number, doc.First.ID, refusal.Status, string(refusal.Code), refusal.Detail})
	}
	return err
}

// compare reports the documents that exist, and returns the others.
func (w *missingWriter) compare(ctx context.Context, group []sentDocument) (missing []sentDocument, err error) {
	byKey := map[string]*importer.Document{}
	var keys []string
	for i := range group {
		keys = append(keys, w.keyOf(&group[i].First))
		byKey[keys[i]] = &group[i].Document
	}
	found := map[string][]string{}
	err = w.Read(ctx, keys, true, func(key string, stored *wire.Document) {
		found[key] = differences(byKey[key].Whole(), stored)
	})
	if err != nil {
		return nil, fmt.Errorf("read the stored documents: %w", err)
	}
	for i, doc := range group {
		switch parts, exists := found[keys[i]]; {
		case !exists:
			missing = append(missing, doc)
		case len(parts) == 0:
			w.count(func(report *Report) { report.Unchanged++ })
		default:
			w.count(func(report *Report) { report.Different++ })
			w.list(&w.report.Differing, "differs in "+strings.Join(parts, ", "), doc, parts)
			if slices.Contains(parts, "owner") {
				w.note(sharedID)
			}
		}
	}
	return missing, nil
}

func (w *missingWriter) countMissing(label string, doc sentDocument) {
	w.countImported(doc.Document)
	w.list(&w.report.Missing, label, doc, nil)
}

// list prints a document, and adds it to a list of the report.
func (w *missingWriter) list(to *[]Listed, label string, doc sentDocument, parts []string) {
	in := &doc.First
	if len(*to) < maxFailures {
		*to = append(*to, Listed{Number: doc.Number, ID: in.ID, Owner: in.Owner, In: parts})
	}
	text := in.Title
	if len(in.Snippets) > 0 {
		text = in.Snippets[0].Content
	}
	fmt.Fprintf(w.stderr, "%s: %d %s: %.*s\n", label, doc.Number, describeKey(remote.DocumentKey(in.ID, in.Owner)),
		listedRunes, display.Clean(display.OneSpace(text)))
}

// create writes a document unless it exists.
func (w *missingWriter) create(ctx context.Context, doc *importer.Document) error {
	w.dropOldVectors(doc)
	_, meta, err := w.cl.PutDocument(ctx, w.name, doc.First.ID, doc.Whole(), client.IfAbsent())
	if isTooLarge(err) && len(doc.Rest) > 0 {
		return w.createInParts(ctx, doc)
	}
	if err == nil {
		w.countVectors(meta.Vectors)
	}
	return err
}

// createInParts is create for a document that no single request can carry. If a part is refused, the others are deleted
// again, or the next import would not find the document missing.
func (w *missingWriter) createInParts(ctx context.Context, doc *importer.Document) error {
	parts := &partWriter{run: w.importRun, doc: doc, count: w.countVectors}
	err := parts.write(ctx)
	if !parts.begun {
		return err
	}
	w.note(writtenInParts)
	if err != nil {
		return parts.undo(ctx, storedVersion{}, err)
	}
	parts.finish(ctx, &doc.First, nil)
	return nil
}

// differences names the parts of a stored document that an import of in would change.
func differences(in wire.DocumentInput, stored *wire.Document) (parts []string) {
	sameText := func(a wire.SnippetInput, b wire.Snippet) bool { return a.Content == b.Content }
	if in.Owner != nil && !remote.SameOwner(in.Owner, stored.Owner) {
		parts = append(parts, "owner")
	}
	if in.Title != stored.Title {
		parts = append(parts, "title")
	}
	if !slices.EqualFunc(in.Snippets, stored.Snippets, sameText) {
		parts = append(parts, "text")
	} else if !slices.EqualFunc(in.Snippets, stored.Snippets, sameVector) {
		parts = append(parts, "vectors")
	}
	if !bytes.Equal(canonicalMetadata(in.Metadata), canonicalMetadata(stored.Metadata)) {
		parts = append(parts, "metadata")
	}
	if !sameTime(in.ExpiresAt, stored.ExpiresAt) {
		parts = append(parts, "expiry")
	}
	return parts
}

// canonicalMetadata returns metadata as a node stores it. Invalid metadata stays as it is.
func canonicalMetadata(raw []byte) []byte {
	canonical, err := snippet.CanonicalMetadata("metadata", raw)
	switch {
	case err != nil:
		return raw
	case string(canonical) == "{}":
		return nil
	}
	return canonical
}

// sameVector reports whether a snippet has the vector that an export has for it. An embedder's follows from the text.
func sameVector(in wire.SnippetInput, stored wire.Snippet) bool {
	if !hasClientVector(in) {
		return true
	}
	const rounding = 1e-5 // an import normalizes a vector again, which may change its last digits
	return slices.EqualFunc(vectorOf(in), decodeVector(stored.VectorBase64), func(x, y float32) bool {
		return math.Abs(float64(x-y)) <= rounding*math.Abs(float64(x))
	})
}
