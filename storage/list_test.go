package storage

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// TestEachDocumentIsListedOnce reads listings with all orders and filters in pages of random
// sizes. Documents are added between the pages. Those that exist all the time must be listed
// exactly once, in order.
func TestEachDocumentIsListedOnce(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	db := openDB(t, t.TempDir(), small())
	run := 0
	rapid.Check(t, func(rt *rapid.T) {
		run++ // each run has a collection of its own
		var c *snippet.Collection
		docs := map[string]snippet.Document{}
		owners := []snippet.Owner{{}, {Type: "a", ID: "x"}, {Type: "a", ID: "xy"}}
		write := func(id string, o snippet.Owner, lang string) {
			commit(t, db, func(b *Batch) {
				if c == nil {
					c = newCollection(t, b, fmt.Sprint("c", run))
				}
				c.LastOrdinal++
				d := snippet.Document{
					ID:        id,
					Owner:     o,
					Ordinal:   c.LastOrdinal,
					Metadata:  fmt.Appendf(nil, `{"lang":%q,"n":7}`, lang),
					CreatedMs: rapid.Int64Range(-2, 5).Draw(rt, "created"),
					UpdatedMs: rapid.Int64Range(-2, 5).Draw(rt, "updated"),
					Backdated: rapid.Bool().Draw(rt, "backdated"),
				}
				// Write an earlier version of the document first. Replacing it must remove its listing rows.
				before := d
				before.CreatedMs = rapid.Int64Range(-2, 5).Draw(rt, "created before")
				before.Backdated = rapid.Bool().Draw(rt, "backdated before")
				noErr(rt, b.PutDocument(c.ID, &before, nil))
				noErr(rt, b.PutDocument(c.ID, &d, &before))
				docs[id] = d
			})
		}
		n := rapid.IntRange(1, 40).Draw(rt, "documents")
		for i := range n {
			write(fmt.Sprintf("%02d", (i*17)%100), rapid.SampledFrom(owners).Draw(rt, "owner"),
				rapid.SampledFrom([]string{"en", "de"}).Draw(rt, "lang"))
		}
		q := snippet.ListQuery{Limit: rapid.IntRange(1, 15).Draw(rt, "limit")}
		q.Order = rapid.SampledFrom([]snippet.Order{snippet.ByID, snippet.ByIDDesc, snippet.ByCreated,
			snippet.ByCreatedDesc, snippet.ByUpdated, snippet.ByUpdatedDesc}).Draw(rt, "order")
		q.BySaved = rapid.Bool().Draw(rt, "by saved")
		q.Owner = rapid.SampledFrom(owners).Draw(rt, "filter owner")
		if rapid.Bool().Draw(rt, "filter") {
			q.Filter = snippet.FieldFilter("lang", "en").And(snippet.FieldFilter("n", "7"))
		}
		if rapid.Bool().Draw(rt, "since") {
			ms := rapid.Int64Range(-2, 5).Draw(rt, "updated since")
			q.UpdatedSince = &ms
		}
		if rapid.Bool().Draw(rt, "before") {
			ms := rapid.Int64Range(-2, 6).Draw(rt, "updated before")
			q.UpdatedBefore = &ms
		}
		if byID(q.Order) && rapid.Bool().Draw(rt, "after") {
			q.After = rapid.SampledFrom([]string{"17", "3", "99"}).Draw(rt, "after id")
		}
		stable := wanted(docs, q)
		added := 0
		var got []string
		for range 100 {
			v, err := db.View()
			noErr(rt, err)
			page, err := v.Documents(context.Background(), c.ID, q)
			v.Close()
			noErr(rt, err)
			for _, d := range page.Documents {
				if _, stays := slices.BinarySearch(sortedIDs(stable), d.ID); stays {
					got = append(got, d.ID)
				}
				equal(rt, "document", d, docs[d.ID])
			}
			if page.NextCursor == "" {
				break
			}
			q.Cursor = page.NextCursor
			added++
			write(fmt.Sprintf("new%03d", added), rapid.SampledFrom(owners).Draw(rt, "owner"), "en")
		}
		var want []string
		for _, d := range stable {
			want = append(want, d.ID)
		}
		equal(rt, "listed documents", got, want)
	})
}

