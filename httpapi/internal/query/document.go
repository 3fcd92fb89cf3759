package query

import (
	"context"
	"slices"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// OpenCollection returns a collection, or the error of NoCollection.
func OpenCollection(v View, name string) (*snippet.Collection, error) {
	coll, err := v.Collection(name)
	if err == nil && coll == nil {
		err = NoCollection(name)
	}
	return coll, err
}

// NoCollection returns the error for a collection that doesn't exist.
func NoCollection(name string) error {
	return apierr.New(wire.CodeNotFound, "", "there is no collection %q", name)
}

// Lookup says which documents a request means by their ids.
type Lookup struct {
	// Owner is the owner of the documents. Zero means any owner, or with ids per owner the ownerless document.
	Owner snippet.Owner
	// Among, unless it is empty, has the owners of which the documents must have one.
	Among []snippet.Owner
	// NowMs is the time against which the expiry of documents is checked.
	NowMs int64
	// IsExample means that the document is the example of a search, whose owner the field like.owner names.
	IsExample bool
}

// Key returns the key of the document that the request means by an id.
func (l Lookup) Key(coll *snippet.Collection, id string) snippet.Key {
	if !coll.IDsPerOwner {
		return snippet.KeyOf(id, snippet.Owner{})
	}
	return snippet.KeyOf(id, l.Owner)
}

// Missing reports whether the document counts as absent for the request.
func (l Lookup) Missing(d *snippet.Document) bool {
	if d == nil {
		return true
	}
	ofAnotherOwner := !l.Owner.IsZero() && d.Owner != l.Owner
	ofUnlistedOwner := len(l.Among) > 0 && !slices.Contains(l.Among, d.Owner)
	// An expired document is stored until the leader removes it.
	return ofAnotherOwner || ofUnlistedOwner || d.ExpiredAt(l.NowMs)
}

// Document returns the document with an id, or an error with wire.CodeNotFound.
func (l Lookup) Document(v View, coll *snippet.Collection, id string) (*snippet.Document, error) {
	key := l.Key(coll, id)
	doc, err := Document(v, coll.ID, key)
	if err == nil && l.Missing(doc) {
		err = l.notFound(coll, id)
	}
	return doc, err
}

// notFound returns the error for a missing document. Its words are the same whether or not another owner has the id.
func (l Lookup) notFound(coll *snippet.Collection, id string) error {
	key := l.Key(coll, id)
	hint := ""
	switch {
	case l.IsExample && !l.Owner.IsZero(): // a client may have filled in the owner without its user's knowledge
		return apierr.New(wire.CodeNotFound, "",
			"the owner %q has no document %q in collection %q; like.owner names the example's owner",
			l.Owner.Type+"/"+l.Owner.ID, id, coll.Name)
	case l.IsExample && coll.IDsPerOwner:
		hint = "; its ids are per owner, so name the document's owner with like.owner"
	case coll.IDsPerOwner && key.Owner().IsZero():
		hint = "; its ids are per owner, so name the document's owner with owner_type and owner_id"
	case len(l.Among) > 0:
		hint = " among the request's owners; name another owner with like.owner"
	}
	return apierr.New(wire.CodeNotFound, "", "there is no document %s in collection %q%s", key, coll.Name, hint)
}

// DocumentsFrom returns q.Limit documents after the first offset ones. It reads
// those too, which is why snipdb's own listings have cursors.
func DocumentsFrom(
	ctx context.Context, v View, coll *snippet.Collection, q snippet.ListQuery, offset int,
) ([]snippet.Document, error) {
	var found []snippet.Document
	limit := q.Limit
	rows := budget.RowsOf(ctx)
	used := rows.Used()
	for {
		if len(found) == 0 { // all documents so far were skipped
			rows.Rewind(used)
		}
		q.Limit = min(offset+limit-len(found), snippet.MaxPage)
		page, err := Documents(ctx, v, coll, q)
		if err != nil {
			return nil, err
		}
		skipped := min(offset, len(page.Documents))
		offset -= skipped
		found = append(found, page.Documents[skipped:]...)
		q.Cursor = page.NextCursor
		if q.Cursor == "" || len(found) == limit {
			return found, nil
		}
	}
}
