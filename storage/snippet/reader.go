package snippet

import "context"

// Reader reads documents and their snippets from a view of the state.
type Reader interface {
	Documents(ctx context.Context, coll uint32, q ListQuery) (*ListPage, error)
	Snippets(ctx context.Context, coll uint32, d *Document, from, limit int, withVectors bool) ([]Snippet, error)
}
