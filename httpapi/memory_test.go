package httpapi

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"runtime"
	runtimemetrics "runtime/metrics"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// costlyBody is a pattern of a body that takes much memory for its size. The part between « and » is repeated, with
// its number in place of $#.
type costlyBody struct {
	pattern string
	// bytes is the size at which the body costs most; 0: as large as the test allows.
	bytes int
}

func (b costlyBody) expand(most int) string {
	head, rest, _ := strings.Cut(b.pattern, "«")
	item, tail, _ := strings.Cut(rest, "»")
	room := min(cmp.Or(b.bytes, most), most) - len(item) - len(tail) - 16
	var out strings.Builder
	out.WriteString(head)
	if !strings.Contains(item, "$#") {
		return head + strings.Repeat(item, (room-len(head))/len(item)) + tail
	}
	for i := 0; out.Len() < room; i++ {
		out.WriteString(strings.ReplaceAll(item, "$#", fmt.Sprint(i)))
	}
	return out.String() + tail
}

func costly(patterns ...string) (bodies []costlyBody) {
	for _, pattern := range patterns {
		bodies = append(bodies, costlyBody{pattern: pattern})
	}
	return bodies
}

// inside puts each of the values into a body, in place of its %s.
func inside(format string, values []costlyBody) (bodies []costlyBody) {
	for _, v := range values {
		bodies = append(bodies, costlyBody{fmt.Sprintf(format, v.pattern), v.bytes})
	}
	return bodies
}

