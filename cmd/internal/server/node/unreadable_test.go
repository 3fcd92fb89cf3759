package node_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestTextsThatTheModelCannotRead(t *testing.T) {
	t.Parallel()
	// All vectors of the tiny model are alike, so its baseline is given: a scattered vector then stands out.
	yaml := fmt.Sprintf("embedders: {e: {model: %q, baseline_cosine: 0.01}}\n", berttest.Encoder(1).Write(t))
	base, _ := startWith(t, modelConfig(t, "n1", t.TempDir(), yaml, "--reranker", berttest.CrossEncoder(1).Write(t)))
	const vectorsOnly = "/v1/collections/vectors"
	nodetest.Request(t, "PUT", base+notes, `{"embedder":"e"}`)
	nodetest.Request(t, "PUT", base+vectorsOnly, `{"embedder":"e","analyzer":"none"}`)
	for id, text := range map[string]string{"a": "pizza", "thai": "แมวชอบกินปลา", "chinese": "服务器宕机了", "emoji": "👍"} {
		for _, collection := range []string{notes, vectorsOnly} {
			nodetest.Request(t, "PUT", base+collection+"/docs/"+id+"?wait=embedded", `{"content":"`+text+`"}`)
		}
	}
	search := func(collection, fields string) (ids string, found wire.SearchResult) {
		t.Helper()
		found = request[wire.SearchResult](t, "POST", base+collection+"/search", "{"+fields+"}")
		for _, hit := range found.Hits {
			ids += " " + hit.ID
		}
		return strings.TrimSpace(ids), found
	}
	const cause = "unknown tokens for the model"
	for _, c := range []struct{ collection, fields, ids, warning string }{
		{notes, `"text":"ราคาน้ำมัน"`, "", cause},
		{notes, `"text":"🔥","mode":"hybrid"`, "", cause},
		{notes, `"text":"服务器"`, "chinese", cause},
		{notes, `"text":"-服务器","mode":"vector"`, "chinese", cause},
		{notes, `"text":"服务器","mode":"text"`, "chinese", ""},
		{notes, `"text":"服务器","mode":"text","rerank":true`, "chinese", "unknown tokens for the reranker"},
		{notes, `"text":"pizza🍕","min_relevance":0.5`, "a", ""},
		{vectorsOnly, `"text":"🔥","min_relevance":0.5`, "", cause},
		{vectorsOnly, `"text":"👍","min_relevance":0.5`, "emoji", cause},
	} {
		ids, found := search(c.collection, c.fields)
		if ids != c.ids || !strings.Contains(found.Warning, c.warning) || c.warning == "" && found.Warning != "" {
			t.Errorf("%s: found %q with the warning %q", c.fields, ids, found.Warning)
		}
		if strings.Contains(c.fields, "vector") && ids != "" && found.Hits[0].Similarity == nil {
			t.Errorf("%s: the hit has no similarity", c.fields)
		}
	}
	wantSameVector(t, base+notes, "pizza🍕")

	_, found := search(notes, `"text":"pizza","rerank":true`)
	for _, hit := range found.Hits {
		if (hit.RerankScore != nil) != (hit.ID == "a") || len(found.Hits) != 4 {
			t.Errorf("%s has the rerank score %v, among %d hits", hit.ID, hit.RerankScore, len(found.Hits))
		}
	}

	// An older release has stored vectors that are near the query's.
	vector := request[wire.Document](t, "GET", base+notes+"/docs/a?with_embeddings=base64", "").Snippets[0].VectorBase64
	old := strings.Repeat(`,{"content":"🎉","vector_base64":"`+vector+`"}`, 9)[1:]
	nodetest.Request(t, "PUT", base+notes+"/docs/old", `{"snippets":[`+old+`]}`)
	var pages []string
	for offset := range 4 {
		ids, found := search(notes, fmt.Sprintf(`"text":"pizza","limit":1,"offset":%d`, offset))
		if pages = append(pages, ids); offset > 0 && !strings.Contains(found.Warning, "reembed") {
			t.Errorf("with old vectors, page %d has the warning %q", offset, found.Warning)
		}
	}
	if slices.Sort(pages); !slices.Equal(pages, []string{"a", "chinese", "emoji", "thai"}) {
		t.Errorf("with old vectors, the pages have %q", pages)
	}
}
