package store

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// A long text is continued in further documents, its parts: PATH:2 for each further 8 MiB, and ID#2 for each further
// 10,000 snippets. Together they are too large for one atomic write.

// StoreText writes the parts of one text, which are given in their order. A refusal leaves the stored version as it is,
// if that is possible.
//
// It first checks that the quota has room for all parts, and then writes them last to first. A longer version grows at
// its end, so the new parts come before those that replace one. If a part is refused all the same, the new ones are
// deleted again. A replaced part can't be restored, which Result.Mixture then says.
func (l *Loader) StoreText(ctx context.Context, parts []*files.Document) (Result, error) {
	result := Result{Written: map[*files.Document]bool{}}
	lastToFirst := slices.Clone(parts)
	slices.Reverse(lastToFirst)
	var err error
	if len(parts) > 1 { // a single document is refused whole anyway
		result.Refusal, err = l.checkPuts(ctx, lastToFirst, inOrder)
		if err != nil || result.Refusal != nil {
			return result, err
		}
	}

	var created []Stored
	replaced := map[*files.Document]bool{}
	for _, part := range lastToFirst {
		var revision uint64
		revision, result.Refusal, err = l.collection.Put(ctx, part)
		if err != nil || result.Refusal != nil {
			break
		}
		result.Written[part] = true
		if revision == 0 {
			replaced[part] = true
		} else {
			created = append(created, Stored{Key: l.keyOf(part), Revision: revision})
		}
	}
	if len(result.Written) == len(parts) {
		return result, nil
	}

	// After an error the collection may be out of reach, and a retry needs the parts that are there.
	undone := false
	if err == nil {
		var deleted int
		deleted, err = l.collection.Delete(ctx, created)
		undone = err == nil && deleted == len(result.Written)
		result.Written = replaced
	}
	if !undone && len(parts) > 1 {
		result.Mixture = fmt.Sprintf("the text %.200q, which is continued in further documents, may be incomplete or "+
			"a mixture of two versions", parts[0].First.ID)
	}
	return result, err
}

// TextPath returns the path of the text that a document is a part of, or "" for any other document. Clients often have
// a field "path" too, but seldom beside the importer's "format".
func TextPath(metadata json.RawMessage) string {
	var source struct {
		Path   string
		Format json.RawMessage // front matter may have given it any type
	}
	if bytes.Contains(metadata, []byte(`"path"`)) { // most rows needn't be decoded
		_ = json.Unmarshal(metadata, &source) // other metadata leaves it empty
	}
	if source.Format == nil {
		return ""
	}
	return source.Path
}

// notedText is a text whose former continuations StaleParts looks for.
type notedText struct {
	file  string // on disk; it may be an archive
	owner *wire.Owner
	// pathField is the TextPath of its parts. It differs from the path in their ids if the front matter has a path.
	pathField string
}

// NoteText tells StaleParts of an item of the import, if it is a part of a text. Call it also for the items that are
// not written, or they count as former parts. An export may have only some parts, so it proves nothing about the rest.
func (l *Loader) NoteText(item *files.Item) {
	path := TextPath(item.Doc.Metadata)
	if path == "" || item.Exported {
		return
	}
	l.partKeys[l.options.Key(item.Doc.ID, item.Doc.Owner)] = true
	for _, inID := range []string{path, item.File} {
		isFirstPart := item.Doc.ID == files.FitID(l.options.Prefix+inID)
		if item.Err == nil && isFirstPart {
			l.texts[inID] = notedText{file: item.File, owner: item.Doc.Owner, pathField: path}
		}
	}
}

// lookAhead is how many numbers beyond the last known part StaleParts tries, for all of its texts together. An
// interrupted StoreText leaves the last parts without those before them, so the next number alone may be missing. Many
// texts get one number each, or the import of a folder would mostly consist of these reads.
const lookAhead = 16

// StaleParts returns the continuations that earlier versions of the noted texts have left, except for the texts of
// failedFiles. mayDelete is asked about each, and says no if its mark shows that it isn't the caller's to delete.
func (l *Loader) StaleParts(
	ctx context.Context, failedFiles map[string]bool, mayDelete func(key string, doc *wire.Document) bool,
) ([]Stored, error) {
	var found []textPart
	for path, text := range l.texts {
		if !failedFiles[text.file] {
			found = append(found, textPart{path: path, owner: text.owner, section: 1, number: 1})
		}
	}
	texts := len(found)
	var stale []Stored
	tried := map[string]bool{}
	for len(found) > 0 {
		candidates := map[string]textPart{}
		for _, part := range found {
			for _, next := range part.following(max(lookAhead/texts, 1)) {
				if key := l.options.Key(next.id(l.options.Prefix), next.owner); !tried[key] {
					tried[key] = true
					candidates[key] = next
				}
			}
		}
		found = nil
		keys := slices.Sorted(maps.Keys(candidates))
		err := read(ctx, l.collection, keys, false, func(key string, doc *wire.Document) {
			part := candidates[key]
			pathField := TextPath(doc.Metadata)
			isOfText := pathField == part.path || pathField == l.texts[part.path].pathField
			if !isOfText { // a client has chosen the id for a document of its own
				return
			}
			found = append(found, part)
			if !l.partKeys[key] && mayDelete(key, doc) {
				stale = append(stale, Stored{Key: key, Revision: doc.Revision})
			}
		})
		if err != nil {
			return nil, err
		}
	}
	return stale, nil
}

// textPart is the document PATH:SECTION#NUMBER. Both count from 1, which the id leaves out.
type textPart struct {
	path            string
	owner           *wire.Owner
	section, number int
}

// id returns the id that the importer gives to the part.
func (p textPart) id(prefix string) string {
	id := prefix + p.path
	if p.section > 1 {
		id += ":" + strconv.Itoa(p.section)
	}
	return files.PartID(files.FitID(id), p.number)
}

// following returns the next n parts of the section and, if p begins a section, the beginnings of the next n sections.
func (p textPart) following(n int) (parts []textPart) {
	for i := 1; i <= n; i++ {
		parts = append(parts, textPart{p.path, p.owner, p.section, p.number + i})
		if p.number == 1 {
			parts = append(parts, textPart{p.path, p.owner, p.section + i, 1})
		}
	}
	return parts
}
