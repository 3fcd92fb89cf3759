package textindex

import (
	"context"
	"sync/atomic"
)

// A hybrid search reads the texts and documents of its best 20 hits to find those that are neighbours in a document. In
// a collection of facts or other short records there are none, and for ten hits, half of these reads are in vain. So an
// index knows whether its collection has a document with several snippets. That isn't stored: after the first hybrid
// search, the background goroutine looks for one, and commits report those that they write.

// singles says in which views no document of a collection has more than one snippet.
type singles struct {
	// requested is true once a search has asked for the check.
	requested atomic.Bool
	// from is the Raft index of the view in which the check has found no such document, or 0.
	from atomic.Uint64
	// broken is set by a commit that writes such a document, before the database has it (W1). It is never reset.
	broken atomic.Bool
}

// OneSnippetEach reports whether it is known that no document has several snippets in the search's view, which has the
// Raft index at.
func (s *Search) OneSnippetEach(at uint64) bool {
	known := &s.x.singles
	if known.broken.Load() {
		return false
	}
	if !known.requested.Load() && !known.requested.Swap(true) {
		if !trySend(s.indexes.singlesRequests, s.x) {
			known.requested.Store(false) // a later search repeats the request
		}
	}
	from := known.from.Load()
	return from != 0 && at >= from
}

// checkSingles looks for a document with several snippets in the newest state.
func (w *Indexes) checkSingles(ctx context.Context, x *Index) error {
	v, err := w.db.View()
	if err != nil {
		return err
	}
	defer v.Close()
	several, err := v.HasSeveralSnippets(ctx, x.coll)
	if err == nil && !several {
		x.singles.from.Store(v.Index())
	}
	return err
}
