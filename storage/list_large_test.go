package storage

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// putPadded stores documents whose metadata has about so many bytes. They follow enough documents without metadata to
// make a listing with a filter turn to an index.
func putPadded(t *testing.T, db *DB, name string, documents, bytes int) (c *snippet.Collection, ids []string) {
	const others = 2 * missesAtFirst
	commit(t, db, func(b *Batch) {
		c = newCollection(t, b, name)
		for i := range others + documents {
			d := snippet.Document{ID: fmt.Sprintf("%03d", i), Ordinal: uint64(i + 1)}
			if i >= others {
				d.Metadata = fmt.Appendf(nil, `{"i":%d,"kind":"padded","pad":%q}`, i, strings.Repeat("-", bytes-50))
				ids = append(ids, d.ID)
			}
			must(t, b.PutDocument(c.ID, &d, nil))
		}
	})
	return c, ids
}

func TestOnlyLargeMetadataEndsAPage(t *testing.T) {
	db := openWithoutFilterIndex(t)
	large, largeIDs := putPadded(t, db, "large", 12, snippet.MaxMetadataBytes)
	ordinary, ordinaryIDs := putPadded(t, db, "ordinary", 80, snippet.OldMetadataBytes)
	v, err := db.View()
	must(t, err)
	defer v.Close()
	scanned, err := snippet.ParseFilter("filter", []byte(`{"kind":{"$ne":null}}`))
	must(t, err)
	for name, q := range map[string]snippet.ListQuery{
		"a scan":              {Filter: scanned},
		"the index of fields": {Filter: snippet.FieldFilter("kind", "padded")},
		"ordered by a field":  {Filter: scanned, Order: "metadata.i"},
	} {
		list := func(c *snippet.Collection, q snippet.ListQuery) (ids []string, pages int) {
			for more := true; more; more = q.Cursor != "" {
				page, err := v.Documents(t.Context(), c.ID, q)
				must(t, err)
				for _, d := range page.Documents {
					ids = append(ids, d.ID)
				}
				pages++
				q.Cursor = page.NextCursor
			}
			return ids, pages
		}
		if ids, pages := list(large, q); !slices.Equal(ids, largeIDs) || pages != 3 {
			t.Errorf("%s lists large metadata in %d pages: %v", name, pages, ids)
		}
		if ids, pages := list(ordinary, q); !slices.Equal(ids, ordinaryIDs) || pages != 1 {
			t.Errorf("%s lists ordinary metadata in %d pages: %v", name, pages, ids)
		}
	}
}

func TestASmallDocumentIsNotReadTogetherWithALargeOne(t *testing.T) {
	shared := newShared(t, small())
	db, err := Open(t.TempDir(), small(), shared)
	must(t, err)
	t.Cleanup(func() { must(t, db.Close()) })
	c, _ := putPadded(t, db, "large", 1, snippet.MaxMetadataBytes)
	must(t, db.Flush())
	v, err := db.View()
	must(t, err)
	defer v.Close()
	before := shared.Stats().BlockCacheBytes
	d, err := v.Document(c.ID, fmt.Sprintf("%03d", 2*missesAtFirst-1)) // the row before the large one
	must(t, err)
	if read := int64(shared.Stats().BlockCacheBytes - before); d == nil || read > 64<<10 {
		t.Errorf("%d bytes of blocks were read for %+v", read, d)
	}
}
