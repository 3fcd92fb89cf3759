package mcpserver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/fallback"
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

// named returns the memory that a tool's arguments name. The owner may be left out if the id is unambiguous.
func (m *memories) named(ctx context.Context, cl *client.Client, givenOwner, id string) (*wire.Fact, error) {
	owner, err := m.ownerOr(givenOwner)
	if err != nil {
		return nil, err
	}
	request := wire.RecallInput{IDs: []string{id}, Owner: owner, History: true, MaxTextBytes: 1}
	found, _, err := fallback.Recall(ctx, cl, m.collection, request, remote.Linearizable)
	if err != nil {
		return nil, err
	}
	docs := found.Facts
	switch {
	case len(docs) == 0:
		return nil, errors.New("there is no memory with this id")
	case len(docs) == 1:
		return &docs[0], nil
	}
	// Several memories have the id. If one of them has no owner, it is meant: there is no other way to name it.
	if i := slices.IndexFunc(docs, func(f wire.Fact) bool { return f.Owner == nil }); i >= 0 {
		return &docs[i], nil
	}
	return nil, fmt.Errorf("%d owners have a memory with this id; pass the owner of the search result, such as %q",
		len(docs), m.shownOwner(docs[0].Owner))
}
