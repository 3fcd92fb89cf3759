package storage

import (
	"context"

	"github.com/snipdb/snipdb/storage/search"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Package search looks up these methods by type assertions. If searchView lacked one, searches would silently use a
// default instead.
var (
	_ search.DatedView   = (*searchView)(nil)
	_ search.CreatedView = (*searchView)(nil)
	_ interface {
		Prefetch(ctx context.Context, coll uint32, owner snippet.Owner, snippets int64) error
	} = (*searchView)(nil)
)
