package contract

import "context"

// SamplePrefix begins the id of a temporary document with which an import checks a collection's model. The embedder
// reuses no vector for its text.
const SamplePrefix = "_import-sample-"

// StoredText says that the text of a search is one that an owner has just stored. The embedder then makes one vector
// for the search and the snippet, and keeps that vector from other owners' searches. Both fields are empty for a
// document without an owner.
type StoredText struct {
	OwnerType string `json:"owner_type,omitempty"`
	OwnerID   string `json:"owner_id,omitempty"`
}

type storedTextKey struct{}

// WithStoredText returns the context for such a search.
func WithStoredText(ctx context.Context, by StoredText) context.Context {
	return context.WithValue(ctx, storedTextKey{}, by)
}

// StoredTextOf returns what WithStoredText has put into a context.
func StoredTextOf(ctx context.Context) (by StoredText, ok bool) {
	by, ok = ctx.Value(storedTextKey{}).(StoredText)
	return by, ok
}
