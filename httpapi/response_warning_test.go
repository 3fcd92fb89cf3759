package httpapi

import (
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestWarningWhenNothingWillBeEmbedded(t *testing.T) {
	for model, advice := range map[string]string{
		"":  "start the nodes with --model",
		"e": "run: snipctl collection update c --embedder e", // the collection is older than the model
	} {
		n := startNode(t, func(o *settings) {
			if model != "" {
				o.Embedders, o.DefaultEmbedder = oneEmbedder{}, model
			}
		})
		n.want(t, 201, nil, "PUT", "/v1/collections/c", `{"embedder":""}`)
		for _, step := range []struct {
			method, path, body string
			warns              bool
		}{
			{"PUT", "/docs/a", `{"content":"coffee"}`, false},
			{"PUT", "/docs/a?wait=embedded", `{"content":"coffee"}`, true},
			{"POST", "/batch?wait=embedded",
				`{"operations":[{"op":"put_doc","id":"b","doc":{"content":"tea"}}]}`, true},
			{"POST", "/search", `{"text":"espresso"}`, true},
			{"POST", "/search", `{"text":"espresso","mode":"text"}`, false},
			{"POST", "/search", `{"text":"coffee"}`, false},
			{"PUT", "/docs/v?wait=embedded", `{"snippets":[{"content":"milk","vector":[1,0]}]}`, false},
			{"POST", "/search", `{"text":"espresso"}`, false}, // its clients make the vectors
		} {
			got := n.do(t, step.method, "/v1/collections/c"+step.path, step.body)
			warning := got.header.Get(wire.HeaderWarning)
			if got.status >= 300 || step.warns != (warning != "") || step.warns && !strings.Contains(warning, advice) {
				t.Errorf("model %q, %s %s: status %d, warning %q", model, step.path, step.body, got.status, warning)
			}
		}
	}
}
