package shards

import "github.com/snipdb/snipdb/storage/snippet"

// httpapi looks up these methods of a View by type assertions, because only a view of several shards has them. See
// cmd/internal/server/node/optional.go.
var _ interface {
	Total(*snippet.Collection) (*snippet.Collection, error)
	DataShards() int
	AllowLongPages()
	AllowPartial()
	MissingShards() []string
} = (*view)(nil)
