package ingest

import (
	"context"
	"maps"
	"slices"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/files/store"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// At a quota, a renamed file's new document fits only once the old one is deleted. This file decides which refused
// documents take the place of which stale ones, and package store swaps them.

// maxFutileRetries is how many files that replace nothing are refused again before the others aren't tried.
const maxFutileRetries = 8

// retryRefused writes the documents that a quota has refused, each file together with the deletion of the documents
// that wait for it.
func (s *folderSync) retryRefused(ctx context.Context, r *importRun, waiting []*storedDocument) error {
	byFile := map[string][]*storedDocument{}
	for _, doc := range waiting {
		for file := range doc.waitsFor {
			byFile[file] = append(byFile[file], doc)
		}
	}
	// Files that replace something come first, because their deletions may make room for the others.
	var replacing, others []string
	for _, file := range slices.Sorted(maps.Keys(s.refused)) {
		hasFinalRefusal := slices.ContainsFunc(s.refused[file], func(r *refusal) bool { return !r.retry })
		switch {
		case s.failed[file] || hasFinalRefusal: // it won't be stored in full, so it replaces nothing
			others = append(others, file)
			delete(byFile, file)
		case len(byFile[file]) > 0 || s.groups[file] != "":
			replacing = append(replacing, file)
		default:
			others = append(others, file)
		}
	}
	// A file that succeeds may make room for those before it, so the rounds go on until one stores nothing.
	for progress := true; progress; {
		var left []string
		for _, file := range replacing {
			stored, err := s.replace(ctx, r, []string{file}, byFile)
			if err != nil {
				return err
			}
			if !stored {
				left = append(left, file)
			}
		}
		progress = len(left) < len(replacing)
		replacing = left
	}
	if len(replacing) > 1 { // their texts may be too similar to tell which replaces which
		if _, err := s.replace(ctx, r, replacing, byFile); err != nil {
			return err
		}
	}
	futile := 0
	for _, file := range others {
		stored, err := s.replace(ctx, r, []string{file}, byFile)
		if err != nil {
			return err
		}
		if !stored {
			futile++
		}
		if futile == maxFutileRetries {
			break
		}
	}
	return nil
}

// replace writes the refused documents of some files, and deletes those that wait for nothing else. It reports whether
// the quota had room for that.
func (s *folderSync) replace(
	ctx context.Context, r *importRun, paths []string, waiting map[string][]*storedDocument,
) (bool, error) {
	var puts []*files.Document
	var stale []store.Stored
	refusals := map[*files.Document]*refusal{}
	served := map[*storedDocument]int{} // how many of the files that a document waits for are among these
	for _, file := range paths {
		for _, refused := range s.refused[file] {
			if refused.retry {
				puts = append(puts, &refused.Document)
				refusals[&refused.Document] = refused
			}
		}
		for _, doc := range waiting[file] {
			served[doc]++
			if served[doc] == len(doc.waitsFor) {
				stale = append(stale, store.Stored{Key: doc.key, Successor: doc.successor})
			}
		}
	}
	if len(puts) == 0 {
		return false, nil
	}

	result, err := r.loader.SwapInSteps(ctx, puts, stale)
	r.report.Deleted += len(result.Deleted)
	for _, key := range result.Deleted {
		clear(s.own[key].waitsFor)
	}
	// Unlike the first refusals, this one has figures that count what the deletions free.
	hasBetterFigures := result.Refusal != nil && result.Refusal.Code == wire.CodeQuotaExceeded && len(stale) > 0
	for put, refused := range refusals {
		if result.Written[put] {
			refused.retry = false
			r.countImported(*put)
		} else if hasBetterFigures {
			refused.failure.Detail = result.Refusal.Detail
		}
	}
	if err != nil || result.Refusal != nil {
		return false, err
	}
	for _, file := range paths {
		for _, doc := range waiting[file] {
			delete(doc.waitsFor, file)
		}
	}
	return true, nil
}

// readQuota sets s.quota, unless it is known.
func (s *folderSync) readQuota(ctx context.Context) error {
	if s.quota != nil {
		return nil
	}
	quota, _, err := s.Quota(ctx)
	if err != nil {
		return err
	}
	s.quota = &quota
	return nil
}

// reportRefused reports the documents that a quota still refuses after retryRefused, file by file.
func (s *folderSync) reportRefused(r *importRun) {
	for _, file := range slices.Sorted(maps.Keys(s.refused)) {
		for _, refused := range s.refused[file] {
			if refused.retry {
				r.fail(refused.file, refused.failure)
			}
		}
	}
}