func sortedIDs(docs []snippet.Document) []string {
	var ids []string
	for _, d := range docs {
		ids = append(ids, d.ID)
	}
	slices.Sort(ids)
	return ids
}

// wanted returns the expected documents.
func wanted(docs map[string]snippet.Document, q snippet.ListQuery) []snippet.Document {
	var list []snippet.Document
	for _, d := range docs {
		if q.BySaved && d.Backdated {
			d.UpdatedMs = min(d.CreatedMs, d.UpdatedMs)
		}
		switch {
		case !q.Owner.IsZero() && d.Owner != q.Owner || !q.Filter.Matches(d.Metadata):
		case q.UpdatedSince != nil && d.UpdatedMs < *q.UpdatedSince:
		case q.UpdatedBefore != nil && d.UpdatedMs >= *q.UpdatedBefore:
		case q.After != "" && (d.ID == q.After || (d.ID < q.After) != descending(q.Order)):
		default:
			list = append(list, d)
		}
	}
	slices.SortFunc(list, func(a, b snippet.Document) int {
		n := 0
		switch q.Order {
		case snippet.ByCreated, snippet.ByCreatedDesc:
			n = cmp.Or(cmp.Compare(a.CreatedMs, b.CreatedMs), cmp.Compare(a.Ordinal, b.Ordinal))
		case snippet.ByUpdated, snippet.ByUpdatedDesc:
			n = cmp.Or(cmp.Compare(a.UpdatedMs, b.UpdatedMs), cmp.Compare(a.Ordinal, b.Ordinal))
		default:
			n = cmp.Compare(a.ID, b.ID)
		}
		if descending(q.Order) {
			n = -n
		}
		return n
	})
	return list
}

// nearDeadline is a context whose deadline is always now, but which hasn't ended yet.
type nearDeadline struct{ context.Context }

func (nearDeadline) Deadline() (time.Time, bool) { return time.Now(), true }

// TestLastPageHasNoCursor also checks that a page which has to read many documents ends in time.
func TestLastPageHasNoCursor(t *testing.T) {
	db := openWithoutFilterIndex(t)
	var c *snippet.Collection
	const n = 5010
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		for i := range n {
			d := snippet.Document{ID: fmt.Sprintf("%06d", i), Ordinal: uint64(i + 1)}
			if i == n-1 {
				d.Metadata = []byte(`{"last":true}`)
			}
			must(t, b.PutDocument(c.ID, &d, nil))
		}
	})
	v, err := db.View()
	must(t, err)
	defer v.Close()
	ctx := context.Background()
	q := snippet.ListQuery{Filter: snippet.FieldFilter("last", "true")}
	page, err := v.Documents(ctx, c.ID, q)
	must(t, err)
	if len(page.Documents) != 1 || page.NextCursor != "" {
		t.Fatalf("with the index of fields: %d documents, cursor %q", len(page.Documents), page.NextCursor)
	}
	q.Filter, err = snippet.ParseFilter("filter", []byte(`{"last":{"$ne":null}}`)) // can't use the index
	must(t, err)
	page, err = v.Documents(nearDeadline{ctx}, c.ID, q)
	must(t, err)
	if len(page.Documents) != 0 || page.NextCursor == "" {
		t.Fatalf("a page without time: %d found, cursor %q", len(page.Documents), page.NextCursor)
	}
	q.Cursor = page.NextCursor
	page, err = v.Documents(ctx, c.ID, q)
	must(t, err)
	if len(page.Documents) != 1 || page.NextCursor != "" {
		t.Fatalf("the second page: %d documents, cursor %q", len(page.Documents), page.NextCursor)
	}
	// The last page may be full.
	q = snippet.ListQuery{Limit: 1000, Order: snippet.ByCreated}
	for want := n; want > 0; want -= 1000 {
		page, err := v.Documents(ctx, c.ID, q)
		must(t, err)
		if len(page.Documents) != min(want, 1000) || (page.NextCursor == "") != (want <= 1000) {
			t.Fatalf("a page of %d documents with %d left has the cursor %q", len(page.Documents), want, page.NextCursor)
		}
		q.Cursor = page.NextCursor
	}
	stopped, cancel := context.WithCancel(ctx)
	cancel()
	if _, err := v.Documents(stopped, c.ID, snippet.ListQuery{}); !errors.Is(err, context.Canceled) {
		t.Errorf("a cancelled listing: %v", err)
	}
	if _, err := v.Snippets(stopped, c.ID, &snippet.Document{SnippetCount: 100}, 0, 0, false); !errors.Is(err,
		context.Canceled) {
		t.Errorf("a cancelled read: %v", err)
	}
}

