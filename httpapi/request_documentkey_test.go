package httpapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/julep"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	memories = "/v1/collections/memories"
	perOwner = `{"ids":"per_owner"}`
	ofAnn    = "owner_type=agent&owner_id=ann"
	ofBob    = "owner_type=agent&owner_id=bob"
	annJSON  = `{"type":"agent","id":"ann"}`
	bobJSON  = `{"type":"agent","id":"bob"}`
)

// startMemories returns a node whose collection has ids per owner. Ann, Bob and nobody each have the documents p and q.
func startMemories(t *testing.T) *node {
	t.Helper()
	n := startNode(t, nil)
	n.fillMemories(t, memories)
	return n
}

func (n *node) fillMemories(t *testing.T, collection string, headers ...string) {
	t.Helper()
	n.do(t, "DELETE", collection, "", headers...)
	n.want(t, 201, nil, "PUT", collection, perOwner, headers...)
	for _, id := range []string{"q", "p"} {
		for _, who := range [][2]string{{"bob", ofBob}, {"nobody", ""}, {"ann", ofAnn}} {
			body := fmt.Sprintf(`{"snippets":[{"content":"apple of %s","vector":[1,0]}],"metadata":{"k":1}}`, who[0])
			n.want(t, 201, nil, "PUT", collection+"/docs/"+id+"?"+who[1], body, headers...)
		}
	}
}

// named is anything in a response that has a document's id and owner.
type named struct {
	ID    string
	Owner wire.Owner
}

func (d named) String() string { return d.ID + "/" + d.Owner.ID }

// namesIn returns the documents of all pages of a listing, or the hits of a search, as in "p/ann q/".
func (n *node) namesIn(t *testing.T, method, path, body string) string {
	t.Helper()
	var all []named
	for cursor := ""; ; {
		var page struct {
			Items, Hits []named
			Next        string `json:"next_cursor"`
		}
		if err := json.Unmarshal(n.want(t, 200, nil, method, path+cursor, body).body, &page); err != nil {
			t.Fatal(err)
		}
		if all = slices.Concat(all, page.Items, page.Hits); page.Next == "" {
			return strings.Trim(fmt.Sprint(all), "[]")
		}
		cursor = "&cursor=" + page.Next
	}
}

func (n *node) wantMemories(t *testing.T, want string) {
	t.Helper()
	if got := n.namesIn(t, "GET", memories+"/docs?", ""); got != want {
		t.Errorf("the collection has %s, want %s", got, want)
	}
}

func TestOwnersHaveTheirOwnIDs(t *testing.T) {
	n := startMemories(t)
	for query, want := range map[string]string{ofAnn: "ann", ofBob: "bob", "": "nobody"} {
		var doc wire.Document
		if n.want(t, 200, &doc, "GET", memories+"/docs/p?"+query, ""); doc.Snippets[0].Content != "apple of "+want {
			t.Errorf("%s reads %+v", want, doc)
		}
	}
	created := n.want(t, 201, nil, "POST", memories+"/docs", `{"id":"r/1","owner":`+annJSON+`,"content":"x"}`)
	n.want(t, 304, nil, "GET", created.header.Get("Location"), "", "If-None-Match", created.header.Get("ETag"))
	n.want(t, 404, nil, "GET", memories+"/docs/r%2F1", "")
	n.want(t, 422, nil, "PUT", memories+"/docs/p?"+ofAnn, `{"owner":`+bobJSON+`}`)
	n.want(t, 400, nil, "GET", memories+"/docs/p?owner_type=agent", "")

	n.want(t, 204, nil, "DELETE", memories+"/docs/r%2F1?"+ofAnn, "", wire.HeaderIdempotencyKey, "k")
	reused := n.do(t, "DELETE", memories+"/docs/r%2F1?"+ofBob, "", wire.HeaderIdempotencyKey, "k")
	if code := reused.problem(t).Code; code != wire.CodeKeyReused {
		t.Errorf("the same key for another owner gets %s", code)
	}
	n.want(t, 200, nil, "DELETE", memories+"/docs?id=p", "")
	n.want(t, 200, nil, "DELETE", memories+"/docs?id=q&"+ofBob, "")
	n.wantMemories(t, "p/ann p/bob q/ q/ann")
	n.want(t, 200, nil, "POST", memories+"/batch", `{"operations":[
		{"op":"delete_doc","id":"p","owner":`+annJSON+`}, {"op":"delete_doc","id":"q"},
		{"op":"put_doc","id":"q","owner":`+bobJSON+`,"doc":{}}]}`)
	n.wantMemories(t, "p/bob q/ann q/bob")
	n.want(t, 200, nil, "DELETE", memories+"/docs?metadata.k=1", "")
	n.wantMemories(t, "q/bob")
}

