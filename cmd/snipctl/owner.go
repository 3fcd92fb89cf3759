package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/spf13/cobra"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// addByID declares --owner for a command that names documents by id.
func (o *ownerFlag) addByID(cmd *cobra.Command) {
	cmd.Flags().Var(o, "owner", "owner of the document, as TYPE/ID; needed if the collection has ids per owner")
}

// ownerText returns an owner as --owner takes it; "" for none.
func ownerText(owner *wire.Owner) string {
	if owner == nil {
		return ""
	}
	return owner.Type + "/" + owner.ID
}

// sameOwner reports whether two owners are equal, or both absent.
func sameOwner(a, b *wire.Owner) bool { return a == b || a != nil && b != nil && *a == *b }

// documentKey returns the key of a document in a collection with ids per owner.
func documentKey(id string, owner *wire.Owner) string {
	if owner == nil {
		return id
	}
	return snippet.DocumentKey(id, snippet.Owner{Type: owner.Type, ID: owner.ID})
}

// keyOwner returns the owner in a document key; nil if the key is just an id.
func keyOwner(key string) *wire.Owner {
	if !snippet.KeyHasOwner(key) {
		return nil
	}
	owner := snippet.KeyOwner(key)
	return &wire.Owner{Type: owner.Type, ID: owner.ID}
}

// describeKey returns a document key as text for the terminal.
func describeKey(key string) string {
	if owner := keyOwner(key); owner != nil {
		return clean(snippet.DocumentID(key) + " of " + ownerText(owner))
	}
	return clean(key)
}

// filtersOf returns one filter for each owner of these document keys, because a request can name only one.
func filtersOf(keys []string) (filters []client.Filter) {
	position := map[snippet.Owner]int{}
	for _, key := range keys {
		i, ok := position[snippet.KeyOwner(key)]
		if !ok {
			i, filters = len(filters), append(filters, client.Filter{Owner: keyOwner(key)})
			position[snippet.KeyOwner(key)] = i
		}
		filters[i].IDs = append(filters[i].IDs, snippet.DocumentID(key))
	}
	return filters
}

// withOwner sends a request by id with its owner. If the node is of a release that doesn't take an owner there, it
// sends the request again without one: such a cluster has no collection with ids per owner.
func withOwner(owner *wire.Owner, send func(*wire.Owner) error) error {
	err := send(owner)
	if e, ok := errors.AsType[*client.Error](err); ok && owner != nil && e.Problem.Code == wire.CodeInvalidParameter &&
		(e.Problem.Field == wire.ParamOwnerType || e.Problem.Field == wire.ParamOwnerID) {
		return send(nil)
	}
	return err
}

// hasIDsPerOwner reports whether requests by id must name the owner. They needn't if the collection doesn't exist yet,
// or if the token is for one owner, which may not read the collection's settings.
func hasIDsPerOwner(
	ctx context.Context, cl *client.Client, collection string, opts ...client.ReadOption,
) (bool, error) {
	c, _, err := cl.GetCollection(ctx, collection, opts...)
	if isMissing(err) || isForbidden(err) {
		return false, nil
	}
	return err == nil && c.IDs == wire.IDsPerOwner, err
}

// suggestOwner returns the error of a request by id. If it found no document because --owner is missing, it says so.
func suggestOwner(ctx context.Context, cl *client.Client, collection, id string, owner *wire.Owner, err error) error {
	if owner != nil || !client.IsNotFound(err) {
		return err
	}
	if perOwner, _ := hasIDsPerOwner(ctx, cl, collection); !perOwner { // after an error, the first one stands
		return err
	}
	return &exitError{exitNotFound, fmt.Errorf(
		"collection %q has no document %q without an owner; its ids are per owner, so give --owner", collection, id)}
}

func isForbidden(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Status == http.StatusForbidden
}
