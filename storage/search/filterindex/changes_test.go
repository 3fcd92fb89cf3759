package filterindex

import (
	"math"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Two writes in one millisecond have the same UpdatedMs, so a version may differ from the last in one field alone.
func TestAChangeOfOneFieldReachesTheIndex(t *testing.T) {
	since := snippet.Period{Since: new(int64(15))}
	for _, row := range []struct {
		field  string
		change func(*snippet.Document)
		finds  snippet.Selector // only the new version
	}{
		{"created", func(d *snippet.Document) { d.CreatedMs = 20 }, snippet.Selector{Created: since}},
		{"updated", func(d *snippet.Document) { d.UpdatedMs = 20 }, snippet.Selector{Updated: since}},
		{"renewed", func(d *snippet.Document) { d.RenewedMs = 20 }, snippet.Selector{Written: since}},
		{"backdated", func(d *snippet.Document) { d.Backdated = true },
			snippet.Selector{Updated: snippet.Period{Before: new(int64(10))}, BySaved: true}},
		{"expiry", func(d *snippet.Document) { d.ExpiresMs = 20 }, snippet.Selector{NowMs: 15}},
		{"metadata", func(d *snippet.Document) { d.Metadata = []byte(`{"n":2}`) },
			snippet.Selector{Filter: parseFilter(t, `{"n":2}`)}},
	} {
		db := newDatabase(t, math.MaxInt64)
		d := snippet.Document{ID: "d", CreatedMs: 5, UpdatedMs: 10, ExpiresMs: 12, Metadata: []byte(`{"n":1}`)}
		for version := range 2 {
			db.commit(func() { db.put(1, d, 0, 0) })
			s := db.loaded(1)
			if row.finds.BySaved {
				s = s.BySaved()
			}
			m, err := s.Select(t.Context(), &row.finds)
			must(t, err)
			if m.Len() != version {
				t.Errorf("%s, version %d: %d documents match, want %d", row.field, version, m.Len(), version)
			}
			row.change(&d)
		}
		if loads := db.views.Load(); loads != 1 {
			t.Errorf("%s: the index was loaded %d times, so it didn't get the change from the commit", row.field, loads)
		}
	}
}
