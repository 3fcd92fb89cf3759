package httpapi

import (
	"bytes"
	"strings"
	"testing"
)

// These are requests that people write by hand, and that Qdrant's clients never send.

func TestQdrantHealthChecks(t *testing.T) {
	n := startSecured(t)
	for _, path := range []string{"/healthz", "/healthz/", "//healthz", "/healthz?nocache=1"} {
		if a := n.do(t, "GET", path, ""); a.status != 200 || string(a.body) != "healthz check passed" {
			t.Errorf("GET %s: %d %s", path, a.status, a.body)
		}
	}
	for _, path := range []string{"/healthz", "/livez/", "/readyz/", "//"} {
		n.want(t, 200, nil, "HEAD", path, "")
	}
	for _, path := range []string{"/collections/", "//collections/notes", "/collections/notes/points/1/"} {
		n.wantRefusal(t, 401, "needs a token", "GET", path, "")
	}
}

func TestQdrantRequestsWrittenByHand(t *testing.T) {
	const uuid = "01234567-89ab-cdef-0123-456789abcdef"
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c/", `{"vectors":{"size":2,"distance":"Dot","quantization":{"binary":{}}},
		"optimizer_config":{"default_segment_number":2},"quantization":{"binary":{}},"timeout":5}`)
	n.result(t, "PATCH", "/collections/c", `{"optimizer_config":{"indexing_threshold":0},"quantization":"Disabled"}`)
	n.result(t, "PUT", pointsPath+"/?wait=true", `{"wait":true,"ordering":"strong","points":[
		{"id":1,"vector":[1,2],"payload":{"a":1}},{"id":"`+uuid+`","vector":[2,1]}]}`,
		"Content-Type", "application/x-www-form-urlencoded")

	const one = `{"id":1,"payload":{"a":1},"vector":[1,2]}`
	for _, c := range []struct{ method, path, body, want string }{
		{"GET", "/collections/", "", `{"collections":[{"name":"c"}]}`},
		{"GET", "//collections/c/exists//", `{}`, `{"exists":true}`},
		{"GET", pointsPath + "/1", "", one},
		{"GET", pointsPath + "/1/?with_vector=true", "", one},
		{"GET", pointsPath + "/" + strings.ToUpper(uuid), "", `{"id":"` + uuid + `","payload":{},"vector":[2,1]}`},
		{"POST", pointsPath + "/", `{"ids":[1],"with_vectors":true,"consistency":"all"}`, "[" + one + "]"},
		{"POST", pointsPath + "/query", `{"query":[1,0],"offset":2,"wait":true}`, `{"points":[]}`},
	} {
		if got := n.result(t, c.method, c.path, c.body); got != c.want {
			t.Errorf("%s %s:\n got %s\nwant %s", c.method, c.path, got, c.want)
		}
	}
	const near, far = `{"vector":[0,1],"top":1}`, `{"vector":[1,0],"limit":1}`
	search := func(body string) string { return n.result(t, "POST", pointsPath+"/search", body) }
	n.wantResult(t, pointsPath+"/search/batch", `{"searches":[`+near+`,`+far+`]}`, "["+search(near)+","+search(far)+"]")

	before := n.dump()
	n.wantRefusal(t, 404, "Point with id 9", "GET", pointsPath+"/9", "")
	n.wantRefusal(t, 400, "point ID", "GET", pointsPath+"/scroll", "")
	n.wantRefusal(t, 400, "point ID", "GET", pointsPath+"/%FF", "")
	n.wantRefusal(t, 400, "telemetry", "GET", "/telemetry", "")
	n.wantRefusal(t, 400, "mustt", "POST", pointsPath+"/delete/", `{"wait":true,"filter":{"mustt":[{"has_id":[9]}]}}`)
	n.wantRefusal(t, 400, "filter.wait", "POST", pointsPath+"/delete", `{"filter":{"wait":true}}`)
	n.wantRefusal(t, 400, "limit", "POST", pointsPath+"/delete?limit=1", `{"filter":{}}`)
	n.wantRefusal(t, 400, "collection", "DELETE", "/collections//c", "")
	n.want(t, 404, nil, "DELETE", "/v1/collections/c/", "")
	// A form on another web site can send such a body without a preflight request.
	n.wantRefusal(t, 403, "another site", "POST", pointsPath+"/delete/", `{"filter":{}}`,
		"Content-Type", "text/plain", "Origin", "https://example.com")
	if !bytes.Equal(before, n.dump()) {
		t.Error("a refused request has changed something")
	}
}

// Programs that set these limits and exceed them work with released versions.
func TestQdrantIgnoresStrictMode(t *testing.T) {
	const strict = `"strict_mode_config":{"enabled":true,"upsert_max_batchsize":1,"unindexed_filtering_retrieve":false}`
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", `{"vectors":{"size":2,"distance":"Dot"},`+strict+`}`)
	n.result(t, "PATCH", "/collections/c", `{`+strict+`}`)
	n.result(t, "PUT", pointsPath, manyPoints(2, 1))
	n.wantResult(t, pointsPath+"/count", `{"filter":{"must":{"key":"i","match":{"value":1}}}}`, `{"count":1}`)
	if described := n.result(t, "GET", "/collections/c", ""); strings.Contains(described, "strict") {
		t.Errorf("the collection claims limits that don't hold: %s", described)
	}
}

func TestQdrantShorthands(t *testing.T) {
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", plane)
	n.result(t, "PUT", pointsPath, `{"points":[{"id":1,"vectors":[1,1],"payload":{"a":["x"]}},
		{"id":2,"vector":[1,1],"payload":{"a":[]}},{"id":3,"vector":[1,1],"payload":{"a":null}},{"id":4,"vector":[1,1]}]}`)
	n.result(t, "PUT", pointsPath+"/vectors", `{"points":[{"id":2,"vectors":[2,2]}]}`)
	n.wantResult(t, pointsPath, `{"ids":[1,2],"with_payload":false,"with_vector":true}`,
		`[{"id":1,"vector":[1,1]},{"id":2,"vector":[2,2]}]`)
	for test, want := range map[string]string{
		`"is_empty":true`:  `{"id":2},{"id":3},{"id":4}`,
		`"is_empty":false`: `{"id":1}`,
		`"is_null":true`:   `{"id":3}`,
		`"is_null":false`:  `{"id":1},{"id":2},{"id":4}`,
	} {
		n.wantResult(t, pointsPath+"/scroll", `{"with_payload":false,"filter":{"should":[{"key":"a",`+test+`}]}}`,
			`{"points":[`+want+`],"next_page_offset":null}`)
	}
	for condition, words := range map[string]string{
		`{"is_empty":true}`:                          "needs a key",
		`{"key":"a","is_emty":true}`:                 "is_emty",
		`{"key":"a","is_empty":true,"is_nul":true}`:  "is_nul",
		`{"key":"a","is_empty":true,"is_null":true}`: "no other test",
		`{"is_empty":{"key":"a","flag":true}}`:       "flag",
	} {
		n.wantRefusal(t, 400, words, "POST", pointsPath+"/delete", `{"filter":{"must":[`+condition+`]}}`)
	}
	n.wantResult(t, pointsPath+"/count", `{}`, `{"count":4}`)
}

func TestQdrantRefusesAMisspelledConditionThatIsNull(t *testing.T) {
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", plane)
	n.result(t, "PUT", pointsPath, manyPoints(2, 1))
	for filter, words := range map[string]string{
		`{"mst":null}`:                "filter.mst",
		`{"must":null,"shoud":null}`:  "filter.shoud",
		`{"must":[{"has_idd":null}]}`: "has_idd",
		`{"must":[{"nested":null}]}`:  "nested",
	} {
		n.wantRefusal(t, 400, words, "POST", pointsPath+"/delete", `{"filter":`+filter+`}`)
	}

	// Clients send null for the members that they don't use.
	for filter, want := range map[string]string{
		`{"must":null,"should":null,"must_not":null,"min_should":null}`:                   `{"count":2}`,
		`{"must":[{"key":"i","match":{"value":1},"range":null,"is_null":null,"x":null}]}`: `{"count":1}`,
		`{"must":[{"key":"i","match":{"value":1}}],"x":null}`:                             `{"count":1}`,
	} {
		n.wantResult(t, pointsPath+"/count", `{"filter":`+filter+`}`, want)
	}
}
