package httpapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// holdOverdraft takes the overdraft for rows, as a very large read would.
func (n *node) holdOverdraft(t *testing.T) (release func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	err := n.server.rowPool.Serve(ctx, func(ctx context.Context) error {
		return snippet.MeterOf(ctx).Charge(ctx, 1<<30)
	})
	if err != nil {
		t.Fatal(err)
	}
	return cancel
}

func TestLargeReadsWaitTheirTurnAndSmallRequestsDoNot(t *testing.T) {
	n := startNode(t, func(o *settings) {
		o.MemoryLimit = 8 << 20
	})
	const c, q = "/v1/collections/julep", "/collections/julep"
	const documents = 20
	padding := strings.Repeat("-", 30<<10)
	for i := range documents {
		n.want(t, 201, nil, "PUT", fmt.Sprint(c, "/docs/d", i), fmt.Sprintf(`{"owner":{"type":"agent","id":"a"},
			"metadata":{"n":%d,"pad":%q},"snippets":[{"content":"apple","vector":[1,%[1]d]}]}`, i, padding))
	}
	n.want(t, 201, nil, "PUT", c+"/docs/long", `{"content":"`+strings.Repeat(padding, documents)+`"}`)
	n.want(t, 201, nil, "PUT", c+"/docs/pair", `{"content":["pear","`+strings.Repeat(padding, documents)+`"]}`)
	took := regexp.MustCompile(`"(took_ms|time)":[\d.]+`)
	for _, r := range [][3]string{
		{"POST", c + "/search", `{"text":"apple","limit":100,"filter":{"n":{"$gte":0}},"group_by":"document"}`},
		{"POST", c + "/search", `{"text":"pear","neighbors":1}`},
		{"POST", c + "/recall", `{"text":"apple","limit":100}`},
		{"POST", c + "/recall", `{"limit":100}`},
		{"GET", c + "/docs"},
		{"GET", c + "/docs?order_by=n"},
		{"GET", c + "/docs?id=long&with_snippets=true"},
		{"GET", c + "/docs/long"},
		{"GET", c + "/docs/long/snippets"},
		{"GET", c + "/docs/long/snippets/0"},
		{"GET", c + "/export"},
		{"POST", q + "/points/scroll", `{"limit":100}`},
		{"POST", q + "/points/query", `{"limit":100,"with_payload":true,"query":[1,1]}`},
		{"GET", "/julep/agents/a/docs"},
		{"POST", "/julep/agents/a/search", `{"text":"apple","limit":50}`},
		{"GET", c + "/changes"},
	} {
		t.Run(r[1], func(t *testing.T) {
			read := func() string { return took.ReplaceAllString(string(n.do(t, r[0], r[1], r[2]).body), "") }
			release := n.holdOverdraft(t)
			defer release()
			n.want(t, 200, nil, "POST", c+"/search", `{"text":"apple","limit":5}`)
			n.want(t, 201, nil, "POST", "/v1/collections/other/docs", `{"content":"`+padding+`"}`)
			var got string
			var reader sync.WaitGroup
			reader.Go(func() { got = read() })
			waitFor(t, "the read to wait", func() bool { return n.server.rowPool.Waiting() == 1 })
			release()
			reader.Wait()
			if want := read(); got != want || strings.Count(got, padding) < documents {
				t.Errorf("got %d bytes after the wait, and %d without one: %.200s", len(got), len(want), got)
			}
		})
	}
}