func TestTheSettingIDsIsFixedAtCreation(t *testing.T) {
	n := startMemories(t)
	n.want(t, 200, nil, "DELETE", memories+"/docs?metadata.k=1", "")
	n.want(t, 201, nil, "PUT", notes, "")
	for path, ids := range map[string][2]string{memories: {"per_owner", "global"}, notes: {"global", "per_owner"}} {
		for _, body := range []string{`{}`, `{"ids":"` + ids[0] + `"}`} {
			var got wire.Collection
			if n.want(t, 200, &got, "PUT", path, body); got.IDs != ids[0] {
				t.Errorf("PUT %s %s: ids is %q", path, body, got.IDs)
			}
		}
		if code := n.do(t, "PUT", path, `{"ids":"`+ids[1]+`"}`).problem(t).Code; code != wire.CodeCollectionConflict {
			t.Errorf("%s: a change gets %s", path, code)
		}
	}
	n.want(t, 422, nil, "PUT", notes, `{"ids":"owner"}`)
}

func TestAnOwnerNarrowsRequestsForGlobalIDs(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", memories+"/docs/p?"+ofAnn, `{"content":"x"}`)
	if detail := n.want(t, 409, nil, "PUT", memories+"/docs/p?"+ofBob, `{}`).problem(t).Detail; !strings.Contains(
		detail, `"ids": "per_owner"`) {
		t.Errorf("the conflict doesn't name the setting: %s", detail)
	}
	n.want(t, 404, nil, "GET", memories+"/docs/p?"+ofBob, "")
	n.want(t, 404, nil, "DELETE", memories+"/docs/p?"+ofBob, "")
	n.want(t, 200, nil, "DELETE", memories+"/docs?id=p&"+ofBob, "")
	n.want(t, 404, nil, "POST", memories+"/batch", `{"operations":[{"op":"delete_doc","id":"p","owner":`+bobJSON+`}]}`)
	if got := n.namesIn(t, "GET", memories+"/docs?id=p&"+ofBob, ""); got != "" {
		t.Errorf("Bob gets %s", got)
	}
	n.want(t, 200, nil, "GET", memories+"/docs/p", "")
	n.want(t, 200, nil, "POST", memories+"/batch", `{"operations":[{"op":"delete_doc","id":"p","owner":`+annJSON+`}]}`)
}

