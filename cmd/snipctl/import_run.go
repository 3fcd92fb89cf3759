package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	// importResumes is how often an import is resumed without progress. The client's time limit ends
	// it earlier, unless the cluster refuses everything at once.
	importResumes = 100
	maxFailures   = 1000 // listed in the report
	shownFailures = 20   // printed during the import
	// silence is how long the cluster may not answer before the progress says so.
	silence = 5 * time.Second
)

// importFailure is a document that was not imported.
type importFailure struct {
	Number int    `json:"number"`
	ID     string `json:"id,omitempty"`
	Status int    `json:"status,omitempty"`
	Code   string `json:"code,omitempty"`
	Detail string `json:"detail"`
}

// importReport is the output of import.
type importReport struct {
	Documents int             `json:"documents"`
	Snippets  int             `json:"snippets"`
	Bytes     int64           `json:"bytes"`
	Skipped   int             `json:"skipped"`
	Failed    int             `json:"failed"`
	Failures  []importFailure `json:"failures"` // the first 1000
	// PassedOver counts the skipped files of a folder by reason, Converted the documents that were
	// not UTF-8 by encoding.
	PassedOver map[string]int `json:"passed_over,omitempty"`
	Converted  map[string]int `json:"converted,omitempty"`
	Seconds    float64        `json:"seconds"`
	// ContinueFrom is the number of the first document that was neither imported nor refused; 0 if
	// there is none.
	ContinueFrom int `json:"continue_from,omitempty"`
}

// importRun is one import. The client resumes it after a lost connection or an election.
type importRun struct {
	app        *app
	cl         *client.Client
	collection string
	source     importer.Source
	owner      *wire.Owner // of documents that have none
	begin      time.Time

	sent   []importer.Document // those without a result, in order
	next   int                 // the number of the next document to read
	broken error               // why the source ended early

	mu      sync.Mutex // guards what follows, which the progress shows meanwhile
	report  importReport
	waiting time.Time // since when the cluster has not answered; zero while the source is read
}

// run imports everything from the document with this number on.
func (r *importRun) run(ctx context.Context, from int) error {
	r.begin = time.Now()
	r.next = from
	r.report.Failures = []importFailure{}
	r.report.PassedOver = r.source.PassedOver
	r.report.Converted = map[string]int{}
	docs := func(yield func(wire.DocumentInput) bool) { r.documents(from, yield) }
	_, err := r.cl.ImportDocuments(ctx, r.collection, docs, client.ImportOptions{
		MaxResumes: importResumes,
		OnResult:   func(result wire.ImportResult) error { return r.answer(ctx, result) },
	})
	if err == nil {
		err = r.broken
	}
	if ctx.Err() != nil {
		err = fmt.Errorf("interrupted: %w", context.Cause(ctx))
	}
	r.report.Seconds = time.Since(r.begin).Seconds()
	if len(r.sent) > 0 {
		r.report.ContinueFrom = r.sent[0].Number
	} else if err != nil && r.next > 1 {
		r.report.ContinueFrom = r.next
	}
	return err
}

// documents yields what the client sends.
func (r *importRun) documents(from int, yield func(wire.DocumentInput) bool) {
	defer func() { r.wait(time.Now()) }()
	for item := range r.source.Items {
		if errors.Is(item.Err, importer.ErrInput) {
			r.broken = item.Err
			r.next = item.Number
			return
		}
		r.next = max(from, item.Number+1)
		if item.Number < from || errors.Is(item.Err, importer.ErrSkip) {
			r.count(func(report *importReport) { report.Skipped++ })
			continue
		}
		if item.Doc.Owner == nil {
			item.Doc.Owner = r.owner
		}
		doc, err := item.Divide()
		if err != nil {
			r.fail(importFailure{Number: item.Number, ID: item.Doc.ID, Detail: err.Error()})
			continue
		}
		if item.From != "" {
			r.count(func(report *importReport) { report.Converted[item.From]++ })
		}
		r.sent = append(r.sent, doc)
		r.wait(time.Now())
		if !yield(doc.First) {
			return
		}
		r.wait(time.Time{})
	}
}

// answer handles the result of the oldest document without one.
func (r *importRun) answer(ctx context.Context, result wire.ImportResult) error {
	r.wait(time.Now())
	doc := r.sent[0]
	failure := importFailure{doc.Number, doc.First.ID, result.Status, result.Code, result.Detail}
	if result.Status < http.StatusMultipleChoices {
		err := r.appendRest(ctx, doc)
		switch {
		case err == nil:
			r.sent = r.sent[1:]
			r.count(func(report *importReport) {
				report.Documents++
				report.Snippets += doc.Snippets
				report.Bytes += doc.Bytes
			})
			return nil
		case exitCode(err) == exitUnavailable || exitCode(err) == exitUnknown:
			return err
		}
		failure = importFailure{Number: doc.Number, ID: doc.First.ID, Detail: err.Error()}
	}
	r.sent = r.sent[1:]
	r.fail(failure)
	return nil
}

// appendRest adds the snippets that don't fit into one log entry with the first ones.
func (r *importRun) appendRest(ctx context.Context, doc importer.Document) error {
	index := len(doc.First.Snippets)
	for _, group := range doc.Rest {
		operations := make([]wire.Operation, len(group))
		for i := range group {
			at := index + i
			operations[i] = wire.Operation{Op: wire.OpPutSnippet, ID: doc.First.ID, Index: &at, Snippet: &group[i]}
		}
		if _, _, err := r.cl.Batch(ctx, r.collection, operations); err != nil {
			return fmt.Errorf("snippets from %d on: %w", index, err)
		}
		index += len(group)
	}
	return nil
}

func (r *importRun) fail(f importFailure) {
	r.count(func(report *importReport) {
		report.Failed++
		if len(report.Failures) < maxFailures {
			report.Failures = append(report.Failures, f)
		}
	})
	switch failed := r.report.Failed; {
	case failed <= shownFailures:
		fmt.Fprintf(r.app.stderr, "failed: %d %s: %s\n", f.Number, clean(f.ID), clean(f.Detail))
	case failed == shownFailures+1:
		fmt.Fprintf(r.app.stderr, "failed: more; the JSON output lists up to %d\n", maxFailures)
	}
}

func (r *importRun) count(add func(*importReport)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	add(&r.report)
}

func (r *importRun) wait(since time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.waiting = since
}

// line is the progress.
func (r *importRun) line(elapsed time.Duration) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := &r.report
	line := fmt.Sprintf("%d documents, %d snippets, %s, %.0f snippets/s",
		n.Documents, n.Snippets, size(uint64(n.Bytes)), float64(n.Snippets)/elapsed.Seconds())
	if share := r.source.Share(n.Documents + n.Failed + n.Skipped); share > 0 {
		left := time.Duration(float64(elapsed) * (1 - share) / share)
		line += fmt.Sprintf(", %.0f %%, %s left", 100*share, left.Round(time.Second))
	}
	if n.Failed > 0 {
		line += fmt.Sprintf(", %d failed", n.Failed)
	}
	if quiet := time.Since(r.waiting); !r.waiting.IsZero() && quiet >= silence {
		line += fmt.Sprintf(", no answer from the cluster for %s", quiet.Round(time.Second))
	}
	return line
}
