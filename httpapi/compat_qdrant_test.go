package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// What filters, scores and payloads mean is tested against Qdrant's client, in internal/qdrant/tests.

const (
	pointsPath = "/collections/c/points"
	plane      = `{"vectors":{"size":2,"distance":"Dot"}}`
)

// result sends a request of Qdrant's API that must succeed, and returns the JSON of its result.
func (n *node) result(t *testing.T, method, path, body string, headers ...string) string {
	t.Helper()
	var out struct {
		Result json.RawMessage
		Status string
	}
	a := n.do(t, method, path, body, headers...)
	if err := json.Unmarshal(a.body, &out); a.status != 200 || err != nil || out.Status != "ok" {
		t.Fatalf("%s %s %.200s: %d %.500s: %v", method, path, body, a.status, a.body, err)
	}
	return string(out.Result)
}

// wantResult compares the result of a POST.
func (n *node) wantResult(t *testing.T, path, body, want string, headers ...string) {
	t.Helper()
	if got := n.result(t, "POST", path, body, headers...); got != want {
		t.Errorf("POST %s %.200s:\n got %.500s\nwant %.500s", path, body, got, want)
	}
}

// wantRefusal sends a request that must fail in Qdrant's form, with these words.
func (n *node) wantRefusal(t *testing.T, status int, words, method, path, body string, headers ...string) {
	t.Helper()
	var out struct{ Status struct{ Error string } }
	a := n.do(t, method, path, body, headers...)
	if json.Unmarshal(a.body, &out) != nil || a.status != status || !strings.Contains(out.Status.Error, words) {
		t.Errorf("%s %s %.200s: %d %.500s; want %d with %q", method, path, body, a.status, a.body, status, words)
	}
}

// manyPoints returns an upsert of the points 0 to n-1. The vector of point i is [i+1, 1].
func manyPoints(n, textBytes int) string {
	points := make([]string, n)
	for i := range points {
		points[i] = fmt.Sprintf(`{"id":%d,"vector":[%d,1],"payload":{"i":%[1]d,"text":%[3]q}}`,
			i, i+1, strings.Repeat("x", textBytes))
	}
	return `{"points":[` + strings.Join(points, ",") + "]}"
}

func TestQdrantComparesTimesInMicroseconds(t *testing.T) {
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", plane)
	n.result(t, "PUT", pointsPath,
		`{"points":[{"id":1,"vector":[1,0],"payload":{"at":"2026-01-01T00:00:00.1234567Z"}}]}`)
	for bound, want := range map[string]int{"gt": 0, "lte": 1, "gte": 1, "lt": 0} {
		for _, fraction := range []string{"123456", "1234569"} {
			filter := fmt.Sprintf(`{"must":{"key":"at","range":{%q:"2026-01-01T00:00:00.%sZ"}}}`, bound, fraction)
			n.wantResult(t, pointsPath+"/count", `{"filter":`+filter+`}`, fmt.Sprintf(`{"count":%d}`, want))
		}
	}
}

func TestQdrantTakesAQueryWithoutPrefetchScores(t *testing.T) {
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", plane)
	const query = `{"query":[1,1],"with_prefetch_scores":false}`
	n.wantResult(t, pointsPath+"/query", query, `{"points":[]}`)
	n.wantResult(t, pointsPath+"/query/batch", `{"searches":[`+query+`]}`, `[{"points":[]}]`)
}