func TestReadsCoverAllOwners(t *testing.T) {
	n := startMemories(t)
	n.want(t, 201, nil, "PUT", memories+"/docs/p%20?"+ofAnn, `{"content":"apple"}`)
	for query, want := range map[string]string{
		"limit=1":                         "p/ p/ann p/bob p /ann q/ q/ann q/bob",
		"limit=2&order=-id&metadata.k=1":  "q/bob q/ann q/ p/bob p/ann p/",
		"limit=1&order=created_at":        "q/bob q/ q/ann p/bob p/ p/ann p /ann",
		"limit=1&order=-id&" + ofAnn:      "q/ann p /ann p/ann",
		"id=q&id=missing&id=p":            "q/ q/ann q/bob p/ p/ann p/bob",
		"id=q&id=missing&id=p&" + ofBob:   "q/bob p/bob",
		"id=p&owner_type=user&owner_id=u": "",
	} {
		if got := n.namesIn(t, "GET", memories+"/docs?"+query, ""); got != want {
			t.Errorf("%s: got %s, want %s", query, got, want)
		}
	}
	for selection, want := range map[string]string{
		`"ids":["p"]`:                                            "p/ p/ann p/bob",
		`"ids":["p"],"group_by":"document"`:                      "p/ p/ann p/bob",
		`"ids":["p"],"owners":[` + bobJSON + `]`:                 "p/bob",
		`"ids":["q"],"owners":[` + annJSON + `,` + bobJSON + `]`: "q/ann q/bob",
	} {
		for _, query := range []string{`"text":"apple"`, `"vector":[1,0]`} {
			hits := strings.Fields(n.namesIn(t, "POST", memories+"/search", "{"+query+","+selection+"}"))
			if slices.Sort(hits); strings.Join(hits, " ") != want {
				t.Errorf("%s %s: got %s, want %s", query, selection, hits, want)
			}
		}
	}
	for query, want := range map[string]string{
		"after=p&after_owner_type=agent&after_owner_id=ann": "[p/bob p /ann q/ q/ann q/bob]",
		"after=q":          "[q/ann q/bob]",
		"after=p&" + ofBob: "[q/bob]",
	} {
		var got []named
		for line := range strings.Lines(string(n.want(t, 200, nil, "GET", memories+"/export?"+query, "").body)) {
			got = append(got, named{})
			if err := json.Unmarshal([]byte(line), &got[len(got)-1]); err != nil {
				t.Fatal(err)
			}
		}
		if fmt.Sprint(got) != want {
			t.Errorf("the export with %s has %v, want %s", query, got, want)
		}
	}
}

// More owners than fit a page import the same id, with the longest key that there is.
func TestManyOwnersWithOneID(t *testing.T) {
	n := startMemories(t)
	id, kind := strings.Repeat("i", snippet.MaxIDBytes), strings.Repeat("t", snippet.MaxOwnerBytes)
	var lines strings.Builder
	var want []string
	for i := range snippet.MaxPage + 5 {
		owner := fmt.Sprintf("%0*d", snippet.MaxOwnerBytes, i)
		fmt.Fprintf(&lines, `{"id":%q,"owner":{"type":%q,"id":%q},"content":"x"}`+"\n", id, kind, owner)
		want = append(want, id+"/"+owner)
	}
	var last wire.ImportResult
	n.want(t, 200, &last, "POST", memories+"/import?results=errors", lines.String(), "Content-Type", wire.TypeNDJSON)
	if last.Applied != len(want) {
		t.Fatalf("the import ends with %+v", last)
	}
	all := strings.Join(want, " ")
	if n.namesIn(t, "GET", memories+"/docs?limit=400", "") != all+" p/ p/ann p/bob q/ q/ann q/bob" {
		t.Error("the listing has other documents")
	}
	if n.namesIn(t, "GET", memories+"/docs?id=q&id="+id+"&id=p", "") != "q/ q/ann q/bob "+all+" p/ p/ann p/bob" {
		t.Error("the multi-get has other documents")
	}
}

// The collection gets the other kind of ids between the node's read and the command.
func TestWriteFollowsARecreatedCollection(t *testing.T) {
	for _, toPerOwner := range []bool{true, false} {
		n := startNode(t, nil)
		n.configure("memories", &command.PutCollection{IdsPerOwner: new(!toPerOwner)})
		n.onPropose = func(context.Context, *command.Command) error {
			n.onPropose = nil
			_, err := n.apply(&command.Command{Op: &command.Command_Mutation{Mutation: &command.Mutation{
				Collection: "memories",
				Op:         &command.Mutation_DeleteCollection{DeleteCollection: &command.DeleteCollection{}},
			}}})
			if toPerOwner { // otherwise the put creates it
				n.configure("memories", &command.PutCollection{IdsPerOwner: new(true)})
			}
			return err
		}
		n.want(t, 201, nil, "PUT", memories+"/docs/p?"+ofAnn, `{}`, wire.HeaderIdempotencyKey, "k")
		n.want(t, 200, nil, "GET", memories+"/docs/p?"+ofAnn, "")
		n.want(t, map[bool]int{true: 201, false: 409}[toPerOwner], nil, "PUT", memories+"/docs/p?"+ofBob, `{}`)
	}
}

