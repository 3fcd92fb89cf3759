package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// An import never applies an export's settings to an existing collection. That matters when a user undoes the deletion
// of a collection with --only-missing: any write since the deletion has created the collection again, with default
// settings that may not fit the exported documents. This file detects such differences.

// compareSettings warns of each setting in which the collection differs from the settings file. With OnlyMissing, it
// returns an error if a difference would lose or alter data.
func (j *Job) compareSettings(ctx context.Context, file string) error {
	const withoutCreating = true
	stored, _, err := j.collection(j.Options).settings(ctx, withoutCreating)
	if remote.IsMissing(err) || remote.IsForbidden(err) {
		return nil // the writes will create the collection, or be refused
	}
	if err != nil {
		return err
	}
	exported, err := readSettings(file)
	if err != nil { // the documents can be imported without the file
		fmt.Fprintf(j.Stderr, "warning: the collection's settings are not compared with the export's: %s\n", err)
		return nil
	}
	j.warnOfDifferences(exported, stored)
	if !j.OnlyMissing || j.Force {
		return nil
	}
	if err := j.checkIDs(ctx, exported, stored); err != nil {
		return err
	}
	return j.checkMetric(ctx, exported, stored)
}

// warnOfDifferences prints a warning for each setting that differs, with the command that changes it if there is one.
func (j *Job) warnOfDifferences(exported wire.CollectionInput, stored *wire.Collection) {
	compare := func(setting string, was, is any, command string) {
		if was == is {
			return
		}
		line := fmt.Sprintf("warning: the collection keeps its %s %#v, while the export has %#v", setting, is, was)
		if command != "" {
			line += "; to change that: snipctl collection " + command
		}
		fmt.Fprintln(j.Stderr, display.Clean(line))
	}
	compareFlag := func(setting string, was, is any, verb string) {
		compare(setting, was, is, fmt.Sprintf("%s %s --%s=%v", verb, j.Collection, setting, was))
	}
	// A setting that the file lacks counts as equal.
	compare("ids", cmp.Or(valueOr(exported.IDs, ""), stored.IDs), stored.IDs, "")
	compare("metric", valueOr(exported.Metric, stored.Metric), stored.Metric, "")
	compareFlag("analyzer", valueOr(exported.Analyzer, stored.Analyzer), stored.Analyzer, "reindex")
	compareFlag("alpha", valueOr(exported.Alpha, stored.Alpha), stored.Alpha, "update")
	compareFlag("approximate", valueOr(exported.Approximate, stored.Approximate), stored.Approximate, "update")
	compareFlag("rerank", valueOr(exported.Rerank, stored.Rerank), stored.Rerank, "update")
	if j.Embedder == "" { // otherwise the user has chosen the embedder, and with it the dimension
		embedder := valueOr(exported.Embedder, stored.Embedder)
		if stored.Embedder == "" {
			compareFlag("embedder", embedder, "", "update")
		} else {
			compare("embedder", embedder, stored.Embedder, "")
		}
		// A collection without a dimension takes it from the first vector, so there is nothing to compare.
		if stored.Dimension > 0 {
			compare("dimension", valueOr(exported.Dimension, stored.Dimension), stored.Dimension, "")
		}
	}
	quota := valueOr(exported.Quota, wire.Quota{})
	compare("quota", describeQuota(exported.Quota), describeQuota(stored.Quota),
		fmt.Sprintf("update %s --quota-documents=%d --quota-bytes=%d", j.Collection, quota.Documents, quota.Bytes))
	compare("point_vector", valueOr(exported.PointVector, "none"), valueOr(stored.PointVector, "none"), "")
	compare("point_indexes", string(canonicalMetadata(valueOr(exported.PointIndexes, nil))),
		string(canonicalMetadata(valueOr(stored.PointIndexes, nil))), "")
}

func valueOr[T any](value *T, absent T) T {
	if value == nil {
		return absent
	}
	return *value
}

func describeQuota(quota *wire.Quota) string {
	if quota == nil || *quota == (wire.Quota{}) {
		return "none"
	}
	return display.Quota(quota)
}

// checkIDs returns an error if an export with ids per owner doesn't fit into a collection with global ids.
func (j *Job) checkIDs(ctx context.Context, exported wire.CollectionInput, stored *wire.Collection) error {
	if valueOr(exported.IDs, "") != wire.IDsPerOwner || stored.IDs == wire.IDsPerOwner {
		return nil
	}
	id, err := j.findSharedID(ctx)
	if err != nil || id == "" {
		return err
	}
	reason := fmt.Sprintf("the export's ids are per_owner and the collection's are global, so of the owners who share "+
		"an id, such as %q, only one could have a document", id)
	return conflictError(reason, j.stepsToRecreate(exported, stored))
}

// findSharedID returns an id that two different owners use, or "" if there is none. Either both documents are in the
// export, or one is in the export and the other in the collection.
func (j *Job) findSharedID(ctx context.Context) (shared string, err error) {
	owners := map[string]*wire.Owner{} // by id
	shared, err = j.findDocument(ctx, func(doc *wire.DocumentInput) bool {
		owner := cmp.Or(doc.Owner, j.Options.Owner)
		earlier, seen := owners[doc.ID]
		owners[doc.ID] = owner
		return seen && !remote.SameOwner(earlier, owner)
	})
	if err != nil || shared != "" {
		return shared, err
	}
	global := collection{cl: j.Client, name: j.Collection}
	err = global.read(ctx, slices.Sorted(maps.Keys(owners)), false, func(id string, doc *wire.Document) {
		if !remote.SameOwner(owners[id], doc.Owner) {
			shared = id
		}
	})
	return shared, err
}

