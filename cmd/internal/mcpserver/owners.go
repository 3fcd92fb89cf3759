package mcpserver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cmd/internal/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// If a collection has ids per owner, an id alone doesn't identify a memory. So without --owner, results name the owner,
// and the tools that take an id also take this argument.
const ownerArgument = "owner"

// A slash in an owner's type is escaped, so that TYPE/ID is unambiguous.
var (
	escapeOwnerType   = strings.NewReplacer("%", "%25", "/", "%2F")
	unescapeOwnerType = strings.NewReplacer("%25", "%", "%2F", "/")
)

// shownOwner returns the owner of a memory as results have it; "" if it has none, or if all have the same.
func (m *memories) shownOwner(owner *wire.Owner) string {
	if owner == nil || m.owner != nil {
		return ""
	}
	return escapeOwnerType.Replace(owner.Type) + "/" + owner.ID
}

// ownerOr returns the owner of --owner, or else that of a tool's argument; nil if there is neither.
func (m *memories) ownerOr(argument string) (*wire.Owner, error) {
	if m.owner != nil || argument == "" {
		return m.owner, nil
	}
	kind, id, _ := strings.Cut(argument, "/")
	if kind == "" || id == "" {
		return nil, fmt.Errorf("owner is %.80q; pass the owner of a search result, or leave it out", argument)
	}
	return &wire.Owner{Type: unescapeOwnerType.Replace(kind), ID: id}, nil
}

// documents returns the owner's documents with these ids; without an owner, everybody's.
func (m *memories) documents(
	ctx context.Context, cl *client.Client, owner *wire.Owner, ids []string,
) (docs []wire.Document, err error) {
	if len(ids) == 0 || slices.Contains(ids, "") {
		return nil, errors.New("an id is missing")
	}
	err = remote.WithOwner(owner, func(owner *wire.Owner) (err error) {
		docs, err = m.list(ctx, cl, client.ListQuery{Filter: client.Filter{IDs: ids, Owner: owner}})
		return err
	})
	if err != nil || owner == nil {
		return docs, err
	}
	// WithOwner asks a node of an older release without the owner, so the list may have other owners' documents.
	return ownedBy(owner, docs), nil
}

// list returns all pages of a listing. It is empty if there is no collection yet.
func (m *memories) list(ctx context.Context, cl *client.Client, q client.ListQuery) (docs []wire.Document, err error) {
	for {
		page, _, err := cl.ListDocuments(ctx, m.collection, q, remote.Linearizable)
		if client.IsNotFound(err) {
			return nil, nil
		}
		if err != nil {
			return nil, err
		}
		docs = append(docs, page.Items...)
		q.Cursor = page.NextCursor
		if q.Cursor == "" {
			return docs, nil
		}
	}
}

// changeable returns the memories with these ids that a call may change. If ids are per owner and neither the call nor
// its token has an owner, those are the ownerless ones, and skipped has the rest.
func (m *memories) changeable(
	ctx context.Context, cl *client.Client, owner *wire.Owner, ids []string,
) (docs, skipped []wire.Document, err error) {
	docs, err = m.documents(ctx, cl, owner, ids)
	if err != nil {
		return nil, nil, err
	}
	if owner != nil || !anyOwned(docs) {
		return docs, nil, nil
	}
	needsOwner, err := remote.HasIDsPerOwner(ctx, cl, m.collection, remote.Linearizable)
	if err != nil {
		return nil, nil, err
	}
	if !needsOwner {
		return docs, nil, nil
	}
	ownerless := ownedBy(nil, docs)
	return ownerless, slices.DeleteFunc(docs, func(d wire.Document) bool { return d.Owner == nil }), nil
}

// document returns the memory that a tool's arguments name. The owner may be left out if the id is unambiguous.
func (m *memories) document(ctx context.Context, cl *client.Client, givenOwner, id string) (*wire.Document, error) {
	owner, err := m.ownerOr(givenOwner)
	if err != nil {
		return nil, err
	}
	docs, err := m.documents(ctx, cl, owner, []string{id})
	switch {
	case err != nil:
		return nil, err
	case len(docs) == 0:
		return nil, errors.New("there is no memory with this id")
	case len(docs) == 1:
		return &docs[0], nil
	}
	// Several memories have the id. If one of them has no owner, it is meant: there is no other way to name it.
	if doc := findDocument(docs, id, nil); doc != nil {
		return doc, nil
	}
	return nil, fmt.Errorf("%d owners have a memory with this id; pass the owner of the search result, such as %q",
		len(docs), m.shownOwner(docs[0].Owner))
}

// documentsOf returns the documents of hits. It asks owner by owner, because any number of owners may have an id.
func (m *memories) documentsOf(ctx context.Context, cl *client.Client, hits []wire.Hit) ([]wire.Document, error) {
	var keys []string
	for _, hit := range hits {
		keys = append(keys, remote.DocumentKey(hit.ID, hit.Owner))
	}
	var all []wire.Document
	for _, filter := range remote.FiltersOf(keys) {
		docs, err := m.documents(ctx, cl, filter.Owner, filter.IDs)
		if err != nil {
			return nil, err
		}
		all = append(all, docs...)
	}
	return all, nil
}

// findDocument returns the document with this id and owner, or nil.
func findDocument(docs []wire.Document, id string, owner *wire.Owner) *wire.Document {
	i := slices.IndexFunc(docs, func(d wire.Document) bool { return d.ID == id && remote.SameOwner(d.Owner, owner) })
	if i < 0 {
		return nil
	}
	return &docs[i]
}

// withID returns the first document with this id, or nil.
func withID(docs []wire.Document, id string) *wire.Document {
	i := slices.IndexFunc(docs, func(d wire.Document) bool { return d.ID == id })
	if i < 0 {
		return nil
	}
	return &docs[i]
}

// ownedBy returns the documents of an owner; for nil, those that have none.
func ownedBy(owner *wire.Owner, docs []wire.Document) []wire.Document {
	isForeign := func(d wire.Document) bool { return !remote.SameOwner(d.Owner, owner) }
	return slices.DeleteFunc(slices.Clone(docs), isForeign)
}

// anyOwned reports whether one of the documents has an owner.
func anyOwned(docs []wire.Document) bool {
	return slices.ContainsFunc(docs, func(d wire.Document) bool { return d.Owner != nil })
}
