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
			if codes := got.header.Get(wire.HeaderWarningCodes); step.warns != (codes == wire.WarningNoEmbedder) {
				t.Errorf("model %q, %s %s: the warning's codes are %q", model, step.path, step.body, codes)
			}
		}
	}
}

func TestWarningsHaveCodes(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", notes+"/docs/a", `{"content":"coffee"}`)
	for _, c := range []struct{ path, body, want string }{
		{"/search", `{"text":"coffee","filter":{"colour":"red"}}`, `"warning_codes":["unknown_field"]`},
		{"/recall", `{"text":"coffee","filter":{"colour":"red"}}`, `"warning_codes":["unknown_field"]`},
		{"/import?wait=embedded", `{"id":"b","content":"tea"}`, `"warning_codes":["no_embedder"]`},
	} {
		contentType := wire.TypeJSON
		if strings.HasPrefix(c.path, "/import") {
			contentType = wire.TypeNDJSON
		}
		got := n.want(t, 200, nil, "POST", notes+c.path, c.body, "Content-Type", contentType)
		if !strings.Contains(string(got.body), c.want) {
			t.Errorf("%s answers %s, which lacks %s", c.path, got.body, c.want)
		}
	}
	listed := n.want(t, 200, nil, "GET", notes+"/docs?metadata.colour=red", "")
	if codes := listed.header.Get(wire.HeaderWarningCodes); codes != wire.WarningUnknownField {
		t.Errorf("the warning of a list has the codes %q", codes)
	}
}

func TestAMissingDocumentSaysThatTheCallNamedNoOwner(t *testing.T) {
	n := startNode(t, nil)
	const each = "/v1/collections/each"
	n.want(t, 201, nil, "PUT", each, `{"ids":"per_owner"}`)
	n.want(t, 201, nil, "PUT", each+"/docs/a", `{"content":"tea","owner":{"type":"user","id":"ana"}}`)
	n.want(t, 201, nil, "PUT", notes+"/docs/other", `{"content":"tea"}`)
	for _, c := range []struct {
		method, path, body string
		hints              bool
	}{
		{"PATCH", each + "/docs/a", `{"title":"x"}`, true},
		{"DELETE", each + "/docs/a", "", true},
		{"POST", each + "/docs/a/snippets", `{"content":"more"}`, true},
		{"POST", each + "/batch", `{"operations":[{"op":"patch_doc","id":"a","patch":{"title":"x"}}]}`, true},
		{"PATCH", each + "/docs/a?owner_type=user&owner_id=ben", `{"title":"x"}`, false},
		{"PATCH", notes + "/docs/a", `{"title":"x"}`, false},
	} {
		detail := n.want(t, 404, nil, c.method, c.path, c.body).problem(t).Detail
		if strings.Contains(detail, "named no owner") != c.hints {
			t.Errorf("%s %s: %s", c.method, c.path, detail)
		}
	}
}