// costlyBodies returns the most expensive bodies of each route. If several routes take the same kind of value, one
// route is tested with all forms of that value, and the others only with the first form.
func costlyBodies() map[string][]costlyBody {
	const c, q = " /v1/collections/:collection", " /collections/:collection"
	all := slices.Concat[[]costlyBody]
	metadata := []costlyBody{{`{«"":0,»"":0}`, 128 << 10}, {`{"a":[«0,»0]}`, 0}, {`{"a":[«{"":0},»0]}`, 60 << 10}}
	filters := []costlyBody{
		{`{"$or":[«{},»{}]}`, snippet.MaxFilterBytes},
		{`{"$or":[«{},»{}]}`, 32 << 10},
		{`{"$or":[«{"a.a.a.a.a.a.a.a":1},»{"a":1}]}`, 32 << 10},
		{`{"a":{"$in":[«"2026-01-01T00:00:00Z",»1]}}`, 128 << 10},
		{`{"«a.»a":` + strings.Repeat(`{"$not":`, 15) + "1" + strings.Repeat("}", 16), 128 << 10},
	}
	conditions := costly(
		`{"must_not":[«{"is_empty":{"key":"$#`+strings.Repeat(".a", 31)+`"}},»{}]}`,
		`{"should":[«{},»{}]}`,
		`{"should":[«{"key":"$#","match":{"value":1},"":null},»{}]}`,
		`{"has_id":[«1,»1]}`,
		`{"key":"a","match":{"any":[«$#,»1]}}`,
		`{"key":"a","match":{"text_any":"«$# »"}}`,
		strings.Repeat(`{"must":[{},`, 30)+`{"key":"a","match":{"text":"«$# »"}}`+strings.Repeat(`]}`, 30),
		`«{"must":»`,
	)
	longKey := `{"should":[{"key":"«a»","match":{"any":[` + joined("$i", 1000) + `]}},{"key":"$","match":{"value":1}}]}`
	conditions = append(conditions, costlyBody{longKey, 256 << 10})
	document := all(costly(`{"snippets":[«{},»{}]}`, `{"content":[«"",»""]}`), inside(`{"metadata":%s}`, metadata[:1]))
	sections := strings.Repeat(`# a\nb\n`, 150)
	manyTexts := `{"id":"d","content":[` + strings.Repeat(`"a",`, snippet.MaxSnippets-1) + `""]}`
	patch := inside(`{"metadata":%s}`, metadata[:1])
	filter := inside(`{"filter":%s}`, filters[:1])
	ids := costly(`{"ids":[«"",»""]}`)
	vector := costly(`{"content":"a","vector":[«1,»1]}`)
	unknown := costly(`{«"$#":null,»"":1}`) // for bodies without lists
	condition := inside(`{"filter":%s}`, conditions[1:2])
	points := all(condition, costly(`{"points":[«1,»1]}`))
	searches := costly(`{"searches":[«{},»{}]}`)
	paths := costlyBody{`{"with_payload":[«"$#` + strings.Repeat(".a", 31) + `",»"a"]}`, 48 << 10}

	bodies := map[string][]costlyBody{
		"PUT" + c: inside(`{"point_indexes":%s}`, metadata[:1]),
		"POST" + c + "/docs": all(
			document, costly(`{"split":true,"content":[«"`+sections+`",»"a"]}`),
		),
		"PUT" + c + "/docs/:id":                   document,
		"PATCH" + c + "/docs":                     patch,
		"PATCH" + c + "/docs/:id":                 inside(`{"metadata":%s}`, metadata),
		"PUT" + c + "/docs/:id/embeddings":        costly(`{"embeddings":[«{},»{}]}`),
		"POST" + c + "/docs/:id/snippets":         document[:2],
		"PUT" + c + "/docs/:id/snippets/:index":   vector,
		"PATCH" + c + "/docs/:id/snippets/:index": vector,
		"POST" + c + "/search": all(
			ids, costly(`{"owners":[«{},»{}]}`), inside(`{"text":"a","filter":%s}`, filters),
		),
		"POST" + c + "/batch": costly(
			`{"operations":[«{},»{}]}`, `{"operations":[«{"doc":`+manyTexts+`},»{}]}`,
		),
		"POST" + c + "/import": all(
			document, costly(`«{"snippets":[`+strings.Repeat("{},", 9000)+"{}]}\n»"),
		),
		"POST" + c + "/files":  {{`«{"text":"a"}` + "\n»", 16 << 10}}, // a child process parses it
		"POST" + c + "/sync":   costly(`{"files":[«{},»{}]}`, `{"files":[],"failed":[«"",»""]}`),
		"POST" + c + "/list":   all(ids, inside(`{"filter":%s}`, filters)),
		"POST" + c + "/count":  filter,
		"POST" + c + "/export": filter,
		"POST" + c + "/patch":  all(filter, patch),
		"POST" + c + "/delete": all(filter, ids),
		"POST" + c + "/remember": all(
			costly(`{"tags":[«"",»""]}`), inside(`{"text":"a","metadata":%s}`, metadata),
		),
		"POST" + c + "/recall":   all(filter, ids),
		"POST" + c + "/forget":   ids,
		"PUT /v1/cluster/limits": costly(`{"rate_limits":[«{},»{}]}`),
		"POST /v1/tokens":        costly(`{"collections":[«"",»""]}`),
		"POST /v1/embeddings":    costly(`{"input":[«"",»""]}`),
		"POST /julep/embed":      costly(`{"text":[«"",»""]}`),

		"POST" + q + "/points":              costly(`{"ids":[«1,»1]}`, `{"ids":[],"with_vector":[«"",»""]}`),
		"POST" + q + "/points/scroll":       all(condition, []costlyBody{paths}, costly(`{"with_payload":[«"",»""]}`)),
		"POST" + q + "/points/count":        inside(`{"filter":%s}`, conditions),
		"POST" + q + "/facet":               condition,
		"POST" + q + "/points/query":        all(condition, unknown, costly(`{"query":«{"nearest":»`)),
		"POST" + q + "/points/search":       condition,
		"POST" + q + "/points/query/batch":  searches,
		"POST" + q + "/points/search/batch": searches,
		"PUT" + q + "/points": costly(
			`{"points":[«{},»{}]}`, `{"points":[«{"vector":[]},»{}]}`, `{"batch":{"ids":[«1,»1]}}`,
		),
		"PUT" + q + "/points/vectors":         costly(`{"points":[«{},»{}]}`),
		"POST" + q + "/points/delete":         points,
		"POST" + q + "/points/payload":        all(condition, inside(`{"payload":%s}`, metadata[:1])),
		"PUT" + q + "/points/payload":         condition,
		"POST" + q + "/points/payload/delete": all(condition, costly(`{"keys":[«"",»""]}`)),
		"POST" + q + "/points/payload/clear":  condition,
	}
	for _, owner := range []string{" /julep/agents/:owner", " /julep/users/:owner"} {
		bodies["POST"+owner+"/docs"] = document[1:2]
		bodies["DELETE"+owner+"/docs"] = inside(`{"metadata_filter":%s}`, filters[2:3])
		bodies["POST"+owner+"/search"] = inside(`{"text":"a","metadata_filter":%s}`, filters[:1])
	}
	for _, name := range []string{
		"POST" + c + "/reindex", "POST" + c + "/reembed", "POST /v1/cluster/members", "POST /v1/cluster/transfer-leader",
		"POST /v1/cluster/id-index", "POST /v1/cluster/purge", "POST /v1/cluster/backup",
		"GET /cluster", "GET /collections", "GET" + q, "GET" + q + "/exists", "PUT" + q, "PATCH" + q, "DELETE" + q,
		"PUT" + q + "/index", "DELETE" + q + "/index/:field", "GET" + q + "/points/:point",
	} {
		bodies[name] = unknown
	}
	return bodies
}

