package httpapi

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
)

// These tests send the kinds of request that agent frameworks make with their default settings.

// CrewAI names a collection after an agent's role, and other programs after a mail address.
func TestQdrantNamesThatNeedEscaping(t *testing.T) {
	n := startNode(t, nil)
	names := []string{
		"Support Agent", "Support_Agent", "Support.Agent", "Support+Agent", "ana@example.org", "Rédacteur",
	}
	for i, name := range names {
		path := "/collections/" + url.PathEscape(name)
		n.wantRefusal(t, 404, "Collection `"+name+"` doesn't exist", "GET", path, "")
		n.result(t, "PUT", path, plane)
		n.wantRefusal(t, 409, "Collection `"+name+"` already exists", "PUT", path, plane)
		n.result(t, "PUT", path+"/points", fmt.Sprintf(`{"points":[{"id":%d,"vector":[1,0]}]}`, i))
	}
	listed := n.result(t, "GET", "/collections", "")
	for i, name := range names {
		n.wantResult(t, "/collections/"+url.PathEscape(name)+"/points/scroll", `{"with_payload":false}`,
			fmt.Sprintf(`{"points":[{"id":%d}],"next_page_offset":null}`, i))
		if !strings.Contains(listed, `{"name":"`+name+`"}`) {
			t.Errorf("%q is missing in %s", name, listed)
		}
	}

	// snipdb's own API knows only the stored name.
	n.want(t, 400, nil, "GET", "/v1/collections/Support%20Agent", "")
	n.want(t, 200, nil, "GET", "/v1/collections/_q.Support.Agent", "")
	n.result(t, "DELETE", "/collections/Support%20Agent", "")
	n.want(t, 404, nil, "GET", "/v1/collections/_q.Support.Agent", "")

	n.wantRefusal(t, 400, "use a shorter name", "PUT", "/collections/"+strings.Repeat("%C3%A9", 21), plane)
}

func TestQdrantTokenIsLimitedToTheStoredName(t *testing.T) {
	n := startSecured(t)
	for _, name := range []string{"a%20b", "a.b", "a%20c"} {
		n.result(t, "PUT", "/collections/"+name, plane, n.as(rootToken)...)
	}
	escaped := []string{"api-key", n.token(t, `{"role":"write","collections":["_q.a.b"]}`)}
	n.result(t, "PUT", "/collections/a%20b/points", manyPoints(1, 1), escaped...)
	if got := n.result(t, "GET", "/collections", "", escaped...); got != `{"collections":[{"name":"a b"}]}` {
		t.Errorf("the token sees %s", got)
	}
	for _, other := range []string{"a.b", "a%20c", "a+b", "a%2520b", "_q.a%20b"} {
		n.wantRefusal(t, 403, "not for this collection", "GET", "/collections/"+other, "", escaped...)
	}
	plain := []string{"api-key", n.token(t, `{"role":"write","collections":["a.b"]}`)}
	n.wantRefusal(t, 403, "stored as _q.a.b", "DELETE", "/collections/a%20b", "", plain...)
}

// Agent Framework adds values_count to six of its filter operators.
func TestQdrantValuesCount(t *testing.T) {
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", plane)
	var points []string
	for i, payload := range []string{
		`{}`, `{"a":null}`, `{"a":[]}`, `{"a":"x"}`, `{"a":[null,"y"]}`, `{"a":[{"b":[1,2,3]},{"b":4}]}`,
	} {
		points = append(points, fmt.Sprintf(`{"id":%d,"vector":[1,1],"payload":%s}`, i, payload))
	}
	n.result(t, "PUT", pointsPath, `{"points":[`+strings.Join(points, ",")+`]}`)
	for condition, want := range map[string]string{
		`"key":"a","values_count":{"gte":0}`:        "012345",
		`"key":"a","values_count":{"lt":1}`:         "012",
		`"key":"a","values_count":{"gt":0,"lte":1}`: "3",
		`"key":"a","values_count":{"gte":2}`:        "45",
		// Each value at the path is counted by itself.
		`"key":"a[].b","values_count":{"gte":3}`:       "5",
		`"key":"a[].b","values_count":{"gte":4}`:       "",
		`"key":"a[].b","values_count":{"gt":1,"lt":3}`: "",
	} {
		var ids []string
		for _, id := range want {
			ids = append(ids, fmt.Sprintf(`{"id":%c}`, id))
		}
		n.wantResult(t, pointsPath+"/scroll", `{"with_payload":false,"filter":{"must":[{`+condition+`}]}}`,
			`{"points":[`+strings.Join(ids, ",")+`],"next_page_offset":null}`)
	}
	for condition, words := range map[string]string{
		`"values_count":{"gt":1}`:                               "needs a key",
		`"key":"a","values_count":{"eq":1}`:                     "eq",
		`"key":"a","values_count":{"gt":"1"}`:                   "numbers",
		`"key":"a","values_count":{"gt":1},"match":{"value":1}`: "one of",
		`"key":"a","values_count":{"gt":1},"is_empty":false`:    "no other test",
	} {
		n.wantRefusal(t, 400, words, "POST", pointsPath+"/delete", `{"filter":{"must":[{`+condition+`}]}}`)
	}
}