func TestWriteNeedsNoViewOfTheCollection(t *testing.T) {
	n := startMemories(t)
	n.onView = func(context.Context, contract.Consistency) error { return contract.ErrNotReady }
	n.want(t, 204, nil, "DELETE", memories+"/docs/p?"+ofAnn, "")
	n.want(t, 200, nil, "DELETE", memories+"/docs?id=q&"+ofAnn, "")
	n.onView = nil
	n.wantMemories(t, "p/ p/bob q/ q/bob")
}

func TestBatchChangesTheKindOfIDs(t *testing.T) {
	n := startNode(t, nil)
	put := func(owner string) string { return `{"op":"put_doc","id":"p","doc":{"owner":` + owner + `}}` }
	n.want(t, 200, nil, "POST", memories+"/batch", `{"operations":[`+put(annJSON)+`,{"op":"delete_collection"},
		{"op":"put_collection","collection":`+perOwner+`},`+put(annJSON)+`,`+put(bobJSON)+`]}`)
	n.wantMemories(t, "p/ann p/bob")
	n.want(t, 409, nil, "POST", memories+"/batch",
		`{"operations":[{"op":"delete_collection"},`+put(annJSON)+`,`+put(bobJSON)+`]}`)
}

func TestWaitForTheVectorsOfAnOwnersDocument(t *testing.T) {
	n := startMemories(t)
	n.want(t, 202, nil, "PUT", memories+"/docs/p?wait=embedded&"+ofAnn, `{"content":"no vector"}`)
}

// ownedRequests has requests for the documents of Ann, by route. OWNER stands for the parameters that name her, which
// her own token doesn't need.
var ownedRequests = map[string][]struct {
	query, body string
	status      int
}{
	"GET /docs":    {{"?OWNER", "", 200}, {"?id=p&with_snippets=true", "", 200}},
	"POST /list":   {{"?OWNER", `{"ids":["p"]}`, 200}},
	"GET /export":  {{"?OWNER", "", 200}},
	"POST /export": {{"", `{"filter":{"k":1}}`, 200}},
	"POST /search": {
		{"", `{"text":"apple","ids":["p"]}`, 200},
		{"", `{"text":"apple","ids":["p\u0001agent\u0001bob"]}`, 422},
	},
	"GET /docs/:id":                    {{"?OWNER", "", 200}, {"x?OWNER", "", 404}, {"%01agent%01bob", "", 400}},
	"PUT /docs/:id":                    {{"?OWNER", `{}`, 200}, {"x?OWNER", `{}`, 201}},
	"PATCH /docs/:id":                  {{"?OWNER", `{"title":"t"}`, 200}, {"x?OWNER", `{"title":"t"}`, 404}},
	"DELETE /docs/:id":                 {{"x?OWNER", "", 404}, {"?OWNER", "", 204}},
	"GET /docs/:id/snippets":           {{"?OWNER", "", 200}},
	"POST /docs/:id/snippets":          {{"?OWNER", `{"content":"x"}`, 200}},
	"GET /docs/:id/snippets/:index":    {{"?OWNER", "", 200}, {"7?OWNER", "", 404}},
	"PUT /docs/:id/snippets/:index":    {{"?OWNER", `{"content":"x"}`, 200}, {"7?OWNER", `{"content":"x"}`, 422}},
	"PATCH /docs/:id/snippets/:index":  {{"?OWNER", `{"content":"x"}`, 200}, {"?OWNER", `{"model":"m"}`, 422}},
	"DELETE /docs/:id/snippets/:index": {{"7?OWNER", "", 404}, {"?OWNER", "", 204}},
	"PUT /docs/:id/embeddings": {
		{"?OWNER", `{"embeddings":[{"index":0,"vector":[0,1]}]}`, 200},
		{"?OWNER", `{"embeddings":[{"index":7,"vector":[0,1]}]}`, 422},
	},
	"POST /docs": {{"", `{"owner":` + annJSON + `}`, 201}, {"", `{"id":"p","owner":` + annJSON + `}`, 409}},
	"POST /batch": {
		{"", `{"operations":[{"op":"patch_doc","id":"p","owner":` + annJSON + `,"patch":{"title":"t"}}]}`, 200},
		{"", `{"operations":[{"op":"delete_doc","id":"p","owner":` + annJSON + `,"if_revision":1}]}`, 412},
		{"", `{"operations":[{"op":"delete_doc","id":"p","owner":{"type":"a\u0001b","id":"c"}}]}`, 422},
	},
	"POST /import": {{"", `{"id":"p","owner":` + annJSON + `}` + "\n" + `{"id":"p","title":7}`, 200}},
	"POST /files":  {{"?name=a.txt&OWNER", "A text.", 200}},

	"GET /julep/docs/:id":                  {{"", "", 200}},
	"GET /julep/agents/:owner/docs":        {{"", "", 200}},
	"POST /julep/agents/:owner/docs":       {{"", `{"content":"x"}`, 201}},
	"DELETE /julep/agents/:owner/docs":     {{"", `{"delete_all":true}`, 202}},
	"DELETE /julep/agents/:owner/docs/:id": {{"", "", 202}, {"", "", 404}},
	"POST /julep/agents/:owner/search":     {{"", `{"text":"apple"}`, 200}},
}

