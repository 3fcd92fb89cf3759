package ingest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/store"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// A document is deleted only if its file or row is known to be gone, and whatever replaces it is stored.

// maxScannedBytes is how much of a file that can't be imported is searched for the texts of stored documents.
const maxScannedBytes = 16 << 20

// refusal is a document of the folder that was not stored.
type refusal struct {
	sentDocument
	key     string
	failure Failure
	// retry is set if a quota has refused it, so that deletions may make room. Its failure isn't reported yet.
	retry bool
}

// refuse remembers a document that was not stored. It returns true if the sync will report the failure, or mend it.
func (s *folderSync) refuse(doc sentDocument, f Failure) bool {
	if len(s.own) == 0 {
		return false // no stored document waits for it, and none can make room
	}
	r := &refusal{sentDocument: doc, key: s.options.Key(doc.First.ID, doc.First.Owner), failure: f}
	r.retry = f.Code == string(wire.CodeQuotaExceeded)
	s.refusedBytes += doc.Bytes
	if s.refusedBytes > maxHeldBytes { // only its key and file are kept
		r.sentDocument = sentDocument{file: doc.file}
		r.retry = false
	}
	group := s.groupOf(doc.file)
	s.refused[group] = append(s.refused[group], r)
	return r.retry
}

// keep counts documents that are held back.
func (s *folderSync) keep(documents int, why string) {
	s.heldBack += documents
	s.notes[why+"; --force deletes them"] += documents
}

// deleteStale deletes the documents that the folder no longer has. Call it after all changes have been written, so that
// a renamed file is never missing.
func (s *folderSync) deleteStale(ctx context.Context, r *importRun) error {
	stale := s.stale(r)
	if !s.force {
		if err := s.findReplacements(ctx, stale); err != nil {
			return err
		}
	}
	var keys []string
	var waiting []*storedDocument
	for _, doc := range stale {
		if len(doc.waitsFor) > 0 {
			waiting = append(waiting, doc)
		} else {
			keys = append(keys, doc.key)
		}
	}
	if r.dryRun {
		for _, key := range keys {
			fmt.Fprintln(r.stderr, "would delete "+describeKey(key))
		}
		r.report.Deleted = len(keys)
	} else {
		deleted, err := s.remove(ctx, keys)
		r.report.Deleted = deleted
		if err != nil {
			return fmt.Errorf("delete the documents of files that are gone: %w", err)
		}
	}
	if err := s.retryRefused(ctx, r, waiting); err != nil {
		return err
	}
	for _, doc := range waiting {
		if len(doc.waitsFor) > 0 {
			r.report.failedFiles[doc.File] = true // so that --watch reads it again
			s.keep(1, doc.whyWaiting())
		}
	}
	for _, doc := range stale {
		losesFields := doc.added != nil && len(doc.waitsFor) == 0 && !doc.followed
		if losesFields && s.versions != nil { // documents have changed, and one of them may be its new version
			s.notes[droppedNote]++
		}
	}
	return nil
}

// whyWaiting names a file that a document waits for.
func (doc *storedDocument) whyWaiting() string {
	if file := slices.Max(slices.Collect(maps.Keys(doc.waitsFor))); file != "" {
		return fmt.Sprintf("documents stay until %q is stored, which may replace them", file)
	}
	return "documents stay until the refused files are stored, which may replace them"
}

// stale returns the documents whose files or rows are gone, sorted by key.
func (s *folderSync) stale(r *importRun) (docs []*storedDocument) {
	for _, doc := range s.sorted() {
		if doc.wanted {
			continue
		}
		// A subfolder that can't be read fails under its own name.
		if s.failed[doc.File] || slices.ContainsFunc(slices.Collect(parents(doc.File)), s.hasFailed) {
			s.notes["the document stays, because its file can't be read in full"]++
		} else if why := s.whyHeldBack(doc, r.source.PassedOver); why != "" {
			r.report.failedFiles[doc.File] = true // so that --watch reads it again
			s.keep(1, why)
		} else {
			docs = append(docs, doc)
		}
	}
	return docs
}

// whyHeldBack returns why a document stays although no file has given it, or "".
func (s *folderSync) whyHeldBack(doc *storedDocument, passedOver map[string]int) string {
	switch {
	case s.force:
		return ""
	case doc.added != nil && !doc.followed && s.isSecondCopy(doc):
		return `second copies, whose ids have a suffix after "~", stay because metadata was added to them`
	case doc.successor != "":
		return "" // another document has its text
	case !s.read[doc.File] && !s.isGone(doc) && s.isSkipped(doc, passedOver):
		return "documents stay whose files are passed over"
	}
	return ""
}

func (s *folderSync) hasFailed(file string) bool { return s.failed[file] }

