package write

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/files/store"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// This file applies the rules of store.Source to an upload.

func (u *upload) newSource() *store.Source {
	f := &u.file
	name := cmp.Or(f.Source, f.Folder)
	return &store.Source{
		Name: name, Options: u.options, OwnersToken: !u.o.Scope.IsZero(),
		Tracked: f.InFolder && name != "", InFolder: f.InFolder, Sync: f.Sync, Replace: f.Replace,
		IsAlias:   func(name string) bool { return name == f.Folder },
		IsLeaving: func(file string) bool { return strings.Contains(f.TakesOver, fileToken(file)) },
	}
}

// readable returns the documents that the parser could read.
func (u *upload) readable() (docs []*files.Document) {
	for i := range u.items {
		if u.items[i].Problem == "" {
			docs = append(docs, &u.items[i].Document)
		}
	}
	return docs
}

func (u *upload) itemOf(doc *files.Document) *files.Item {
	return &files.Item{Doc: doc.Whole(), File: u.file.Name, Path: doc.Path, Lines: doc.Lines, Exported: doc.Exported}
}

// place gives the documents their final ids and their origin, or refuses the file. It writes nothing, so two uploads
// that create the same id at the same moment can both pass.
func (u *upload) place(ctx context.Context) error {
	docs := u.readable()
	added := map[*files.Document]map[string]json.RawMessage{}
	dropped := 0
	for some := range slices.Chunk(docs, FileBatchDocuments) {
		items := make([]*files.Item, len(some))
		for i, doc := range some {
			items[i] = u.itemOf(doc)
		}
		holders, err := u.source.Place(ctx, u, items)
		if err != nil {
			return err
		}
		for i, doc := range some {
			if conflict, ok := errors.AsType[*store.ConflictError](items[i].Err); ok {
				return apierr.New(wire.CodeSourceConflict, "", "nothing of the file %.200q is stored: %s", u.file.Name,
					conflict.Advise(wire.ParamIDPrefix, "the parameter source", wire.ParamReplace+"=true"))
			}
			doc.First.ID = items[i].Doc.ID
			u.ownIDs = u.ownIDs || u.hasOwnID(doc)
			h := holders[i]
			if h == nil {
				continue
			}
			isEarlier := h.From.File == "" || u.source.IsFile(&h.From, u.file.Name)
			u.replacesEarlier = u.replacesEarlier || isEarlier
			u.replacesSourceless = u.replacesSourceless || isEarlier && h.From.Folder == ""
			u.replacesUnmarked = u.replacesUnmarked || h.From.File == ""
			fields := h.From.AddedFields(h.Metadata)
			if !u.file.Sync || !u.source.FileOrigin(u.file.Name).IsTracked() || fields == nil {
				continue
			}
			// A row's number may be another row's now.
			if _, numbered := u.options.FileInID(doc.First.ID, doc.Path); numbered && !h.IsSameText {
				dropped++
				continue
			}
			added[doc] = fields
			if err := u.reserve(ctx, 2*int64(len(h.Metadata))); err != nil {
				return u.o.w.parserError(err, u.o.ID, "the file can't be imported with its added metadata")
			}
		}
	}
	if dropped > 0 {
		u.note("added metadata is dropped from rows without ids, whose numbers have other texts now: %d", dropped)
	}
	u.mark(docs, added)
	return nil
}

// mark records their origin in the documents, and gives them the fields that were added to their stored versions. It
// leaves their estimates of bytes as they are, which decide the steps of the upload.
func (u *upload) mark(docs []*files.Document, added map[*files.Document]map[string]json.RawMessage) {
	sum := ""
	keys := map[string]bool{} // an export may have an id twice
	if u.source.FileOrigin(u.file.Name).IsTracked() {
		content := sha256.Sum256(u.file.Data)
		sum = contentToken(hex.EncodeToString(content[:])) + u.parameters
		for _, doc := range docs {
			keys[u.options.Key(doc.First.ID, doc.First.Owner)] = true
		}
	}
	for _, doc := range docs {
		if doc.Exported && !u.file.Sync {
			continue // an export is imported unchanged
		}
		origin := u.source.Origin(u.itemOf(doc))
		if origin.IsTracked() {
			origin.Hash = sum
			origin.Documents = len(keys) + len(u.items) - len(docs) // so that a file with failures is sent again
		}
		store.KeepFields(&doc.First, added[doc])
		origin.AddTo(&doc.First)
		if !u.file.Sync || u.file.Source != "" {
			continue
		}
		// The next version may reach a node of format level 12. A row of an export may bring the uploader of another
		// file along, which must not stay.
		hasUploader := bytes.Contains(doc.First.Metadata, []byte(`"`+store.UploaderField+`":`))
		if u.namesOtherOwner(doc) || hasUploader {
			files.SetMetadata(&doc.First, store.UploaderField, u.uploaderName())
		}
		files.SetMetadata(&doc.First, store.UploadField, u.file.IDPrefix+u.file.Name)
	}
}

// mayBeEarlierVersion reports whether the origin of a document that was found by the file's name allows that it came
// from this file. Files of one name in several sources have different rows, which must not delete each other.
func (u *upload) mayBeEarlierVersion(doc *wire.Document) bool {
	from, now := store.OriginOf(doc), u.source.FileOrigin(u.file.Name)
	switch {
	case from.File == "", u.file.Replace && u.source.IsNamedAfter(doc.ID, u.file.Name):
		return true
	case from.Folder != "":
		isSameSource := from.Folder == now.Folder || u.source.Is(from.Folder)
		return isSameSource && from.File == now.File && from.Prefix == now.Prefix
	}
	isSameName := from.Prefix+from.File == now.Prefix+u.file.Name
	return isSameName && (!u.source.Tracked || u.replacesSourceless)
}

// isEmptied reports whether a file without documents has lost them, as a table without rows has. Otherwise the node
// has skipped it, as it skips generated code.
func (f *File) isEmptied() bool {
	isBlank := len(bytes.TrimSpace(f.Data)) == 0
	return isBlank || files.MayHaveDocuments(f.Name) && !files.IsOneDocument(f.Name)
}