func TestEveryRouteWithABodyHasACostlyOne(t *testing.T) {
	bodies := costlyBodies()
	for _, r := range allRoutes() {
		name := r.Method + " " + r.Path
		if r.Body.Max > 0 && len(bodies[name]) == 0 {
			t.Errorf("%s takes a body: add its most expensive one to costlyBodies", name)
		}
		delete(bodies, name)
	}
	for name := range bodies {
		t.Errorf("%s is no route", name)
	}
}

// peakHeap returns by how much the live heap and the stacks have grown at most during work.
func peakHeap(work func()) int64 {
	read := func() int64 {
		samples := []runtimemetrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
		runtimemetrics.Read(samples)
		return int64(samples[0].Value.Uint64() + samples[1].Value.Uint64())
	}
	runtime.GC()
	before := read()
	done := make(chan struct{})
	go func() {
		defer close(done)
		work()
	}()
	peak := before
	for {
		select {
		case <-done:
			return max(peak, read()) - before
		case <-time.After(time.Millisecond):
			peak = max(peak, read())
		}
	}
}

// sendTogether sends a request from several clients at once. A 5xx response fails the test, so the node must queue the
// requests instead of refusing them.
func (n *node) sendTogether(t *testing.T, clients int, r *route, path, body string) {
	var all sync.WaitGroup
	for range clients {
		all.Go(func() {
			req, _ := http.NewRequestWithContext(t.Context(), r.Method, n.url+path, strings.NewReader(body))
			req.Header.Set("Content-Type", r.Body.Types[0])
			req.Header.Set(wire.HeaderTimeout, "1m")
			resp, err := n.client.Transport.RoundTrip(req)
			if err != nil {
				t.Errorf("%s %s: %v", r.Method, path, err)
				return
			}
			defer func() { _ = resp.Body.Close() }()
			text, _ := io.ReadAll(resp.Body)
			if resp.StatusCode >= 500 || strings.Contains(string(text), `"status":5`) {
				t.Errorf("%s %s %.60s: %d %.300s", r.Method, path, body, resp.StatusCode, text)
			} else if clients == 1 {
				t.Logf("%s %s %.40q: %d %.200s", r.Method, path, body, resp.StatusCode, text)
			}
		})
	}
	all.Wait()
}

func TestNoBodyTakesANodePastItsMemory(t *testing.T) {
	testenv.Long(t)
	t.Run("all routes", func(t *testing.T) { sendCostlyBodies(t, 16<<20, costlyBodies()) })
	t.Run("the largest metadata in a body", func(t *testing.T) {
		sendCostlyBodies(t, 64*snippet.MaxMetadataBytes, largestMetadataBodies())
	})
	t.Run("the largest metadata in many documents", requestManyLargeDocuments)
}

