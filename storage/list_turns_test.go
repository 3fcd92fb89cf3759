package storage

import (
	"context"
	"errors"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// onePermit is a SearchQueue for a single goroutine. It fails the test if that would wait for itself.
type onePermit struct {
	t       *testing.T
	held    bool
	holders []string // of all permits so far
	refuse  error
}

func (q *onePermit) Acquire(_ context.Context, owners []snippet.Owner) (holder string, err error) {
	if q.held {
		q.t.Error("a call that holds a permit waits for another")
	}
	if len(owners) == 1 {
		holder = owners[0].ID
	}
	q.holders = append(q.holders, holder)
	q.held = q.refuse == nil
	return holder, q.refuse
}

func (q *onePermit) Release(string) {
	if !q.held {
		q.t.Error("released a permit that isn't held")
	}
	q.held = false
}

func TestExpensiveListsAndCountsWaitForTheirTurn(t *testing.T) {
	queue := &onePermit{t: t}
	o := small()
	o.NewSearchQueue = func(_, _ int) SearchQueue { return queue }
	db := openDB(t, t.TempDir(), o)
	c := embed(t, db, "c", 3000, 1, 2)
	ctx := t.Context()
	list := func(q snippet.ListQuery, withSnippets bool) func(*View) error {
		q.Owner = owner(0)
		return func(v *View) error {
			page, err := v.Documents(ctx, c.ID, q)
			for i := 0; err == nil && withSnippets && i < len(page.Documents); i++ {
				_, err = v.Snippets(ctx, c.ID, &page.Documents[i], 0, 0, true)
			}
			return err
		}
	}
	count := func(v *View) error {
		_, err := v.Count(ctx, c.ID, snippet.ListQuery{Owner: owner(0)}, "")
		return err
	}
	scan := func(v *View) error {
		filters := db.filters
		db.filters = nil // as while the filter index is loaded
		defer func() { db.filters = filters }()
		unindexable := parseFilter(t, `{"$not":{"missing":{"$exists":false}}}`)
		return list(snippet.ListQuery{Filter: unindexable}, false)(v)
	}
	for _, row := range []struct {
		name    string
		read    func(*View) error
		permits int
	}{
		{"a page of the default size", list(snippet.ListQuery{}, true), 0},
		{"a lookup", list(snippet.ListQuery{IDs: []string{"d7"}}, false), 0},
		{"a large page", list(snippet.ListQuery{Limit: 1000}, false), 1},
		{"snippets beyond the free rows", list(snippet.ListQuery{Limit: 130}, true), 2*130 - freeRows},
		{"a scan of all documents", scan, 3},
		{"a count", count, 1},
	} {
		for _, refusal := range []error{nil, context.DeadlineExceeded} {
			*queue = onePermit{t: t, refuse: refusal}
			v, err := db.View()
			must(t, err)
			err = row.read(v)
			v.Close()
			if row.permits == 0 {
				refusal = nil
			}
			if !errors.Is(err, refusal) || queue.held {
				t.Errorf("%s: error %v, want %v; a permit is still held: %t", row.name, err, refusal, queue.held)
			}
			if refusal == nil && len(queue.holders) != row.permits {
				t.Errorf("%s took %d permits, want %d", row.name, len(queue.holders), row.permits)
			}
			for _, holder := range queue.holders {
				if holder != owner(0).ID {
					t.Errorf("%s waited for %q", row.name, holder)
				}
			}
		}
	}
}

// A list queues for the snippets of each document, so it must not wait for a search each time.
func TestListedSnippetsDoNotWaitBehindSearches(t *testing.T) {
	o := small()
	o.NewSearchQueue = func(_, _ int) SearchQueue { return &onePermit{t: t} }
	db := openDB(t, t.TempDir(), o)
	c := embed(t, db, "c", freeRows, 1, 2)
	v, err := db.View()
	must(t, err)
	defer v.Close()
	page, err := v.Documents(t.Context(), c.ID, snippet.ListQuery{Limit: freeRows})
	must(t, err)
	db.searchPermits.(*onePermit).held = true
	_, err = v.Snippets(t.Context(), c.ID, &page.Documents[0], 0, 0, false)
	must(t, err)
	if n := len(db.snippetPermits.(*onePermit).holders); n != 1 {
		t.Errorf("the snippets took %d permits", n)
	}
}
