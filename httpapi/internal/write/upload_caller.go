package write

import (
	"cmp"
	"context"
	"slices"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file has what the caller of an upload decides instead of the file: metadata, the expiry, and the owner. The
// importer applies File.Owner itself, because the owners decide which ids are duplicates.

// overlay gives a document the request's metadata and expiry.
func (u *upload) overlay(doc *files.Document) {
	doc.First.ExpiresAt = cmp.Or(u.file.ExpiresAt, doc.First.ExpiresAt)
	before := len(doc.First.Metadata)
	u.metadata.Apply(&doc.First)
	doc.Bytes += int64(len(doc.First.Metadata) - before)
}

// checkForcedIDs refuses an upload with force_owner if ids are global and one of the file's ids belongs to somebody
// else, as when a user uploads a colleague's export. The state machine would refuse those documents anyway. This check
// keeps the rest of the file from being stored without them.
func (u *upload) checkForcedIDs(ctx context.Context) error {
	if !u.file.ForceOwner || u.options.IDsPerOwner {
		return nil
	}
	for keys := range slices.Chunk(u.forcedIDs, FileBatchDocuments) {
		err := u.lookUp(ctx, keys, func(stored storedDocument) error {
			if stored.Owner == u.uploader() {
				return nil
			}
			return apierr.New(wire.CodeOwnerConflict, "", "nothing of the file %.200q is stored: the id %q is taken "+
				"by a document of another owner or none; set %s, or use a collection with ids per owner",
				u.file.Name, stored.Key().ID(), wire.ParamIDPrefix)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// addForcedID records a document for which the file has named an owner. Call it before the default owner is set.
func (u *upload) addForcedID(doc *wire.DocumentInput) {
	if u.file.SentForceOwner && doc.Owner != nil && snippet.ValidateID("id", doc.ID) == nil {
		u.forcedIDs = append(u.forcedIDs, snippet.Key(doc.ID))
	}
}
