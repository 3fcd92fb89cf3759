package httpapi

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

// keyedRequest is a request below the collection c, which has the documents d, a.md, b.md and t.csv:1.
type keyedRequest struct{ path, body string }

const wikiFile = "?source=wiki&in_folder=true&sync=true&name="

// keyedRequests has requests for each route that takes an Idempotency-Key. Those that change nothing at first are the
// most likely to change something later.
var keyedRequests = map[string][]keyedRequest{
	"PUT ":                             {{"", `{"quota":{"documents":7}}`}},
	"DELETE ":                          {{"", ""}},
	"POST /reindex":                    {{"/reindex", `{"analyzer":"none"}`}},
	"POST /reembed":                    {{"/reembed", `{}`}},
	"POST /docs":                       {{"/docs", `{"content":"first"}`}},
	"DELETE /docs":                     {{"/docs?id=d", ""}, {"/docs?id=later", ""}},
	"PATCH /docs":                      {{"/docs?metadata.format=markdown", `{"metadata":{"first":1}}`}},
	"PUT /docs/:id":                    {{"/docs/d", `{"content":"first"}`}},
	"PATCH /docs/:id":                  {{"/docs/d", `{"title":"first"}`}},
	"DELETE /docs/:id":                 {{"/docs/d", ""}},
	"PUT /docs/:id/embeddings":         {{"/docs/d/embeddings", `{"embeddings":[{"index":0,"vector":[1,0,0]}]}`}},
	"POST /docs/:id/snippets":          {{"/docs/d/snippets", `{"content":"first"}`}},
	"PUT /docs/:id/snippets/:index":    {{"/docs/d/snippets/0", `{"content":"first"}`}},
	"PATCH /docs/:id/snippets/:index":  {{"/docs/d/snippets/0", `{"content":"first"}`}},
	"DELETE /docs/:id/snippets/:index": {{"/docs/d/snippets/0", ""}},
	"POST /batch": {
		{"/batch", `{"operations":[{"op":"delete_doc","id":"later","missing_ok":true}]}`},
	},
	"POST /patch":    {{"/patch", `{"filter":{"format":"markdown"},"metadata":{"first":1}}`}},
	"POST /delete":   {{"/delete", `{"ids":["d","later"]}`}},
	"POST /remember": {{"/remember", `{"id":"d","text":"first"}`}},
	"POST /forget":   {{"/forget", `{"ids":["d","later"]}`}},
	"POST /files": {
		{"/files" + wikiFile + "a.md", "first"},
		{"/files" + wikiFile + "a.md", "earlier"},
		{"/files" + wikiFile + "t.csv", table("earlier")},
		{"/files" + wikiFile + "t.csv", "text\n"},
		{"/files" + wikiFile + "r.csv", records(300)},
	},
	"POST /sync": {
		{"/sync?source=wiki", deleteAllBut("a.md", "t.csv")},
		{"/sync?source=wiki", deleteAllBut("a.md", "b.md", "t.csv")},
	},
}

// replayModels is namedModels without a limit on tokens.
type replayModels struct{ namedModels }

func (replayModels) TokenLimit(string) (int, func(title, text string) int) { return 0, nil }

func deleteAllBut(names ...string) string {
	var listed []string
	for _, name := range names {
		listed = append(listed, fmt.Sprintf(`{"path":%q,"sha256":"%x"}`, name, sha256.Sum256([]byte(name))))
	}
	return `{"delete":true,"files":[` + strings.Join(listed, ",") + `]}`
}

// Once a request with a key has got a 2xx, no attempt of it changes what is written afterwards.
func TestALateAttemptOfAnyKeyedRequestChangesNothing(t *testing.T) {
	testenv.Long(t)
	const collection = "/v1/collections/c"
	n := startNode(t, func(o *settings) { o.Embedders = replayModels{} })
	write := func(text string, files ...string) {
		n.do(t, "PUT", collection, `{"quota":{"documents":1000}}`)
		n.do(t, "PUT", collection+"/docs/d", `{"content":["`+text+`","second"]}`)
		for _, name := range files {
			n.upload(t, wikiFile[1:]+name, text)
		}
	}
	keys := 0
	for _, r := range routes {
		path, isOfCollection := strings.CutPrefix(r.Path, "/v1/collections/:collection")
		if r.Kind != byProposal || !isOfCollection {
			continue
		}
		if keyedRequests[r.Method+" "+path] == nil {
			t.Errorf("keyedRequests lacks %s %s", r.Method, r.Path)
		}
		for _, request := range keyedRequests[r.Method+" "+path] {
			keys++
			send := func() answer {
				return n.do(t, r.Method, collection+request.path, request.body,
					wire.HeaderIdempotencyKey, fmt.Sprint(keys))
			}
			n.do(t, "DELETE", collection, "")
			write("earlier", "a.md", "b.md")
			n.upload(t, wikiFile[1:]+"t.csv", table("earlier"))
			if path == "/reembed" {
				n.want(t, 200, nil, "PUT", collection, `{"embedder":"a"}`)
			}
			if first := send(); first.status >= 300 {
				t.Errorf("%s %s: %d %s", r.Method, request.path, first.status, first.body)
			}
			write("later", "a.md", "b.md", "c.md")
			n.do(t, "PUT", collection+"/docs/later", `{"content":"later"}`)
			n.upload(t, wikiFile[1:]+"t.csv", table("later", "and more"))
			n.upload(t, wikiFile[1:]+"r.csv", "id,text\nr299,later\nr300,later\n")
			state := func() string {
				settings := n.do(t, "GET", collection, "")
				return string(settings.body) + string(n.do(t, "GET", collection+"/docs?limit=1000", "").body)
			}
			before := state()
			if late := send(); state() != before {
				t.Errorf("%s %+.60v has undone a later write: %s", r.Method, request, late.body)
			}
		}
	}
}