// sendCostlyBodies sends bodies of up to a 64th of its memory limit to a node.
func sendCostlyBodies(t *testing.T, limit int64, bodies map[string][]costlyBody) {
	bodyBytes := limit / 64
	// The live heap includes garbage allocated during a GC cycle, and that amount depends on the scheduler.
	most := 3 * limit
	n := startNode(t, func(o *settings) {
		o.MemoryLimit = limit
		o.QueueWait = time.Minute
	})
	for _, r := range allRoutes() {
		collection := "notes"
		if r.API == apiQdrant {
			collection = "c"
		}
		path := strings.NewReplacer(":collection", collection, ":index", "0", ":point", "1", ":", "",
			"/files", "/files?name=a.jsonl", "/sync", "/sync?source=s").Replace(r.Path)
		for _, b := range bodies[r.Method+" "+r.Path] {
			// An earlier request may have deleted these.
			n.do(t, "PUT", notesPath+"/docs/id", `{"content":"a","metadata":{"a":1}}`)
			n.do(t, "PUT", "/collections/c", plane)
			n.result(t, "PUT", pointsPath, manyPoints(3, 1))
			body := b.expand(int(min(bodyBytes, r.Body.Max)))
			peak := peakHeap(func() {
				n.sendTogether(t, 1, &r, path, body)
				n.sendTogether(t, 8, &r, path, body)
			})
			t.Logf("it has taken %d MiB", peak>>20)
			if peak > most {
				t.Errorf("%s %s %.60s takes %d MiB", r.Method, r.Path, b.pattern, peak>>20)
			}
		}
	}
}

// The last item of each list is invalid, so decoding it would give a different error.
func TestDecodingStopsAtTheLimitOfAList(t *testing.T) {
	n := startNode(t, nil)
	objects := "[" + strings.Repeat("{},", 19_999) + "7]"
	texts := strings.ReplaceAll(objects, "{}", `""`)
	for _, c := range []struct{ path, format, list, want string }{
		{notesPath + "/batch", `{"Operations":%s}`, objects, "Operations may have at most 1000"},
		{notesPath + "/batch", `{"operations":[{},{"snippets":%s}]}`, objects, "[1].snippets may have at most 10000"},
		{notesPath + "/docs", `{"content":%s}`, texts, "content may have at most 10000"},
		{notesPath + "/import", `{"snippets":%s}`, objects, "snippets may have at most 10000"},
		{notesPath + "/search", `{"owners":%s}`, objects, "owners may have at most 1000"},
		{notesPath + "/delete", `{"ids":%s}`, texts, "ids may have at most 1000"},
		{notesPath + "/remember", `{"replaces":%s}`, texts, "replaces may have at most 500"},
		{"/julep/embed", `{"text":%s}`, texts, "text may have at most 100"},
		{"/v1/embeddings", `{"input":%s}`, texts, "input may have at most 2048"},
		{pointsPath + "/query/batch", `{"searches":%s}`, objects, "searches may have at most 1000"},
	} {
		media := wire.TypeJSON
		if strings.HasSuffix(c.path, "/import") {
			media = wire.TypeNDJSON
		}
		a := n.do(t, "POST", c.path, fmt.Sprintf(c.format, c.list), "Content-Type", media)
		if !strings.Contains(string(a.body), c.want+" items, it has 20000") {
			t.Errorf("%s %s: %d %s", c.path, c.format, a.status, a.body)
		}
	}
}

func TestASmallNodeServesWhatFitsAndExplainsWhatDoesNot(t *testing.T) {
	n := startNode(t, func(o *settings) { o.MemoryLimit = 8 << 20 })
	n.result(t, "PUT", "/collections/c", plane)
	n.result(t, "PUT", pointsPath, manyPoints(3, 1))
	filter := func(conditions int) string {
		return `{"filter":{"should":[` + joined(`{"key":"i","match":{"value":$i}}`, conditions) + `]}}`
	}
	n.wantRefusal(t, 413, "used that up at filter.should[", "POST", pointsPath+"/delete", filter(8000))
	n.wantResult(t, pointsPath+"/count", filter(2000), `{"count":3}`)
	// Only one filter of a batch is compiled at a time.
	n.result(t, "POST", pointsPath+"/query/batch", `{"searches":[`+strings.Repeat(filter(1000)+",", 6)+`{}]}`)

	// Each of these lines needs the overdraft, and waits for the line before it.
	line := `{"id":"d","content":[` + strings.Repeat(`"a",`, 1500) + `"a"]}` + "\n"
	a := n.want(t, 200, nil, "POST", notesPath+"/import", strings.Repeat(line, 5), "Content-Type", wire.TypeNDJSON)
	if !strings.Contains(string(a.body), `"applied":5`) {
		t.Errorf("the import: %s", a.body)
	}
}
