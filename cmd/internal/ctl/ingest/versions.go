package ingest

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/files/store"
)

// Added metadata follows the text. The id of a file or a numbered row doesn't identify that: files take each other's
// names, and rows each other's numbers. So the changed files are read once more before the first write, to match the
// new versions of documents with the stored ones.

// version is a document as the folder has it now.
type version struct {
	file           string
	numbered       bool
	textHash       string
	leads          []string        // of a numbered row: leadHash of its text, with and without the speaker
	stored, former *storedDocument // the documents with its id, and with its text
}

// follows makes doc the former version of v, unless doc is nil or either of them is matched already.
func (v *version) follows(doc *storedDocument) {
	if v.former == nil && doc != nil && !doc.followed {
		v.former = doc
		doc.followed = true
	}
}

// matchVersions sets s.versions, if a file with added metadata may have changed.
func (s *folderSync) matchVersions(ctx context.Context) error {
	s.versions = map[string]*version{}
	var docs []*storedDocument
	for _, name := range slices.Sorted(maps.Keys(s.patched)) {
		file, listed := s.files[name]
		_, unchanged := s.Unchanged(name, func() string { return s.options.Hash(file) })
		if !listed || !unchanged {
			docs = append(docs, s.byFile[name]...)
		}
	}
	if len(docs) == 0 {
		return nil
	}
	versions, err := s.readVersions(ctx)
	if err != nil {
		return err
	}
	docs = slices.DeleteFunc(docs, func(doc *storedDocument) bool { return doc.followed })
	if err := s.readTexts(ctx, docs); err != nil {
		return err
	}
	// The surest matches come first, because each document is matched only once.
	s.matchTexts(versions, docs)
	s.matchLeads(versions, docs)
	s.matchEditedRows(versions)
	return nil
}

// readVersions returns the documents of the files that may have changed, in their order. Those that are unchanged, and
// records with ids of their own, have their former versions.
func (s *folderSync) readVersions(ctx context.Context) (versions []*version, err error) {
	o := s.options
	o.Previous = s
	source, err := s.job.Open(o)
	if err != nil {
		return nil, err
	}
	for item := range source.Items {
		if ctx.Err() != nil {
			return nil, fmt.Errorf("interrupted: %w", context.Cause(ctx))
		}
		if errors.Is(item.Err, files.ErrInput) {
			return nil, item.Err
		}
		if item.Err != nil {
			continue
		}
		key, other := s.keys(&item)
		texts := store.TextsOf(&item.Doc)
		v := &version{file: item.File, numbered: s.isNumbered(&item), textHash: store.TextHash(texts)}
		v.stored = s.own[key]
		if v.stored == nil {
			v.stored = s.own[other]
		}
		ownID := !v.numbered && store.TextPath(item.Doc.Metadata) != item.File
		isUnchanged := func() bool { // it hashes the document, which a record with its own id doesn't need
			return v.stored != nil && v.stored.File == item.File && v.stored.Hash == s.origin(&item).Hash
		}
		if ownID || isUnchanged() {
			v.follows(v.stored)
		}
		if v.numbered && v.former == nil && len(texts) > 0 {
			_, said, _ := strings.Cut(texts[0], ":") // earlier releases stored no speaker
			v.leads = []string{leadHash(texts), leadHash([]string{said})}
		}
		s.versions[key] = v
		versions = append(versions, v)
	}
	return versions, nil
}

// matchTexts matches equal texts, and equal files, which an earlier release may have read differently. A text that
// occurs several times stays with its id if it can, and otherwise in its file.
func (s *folderSync) matchTexts(versions []*version, docs []*storedDocument) {
	index := newContentIndex()
	for _, doc := range docs {
		index.add(doc.Hash, doc)
		index.add(doc.text.hash, doc)
		index.add(doc.File+doc.text.hash, doc)
	}
	take := func(v *version, hash string) {
		for v.former == nil && len(index.byHash[hash]) > 0 {
			v.follows(index.take(hash))
		}
	}
	for _, v := range versions {
		if v.stored != nil && v.stored.text.hash == v.textHash {
			v.follows(v.stored)
		}
	}
	for _, v := range versions {
		take(v, v.file+v.textHash)
	}
	for _, v := range versions {
		take(v, v.textHash)
		if v.former == nil && !v.numbered {
			for _, hash := range s.hashes(s.files[v.file]) {
				take(v, hash)
			}
		}
	}
}

// matchLeads matches table rows by their leads. A row's lead is the first paragraph of its text, without the further
// cells, which may have changed or may not have been stored by an earlier release. A row matches a stored row of the
// same file if no other unmatched row of that file has this lead. Failing that, the same rule applies to the stored
// rows of all files that are gone.
func (s *folderSync) matchLeads(versions []*version, docs []*storedDocument) {
	type leadKey struct{ file, lead string } // file is "" for all files that are gone
	byLead := map[leadKey][]*storedDocument{}
	for _, doc := range docs {
		key := leadKey{doc.File, doc.text.lead}
		if s.isGone(doc) {
			key.file = ""
		}
		if !doc.followed {
			byLead[key] = append(byLead[key], doc)
		}
	}
	for _, v := range versions {
		for _, lead := range v.leads {
			for _, file := range []string{v.file, ""} {
				if found := byLead[leadKey{file, lead}]; len(found) == 1 && lead != "" {
					v.follows(found[0])
				}
			}
		}
	}
}

// matchEditedRows matches the remaining rows by their numbers, if the next row that is known has kept its own.
// Otherwise rows were deleted or inserted there, and the number may be another row's now.
func (s *folderSync) matchEditedRows(versions []*version) {
	rows := map[string][]*version{}
	for _, v := range versions {
		rows[v.file] = append(rows[v.file], v)
	}
	for file, rows := range rows {
		aligned := len(rows) >= len(s.byFile[file]) // if the table is shorter, its last row may have moved up
		for _, v := range slices.Backward(rows) {
			if aligned && v.numbered {
				v.follows(v.stored)
			}
			if v.former != v.stored {
				aligned = false
			} else if v.former != nil { // a row that is appended has neither, and says nothing
				aligned = true
			}
		}
	}
}
