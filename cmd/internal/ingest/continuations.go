package ingest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/snipdb/snipdb/httpapi/importer"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// If a text has become shorter, its former continuations must go with the version that they belong to, also without
// --sync.

// importedText is a file that is one text.
type importedText struct {
	path  string // below the folder, or in an archive
	file  string // on disk
	owner *wire.Owner
}

// textSource is the metadata that all documents of a text have.
type textSource struct{ Path, Format string }

// isText reports whether the importer has made the document of a text. Clients often have a field "path" too.
func (s textSource) isText() bool { return s.Path != "" && s.Format != "" }

func textSourceOf(metadata json.RawMessage) (source textSource) {
	if bytes.Contains(metadata, []byte(`"path"`)) { // most rows needn't be decoded
		_ = json.Unmarshal(metadata, &source) // other metadata leaves it empty
	}
	return source
}

// noteText remembers the keys of the items that are parts of texts, and the texts that are written. An export may have
// only some parts of a text, so it proves nothing about the others.
func (r *importRun) noteText(item *importer.Item) {
	source := textSourceOf(item.Doc.Metadata)
	if !source.isText() || item.Exported {
		return
	}
	r.textKeys[r.keyOf(&item.Doc)] = true
	isFirstPart := item.Doc.ID == importer.FitID(r.options.Prefix+source.Path)
	if item.Err == nil && isFirstPart {
		r.texts = append(r.texts, importedText{source.Path, item.File, item.Doc.Owner})
	}
}

// deleteContinuations deletes the former continuations of the texts that were written. A sync judges the documents with
// an origin itself, so it passes withOrigin false.
func (r *importRun) deleteContinuations(ctx context.Context, withOrigin bool) error {
	written := map[string]*wire.Owner{}
	for _, text := range r.texts {
		if !r.report.failedFiles[text.file] {
			written[text.path] = text.owner
		}
	}
	stale, err := r.loader().StaleParts(ctx, written, func(key string, doc *wire.Document) bool {
		isFormerPart := textSourceOf(doc.Metadata).isText() && !r.textKeys[key]
		leftToSync := !withOrigin && originOf(doc).Source != ""
		return isFormerPart && !leftToSync
	})
	if err != nil {
		return fmt.Errorf("look for the continuations of earlier versions: %w", err)
	}
	deleted, err := r.Delete(ctx, stale)
	if deleted > 0 {
		r.report.Deleted += deleted
		r.report.Notes["the document is deleted, because it continued a text that is shorter now"] += deleted
	}
	if err != nil {
		return fmt.Errorf("delete the continuations of earlier versions: %w", err)
	}
	return nil
}
