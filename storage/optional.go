package storage

import "github.com/snipdb/snipdb/storage/search"

// Package search looks up the methods of these interfaces by type assertions, and would silently go without them.
var (
	_ search.DatedView   = (*searchView)(nil)
	_ search.CreatedView = (*searchView)(nil)
)