func TestQdrantHasNoPageLimits(t *testing.T) {
	testenv.Long(t)
	const total = 2*snippet.MaxPage + 100
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", plane)
	n.result(t, "PUT", pointsPath+"?wait=true&timeout=60", manyPoints(total, 1500))

	ids := func(path, body string) (found []int) {
		var page struct{ Points []struct{ ID int } }
		if err := json.Unmarshal([]byte(n.result(t, "POST", pointsPath+path, body)), &page); err != nil {
			t.Fatal(err)
		}
		for _, p := range page.Points {
			found = append(found, p.ID)
		}
		return found
	}
	for _, c := range []struct {
		path, body         string
		count, first, step int
	}{
		{"/scroll", `{"limit":999999999}`, total, 0, 1},
		{"/scroll", `{"limit":9999,"offset":7,"filter":{"must":{"key":"i","range":{"gt":2}}}}`, total - 7, 7, 1},
		{"/query", `{"query":[1,0],"limit":18446744073709551615,"with_payload":true}`, total, total - 1, -1},
		{"/query", `{"query":[1,0],"limit":3,"offset":2000}`, 3, total - 2001, -1},
		{"/query", `{"query":[0,0],"limit":3}`, 3, 0, 1},
		// This filter isn't pushed down, and rejects more hits than a search can return.
		{"/query", `{"query":[1,0],"filter":{"must_not":{"must":[{"key":"i","range":{"gte":4}},
			{"key":"i","values_count":{"gt":0}}]}}}`, 4, 3, -1},
	} {
		found := ids(c.path, c.body)
		if len(found) != c.count {
			t.Errorf("%s: %d points, want %d", c.body, len(found), c.count)
		}
		for i, id := range found {
			if id != c.first+i*c.step {
				t.Fatalf("%s: point %d has the id %d", c.body, i, id)
			}
		}
	}

	const tagged = `{"filter":{"must":[{"key":"tag","match":{"value":"t"}}]}}`
	n.result(t, "POST", pointsPath+"/payload", `{"payload":{"tag":"t"},"filter":{"must":{"key":"i","range":{"gt":0}}}}`)
	n.wantResult(t, pointsPath+"/count", tagged, fmt.Sprintf(`{"count":%d}`, total-1))
	n.result(t, "POST", pointsPath+"/delete", tagged)
	n.wantResult(t, pointsPath+"/count", `{}`, `{"count":1}`)
	n.result(t, "POST", pointsPath+"/delete", `{"filter":{"must":[]}}`)
	n.wantResult(t, pointsPath+"/count", `{}`, `{"count":0}`)
}

func TestQdrantPointsAreDocuments(t *testing.T) {
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", `{"vectors":{"":{"size":2,"distance":"Dot"}},"sparse_vectors":{"bm25":{}}}`)
	n.result(t, "PUT", pointsPath, `{"points":[
		{"id":7,"vector":{"":[1,2],"bm25":{"indices":[1],"values":[1]}},"payload":{"data":"black coffee"}},
		{"id":"0123456789ABCDEF0123456789abcdef","vector":[0,0],"payload":{"_node_content":"{\"text\":\"green tea\"}"}}]}`)
	finds := func(text, want string) {
		t.Helper()
		var found wire.SearchResult
		n.want(t, 200, &found, "POST", "/v1/collections/c/search", fmt.Sprintf(`{"text":%q}`, text))
		if len(found.Hits) != 1 || found.Hits[0].ID != want {
			t.Errorf("%s finds %+v", text, found.Hits)
		}
	}
	const seven = "#00000000000000000007"
	finds("coffee", seven)
	finds("tea", "01234567-89ab-cdef-0123-456789abcdef")

	// A change of the payload keeps what only snipdb's own routes know.
	const path = "/v1/collections/c/docs/%2300000000000000000007"
	n.want(t, 200, nil, "PATCH", path, `{"title":"drink","expires_at":"2999-01-01T00:00:00Z"}`)
	n.result(t, "POST", pointsPath+"/payload", `{"points":[7],"payload":{"data":"cold water"}}`)
	finds("water", seven)
	var d wire.Document
	if n.want(t, 200, &d, "GET", path, ""); d.Title != "drink" || d.ExpiresAt == nil {
		t.Errorf("the document is now %+v", d)
	}
	n.wantResult(t, pointsPath, `{"ids":[7],"with_vector":true}`, `[{"id":7,"payload":{"data":"cold water"},"vector":[1,2]}]`)

	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/other", `{"content":["a","b"]}`)
	n.wantResult(t, pointsPath+"/scroll", `{"offset":"other#0"}`,
		`{"points":[{"id":"other#0","payload":{}}],"next_page_offset":null}`)
	var coll wire.Collection
	if n.want(t, 200, &coll, "GET", "/v1/collections/c", ""); coll.PointVector == nil || coll.Embedder != "" {
		t.Errorf("the collection is %+v", coll)
	}
}

