package storage

import (
	"slices"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Without the filter index, a selector's ids lead to the documents of all owners, unless these are too many.
func TestCandidatesOfAnIDThatOwnersShare(t *testing.T) {
	db := openDB(t, t.TempDir(), small())
	var coll *snippet.Collection
	keys := []string{"d"}
	commit(t, db, func(b *Batch) {
		coll = newCollection(t, b, "c")
		newDocument(t, b, coll, "d", snippet.Owner{}, 1, 0)
		newDocument(t, b, coll, "d1", snippet.Owner{}, 1, 0)
		for i := 1; i <= 4; i++ {
			keys = append(keys, snippet.DocumentKey("d", owner(i)))
			newDocument(t, b, coll, keys[i], owner(i), 1, 0)
		}
		must(t, b.PutCollection(coll))
	})
	v, err := db.View()
	must(t, err)
	defer v.Close()
	for _, test := range []struct {
		owners []snippet.Owner
		most   int
		want   []string
	}{{nil, 10, keys}, {nil, 1, nil}, {[]snippet.Owner{owner(2)}, 1, keys[2:3]}} {
		selector := &snippet.Selector{IDs: []string{"d", "none"}, Owners: test.owners}
		got, err := read(v, func(s session) ([]string, error) {
			return s.candidateIDs(t.Context(), coll.ID, selector, test.most)
		})
		if must(t, err); !slices.Equal(got, test.want) {
			t.Errorf("owners %v, at most %d: got %q, want %q", test.owners, test.most, got, test.want)
		}
	}
}

func TestDescribeKeyNamesTheOwnerOfADocumentKey(t *testing.T) {
	key := appendDocumentKey(nil, 1, snippet.DocumentKey("d", snippet.Owner{Type: "agent", ID: "a"}))
	got, err := DescribeKey("docs", key)
	if want := `collection 1 document "d" of agent "a"`; got != want || err != nil {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}