func TestErrorsOfListingsNameTheField(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	var c *snippet.Collection
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		for i := range 3 {
			newDocument(t, b, c, fmt.Sprint(i), snippet.Owner{}, 0, 0)
		}
	})
	v, err := db.View()
	must(t, err)
	defer v.Close()
	page, err := v.Documents(context.Background(), c.ID, snippet.ListQuery{Limit: 1})
	must(t, err)
	cursor := page.NextCursor
	raw, err := base64.RawURLEncoding.DecodeString(cursor)
	must(t, err)
	change := func(i int, by byte) string {
		b := slices.Clone(raw)
		b[i] += by
		return base64.RawURLEncoding.EncodeToString(b)
	}
	for name, q := range map[string]snippet.ListQuery{
		"order":           {Order: "created_at desc"},
		"limit, negative": {Limit: -1},
		"limit, too high": {Limit: snippet.MaxPage + 1},
		"cursor, no text": {Cursor: "?"},
		"cursor, short":   {Cursor: "AQ"},
		"cursor, damaged": {Cursor: change(len(raw)-1, 1)},
		"cursor, place":   {Cursor: change(len(raw)-5, 1)},
		"cursor, version": {Cursor: change(0, 1)},
		"cursor, order":   {Cursor: cursor, Order: snippet.ByCreated},
		"cursor, owner":   {Cursor: cursor, Owner: snippet.Owner{Type: "a", ID: "b"}},
		"cursor, since":   {Cursor: cursor, UpdatedSince: new(int64)},
		"cursor, filter":  {Cursor: cursor, Filter: snippet.FieldFilter("a", "b")},
		"cursor, long":    {Cursor: string(make([]byte, 10_000))},
	} {
		_, err := v.Documents(context.Background(), c.ID, q)
		var field *snippet.FieldError
		if !errors.As(err, &field) || field.Field != name[:len(field.Field)] {
			t.Errorf("%s: %v", name, err)
		}
	}
	if _, err := v.Documents(context.Background(), c.ID+1, snippet.ListQuery{Cursor: cursor}); !errors.Is(err,
		snippet.ErrInvalid) {
		t.Errorf("the cursor of another collection: %v", err)
	}
	if _, err := v.Documents(context.Background(), c.ID, snippet.ListQuery{Cursor: cursor, Limit: 2}); err != nil {
		t.Errorf("another limit with the same cursor: %v", err)
	}
}

// FuzzCursor decodes any cursor. What is accepted must have the same bytes when encoded again.
func FuzzCursor(f *testing.F) {
	q := snippet.ListQuery{Order: snippet.ByID}
	f.Add(encodeCursor(1, &q, []byte("doc")), false)
	f.Add(encodeCursor(1, &snippet.ListQuery{Order: snippet.ByCreated}, make([]byte, timePlaceBytes)), true)
	f.Add("", false)
	f.Fuzz(func(t *testing.T, cursor string, created bool) {
		q := snippet.ListQuery{Order: snippet.ByID, Cursor: cursor}
		if created {
			q.Order = snippet.ByCreated
		}
		place, err := decodeCursor(1, &q)
		if err != nil {
			if !errors.Is(err, snippet.ErrInvalid) {
				t.Errorf("%v is not a field error", err)
			}
			return
		}
		if back := encodeCursor(1, &q, place); back != cursor {
			t.Errorf("%q is accepted, but the same place is %q", cursor, back)
		}
	})
}
