package httpapi

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// searchedIDs returns the ids of a search's hits, which it reads in pages of this size. fields are those of the body.
func (n *node) searchedIDs(t *testing.T, fields string, limit int) (ids []string) {
	t.Helper()
	for offset := 0; offset == len(ids); offset += limit {
		var out wire.SearchResult
		body := fmt.Sprintf(`{%s,"limit":%d,"offset":%d}`, fields, limit, offset)
		n.want(t, 200, &out, "POST", "/v1/collections/c/search", body)
		for _, hit := range out.Hits {
			ids = append(ids, hit.ID)
		}
		if out.Warning != "" {
			t.Errorf("search %s warns: %s", body, out.Warning)
		}
	}
	return ids
}

func TestASearchReturnsOnlyWhatIsCurrent(t *testing.T) {
	n := startNode(t, nil)
	wantHits := func(want ...string) {
		t.Helper()
		got := n.searchedIDs(t, `"text":"Ben","group_by":"document"`, 1)
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("the hits are %q, want %q", got, want)
		}
	}
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/note", `{"content":"Ben, a note"}`)
	n.remember(t, `{"id":"long","text":"`+strings.Repeat("Ben lives in Faro. ", 400)+`"}`)
	n.remember(t, `{"id":"porto","text":"Ben lives in Porto.","replaces":["long"]}`)
	n.remember(t, `{"id":"lyon","text":"Ben lives in Lyon.","replaces":["porto"]}`)
	wantHits("lyon", "note")
	n.remember(t, `{"id":"rome","text":"Ben is in Rome.","days":7,"replaces":["lyon","note"]}`)
	wantHits("rome")
	n.want(t, 204, nil, "DELETE", "/v1/collections/c/docs/rome", "")
	wantHits("lyon", "note")
	n.want(t, 200, nil, "PATCH", "/v1/collections/c/docs/porto/snippets/0", `{"content":"Ben likes Porto."}`)
	n.want(t, 200, nil, "POST", "/v1/collections/c/docs/long/snippets", `{"content":"More."}`)
	wantHits("long", "lyon", "note", "porto")
}

// Current documents lie before, among and behind more former versions than one search returns.
func TestPagesOfASearchStayFull(t *testing.T) {
	n := startNode(t, nil)
	const put = `{"op":"put_doc","id":"%d","doc":{"snippets":[{"content":%q,"vector":[100,%d]}],"metadata":{%s}}}`
	var ops, want []string
	for i := range 1200 {
		metadata := `"_snipdb_replaced_by":"0"`
		if i < 2 || i < 60 && i%7 == 0 || i >= 1195 {
			metadata = ""
			want = append(want, fmt.Sprint(i))
		}
		ops = append(ops, fmt.Sprintf(put, i, "status"+strings.Repeat(" word", i/20), i, metadata))
	}
	for batch := range slices.Chunk(ops, 600) {
		n.want(t, 200, nil, "POST", "/v1/collections/c/batch", `{"operations":[`+strings.Join(batch, ",")+`]}`)
	}
	slices.Sort(want)
	for _, fields := range []string{`"text":"status"`, `"vector":[1,0]`, `"text":"status","vector":[1,0]`} {
		whole := n.searchedIDs(t, fields, 100)
		if !slices.Equal(slices.Sorted(slices.Values(whole)), want) {
			t.Errorf("%s finds %q, want %q", fields, whole, want)
		}
		for _, limit := range []int{1, 3, 10} {
			if got := n.searchedIDs(t, fields, limit); !slices.Equal(got, whole) {
				t.Errorf("%s in pages of %d finds %q, want %q", fields, limit, got, whole)
			}
		}
	}
	for _, query := range []string{`[1,0]`, `[0,0]`, `null`} { // the last two scan the points
		points := n.result(t, "POST", "/collections/c/points/query", `{"query":`+query+`,"limit":100}`)
		if got := strings.Count(points, `"score"`); got != len(want) {
			t.Errorf("Qdrant's query %s finds %d points, want %d", query, got, len(want))
		}
	}
}

func TestASearchFindsEditedVersionsBehindALongHistory(t *testing.T) {
	n := startNode(t, nil)
	n.putChain(t, 900)
	for i := range 3 {
		path := fmt.Sprint("/v1/collections/c/docs/v", i, "/snippets/0")
		n.want(t, 200, nil, "PATCH", path, `{"content":"Ana has a text that is longer than those of the tickets."}`)
		if got := n.searchedIDs(t, `"text":"Ana"`, 100); len(got) != i+2 {
			t.Fatalf("with %d edited versions, the hits are %q", i+1, got)
		}
	}
}