// Agent Framework's history has no vectors.
func TestQdrantCollectionWithoutVectors(t *testing.T) {
	n := startNode(t, nil)
	for _, settings := range []string{`{"vectors":{}}`, `{"vectors":{ }}`, `{"vectors":null}`, `{}`} {
		n.result(t, "DELETE", "/collections/c", "")
		n.result(t, "PUT", "/collections/c", settings)
		n.result(t, "PUT", pointsPath, `{"points":[{"id":1,"vector":{},"payload":{"session":"a"}}]}`)
		described := n.result(t, "GET", "/collections/c", "")
		if !strings.Contains(described, `"vectors":{}`) || !strings.Contains(described, `"indexed_vectors_count":0`) {
			t.Errorf("%s creates %s", settings, described)
		}
	}
	n.wantResult(t, pointsPath, `{"ids":[1],"with_vector":true}`, `[{"id":1,"payload":{"session":"a"},"vector":{}}]`)

	const none = "has no vectors"
	n.wantRefusal(t, 400, none, "PUT", pointsPath, `{"points":[{"id":2,"vector":[1]}]}`)
	n.wantRefusal(t, 400, none, "PUT", pointsPath, `{"points":[{"id":2,"vector":{"_snipdb_none":[1]}}]}`)
	n.wantRefusal(t, 400, none, "POST", pointsPath+"/query", `{"query":[1],"using":"_snipdb_none"}`)
	n.wantRefusal(t, 400, none, "POST", pointsPath, `{"ids":[1],"with_vector":["a"]}`)
	// The sparse vector that is dropped beside a dense one would be this collection's only way to search.
	n.wantRefusal(t, 400, "sparse", "PUT", "/collections/d", `{"vectors":{},"sparse_vectors":{"bm25":{}}}`)
	n.wantRefusal(t, 400, "vectors", "PUT", "/collections/d", `{"vectors":[]}`)
	n.wantRefusal(t, 400, "reserved", "PUT", "/collections/d",
		`{"vectors":{"_snipdb_none":{"size":2,"distance":"Dot"}}}`)
}

