package ingest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// A long text is continued in further documents: PATH:2 for each further 8 MiB, and ID#2 for each further 10,000
// snippets. If the text has become shorter, its former continuations must go with the version that they belong to.

// importedText is a file that is one text.
type importedText struct {
	textSource
	file  string
	owner *wire.Owner
}

// textSource is the metadata that all documents of a text have.
type textSource struct{ Path, Format string }

func textSourceOf(metadata json.RawMessage) (source textSource) {
	if bytes.Contains(metadata, []byte(`"path"`)) { // most rows needn't be decoded
		_ = json.Unmarshal(metadata, &source) // other metadata leaves it empty
	}
	return source
}

// textPart is the numbers in the id of a continuation. The first document is {1, 1}.
type textPart struct {
	text          *importedText
	section, part int
}

func (p textPart) id(prefix string) string {
	id := prefix + p.text.Path
	if p.section > 1 {
		id += ":" + strconv.Itoa(p.section)
	}
	if id = importer.FitID(id); p.part > 1 {
		id = importer.FitID(id + "#" + strconv.Itoa(p.part))
	}
	return id
}

// next returns the parts that may follow.
func (p textPart) next() []textPart {
	next := []textPart{{p.text, p.section, p.part + 1}}
	if p.part == 1 {
		next = append(next, textPart{p.text, p.section + 1, 1})
	}
	return next
}

// noteText remembers the keys of the items that are parts of texts, and the texts that are written.
func (r *importRun) noteText(item *importer.Item) {
	source := textSourceOf(item.Doc.Metadata)
	if source.Path == "" || source.Format == "" || item.Exported {
		return
	}
	r.textKeys[r.keyOf(&item.Doc)] = true
	if item.Err == nil && item.Doc.ID == importer.FitID(r.options.Prefix+source.Path) {
		r.texts = append(r.texts, &importedText{source, item.File, item.Doc.Owner})
	}
}

// deleteContinuations deletes the former continuations of the texts that were written. A sync judges the documents with
// an origin itself, so it passes withOrigin false.
func (r *importRun) deleteContinuations(ctx context.Context, withOrigin bool) error {
	var parts []textPart
	for _, text := range r.texts {
		if !r.report.failedFiles[text.file] {
			parts = append(parts, textPart{text, 1, 1})
		}
	}
	var former []string
	for len(parts) > 0 {
		var next []textPart
		unknown := map[string]textPart{}
		for _, p := range parts {
			if key := r.options.Key(p.id(r.options.Prefix), p.text.owner); r.textKeys[key] {
				next = append(next, p.next()...)
			} else {
				unknown[key] = p
			}
		}
		err := r.lookUp(ctx, slices.Collect(maps.Keys(unknown)), false, func(key string, doc *wire.Document) {
			p := unknown[key]
			if textSourceOf(doc.Metadata) == p.text.textSource && (withOrigin || originOf(doc).Source == "") {
				former, next = append(former, key), append(next, p.next()...)
			}
		})
		if err != nil {
			return fmt.Errorf("look for the continuations of earlier versions: %w", err)
		}
		parts = next
	}
	deleted, err := r.remove(ctx, former)
	if r.report.Deleted += deleted; deleted > 0 {
		r.report.Notes["the document is deleted, because it continued a text that is shorter now"] += deleted
	}
	if err != nil {
		return fmt.Errorf("delete the continuations of earlier versions: %w", err)
	}
	return nil
}
