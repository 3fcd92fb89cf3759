package guides

import (
	"fmt"
	"regexp"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

func TestAnOperatorSeesWhoDidItWithShards(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Nodes: 1, Args: Steady})
	first := c.Nodes[0]
	second := c.AddShard("b", 1)[0]
	const notes, owners = "/v1/collections/notes", 8 // enough owners for both shards to have some
	ids := ""
	for i := range owners {
		for _, id := range []string{"a", "b", "c"} {
			doc := fmt.Sprintf(`{"owner":{"type":"user","id":"u%d"},"content":"text","metadata":{"k":%q}}`, i, id)
			first.Must(201, "PUT", fmt.Sprint(notes, "/docs/", id, i), []byte(doc), nil)
		}
		ids += fmt.Sprint("&id=a", i)
	}
	second.Must(200, "POST", notes+"/search?consistency=linearizable",
		[]byte(`{"owners":[{"type":"user","id":"u0"}],"text":"text"}`), nil)
	second.Must(200, "DELETE", notes+"/docs?"+ids[1:], nil, nil)
	second.Must(200, "DELETE", notes+"/docs?metadata.k=b", nil, nil)
	second.Must(204, "DELETE", notes, nil, nil)

	// snipctl is given only one node, but must count all four requests of u0: three puts at one node, and a search at
	// the other.
	NewTerminal(t, []string{first.URL}).Run(`snipctl top | grep -E 'user/u0 +notes +4 '`)

	second.Stop() // on shutdown, the node logs its totals of the deletions
	for pattern, want := range map[string]int{
		`owner=user/u\d collection=notes .* action=delete_by_id index=[1-9]\d* count=1\n`: owners,
		`owner=(user/u\d,){7}user/u7 .* action=delete_by_filter index=[1-9]\d* count=8\n`: 1,
		`collection=notes .* action=delete_collection index=[1-9]\d* count=8\n`:           1,
	} {
		if got := regexp.MustCompile(pattern).FindAllString(second.Log(), -1); len(got) != want {
			t.Errorf("%d lines match %s, want %d", len(got), pattern, want)
		}
	}
}