// LangChain.js, and so n8n and Flowise, call the text content.
func TestQdrantServesTheTextAsContent(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/a", `{"metadata":{"content":"own"},
		"snippets":[{"content":"one","vector":[1,0]},{"content":"two","vector":[0,1]}]}`)
	const whole = `{"text":"one","title":"","document_id":"a","metadata":{"content":"own"}}`
	for with, want := range map[string]string{
		`["metadata","content"]`:  `{"content":"one","metadata":{"content":"own"}}`,
		`{"include":["content"]}`: `{"content":"one"}`,
		`["\"content\""]`:         `{"content":"one"}`,
		`["content","text"]`:      `{"text":"one"}`,
		`["metadata.content"]`:    `{"metadata":{"content":"own"}}`,
		`["content.x"]`:           `{}`,
		`{"exclude":["content"]}`: whole,
		`true`:                    whole,
	} {
		for path, body := range map[string]string{
			"":              `{"ids":["a#0"],"with_payload":%s}`,
			"/scroll":       `{"limit":1,"with_payload":%s}`,
			"/search":       `{"vector":[1,0],"limit":1,"with_payload":%s}`,
			"/query":        `{"query":[1,0],"limit":1,"with_payload":%s}`,
			"/search/batch": `{"searches":[{"vector":[1,0],"limit":1,"with_payload":%s}]}`,
			"/query/batch":  `{"searches":[{"query":{"nearest":[1,0],"mmr":{}},"limit":1,"with_payload":%s}]}`,
		} {
			got := n.result(t, "POST", pointsPath+path, fmt.Sprintf(body, with))
			if !strings.Contains(got, `"payload":`+want+"}") {
				t.Errorf("points%s with %s: got %s, want the payload %s", path, with, got, want)
			}
		}
	}
	for condition, want := range map[string]int{
		`{"key":"content","match":{"text":"Two"}}`:           1,
		`{"key":"content","match":{"value":"own"}}`:          0,
		`{"key":"metadata.content","match":{"value":"own"}}`: 2,
		`{"is_empty":{"key":"content"}}`:                     0,
	} {
		n.wantResult(t, pointsPath+"/count", `{"filter":{"must":`+condition+`}}`, fmt.Sprintf(`{"count":%d}`, want))
	}
	n.wantResult(t, "/collections/c/facet", `{"key":"content","limit":1}`, `{"hits":[{"count":1,"value":"one"}]}`)
}

func TestQdrantPointsKeepTheirOwnContentKey(t *testing.T) {
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", plane)
	const points = `[{"id":1,"payload":{"content":"b","text":"a"},"vector":[1,0]},` +
		`{"id":2,"payload":{"text":"b"},"vector":[0,1]}]`
	n.result(t, "PUT", pointsPath, `{"points":`+points+`}`)
	n.wantResult(t, pointsPath, `{"ids":[1,2],"with_vector":true}`, points)
	n.wantResult(t, pointsPath, `{"ids":[1,2],"with_payload":["content"]}`,
		`[{"id":1,"payload":{"content":"b"}},{"id":2,"payload":{}}]`)
	n.wantResult(t, "/collections/c/facet", `{"key":"content"}`, `{"hits":[{"count":1,"value":"b"}]}`)
	n.wantResult(t, pointsPath+"/scroll",
		`{"filter":{"must":{"key":"content","match":{"value":"b"}}},"with_payload":false}`,
		`{"points":[{"id":1}],"next_page_offset":null}`)
}

// AnythingLLM and Cognee count the points of every listed collection.
func TestQdrantListsNoMemoryThatTheTokenCannotRead(t *testing.T) {
	n := startSecured(t)
	root := n.as(rootToken)
	n.result(t, "PUT", "/collections/app", plane, root...)
	for name, settings := range map[string]string{
		"files":   `{}`,
		"memory":  `{"ids":"per_owner"}`,
		"tenants": `{"point_vector":"","dimension":2,"ids":"per_owner"}`,
	} {
		n.want(t, 201, nil, "PUT", "/v1/collections/"+name, settings, root...)
	}
	const all = `"collections":["app","files","memory","tenants"]`
	for token, seesMemory := range map[string]bool{
		`{"role":"read"}`:             false,
		`{"role":"read",` + all + `}`: false,
		`{"role":"read",` + all + `,"owner":{"type":"user","id":"ana"}}`: true,
	} {
		got := n.result(t, "GET", "/collections", "", "api-key", n.token(t, token))
		for name, want := range map[string]bool{"app": true, "files": true, "tenants": true, "memory": seesMemory} {
			if strings.Contains(got, `"`+name+`"`) != want {
				t.Errorf("the token %s sees %s, which is wrong about %s", token, got, name)
			}
		}
	}
	// LangChain.js creates a collection that it doesn't find in the list.
	n.wantRefusal(t, 409, "already exists! Its ids are per owner", "PUT", "/collections/memory", plane, root...)
}

// Qdrant's node for n8n sends an empty list of points beside every filter.
func TestQdrantSaysThatTwoAlternativesAreBothGiven(t *testing.T) {
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", plane)
	n.result(t, "PUT", pointsPath, manyPoints(1, 1))
	n.wantRefusal(t, 400, "set points to null", "POST", pointsPath+"/delete", `{"points":[],"filter":{}}`)
	n.wantRefusal(t, 400, "set points to null", "POST", pointsPath+"/payload", `{"points":[],"filter":{},"payload":{}}`)
	n.wantRefusal(t, 400, "both given", "PUT", pointsPath, `{"points":[],"batch":{"ids":[],"vectors":[]}}`)
	n.wantResult(t, pointsPath+"/count", `{}`, `{"count":1}`)
	n.result(t, "POST", pointsPath+"/delete", `{"points":null,"filter":{}}`)
	n.wantResult(t, pointsPath+"/count", `{}`, `{"count":0}`)
}
