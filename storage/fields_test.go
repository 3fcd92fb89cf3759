package storage

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// A filter finds the same documents with and without the filter index, even if each of its conditions alone matches
// many documents.
func TestFiltersFindWhatFewDocumentsHave(t *testing.T) {
	testenv.Long(t)
	withAndWithoutFilterIndex(t, testFiltersFindWhatFewDocumentsHave)
}

func testFiltersFindWhatFewDocumentsHave(t *testing.T, db *DB, ready func(*snippet.Collection)) {
	const n = 12_000
	var c *snippet.Collection
	metadata := make([][]byte, n)
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		for i := range n {
			more := ""
			switch {
			case i%10 == 0: // too many values for the index
				more = `,"list":[0` + strings.Repeat(",1", 2) + manyValues(100) + `]`
			case i == n-2:
				more = `,"at":[{"x":3}],"n2":[1,50000]`
			}
			if more == "" || i%10 == 0 {
				more += fmt.Sprintf(`,"at":{"x":%d},"n2":%d`, i%4/3, i)
			}
			var err error
			metadata[i], err = snippet.CanonicalMetadata("metadata", fmt.Appendf(nil,
				`{"n":%d,"half":%d,"other":%d,"sent":"2026-03-%02dT%02d:%02d:%02d+01:00"%s}`,
				i, i%2, (i+i/(n-1))%2, 1+i/86_400, i/3_600%24, i/60%60, i%60, more))
			must(t, err)
			c.LastOrdinal++
			d := &snippet.Document{ID: fmt.Sprintf("%06d", i), Ordinal: c.LastOrdinal, SnippetCount: 1, Metadata: metadata[i]}
			must(t, b.PutSnippet(c.ID, d, &snippet.Snippet{Number: c.NextSnippet, Content: "word"}, true))
			must(t, b.PutDocument(c.ID, d, nil))
			c.NextSnippet++
		}
		must(t, b.PutCollection(c))
	})
	ready(c)
	v, err := db.View()
	must(t, err)
	defer v.Close()
	for filter, want := range map[string]int{
		`{"n":{"$gte":11000,"$lt":11020}}`:                    20,
		`{"$and":[{"n":{"$lt":11020}},{"n":{"$gte":11000}}]}`: 20,
		`{"n":{"$gt":5,"$lt":3}}`:                             0,
		`{"half":1,"other":0}`:                                1,
		`{"half":{"$gt":0},"other":{"$lt":1},"n":{"$gt":-1}}`: 1,
		`{"half":1,"$or":[{"other":0},{"n":7}]}`:              2,
		`{"at.x":3}`:                                          1,
		`{"n2":{"$gt":20000,"$lt":30000}}`:                    1, // of different elements
		`{"sent":"2026-03-01T00:00:03Z"}`:                     1,
		`{"sent":{"$gte":"2026-03-01T02:00:00Z","$lte":"2026-03-01T03:00:10.5+01:00"}}`: 11,
		`{"missing":1}`: 0,
	} {
		f, err := snippet.ParseFilter("filter", []byte(filter))
		must(t, err)
		ids := []string{}
		for i := range n {
			if f.Matches(metadata[i]) {
				ids = append(ids, fmt.Sprintf("%06d", i))
			}
		}
		if len(ids) != want {
			t.Errorf("%s: %d documents match, not %d", filter, len(ids), want)
		}
		page, err := v.Documents(context.Background(), c.ID, snippet.ListQuery{Filter: f})
		must(t, err)
		listed := []string{}
		for i := range page.Documents {
			listed = append(listed, page.Documents[i].ID)
		}
		if !slices.Equal(listed, ids) || page.NextCursor != "" {
			t.Errorf("%s: the first page has %v and the cursor %q, not %v", filter, listed, page.NextCursor, ids)
		}
		if got := find(t, db, snippet.Search{Text: "word", Filter: f, Limit: 100}); !slices.Equal(got, ids) {
			t.Errorf("%s: a search finds %v, not %v", filter, got, ids)
		}
	}
}

func manyValues(n int) string {
	var b strings.Builder
	for i := range n {
		fmt.Fprintf(&b, ",%d", i+2)
	}
	return b.String()
}

// Without the filter index, a lookup by one value reads few documents, also for a nested field and a large owner. It
// finds the value in lists of objects too, whether they were stored before or after the first such lookup.
func TestALookupByOneValueReadsFewDocuments(t *testing.T) {
	const n = 5 * fewDocuments
	db := openWithoutFilterIndex(t)
	var c *snippet.Collection
	store := func(b *Batch, id string, o int, metadata string) {
		putNote(t, b, c, snippet.Document{ID: id, Owner: owner(o), Metadata: []byte(metadata)}, "note", nil)
		must(t, b.PutCollection(c))
	}
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, "c")
		for i := range n {
			store(b, fmt.Sprint("d", i), 1, fmt.Sprintf(`{"a":{"b":{"c":%d}},"n":%[1]d}`, i))
		}
		store(b, "other", 2, `{"a":{"b":{"c":4999}},"n":4999}`)
		store(b, "stored", 1, `{"a":[1,{"b":{"c":4999}}]}`)
	})
	list := func(q snippet.ListQuery) (ids []string, read int64) {
		v, err := db.View()
		must(t, err)
		defer v.Close()
		page, err := v.Documents(t.Context(), c.ID, q)
		must(t, err)
		for _, d := range page.Documents {
			ids = append(ids, d.ID)
		}
		return ids, v.listedRows.Load()
	}
	const fewRows = 100
	nested := parseFilter(t, `{"a.b.c":4999}`)
	eventually(t, "a quick lookup", func() bool {
		ids, read := list(snippet.ListQuery{Filter: nested})
		if want := []string{"d4999", "other", "stored"}; !slices.Equal(ids, want) {
			t.Fatalf("found %v, want %v", ids, want)
		}
		return read < fewRows
	})
	commit(t, db, func(b *Batch) { store(b, "written", 1, `{"a":{"b":[{"c":4999}]}}`) })
	for want, q := range map[string]snippet.ListQuery{
		"d4999":                      {Filter: parseFilter(t, `{"n":4999}`), Owner: owner(1)},
		"d4999 stored written":       {Filter: nested, Owner: owner(1)},
		"d4999 other stored written": {Filter: nested, Owners: []snippet.Owner{owner(1), owner(2)}},
		"other":                      {Filter: nested, Owner: owner(2)},
	} {
		if ids, read := list(q); strings.Join(ids, " ") != want || read >= fewRows {
			t.Errorf("%+v finds %v in %d documents, want %s", q, ids, read, want)
		}
	}

	// Lists that are too many to be recorded are still found, and so are those of one field too many.
	commit(t, db, func(b *Batch) {
		for i := range maxListsPerField + 1 {
			store(b, fmt.Sprint("list", i), 1, fmt.Sprintf(`{"a":[{"x":%d}]}`, i))
		}
		for i := range maxListedFields {
			store(b, fmt.Sprint("field", i), 1, fmt.Sprintf(`{"f%d":[{"x":1}]}`, i))
		}
	})
	for want, filter := range map[string]string{
		fmt.Sprint("list", maxListsPerField):   fmt.Sprintf(`{"a.x":%d}`, maxListsPerField),
		fmt.Sprint("field", maxListedFields-1): fmt.Sprintf(`{"f%d.x":1}`, maxListedFields-1),
	} {
		if ids, _ := list(snippet.ListQuery{Filter: parseFilter(t, filter)}); !slices.Equal(ids, []string{want}) {
			t.Errorf("%s finds %v, want %s", filter, ids, want)
		}
	}
}