// checkMetric returns an error if the collection would alter vectors that no embedder can make again. Only the metric
// cosine does that, because it stores vectors with length 1.
func (j *Job) checkMetric(ctx context.Context, exported wire.CollectionInput, stored *wire.Collection) error {
	metric := valueOr(exported.Metric, stored.Metric)
	if metric == stored.Metric || stored.Metric != string(snippet.Cosine) {
		return nil
	}
	wouldBeAltered := func(s wire.SnippetInput) bool {
		const rounding = 1e-4
		if s.EmbeddedBy == wire.EmbeddedByEmbedder && stored.Embedder != "" {
			return false
		}
		vector := files.VectorOf(s)
		return len(vector) > 0 && math.Abs(files.Dot(vector, vector)-1) > rounding
	}
	id, err := j.findDocument(ctx, func(doc *wire.DocumentInput) bool {
		return slices.ContainsFunc(doc.Snippets, wouldBeAltered)
	})
	if err != nil || id == "" {
		return err
	}
	reason := fmt.Sprintf("the export's metric is %s and the collection's is cosine, which would scale vectors to "+
		"length 1, as in the document %q", display.Clean(metric), id)
	if stored.Embedded == 0 {
		return conflictError(reason, "The collection has no vectors yet. Change its metric, and import again:\n"+
			fmt.Sprintf("  snipctl collection update %s --metric %s", j.Collection, display.Clean(metric)))
	}
	return conflictError(reason, j.stepsToRecreate(exported, stored))
}

// findDocument scans the export before the import, and returns the id of the first document that matches, or "". It
// skips invalid documents, which the import will report.
func (j *Job) findDocument(ctx context.Context, matches func(*wire.DocumentInput) bool) (id string, err error) {
	o := j.Options
	o.IDsPerOwner = true // so that the importer passes shared ids on as they are
	source, err := j.Open(o)
	if err != nil {
		return "", err
	}
	for item := range source.Items {
		if ctx.Err() != nil {
			return "", fmt.Errorf("interrupted: %w", context.Cause(ctx))
		}
		isValid := item.Err == nil && snippet.ValidateID("id", item.Doc.ID) == nil
		if isValid && item.Number >= j.ContinueFrom && matches(&item.Doc) {
			return item.Doc.ID, nil
		}
	}
	return "", nil
}

func conflictError(reason, wayOut string) error {
	return errors.New(reason + ".\n" + wayOut + "\nTo import into the collection as it is, add --force")
}

// stepsToRecreate says how to create the collection with the export's settings, and keep the documents that it has now.
func (j *Job) stepsToRecreate(exported wire.CollectionInput, stored *wire.Collection) string {
	// The file name includes the collection's revision. If a program creates the collection yet again between these
	// steps, the user has to repeat them. The revision then differs, so the first attempt's file isn't overwritten.
	later := fmt.Sprintf("%s-later-%d.ndjson", j.Collection, stored.Revision)
	steps := []string{
		fmt.Sprintf("snipctl export %s %s", j.Collection, later),
		fmt.Sprintf("snipctl collection delete %s --yes", j.Collection),
		j.undoCommandLine(),
		fmt.Sprintf("snipctl import %s %s", j.Collection, later),
	}
	caution := ""
	if stored.Dimension > 0 && valueOr(exported.Dimension, stored.Dimension) != stored.Dimension {
		steps[len(steps)-1] += " --drop-vectors" // the later documents would be refused with their vectors
		caution = "\nThe last command leaves out the vectors of the later writes, also your own, because the " +
			"export has another dimension. They stay in " + later + "."
	}
	return "A write after the collection's deletion may have created it again, with the default settings.\n" +
		"To get the settings back and keep the later writes, pause the programs that write to the collection.\n" +
		"Then run these commands, each with the endpoints and the token of this one:\n  " +
		strings.Join(steps, " &&\n  ") + caution
}

// undoCommandLine returns the command that runs this job with --only-missing. It includes those of the job's flags that
// affect which documents are stored, and how.
func (j *Job) undoCommandLine() string {
	words := []string{"snipctl import", j.Collection, display.ShellQuote(j.Name), "--only-missing"}
	if j.Options.Prefix != "" {
		words = append(words, "--prefix", display.ShellQuote(j.Options.Prefix))
	}
	if j.Options.Owner != nil {
		words = append(words, "--owner", display.ShellQuote(display.Owner(j.Options.Owner)))
	}
	if j.Options.ForceOwner {
		words = append(words, "--force-owner")
	}
	if j.Options.DropVectors {
		words = append(words, "--drop-vectors")
	}
	if j.Embedder != "" {
		words = append(words, "--embedder", display.ShellQuote(j.Embedder))
	}
	if j.ContinueFrom > 1 {
		words = append(words, fmt.Sprint("--continue-from ", j.ContinueFrom))
	}
	return strings.Join(words, " ")
}
