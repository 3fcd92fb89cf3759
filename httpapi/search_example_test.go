package httpapi

import (
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// wantHits checks the ids of a search's hits.
func (n *node) wantHits(t *testing.T, collection, body, want string, headers ...string) {
	t.Helper()
	var found wire.SearchResult
	n.want(t, 200, &found, "POST", collection+"/search", body, headers...)
	var ids []string
	for _, hit := range found.Hits {
		ids = append(ids, hit.ID)
	}
	if got := strings.Join(ids, " "); got != want {
		t.Errorf("%s finds %q, want %q", body, got, want)
	}
}

func TestSearchByExample(t *testing.T) {
	n := startNode(t, nil)
	for id, snippets := range map[string]string{
		"both":     `{"content":"red -green","vector":[1,0]},{"content":"blue","vector":[0,1]}`,
		"red":      `{"content":"red","vector":[9,1]}`,
		"violet":   `{"content":"violet","vector":[1,1]}`,
		"blue":     `{"content":"sky","vector":[0,1]}`,
		"opposite": `{"content":"sky","vector":[-1,-3]},{"content":"sky","vector":[1,3]}`,
		"words":    `{"content":"green violet violet"}`,
		"empty":    ``,
	} {
		n.want(t, 201, nil, "PUT", notes+"/docs/"+id, `{"snippets":[`+snippets+`]}`)
	}
	for body, want := range map[string]string{
		`{"like":{"id":"both"},"limit":3}`:                               "violet opposite red",
		`{"like":{"id":"both"},"limit":2,"offset":1}`:                    "opposite red",
		`{"like":{"id":"both","index":0},"limit":1}`:                     "red",
		`{"like":{"id":"both"},"ids":["both","blue"]}`:                   "blue",
		`{"like":{"id":"both"},"mode":"text"}`:                           "red words", // -green is no operator
		`{"like":{"id":"violet"},"mode":"hybrid","alpha":0.1,"limit":1}`: "words",
		`{"like":{"id":"words"}}`:                                        "violet both", // it has no vector
		`{"like":{"id":"opposite"}}`:                                     "blue",        // its vectors cancel out
		`{"like":{"id":"blue"},"group_by":"document"}`:                   "both opposite violet red",
	} {
		n.wantHits(t, notes, body, want)
	}
	for body, want := range map[string]wire.Code{
		`{"like":{"id":"absent"}}`:             wire.CodeNotFound,
		`{"like":{"id":"both","index":2}}`:     wire.CodeNotFound,
		`{"like":{"id":"both","index":-1}}`:    wire.CodeNotFound,
		`{"like":{"id":"empty"}}`:              wire.CodeInvalidField,
		`{"like":{}}`:                          wire.CodeInvalidField,
		`{"like":{"id":"red","owner":{}}}`:     wire.CodeInvalidField,
		`{"like":{"id":"red"},"text":"red"}`:   wire.CodeInvalidField,
		`{"like":{"id":"red"},"vector":[1,0]}`: wire.CodeInvalidField,
	} {
		if got := n.do(t, "POST", notes+"/search", body).problem(t); got.Code != want {
			t.Errorf("%s: got %+v, want %s", body, got, want)
		}
	}
}

func TestAnExampleWithMoreSnippetsThanAnyPageIsLeftOut(t *testing.T) {
	n := startNode(t, nil)
	var snippets []string
	for i := range 1200 {
		snippets = append(snippets, fmt.Sprintf(`{"content":"word","vector":[5000,%d]}`, i))
	}
	n.want(t, 201, nil, "PUT", notes+"/docs/long", `{"snippets":[`+strings.Join(snippets, ",")+`]}`)
	n.want(t, 201, nil, "PUT", notes+"/docs/far", `{"snippets":[{"content":"word and more","vector":[0,1]}]}`)
	for _, mode := range []string{"vector", "text", "hybrid"} {
		n.wantHits(t, notes, `{"like":{"id":"long"},"explain":true,"mode":"`+mode+`"}`, "far")
	}
}

func TestTheOwnerOfAnExample(t *testing.T) {
	n := startSecured(t)
	const a1, bob = `{"type":"agent","id":"a1"}`, `{"type":"agent","id":"bob"}`
	root := n.as(rootToken)
	own := n.as(n.token(t, `{"role":"read","owner":`+a1+`}`))
	n.wantHits(t, notes, `{"like":{"id":"mine","owner":`+a1+`},"owners":[`+bob+`]}`, "theirs", root...)
	n.wantHits(t, notes, `{"like":{"id":"mine"},"owners":[`+bob+`,`+a1+`]}`, "theirs", root...)
	// The error doesn't tell another owner's document from a missing one.
	refusal := func(id string) string {
		body := `{"like":{"id":"` + id + `"},"owners":[` + bob + `]}`
		return strings.ReplaceAll(n.want(t, 404, nil, "POST", notes+"/search", body, root...).problem(t).Detail, id, "")
	}
	for _, id := range []string{"mine", "nobodys"} {
		if got := refusal(id); got != refusal("absent") || !strings.Contains(got, "like.owner") {
			t.Errorf("the example %q is refused with: %s", id, got)
		}
	}
	// Clients fill in like.owner themselves, so the error says which owner was asked for.
	for _, id := range []string{"mine", "nobodys", "absent"} {
		body := `{"like":{"id":"` + id + `","owner":` + bob + `},"owners":[` + bob + `,` + a1 + `]}`
		got := n.want(t, 404, nil, "POST", notes+"/search", body, root...).problem(t).Detail
		want := `the owner "agent/bob" has no document "` + id + `" in collection "notes"; ` +
			"like.owner names the example's owner"
		if got != want {
			t.Errorf("the example %q is refused with: %s", id, got)
		}
	}
	n.wantHits(t, notes, `{"like":{"id":"mine"}}`, "", own...)
	for _, id := range []string{"theirs", "nobodys"} {
		n.want(t, 404, nil, "POST", notes+"/search", `{"like":{"id":"`+id+`"}}`, own...)
	}
	n.want(t, 403, nil, "POST", notes+"/search", `{"like":{"id":"theirs","owner":`+bob+`}}`, own...)

	const each = "/v1/collections/each"
	n.want(t, 201, nil, "PUT", each, `{"ids":"per_owner"}`, root...)
	n.want(t, 201, nil, "PUT", each+"/docs/x", `{"content":"apple","owner":`+a1+`}`, root...)
	n.want(t, 201, nil, "PUT", each+"/docs/y", `{"content":"apple pie","owner":`+a1+`}`, root...)
	n.want(t, 201, nil, "PUT", each+"/docs/x", `{"content":"apple","owner":`+bob+`}`, root...)
	n.wantHits(t, each, `{"like":{"id":"x"}}`, "y", own...)
	n.wantHits(t, each, `{"like":{"id":"x"},"owners":[`+a1+`]}`, "y", root...)
	n.wantHits(t, each, `{"like":{"id":"x","owner":`+a1+`}}`, "x y", root...) // bob's x is another document
	missing := n.want(t, 404, nil, "POST", each+"/search", `{"like":{"id":"x"}}`, root...).problem(t)
	if !strings.Contains(missing.Detail, "like.owner") {
		t.Errorf("the error doesn't say how to name the owner: %s", missing.Detail)
	}
}