func TestAClientThatStopsReadingGivesUpTheOverdraft(t *testing.T) {
	n := startNode(t, func(o *settings) {
		o.MemoryLimit = 64 << 20
	})
	// Each of these characters takes six bytes in JSON, so the response doesn't fit into the sockets' buffers.
	const documents, characters = 30, 200_000
	document := `{"content":"apple ` + strings.Repeat(`\u0001`, characters) + `"}`
	for range documents {
		n.want(t, 201, nil, "POST", "/v1/collections/c/docs", document)
	}
	n.client.Transport.(*http.Transport).DisableCompression = true // with gzip, it would fit
	// The first response is streamed, and the second is encoded whole.
	for _, route := range []string{"search", "recall"} {
		body := strings.NewReader(`{"text":"apple","limit":100}`)
		stalled, err := n.client.Post(n.url+"/v1/collections/c/"+route, wire.TypeJSON, body)
		if err != nil {
			t.Fatal(err)
		}
		n.holdOverdraft(t)()
		if served, _ := n.server.gates[classRead].Load(); served != 0 {
			t.Errorf("the stalled %s keeps its permit", route)
		}
		size, err := io.Copy(io.Discard, stalled.Body)
		_ = stalled.Body.Close()
		if err != nil || size < documents*6*characters {
			t.Errorf("the stalled %s ended with %v after %d bytes", route, err, size)
		}
	}
}

func TestAFullNodeSharesMetadataAmongHitsAndDeletesByFilter(t *testing.T) {
	n := startNode(t, func(o *settings) {
		o.MemoryLimit = 64 << 20
		o.HasMemory = func(int64) bool { return false }
	})
	const c = "/v1/collections/c"
	snippets := strings.Repeat(`{"content":"apple"},`, 9) + `{"content":"apple"}`
	for i := range 60 {
		n.want(t, 201, nil, "POST", c+"/docs",
			fmt.Sprintf(`{"metadata":{"n":%d,"k":1,"pad":%q},"snippets":[%s]}`,
				i, strings.Repeat("-", 50<<10), snippets))
	}
	n.want(t, 200, nil, "POST", c+"/search", `{"text":"apple","limit":200,"filter":{"n":{"$lt":20}}}`)
	n.want(t, 200, nil, "DELETE", c+"/docs?filter="+url.QueryEscape(`{"k":1}`), "")
	var left wire.DocumentList
	n.want(t, 200, &left, "GET", c+"/docs", "")
	if len(left.Items) > 0 {
		t.Errorf("%d documents are left", len(left.Items))
	}
}

func TestARecallThatWaitsForMemoryReranksOnce(t *testing.T) {
	reranked := make(recordingReranker, 10)
	n := startNode(t, func(o *settings) {
		o.MemoryLimit = 8 << 20
		o.Reranker = reranked
	})
	for range 4 { // the hits fit into a size class, and their encoding doesn't
		n.want(t, 201, nil, "POST", notes+"/docs",
			fmt.Sprintf(`{"content":"apple","metadata":{"pad":%q}}`, strings.Repeat("-", 30<<10)))
	}
	n.want(t, 200, nil, "PUT", notes, `{"rerank":true}`)
	release := n.holdOverdraft(t)
	defer release()
	var reader sync.WaitGroup
	reader.Go(func() { n.do(t, "POST", notes+"/recall", `{"text":"apple"}`) })
	waitFor(t, "the recall to wait", func() bool { return n.server.rowPool.Waiting() == 1 })
	release()
	reader.Wait()
	if len(reranked) != 1 {
		t.Errorf("the reranker was called %d times", len(reranked))
	}
}

func TestRowsForOtherShardsCountInTheMetric(t *testing.T) {
	registry := prometheus.NewRegistry()
	serve := MeterPeerReads(Options{Registerer: registry})
	n := startNode(t, func(o *settings) {
		o.Registerer = registry
		o.Gatherer = registry
	})
	err := serve(t.Context(), func(ctx context.Context) error { return snippet.MeterOf(ctx).Charge(ctx, 1<<20) })
	if err != nil {
		t.Fatal(err)
	}
	_, value, _ := strings.Cut(string(n.do(t, "GET", "/metrics", "").body), "\nsnipdb_httpapi_body_memory_bytes ")
	if value == "" || strings.HasPrefix(value, "0\n") {
		t.Errorf("the metric is %.10q", value)
	}
}
