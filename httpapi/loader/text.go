package loader

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/snipdb/snipdb/httpapi/importer"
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
func (l *Loader) StoreText(ctx context.Context, parts []*importer.Document) (Result, error) {
	result := Result{Written: map[*importer.Document]bool{}}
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
	replaced := map[*importer.Document]bool{}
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

// lookAhead is how many numbers beyond the last known part StaleParts tries, for all of its texts together. An
// interrupted StoreText leaves the last parts without those before them, so the next number alone may be missing. Many
// texts get one number each, or the import of a folder would mostly consist of these reads.
const lookAhead = 16

// StaleParts returns the continuations that earlier versions of texts have left. texts has the owner that each text
// names, or nil, by its path. isStale is asked about each stored continuation, and must say no to those of the present
// version.
func (l *Loader) StaleParts(
	ctx context.Context, texts map[string]*wire.Owner, isStale func(key string, doc *wire.Document) bool,
) ([]Stored, error) {
	var found []textPart
	for path, owner := range texts {
		found = append(found, textPart{path: path, owner: owner, section: 1, number: 1})
	}
	var stale []Stored
	tried := map[string]bool{}
	for len(found) > 0 {
		candidates := map[string]textPart{}
		for _, part := range found {
			for _, next := range part.following(max(lookAhead/len(texts), 1)) {
				if key := l.options.Key(next.id(l.options.Prefix), next.owner); !tried[key] {
					tried[key] = true
					candidates[key] = next
				}
			}
		}
		found = nil
		err := l.read(ctx, slices.Sorted(maps.Keys(candidates)), false, func(key string, doc *wire.Document) {
			// A client may have chosen such an id for a document of its own. That lacks the importer's field "path".
			var metadata struct{ Path string }
			_ = json.Unmarshal(doc.Metadata, &metadata) // other metadata leaves it empty
			if metadata.Path != candidates[key].path {
				return
			}
			found = append(found, candidates[key])
			if isStale(key, doc) {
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
	return importer.PartID(importer.FitID(id), p.number)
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
