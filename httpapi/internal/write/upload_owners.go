package write

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/files/store"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The uploader is the owner that the request or its token names, or nobody. If it is nobody, or with File.OwnerField,
// the rows of a file may have other owners. Such an owner may also have uploaded a file of the same name, whose
// documents have the same kind of ids and the same mark. So another owner's document counts as a row of this file only
// with proof:
//
//   - It records the uploader: see uploaderIn.
//   - Or it records none, but was written in one batch with a row that the file still has, and that batch wrote
//     for several owners, which an owner's token can't do. A shared row alone proves nothing, because the numbered rows
//     of any two files with one name have the same ids. This is for the rows of uploads without the mark, and of
//     format level 7, which records no uploader.
//
// The uploader's own documents count as rows of this file, unless they record somebody else.

// batchID identifies the batch that wrote a document, within its shard. A revision alone doesn't: shards count
// separately, and a change by filter gives one revision to unrelated documents.
type batchID struct {
	createdMs int64
	revision  uint64
}

// batchOwners has the owners that batches are known to have written for. The zero owner counts as one.
type batchOwners map[batchID]map[snippet.Owner]bool

func (b batchOwners) add(batch batchID, owner snippet.Owner) {
	if b[batch] == nil {
		b[batch] = map[snippet.Owner]bool{}
	}
	b[batch][owner] = true
}

func (u *upload) uploader() snippet.Owner { return u.ownerOf(u.file.Owner) }

// uploaderName returns the uploader as uploaderIn does.
func (u *upload) uploaderName() string {
	uploader := u.uploader()
	if uploader.IsZero() {
		return ""
	}
	return uploader.Type + "/" + uploader.ID
}

// namesOtherOwner reports whether a row is for another owner than the uploader. With a token for one owner none is,
// because such a row is refused.
func (u *upload) namesOtherOwner(doc *files.Document) bool {
	return u.o.Scope.IsZero() && u.ownerOf(doc.First.Owner) != u.uploader()
}

func (u *upload) namesOtherOwners() bool {
	for i := range u.items {
		if u.namesOtherOwner(&u.items[i].Document) {
			return true
		}
	}
	return false
}

// findEarlierBatches sets u.earlierBatches. Call it before the rows are stored, which gives them new revisions.
func (u *upload) findEarlierBatches(ctx context.Context) error {
	// If the request names no owner, the file's earlier version may have named some, even if this one doesn't.
	mayFindOthers := u.namesOtherOwners() || u.file.Sync && u.uploader().IsZero()
	if !mayFindOthers {
		return nil
	}
	u.earlierBatches = batchOwners{}
	for some := range slices.Chunk(u.readable(), FileBatchDocuments) {
		if err := u.readVersions(ctx, some, u.addEarlierBatch); err != nil {
			return err
		}
	}
	return nil
}

// addEarlierBatch records the batches that wrote the stored version of a row, if that came from a file with this name.
func (u *upload) addEarlierBatch(doc *files.Document, stored storedDocument) error {
	header := headerOf(stored.Document)
	isFromFile := !u.hasOwnID(doc) || u.source.IsFile(new(store.OriginOf(header)), u.file.Name)
	last := batchID{stored.CreatedMs, stored.Revision}
	// If a batch has recorded an uploader, its rows without one are their owner's own.
	_, hasUploader := uploaderIn(header)
	if !isFromFile || hasUploader || u.earlierBatches[last][stored.Owner] {
		return nil
	}
	u.earlierBatches.add(last, stored.Owner)

	// An upload in between may have written the row again and left the stale ones, for example without File.Sync. An
	// unchanged snippet still has the revision of the batch before. It is read for one row of each batch and owner,
	// which rules out rows with creation times of their own.
	if stored.UpdatedMs == stored.CreatedMs || doc.First.CreatedAt != nil {
		return nil
	}
	snippets, err := stored.readSnippets(min(stored.SnippetCount, 1))
	if len(snippets) > 0 {
		u.earlierBatches.add(batchID{stored.CreatedMs, snippets[0].Revision}, stored.Owner)
	}
	return err
}

// isFromUploader reports whether a document that came from a file with the upload's name, and records no uploader, is
// known to belong to the uploader's file. If only its batch can show that, it is left to addFromSharedBatches.
func (f *staleFinder) isFromUploader(key string, doc *wire.Document) bool {
	u := f.u
	owner := u.ownerOf(doc.Owner)
	batch := batchID{doc.CreatedAt.UnixMilli(), doc.Revision}
	if u.earlierBatches[batch] != nil {
		u.earlierBatches.add(batch, owner)
		if owner != u.uploader() {
			f.byBatch[batch] = append(f.byBatch[batch], store.Stored{Key: key, Revision: doc.Revision})
		}
	}
	return owner == u.uploader()
}

// addFromSharedBatches adds the documents of batches for several owners to the stale ones. Call it after all documents
// are judged, because the last one may be the first of a second owner.
func (f *staleFinder) addFromSharedBatches() {
	for batch, docs := range f.byBatch {
		if len(f.u.earlierBatches[batch]) > 1 {
			f.stale = append(f.stale, docs...)
			f.unproven -= len(docs)
		}
	}
}

// uploaderIn returns the uploader as TYPE/ID, or "" for nobody, if a document records one.
func uploaderIn(doc *wire.Document) (name string, ok bool) {
	if from := store.OriginOf(doc); from.NamedOwner || from.Owner != "" {
		return from.Owner, true
	}
	var fields map[string]any
	_ = json.Unmarshal(doc.Metadata, &fields) // without metadata, it stays empty
	name, ok = fields[store.UploaderField].(string)
	return name, ok
}
