package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// During a rolling upgrade, one shard runs the released server and the other runs these sources. A search returns what
// it returns from a single node, whichever of the two coordinates it, and still does after the upgrade has finished.
// The exceptions are that the released server reports no relevance and has another default fusion, and that a new option
// is refused until all shards know it. So are ids per owner, quotas, the change feed and purges.
func TestSearchesAcrossShardsOfTwoReleases(t *testing.T) {
	skipIfShort(t)
	released := proctest.Released(t)
	t.Parallel()
	single := proctest.Start(t, proctest.Options{Nodes: 1}).Nodes[0]
	mixed := proctest.Start(t, proctest.Options{Nodes: 1, NodeArgs: func(n *proctest.Node) []string {
		if n.ID == "n1" {
			n.Binary = released
		}
		return nil
	}})
	old, current := mixed.Nodes[0], mixed.AddShard("b", 1)[0]

	const collection, owners = "/v1/collections/e2e", 8
	owner := func(i int) wire.Owner { return wire.Owner{Type: "agent", ID: fmt.Sprint("a", i%owners)} }
	for i := range 120 {
		text := strings.Repeat("äpfel ", 1+i%7) + fmt.Sprintf("text%d word%d", i%9, i)
		doc := map[string]any{
			"title": fmt.Sprint("title", i%4), "owner": owner(i), "metadata": map[string]any{"n": i % 3},
			"created_at": time.Date(2024, 1, 1+i, 0, 0, 0, 0, time.UTC),
			"snippets": []any{
				map[string]any{"content": text, "vector": []int{i + 1, 200 - i, i * i % 17}},
				map[string]any{"content": "more of " + text},
			},
		}
		for _, n := range []*proctest.Node{single, current} {
			n.Must(http.StatusCreated, http.MethodPut, fmt.Sprintf("%s/docs/d%d", collection, i), doc, nil)
		}
	}
	for _, shard := range shardsOf(t, current) {
		if shard.Documents == 0 {
			t.Fatalf("shard %s has no documents", shard.Name)
		}
	}

	searches := []string{
		`{"text":"äpfel text4","highlight":true}`,
		`{"text":"äpfel title1","limit":150,"offset":5}`, // so many that hits are fetched in a step of their own
		`{"text":"\"more of\" -text2","syntax":"operators","filter":{"n":{"$in":[0,2]}}}`,
		`{"text":"äpfel -text2","syntax":"plain","ids":["d1","d2","d3","d4","d5","d6"]}`,
		`{"vector":[3,2,1],"with_embeddings":true,"min_similarity":0.9,"exact":true}`,
		`{"vector":[3,2,1],"diversity":0.5}`,
		`{"text":"text4","vector":[3,2,1],"fusion":"rrf"}`,
		`{"text":"text4","vector":[3,2,1],"fusion":"dbsf","alpha":0.25}`,
		`{"text":"äpfel","updated_since":"2020-01-01T00:00:00Z","updated_before":"2100-01-01T00:00:00Z"}`,
	}
	var refused []string
	for i := range owners { // each concerns a single shard, which is remote for one of the two nodes
		only := fmt.Sprintf(`"owners":[{"type":"agent","id":%q}]`, owner(i).ID)
		searches = append(searches, `{"text":"äpfel","vector":[3,2,1],`+only+`}`)
		refused = append(refused, `{"vector":[3,2],`+only+`}`)
	}
	compare := func(when string) {
		for i, body := range slices.Concat(searches, refused) {
			search := func(n *proctest.Node) *proctest.Answer {
				response, err := n.Do(t.Context(), http.MethodPost, collection+"/search?consistency=linearizable",
					json.RawMessage(body))
				if err != nil {
					t.Fatal(err)
				}
				return response
			}
			want, expected := search(single), `"score"`
			if i >= len(searches) {
				expected = string(wire.CodeDimensionMismatch)
			}
			wantText(t, string(want.Body), expected)
			for _, n := range []*proctest.Node{old, current} {
				got := search(n)
				gotBody, wantBody := comparableBody(got), comparableBody(want)
				if n.Binary == released {
					if strings.Contains(body, `"text":"äpfel","vector"`) {
						gotBody, wantBody = without(gotBody, "hits"), without(wantBody, "hits")
						wantText(t, string(got.Body), expected)
					}
					wantBody = without(wantBody, "relevance")
				}
				if got.Status != want.Status || !reflect.DeepEqual(gotBody, wantBody) {
					t.Errorf("%s, at %s: %s\ngot  %d %.1500s\nwant %d %.1500s",
						when, n.ID, body, got.Status, got.Body, want.Status, want.Body)
				}
			}
		}
	}
	compare("during the upgrade")
	newer := []string{
		`{"text":"äpfel text4","vector":[3,2,1],"min_relevance":0.9,"limit":100}`,
		`{"text":"äpfel text4","vector":[3,2,1],"recency":"30d"}`,
		`{"vector":[3,2,1],"recency":"1h"}`,
		`{"text":"äpfel","around":{"from":"2024-02-01T00:00:00Z","to":"2024-02-08T00:00:00Z"}}`,
	}
	for _, body := range newer {
		current.Must(http.StatusServiceUnavailable, http.MethodPost, collection+"/search", json.RawMessage(body), nil)
	}
	searches = append(searches, newer...)
	writeOldCollection(old)
	wantOwnerFeaturesRefused(t, current)
	usage := current.Must(http.StatusServiceUnavailable, http.MethodGet, oldCollection+"/usage", nil, nil)
	wantText(t, usage.Problem().Detail, "upgrade")

	old.Stop()
	old.Binary = ""
	old.Start()
	old.WaitReady()
	compare("after the upgrade")
	wantOwnerFeaturesWork(t, current, old)
}