// No response, error text or log line has a document key, and Ann's token sees nothing of Bob.
func TestDocumentKeysStayInTheServer(t *testing.T) {
	const prefix, collection = "/v1/collections/:collection", "/v1/collections/" + julep.Collection
	n := startSecured(t)
	ann := n.token(t, `{"role":"write","owner":`+annJSON+`}`)
	showsKey := func(text string) bool {
		forms := []string{"\x01", `\u0001`, `\x01`, "%01"}
		return slices.ContainsFunc(forms, func(form string) bool { return strings.Contains(text, form) })
	}
	for _, r := range append(julepRoutes(), routes...) {
		requests := ownedRequests[r.Method+" "+strings.TrimPrefix(r.Path, prefix)]
		if requests == nil && r.namesDocument() {
			t.Errorf("ownedRequests lacks %s %s", r.Method, r.Path)
		}
		if requests == nil {
			continue
		}
		for token, owner := range map[string]string{rootToken: ofAnn, ann: ""} {
			n.fillMemories(t, collection, n.as(rootToken)...)
			if strings.HasPrefix(r.Path, pathJulep+"/docs") { // without an owner, only a unique id finds a document
				n.want(t, 200, nil, "DELETE", collection+"/docs?id=p", "", n.as(rootToken)...)
				n.want(t, 200, nil, "DELETE", collection+"/docs?"+ofBob, "", n.as(rootToken)...)
			}
			path := strings.NewReplacer(prefix, collection, ":id", "p", ":index", "0", ":owner", "ann").Replace(r.Path)
			headers := n.as(token)
			if r.Kind == byStream {
				headers = append(headers, "Content-Type", wire.TypeNDJSON)
			}
			for _, request := range requests {
				target := path + strings.Replace(request.query, "OWNER", owner, 1)
				got := n.want(t, request.status, nil, r.Method, target, request.body, headers...)
				if text := fmt.Sprint(got.header, string(got.body)); showsKey(text) ||
					token == ann && (strings.Contains(text, `"bob"`) || strings.Contains(text, "of nobody")) {
					t.Errorf("%s %s responds %s", r.Method, target, text)
				}
			}
		}
	}
	if log := n.readLog(t); showsKey(log) {
		t.Errorf("the log has a key:\n%s", log)
	}

	// Ann's token can't reach Bob's documents by naming him, nor by a cursor that has his key.
	n.fillMemories(t, collection, n.as(rootToken)...)
	n.want(t, 403, nil, "GET", collection+"/docs/p?"+ofBob, "", n.as(ann)...)
	n.want(t, 403, nil, "PUT", collection+"/docs/p", `{"owner":`+bobJSON+`}`, n.as(ann)...)
	n.want(t, 403, nil, "POST", collection+"/batch",
		`{"operations":[{"op":"delete_doc","id":"p","owner":`+bobJSON+`}]}`, n.as(ann)...)
	forged := idsPlace{after: snippet.KeyOf("p", snippet.Owner{Type: "agent", ID: "b"})}.cursor()
	got := n.want(t, 200, nil, "GET", collection+"/docs?id=p&cursor="+url.QueryEscape(forged), "", n.as(ann)...)
	if strings.Contains(string(got.body), "bob") {
		t.Errorf("a forged cursor gets %s", got.body)
	}
}
