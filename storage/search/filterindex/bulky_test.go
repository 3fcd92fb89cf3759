package filterindex

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// repeated joins n copies of a format with commas. Each gets its number.
func repeated(n int, format string) string {
	items := make([]string, n)
	for i := range items {
		items[i] = fmt.Sprintf(format, 100_000+i)
	}
	return strings.Join(items, ",")
}

// binaryTree returns nested objects with two members each, and a number of its own in each leaf.
func binaryTree(depth, number int) string {
	if depth == 0 {
		return fmt.Sprint(number)
	}
	return fmt.Sprintf(`{"l":%s,"r":%s}`, binaryTree(depth-1, 2*number), binaryTree(depth-1, 2*number+1))
}

func TestLargeMetadataTakesLittleOfTheIndex(t *testing.T) {
	const short = `"tags":["x"],"tool":{"name":"orders"}`
	for name, row := range map[string]struct {
		members      string
		shortIndexed bool
	}{
		"a table":           {`"a":[` + repeated(50_000, `{"id":%d}`) + `]`, true},
		"a nested list":     {`"a":{"b":[` + repeated(100_000, `%d`) + `]}`, true},
		"a wide object":     {`"a":{` + repeated(50_000, `"%d":1`) + `}`, true},
		"a deep tree":       {`"a":` + binaryTree(15, 1), true},
		"many short lists":  {repeated(200, `"%d":[`+repeated(500, `%d`)+`]`), true},
		"many members only": {repeated(50_000, `"%d":1`), false},
	} {
		db := newDatabase(t, math.MaxInt64)
		db.commit(func() {
			db.put(1, snippet.Document{ID: "large", Metadata: []byte("{" + row.members + "," + short + "}")}, 0, 1)
		})
		s := db.loaded(1)
		if used := db.Stats().Bytes; used > 256<<10 {
			t.Errorf("%s takes %d bytes", name, used)
		}
		m, err := s.Select(t.Context(), &snippet.Selector{Filter: parseFilter(t, `{"tags":"x","tool.name":"orders"}`)})
		must(t, err)
		if m.Len() != 1 || (m.Undecided() == 0) != row.shortIndexed {
			t.Errorf("%s: the short fields match %d documents, of which %d are undecided", name, m.Len(), m.Undecided())
		}
	}
}

func TestMetadataThatIsNotLargeHasAllItsTerms(t *testing.T) {
	metadata := `{"a":[` + repeated(9000, `%d`) + `],"pad":"`
	metadata += strings.Repeat("-", snippet.OldMetadataBytes-len(metadata)-2) + `"}`
	db := newDatabase(t, math.MaxInt64)
	db.commit(func() { db.put(1, snippet.Document{ID: "d", Metadata: []byte(metadata)}, 0, 1) })
	m, err := db.loaded(1).Select(t.Context(), &snippet.Selector{Filter: parseFilter(t, `{"a":108999}`)})
	must(t, err)
	if m.Len() != 1 || m.Undecided() != 0 {
		t.Errorf("%d documents match, of which %d are undecided", m.Len(), m.Undecided())
	}
}

// Further members use up most or all of the budget for terms, so that even short random values are bulky.
func TestFiltersOfBulkyValuesEqualAScan(t *testing.T) {
	g := generator{rand.New(rand.NewPCG(1, 2))}
	db := newDatabase(t, math.MaxInt64)
	pad := `"pad":"` + strings.Repeat("-", snippet.OldMetadataBytes) + `"`
	st := db.commit(func() {
		for range 40 {
			g.change(t, db)
		}
		for i := range 30 {
			object := fmt.Sprintf(`{"a":%s,"b":[%s,%s],"a.b":[%s],%s,%s}`, g.object(0), g.object(1), g.value(1),
				g.value(1), pad, repeated(490+g.IntN(22), `"%d":1`))
			metadata, err := snippet.CanonicalMetadata("metadata", []byte(object))
			must(t, err)
			db.put(1, snippet.Document{ID: fmt.Sprint("large", i), Owner: g.owner(), Metadata: metadata}, 0, 1)
		}
	})
	s := db.loaded(1)
	if marks, _ := s.field(snippet.BulkyField); len(marks.terms) < 4 {
		t.Fatalf("only %d paths have bulky values", len(marks.terms))
	}
	for range 200 {
		compareWithScan(t, g, s, st)
	}
}

// No other document has these fields, so the index doesn't even know their names.
func TestAFieldThatOnlyABulkyValueHasIsReadFromItsDocument(t *testing.T) {
	pad := `"pad":"` + strings.Repeat("-", snippet.OldMetadataBytes) + `"`
	for field, metadata := range map[string]string{
		"price":   `{` + repeated(600, `"%d":1`) + `,` + pad + `,"price":5}`,
		"r.price": `{` + pad + `,"r":{` + repeated(2000, `"%d":1`) + `,"price":5}}`,
		"rows.id": `{"rows":[` + repeated(6000, `{"id":%d}`) + `]}`,
	} {
		db := newDatabase(t, math.MaxInt64)
		db.commit(func() {
			db.put(1, snippet.Document{ID: "large", Metadata: []byte(metadata)}, 0, 1)
			db.put(1, snippet.Document{ID: "small", Metadata: []byte(`{}`)}, 0, 1)
		})
		m, err := db.loaded(1).Select(t.Context(), &snippet.Selector{})
		must(t, err)
		work := compareFieldPages(t, db.loaded(1), db.state, &snippet.Selector{}, snippet.ByField(field, false), 10)
		if work.reads != 1 {
			t.Errorf("by %s: %d documents are read, want only the large one", field, work.reads)
		}
		count, unknown, err := m.Count(t.Context(), field, nil, math.MaxInt)
		must(t, err)
		if count.Documents != 1 || len(count.Groups()) != 0 || !slices.Equal(unknown, []string{"large"}) {
			t.Errorf("by %s: %d documents in %v, and %q unknown", field, count.Documents, count.Groups(), unknown)
		}
	}
}