func TestQdrantReadsOrdinaryCollections(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/a.md", `{"title":"A","metadata":{"lang":"en"},
		"snippets":[{"content":"one","vector":[1,0]},{"content":"two","vector":[0,1]}]}`)
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/b.md", `{"snippets":[{"content":"three","vector":[1,9]}]}`)
	const english = `"filter":{"must":[{"key":"metadata.lang","match":{"value":"en"}}]}`
	n.wantResult(t, pointsPath+"/search", `{"vector":[0,1],"limit":1,"with_payload":true,`+english+`}`, fmt.Sprintf(
		`[{"id":"a.md#1","version":%d,"score":1,`, n.index-1)+
		`"payload":{"text":"two","title":"A","document_id":"a.md","metadata":{"lang":"en"}}}]`)
	n.wantResult(t, pointsPath+"/scroll", `{"offset":"a.md#1","limit":1,"with_payload":["text"]}`,
		`{"points":[{"id":"a.md#1","payload":{"text":"two"}}],"next_page_offset":"b.md#0"}`)
	n.wantResult(t, pointsPath, `{"ids":["a.md#2","a.md#0"],"with_payload":false,"with_vector":true}`,
		`[{"id":"a.md#0","vector":[1,0]}]`)
	n.wantResult(t, pointsPath+"/count", `{}`, `{"count":3}`)
	n.wantResult(t, pointsPath+"/count", `{"filter":{"must":{"key":"text","match":{"text":"Two"}}}}`, `{"count":1}`)

	before := n.dump()
	n.wantRefusal(t, 409, "can only read", "PUT", pointsPath, manyPoints(1, 1))
	n.wantRefusal(t, 409, "can only read", "POST", pointsPath+"/delete", `{"filter":{}}`)
	n.wantRefusal(t, 409, "can only read", "POST", pointsPath+"/payload/clear", `{"filter":{}}`)
	n.wantRefusal(t, 409, "can only read", "DELETE", "/collections/c", "")
	if !bytes.Equal(before, n.dump()) {
		t.Error("the collection has changed")
	}
}

func TestQdrantRefusesWhatItDoesNotServe(t *testing.T) {
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", `{"vectors":{"size":2,"distance":"Euclid"},"init_from":null,"shard_number":2}`)
	n.result(t, "PUT", pointsPath, manyPoints(2, 1))
	n.wantRefusal(t, 409, "already exists", "PUT", "/collections/c", plane)
	before := n.dump()
	const query, del, second = "POST " + pointsPath + "/query", "POST " + pointsPath + "/delete", `{"points":[
		{"id":5,"vector":[1,1]},`
	for _, c := range []struct {
		request, body string
		status        int
		words         string
	}{
		{"POST /collections/aliases", `{}`, 400, "aliases"},
		{"GET /collections/c/docs", "", 400, "/v1"},
		{"GET /aliases", "", 400, "aliases"},
		{"POST /collections/c/snapshots", "", 400, "snapshots"},
		{"POST " + pointsPath + "/recommend", `{}`, 400, "recommend"},
		{"POST /qdrant.Points/Upsert", `{}`, 400, "gRPC"},
		{"POST /collections/none/points/delete", `{"points":[1]}`, 404, "doesn't exist"},
		{"PUT /collections/none/points", manyPoints(1, 1), 404, "doesn't exist"},
		{"PUT /collections/d", `{"vectors":{"size":2,"distance":"Manhattan"}}`, 400, "Manhattan"},
		{"PUT /collections/d", `{"vectors":{"size":2,"distance":"Dot","datatype":"uint8"}}`, 400, "datatype"},
		{"PUT /collections/d", `{"vectors":{"a":{"size":2,"distance":"Dot"},"b":{}}}`, 400, "several dense vectors"},
		{"PUT /collections/d", `{"vectors":{"size":2,"distance":"Dot"},"sparse_vectors":{"s":{}}}`, 400, "sparse"},
		{"PUT /collections/c/index", `{"field_name":"a","field_schema":{"tokenizer":"prefix"}}`, 400, "tokenizer"},
		{query, `{"query":{"indices":[1],"values":[1]},"using":"bm25"}`, 400, "sparse"},
		{query, `{"query":{"nearest":{"indices":[1],"values":[1]}}}`, 400, "sparse"},
		{query, `{"query":{"fusion":"rrf"}}`, 400, "fusion"},
		{query, `{"query":[1,1],"prefetch":{"query":[1,1]}}`, 400, "prefetch"},
		{query, `{"query":[1,1],"with_prefetch_scores":true}`, 400, "prefetch"},
		{query, `{"query":{"recommend":{"positive":[1]}}}`, 400, "recommendations"},
		{query, `{"query":{"text":"a","model":"m"}}`, 400, "inference"},
		{query, `{"query":1}`, 400, "by the id"},
		{query, `{"query":[[1,1]]}`, 400, "multivectors"},
		{query, `{"query":[1,1],"using":"other"}`, 400, "vector name"},
		{query, `{"query":[1,1,1]}`, 400, "expected dim: 2, got 3"},
		{query, `{"query":[1,1],"limit":0}`, 400, "limit"},
		{query + "?min_index=1", `{}`, 400, "min_index"},
		{"POST " + pointsPath + "/scroll", `{"order_by":"i"}`, 400, "order_by"},
		{del, `{}`, 400, "filter is needed"},
		{del, `{"filter":{"must":[{"key":"i","geo_radius":{"radius":1}}]}}`, 400, "geo"},
		{del, `{"filter":{"must":[{"nested":{"key":"a","filter":{}}}]}}`, 400, "nested"},
		{del, `{"filter":{"must":[{"key":"i","is_empty":false,"match":{"value":1}}]}}`, 400, "is_empty"},
		{del, `{"filter":{"must":[{"key":"i","match":{"phrase":"a b"}}]}}`, 400, "phrase"},
		{del, `{"filter":{"must":[{"has_vector":""}]}}`, 400, "has_vector"},
		{del, `{"filter":{"min_should":{"conditions":[],"min_count":1}}}`, 400, "min_should"},
		{del, `{"filter":{"must":[{"key":"i"}]}}`, 400, "needs a key"},
		{del, `{"filter":{"must":[{"has_id":null}]}}`, 400, "no list"},
		{del, `{"filter":{"must":[null]}}`, 400, "no condition"},
		{del, `{"filter":{"mustt":[{"has_id":[1]}]}}`, 400, "mustt"},
		{del, `{"filter":{"has_ids":[]}}`, 400, "has_ids"},
		{del, `{"filter":{"must":{"key":"i","match":{"value":1.5}}}}`, 400, "use range"},
		{del, `{"filter":{"must":{"key":"i","range":{"gt":"soon"}}}}`, 400, "all times"},
		{del, `{"filter":{"must":{"key":"a..b","match":{"value":1}}}}`, 400, "no path"},
		{del, `{"filter":` + strings.Repeat(`{"must":`, 50) + `{"has_id":[1]}` + strings.Repeat("}", 51), 400, "levels"},
		// These would take many times their size in memory.
		{query, `{"with_payload":["a` + strings.Repeat(".a", 40) + `"]}`, 400, "at most 32 steps"},
		{query, `{"with_payload":["a"` + strings.Repeat(`,"a"`, 1000) + `]}`, 400, "at most 1000 paths"},
		{
			"PUT " + pointsPath,
			second + `{"id":6,"vector":[1,1],"payload":{` + strings.Repeat(" ", snippet.MaxRawMetadataBytes) + `}}]}`,
			400, "at most",
		},
		// A wrong point keeps the others from being written.
		{"PUT " + pointsPath, second + `{"id":"a","vector":[1,1]}]}`, 400, "point ID"},
		{"PUT " + pointsPath, second + `{"id":"a#0","vector":[1,1]}]}`, 400, "points[1].id"},
		{"PUT " + pointsPath, second + `{"id":6}]}`, 400, "points[1].vector"},
		{"PUT " + pointsPath, second + `{"id":6,"vector":[0,0]}]}`, 400, "Euclid"},
		{"PUT " + pointsPath, second + `{"id":6,"vector":{"s":{"indices":[]}}}]}`, 400, "sparse"},
		{"PUT " + pointsPath, second + `{"id":6,"vector":[1,1],"payload":{"a.b":1,"a":[{"b":2}]}}]}`, 400, "rename"},
		{"PUT " + pointsPath, manyPoints(1, snippet.MaxMetadataBytes), 400, "points[0].payload"},
		{"PUT " + pointsPath, `{"batch":{"ids":[5,6],"vectors":[[1,1]]}}`, 400, "one vector for each"},
		{"PUT " + pointsPath, `{"points":[],"update_mode":"insert_only"}`, 400, "conditional"},
		{"PUT " + pointsPath, `{"points":[],"update_filter":{}}`, 400, "conditional"},
	} {
		method, path, _ := strings.Cut(c.request, " ")
		n.wantRefusal(t, c.status, c.words, method, path, c.body)
	}
	if !bytes.Equal(before, n.dump()) {
		t.Error("a refused request has changed something")
	}
}

func TestQdrantWithTokensOfOwners(t *testing.T) {
	for _, ids := range []string{wire.IDsGlobal, wire.IDsPerOwner} {
		n := startSecured(t)
		key := func(owner string) []string {
			token := n.token(t, `{"role":"write","collections":["c"],"owner":{"type":"user","id":"`+owner+`"}}`)
			return []string{"api-key", token}
		}
		ana, bob := key("ana"), key("bob")
		n.want(t, 201, nil, "PUT", "/v1/collections/c",
			`{"point_vector":"","dimension":2,"metric":"dot","quota":{"documents":3},"ids":"`+ids+`"}`, n.as(rootToken)...)
		n.wantRefusal(t, 401, "needs a token", "GET", "/collections", "")
		n.wantRefusal(t, 409, "already exists", "PUT", "/collections/c", plane, ana...)
		if got := n.result(t, "GET", "/collections", "", ana...); got != `{"collections":[{"name":"c"}]}` {
			t.Errorf("the token sees %s", got)
		}
		n.wantRefusal(t, 403, "quota", "PUT", pointsPath, manyPoints(4, 1), bob...)
		n.result(t, "PUT", pointsPath, manyPoints(3, 1), bob...)
		n.result(t, "PUT", pointsPath, `{"points":[{"id":9,"vector":[1,1]}]}`, ana...)

		n.wantResult(t, pointsPath, `{"ids":[0,9]}`, `[{"id":9,"payload":{}}]`, ana...)
		n.wantResult(t, pointsPath+"/scroll", `{"offset":1}`,
			`{"points":[{"id":9,"payload":{}}],"next_page_offset":null}`, ana...)
		n.wantResult(t, pointsPath+"/count", `{}`, `{"count":1}`, ana...)
		n.wantResult(t, "/collections/c/facet", `{"key":"i"}`, `{"hits":[]}`, ana...)
		for _, search := range []string{`{"query":[1,0]}`, `{"query":[0,0]}`, `{"filter":{"must":{"has_id":[1,9]}}}`} {
			if got := n.result(t, "POST", pointsPath+"/query", search, ana...); strings.Count(got, `"id"`) != 1 {
				t.Errorf("%s finds %s", search, got)
			}
		}
		if got := n.result(t, "GET", "/collections/c", "", ana...); !strings.Contains(got, `"points_count":1,`) {
			t.Errorf("the collection is %s", got)
		}
		n.wantRefusal(t, 404, "No point with id 0", "POST", pointsPath+"/payload/clear", `{"points":[0,9]}`, ana...)
		if ids == wire.IDsGlobal {
			n.wantRefusal(t, 409, "another owner", "PUT", pointsPath, manyPoints(1, 1), ana...)
		} else {
			n.result(t, "PUT", pointsPath, manyPoints(1, 1), ana...)
			n.wantRefusal(t, 403, "per owner", "POST", pointsPath+"/scroll", `{}`, n.as(rootToken)...)
		}
		n.result(t, "POST", pointsPath+"/delete", `{"filter":{}}`, ana...)
		n.wantResult(t, pointsPath+"/count", `{}`, `{"count":0}`, ana...)
		n.wantResult(t, pointsPath+"/count", `{"filter":{"must":{"key":"i","range":{"gte":0}}}}`, `{"count":3}`, bob...)
	}
}

// between returns a hook that calls f instead of the next proposal, once.
func between(f func(*command.Command) error) func(context.Context, *command.Command) error {
	var done atomic.Bool
	return func(_ context.Context, c *command.Command) error {
		if done.Swap(true) {
			return nil
		}
		return f(c)
	}
}

func TestQdrantWaitsThroughAnElection(t *testing.T) {
	n := startNode(t, nil)
	var views atomic.Int64
	n.onView = func(_ context.Context, c contract.Consistency) error {
		if c.Level == contract.Linearizable && views.Add(1)%2 == 1 {
			return contract.ErrNoLeader
		}
		return nil
	}
	// The old leader applies the command, and dies before it answers. The retry must not find that the collection exists.
	n.onPropose = between(func(c *command.Command) error {
		_, err := n.apply(c)
		return &contract.OutcomeUnknownError{Cause: err}
	})
	n.result(t, "PUT", "/collections/c", plane)
	n.wantResult(t, pointsPath+"/count", `{}`, `{"count":0}`)
	if views.Load() != 2 {
		t.Errorf("the count has asked for %d linearizable views", views.Load())
	}
}

func TestQdrantLosesNoConcurrentWrite(t *testing.T) {
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", plane)
	n.result(t, "PUT", pointsPath, manyPoints(3, 1))
	meanwhile := func(body string) {
		n.onPropose = between(func(*command.Command) error {
			if a := n.do(t, "POST", pointsPath+"/payload", body); a.status != 200 {
				t.Errorf("%d %s", a.status, a.body)
			}
			return nil
		})
	}
	meanwhile(`{"points":[1],"payload":{"text":null,"b":2}}`)
	n.result(t, "POST", pointsPath+"/payload", `{"filter":{},"payload":{"a":1}}`)
	// Point 1 stops matching after it was found, and point 2 still matches.
	meanwhile(`{"points":[1],"payload":{"a":0}}`)
	n.result(t, "POST", pointsPath+"/delete", `{"filter":{"must":[{"key":"a","match":{"value":1}},{"has_id":[0,1]}]}}`)
	meanwhile(`{"points":[2],"payload":{"b":0}}`)
	n.result(t, "POST", pointsPath+"/delete", `{"points":[2]}`)
	n.wantResult(t, pointsPath+"/scroll", `{}`, `{"points":[{"id":1,"payload":{"a":0,"b":2,"i":1}}],"next_page_offset":null}`)
}

func TestQdrantUpsertOfSeveralCommands(t *testing.T) {
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", plane)
	failSecond := func(err error) {
		var proposals atomic.Int64
		n.onPropose = func(context.Context, *command.Command) error {
			if proposals.Add(1) == 2 {
				return err
			}
			return nil
		}
	}
	failSecond(contract.ErrExpired)
	n.wantRefusal(t, 504, "only a part of the points is written", "PUT", pointsPath, manyPoints(600, 1))
	limited := &contract.OverloadError{Reason: contract.RateLimited, Detail: "slow down"}
	failSecond(limited)
	n.result(t, "PUT", pointsPath, manyPoints(600, 1))
	n.wantResult(t, pointsPath+"/count", `{}`, `{"count":600}`)
	n.onPropose = func(context.Context, *command.Command) error { return limited }
	n.wantRefusal(t, 429, "slow down", "PUT", pointsPath, manyPoints(1, 1))
}

// Repeating wouldn't help, so the status must not be one that clients retry.
func TestQdrantUpsertThatReachesAQuotaHalfway(t *testing.T) {
	n := startSecured(t)
	ana := n.as(n.token(t, `{"role":"write","owner":{"type":"user","id":"ana"}}`))
	n.want(t, 201, nil, "PUT", "/v1/collections/c",
		`{"point_vector":"","dimension":2,"quota":{"documents":550}}`, n.as(rootToken)...)
	n.wantRefusal(t, 403, "only a part of the points is written", "PUT", pointsPath, manyPoints(600, 1), ana...)
	n.wantResult(t, pointsPath+"/count", `{}`, `{"count":500}`, ana...)
}

// No body makes a route fail with an internal error, or answer with anything but JSON.
func FuzzQdrantBodies(f *testing.F) {
	routes := qdrantRoutes()
	for i := range routes {
		for _, body := range []string{
			manyPoints(2, 1), `{"batch":{"ids":[1],"vectors":{"":[[1,2]]},"payloads":[null]}}`, `{"ids":[1,null]}`,
			`{"query":{"nearest":[1e38,3e38],"mmr":{}},"with_payload":{"exclude":["a[].b"]}}`, `{"searches":[{},null]}`,
			`{"filter":{"should":[{"key":"a[].b","match":{"text":"c"}},{"is_null":{"key":"i"}}]},"payload":{},"keys":["i"]}`,
		} {
			f.Add(uint8(i), []byte(body))
		}
	}
	_, s := newRouter(f, Options{})
	f.Fuzz(func(t *testing.T, which uint8, body []byte) {
		s.ask("PUT", "/collections/c", []byte(plane), "Content-Type", wire.TypeJSON)
		r := routes[int(which)%len(routes)]
		w := s.ask(r.Method, strings.Replace(r.Path, ":collection", "c", 1), body, "Content-Type", wire.TypeJSON)
		if w.Code >= 500 || !json.Valid(w.Body.Bytes()) {
			t.Fatalf("%s %s: %d %s", r.Method, r.Path, w.Code, w.Body)
		}
	})
}

func TestQdrantChangeOfAPointThatExpiresMeanwhile(t *testing.T) {
	var later atomic.Int64
	n := startNode(t, func(o *settings) {
		o.Now = func() time.Time { return time.Now().Add(time.Duration(later.Load())) }
	})
	n.result(t, "PUT", "/collections/c", plane)
	n.result(t, "PUT", pointsPath, manyPoints(2, 1))
	n.want(t, 200, nil, "PATCH", "/v1/collections/c/docs/%2300000000000000000000",
		fmt.Sprintf(`{"expires_at":%q}`, time.Now().Add(time.Hour).Format(time.RFC3339)))
	var proposals atomic.Int64
	n.onPropose = func(_ context.Context, c *command.Command) error {
		later.Store(int64(2 * time.Hour))
		if c.ProposedMs = n.now().UnixMilli(); proposals.Add(1) > 2 {
			return errors.New("the change is still repeated for the expired point")
		}
		return nil
	}
	n.result(t, "PUT", pointsPath+"/payload", `{"filter":{},"payload":{"a":1}}`)
	n.wantResult(t, pointsPath+"/scroll", `{}`, `{"points":[{"id":1,"payload":{"a":1}}],"next_page_offset":null}`)
}

// For all hits, the filter would test 900 million values.
func TestQdrantSearchEndsAtItsDeadline(t *testing.T) {
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", plane)
	point := `{"id":$i,"vector":[1,1],"payload":{"z":[` + joined("0", 99) + `,1]}}`
	n.result(t, "PUT", pointsPath, `{"points":[`+joined(point, 1000)+`]}`)
	const notZero = `{"key":"z","match":{"except":[0]}}`
	body := `{"query":[1,0],"limit":1000,"filter":{"must":[` + joined(notZero, 9000) + `]}}`
	if a := n.do(t, "POST", pointsPath+"/query", body, wire.HeaderTimeout, "300ms"); a.status == 200 || a.status == 500 {
		t.Errorf("%d %.200s", a.status, a.body)
	}
}

// A filter that is pushed down must not lose points whose keys mean something else to snipdb's filters.
func TestQdrantPathsThatAreAmbiguousToOurFilters(t *testing.T) {
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", plane)
	n.result(t, "PUT", pointsPath, `{"points":[{"id":1,"vector":[1,1],"payload":{
		"segments":{"0":"v"},"list":[{"0":"v"}],"x":{"a.b":"other","a":{"b":"v"}}}}]}`)
	for _, key := range []string{"segments.0", "list[].0", "list[0].0", "x.a.b"} {
		n.wantResult(t, pointsPath+"/count", `{"filter":{"must":{"key":"`+key+`","match":{"value":"v"}}}}`, `{"count":1}`)
	}
	n.want(t, 201, nil, "PUT", "/v1/collections/d/docs/a", `{"content":"a","metadata":{"a.b":"other","a":{"b":"v"}}}`)
	n.wantResult(t, "/collections/d/points/count", `{"filter":{"must":{"key":"metadata.a.b","match":{"value":"v"}}}}`,
		`{"count":1}`)
}

func TestQdrantVersionHasAHead(t *testing.T) {
	if a := startNode(t, nil).do(t, "HEAD", "/", ""); a.status != 200 {
		t.Errorf("status %d", a.status)
	}
}

func TestQdrantChangeOfAPayloadAndTheEmbeddersVector(t *testing.T) {
	n := startNode(t, func(o *settings) { o.Embedders = unlimitedModels{} })
	const points = "/collections/notes/points"
	n.want(t, 201, nil, "PUT", notes, `{"point_vector":"","embedder":"a"}`)
	n.want(t, 201, nil, "PUT", notes+"/docs/d", `{"created_at":"2026-01-01T00:00:00Z","metadata":{"text":"milk"},
		"snippets":[{"content":"milk","vector":[1,0,0],"model":"a","embedded_by":"embedder"}]}`)
	for _, c := range [][2]string{{`{"a":1}`, "embedder"}, {`{"text":"zebra"}`, "none"}} {
		n.result(t, "POST", points+"/payload", `{"points":["d#0"],"payload":`+c[0]+`}`)
		if got := n.vectorOf(t); got != c[1] {
			t.Errorf("after %s the vector is of %s, want %s", c[0], got, c[1])
		}
	}
}

// There is no way back, and an application could then delete the documents.
func TestQdrantDocumentsDoNotBecomePoints(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", notes+"/docs/d", `{"content":"a"}`)
	n.want(t, 409, nil, "PUT", notes, `{"point_vector":""}`)
	n.result(t, "PUT", "/collections/c", plane)
	n.result(t, "PUT", pointsPath, manyPoints(1, 1))
	n.want(t, 200, nil, "PUT", "/v1/collections/c", `{"point_vector":""}`)
}

func TestQdrantNamesThePointWhosePayloadIsTooLarge(t *testing.T) {
	n := startNode(t, nil)
	n.result(t, "PUT", "/collections/c", plane)
	n.result(t, "PUT", pointsPath, manyPoints(1, 1))
	large := `{"filter":{},"payload":{"%s":"` + strings.Repeat("x", snippet.MaxMetadataBytes*2/3) + `"}}`
	n.result(t, "POST", pointsPath+"/payload", fmt.Sprintf(large, "a"))
	n.wantRefusal(t, 400, "payload of point 0", "POST", pointsPath+"/payload", fmt.Sprintf(large, "b"))
}