// isSecondCopy reports whether the folder has a document also without the suffix of its id. Earlier releases stored a
// folder twice if its owner was named once by the token and once by --owner.
func (s *folderSync) isSecondCopy(doc *storedDocument) bool {
	first := s.own[strings.Replace(doc.key, "~"+doc.Source, "", 1)]
	return first != nil && first.wanted && first.File == doc.File
}

// isSkipped reports whether a listed file has given no items, although it is not known to be empty.
func (s *folderSync) isSkipped(doc *storedDocument, passedOver map[string]int) bool {
	_, err := os.Lstat(filepath.Join(s.folder, doc.File))
	if errors.Is(err, fs.ErrNotExist) {
		return true // the file vanished after the listing; the next run checks for an unmounted drive
	}
	if passedOver[extensionOf(doc.File)] > 0 {
		return true // this run doesn't read its format, such as YAML without --config-files
	}
	// A file that is one text produces no item if it is blank, or if it is generated code. A table may have no rows.
	isOneText := s.options.Hash(s.files[doc.File]) != ""
	return isOneText && strings.TrimSpace(s.head(doc.File)) != ""
}

// findReplacements sets waitsFor on each stale document whose new version may be in a file that isn't completely
// stored. It compares texts where it can, so that a file that always fails doesn't keep unrelated documents from being
// deleted.
func (s *folderSync) findReplacements(ctx context.Context, stale []*storedDocument) error {
	if len(s.refused)+len(s.failed) == 0 {
		return nil
	}
	refused := map[string]string{} // the file, by key
	for file, refusals := range s.refused {
		for _, r := range refusals {
			refused[r.key] = file
		}
	}
	var unknown []*storedDocument            // documents without a successor
	byName := map[string][]*storedDocument{} // by namesOf their files, and by their hashes
	for _, doc := range stale {
		doc.waitsFor = map[string]bool{}
		if doc.successor != "" {
			if file, ok := refused[doc.successor]; ok {
				doc.waitsFor[file] = true
			}
			continue
		}
		if file := s.groupOf(doc.File); len(s.refused[file]) > 0 { // a continuation or a row of the former version
			doc.waitsFor[file] = true
		}
		if s.refusedBytes > maxHeldBytes { // not all texts are there to be compared
			doc.waitsFor[""] = true
		}
		unknown = append(unknown, doc)
		for _, name := range append(namesOf(doc.File), doc.Hash) {
			byName[name] = append(byName[name], doc)
		}
	}
	if len(unknown) == 0 {
		return nil
	}
	if err := s.readTexts(ctx, unknown); err != nil {
		return err
	}
	similar := newSimilarTexts(unknown)
	for file, refusals := range s.refused {
		var texts []string
		for _, r := range refusals {
			whole := r.Whole()
			texts = append(texts, store.TextsOf(&whole)...)
		}
		for _, doc := range slices.Concat(similar.in(texts), byName[path.Base(file)]) {
			doc.waitsFor[file] = true
		}
	}
	opaque := map[string]string{} // by extension, a file that may be any vanished one under a new name
	for _, file := range slices.Sorted(maps.Keys(s.failed)) {
		head := s.head(file)
		canCompare := head != "" && slices.Contains(plainText, extensionOf(file))
		if !canCompare && s.mayBeRenamed(file) {
			opaque[extensionOf(file)] = file
		}
		docs := similar.in([]string{head})
		for _, name := range append(namesOf(file), s.hashes(s.files[file])...) {
			docs = append(docs, byName[name]...)
		}
		for _, doc := range docs {
			doc.waitsFor[file] = true
		}
	}
	for _, doc := range unknown {
		if file := opaque[extensionOf(doc.File)]; file != "" && s.isGone(doc) {
			doc.waitsFor[file] = true
		}
	}
	return nil
}

// plainText has the extensions of the files whose bytes can be compared with stored texts.
var plainText = []string{".txt", ".md", ".markdown"}

func extensionOf(file string) string { return strings.ToLower(path.Ext(file)) }

// mayBeRenamed reports whether a file that has failed may never have been stored in full under its name: it has no
// documents, or only some of its records fail.
func (s *folderSync) mayBeRenamed(file string) bool {
	docs := s.byFile[file]
	return len(docs) == 0 || slices.ContainsFunc(docs, func(doc *storedDocument) bool { return doc.wanted })
}

// namesOf returns what stays of a file's path if it is moved, and if it is saved in another format.
func namesOf(file string) []string {
	return []string{path.Base(file), strings.TrimSuffix(file, path.Ext(file)) + "."}
}

// head returns the first bytes of a file, as far as they can be read.
func (s *folderSync) head(file string) string {
	f, err := os.Open(filepath.Join(s.folder, file))
	if err != nil {
		return ""
	}
	defer f.Close()
	head, _ := io.ReadAll(io.LimitReader(f, maxScannedBytes)) // the import has reported the error
	return string(head)
}
