package storage

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

func TestListingsByAField(t *testing.T) {
	long := `"z` + strings.Repeat("-", 300) // too long for the filter index to store
	tooLong := long + strings.Repeat("-", 2000)
	// The values within each inner slice sort as equal.
	ascending := [][]string{
		{"-1e300"}, {"-9007199254740993"}, {"-9007199254740992"}, {"-1.5"}, {"0", "-0.0", "0.0"}, {"2", "2.0"}, {"10"},
		{"9999999999999999"}, {"1e16", "10000000000000000"}, {"10000000000000001"},
		{`""`}, {`"10"`}, {`"2"`}, {`"2026-03-01"`}, {`"2026-03-01T12:00:00+02:00"`, `"2026-03-01 10:00:00Z"`},
		{`"2026-03-01T10:00:00.5Z"`}, {`"2026-03-01T06:00:00-05:00"`}, {`"2026-03-02"`}, {`"9999-12-31T23:59:59-05:00"`},
		{`"Z"`}, {`"a"`}, {`"a\u0000"`}, {`"a\""`}, {`"ab"`}, {tooLong + `b"`, tooLong + `a"`},
		{long + `a"`}, {long + `b"`}, {`"ä"`}, {"false"}, {"true"},
	}
	withAndWithoutFilterIndex(t, func(t *testing.T, db *DB, ready func(*snippet.Collection)) {
		var c *snippet.Collection
		var rows [][]string // the documents' ids, grouped like the values in ascending
		var last []string
		commit(t, db, func(b *Batch) {
			c = newCollection(t, b, "c")
			put := func(metadata string) string {
				id := fmt.Sprintf("d%04d", c.LastOrdinal*7919%10_000)
				putNote(t, b, c, snippet.Document{ID: id, Owner: owner(1), Metadata: []byte(metadata)}, "x", nil)
				return id
			}
			for _, values := range ascending {
				var ids []string
				for _, v := range values {
					ids = append(ids, put(`{"a":{"b":`+v+`}}`), put(`{"a.b":`+v+`}`), put(`{"a":[{"b":`+v+`},{"b":5}]}`))
				}
				slices.Sort(ids)
				rows = append(rows, ids)
			}
			for _, v := range []string{"null", "[]", "[1]", `{"c":1}`} {
				last = append(last, put(`{"a":{"b":`+v+`}}`))
			}
			last = append(last, put(""), put(`{"a":1}`), put(`{"skip":`+long+`no"}`))
			slices.Sort(last)
			for range fewDocuments { // enough documents to force a scan if there is no filter index
				put(`{"a.b":1,"skip":` + long + `yes"}`)
			}
			must(t, b.PutCollection(c))
		})
		ready(c)
		v, err := db.View()
		must(t, err)
		defer v.Close()
		filter := parseFilter(t, `{"$not":{"skip":{"$like":"%yes"}}}`)
		for _, descending := range []bool{false, true} {
			want := append(slices.Concat(rows...), last...)
			slices.Reverse(rows)
			for _, q := range []snippet.ListQuery{{Limit: 5}, {Limit: 50, Owner: owner(1)}} {
				q.Filter = filter
				q.Order = snippet.ByField("a.b", descending)
				var got []string
				for more := true; more && len(got) <= len(want); more = q.Cursor != "" {
					page, err := v.Documents(t.Context(), c.ID, q)
					must(t, err)
					for _, d := range page.Documents {
						got = append(got, d.ID)
					}
					q.Cursor = page.NextCursor
				}
				if !slices.Equal(got, want) {
					t.Errorf("%s in pages of %d:\ngot  %v\nwant %v", q.Order, q.Limit, got, want)
				}
			}
		}
	})
}
