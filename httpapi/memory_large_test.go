package httpapi

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

const pointsAsDocuments = "/v1/collections/c"

// putLargestPoints stores points whose payloads are as large as they can be, less the room for a short patch.
func (n *node) putLargestPoints(t *testing.T, points int) {
	n.result(t, "PUT", "/collections/c", plane)
	pad := strings.Repeat("x", snippet.MaxMetadataBytes-100)
	for i := range points {
		n.result(t, "PUT", pointsPath,
			fmt.Sprintf(`{"points":[{"id":%d,"vector":[1,1],"payload":{"k":1,"pad":"%[1]d%s"}}]}`, i, pad))
	}
}

// largestMetadataBodies returns the most expensive metadata of the largest size, for each way to parse it.
func largestMetadataBodies() map[string][]costlyBody {
	const c, q = " /v1/collections/:collection", " /collections/:collection"
	metadata := costly(`{«"$#":0,»"":0}`, `{"a":[«0,»0]}`, `{"a":[«{"":0},»0]}`)
	return map[string][]costlyBody{
		"PUT" + c + "/docs/:id":        inside(`{"metadata":%s}`, metadata),
		"PATCH" + c + "/docs/:id":      inside(`{"metadata":%s}`, metadata),
		"POST" + c + "/remember":       inside(`{"text":"a","metadata":%s}`, metadata),
		"PUT" + q + "/points":          inside(`{"points":[{"id":1,"vector":[1,1],"payload":%s}]}`, metadata),
		"POST" + q + "/points/payload": inside(`{"points":[1],"payload":%s}`, metadata),
	}
}

// refuseMoreThanAStep makes the node refuse commands for their cost, as a leader with little memory does. It returns
// the most documents that a refused command has listed.
func (n *node) refuseMoreThanAStep() (listed *int) {
	listed = new(0)
	n.onPropose = func(ctx context.Context, c *command.Command) error {
		cost, err := n.state.Cost(ctx, c, c.GetProposedMs())
		if err != nil || cost.FitsStep() {
			return err
		}
		m := c.GetMutation()
		*listed = max(*listed, len(m.GetPatchDocuments().GetDocuments()), len(m.GetDeleteDocuments().GetDocuments()))
		return &contract.CostError{Detail: "too much"}
	}
	return listed
}

// requestManyLargeDocuments checks that small requests hold only a few of the documents that they read or change.
func requestManyLargeDocuments(t *testing.T) {
	const documents, most = 90, 64 << 20
	n := startNode(t, nil)
	n.putLargestPoints(t, documents)
	listed := n.refuseMoreThanAStep()
	for _, c := range []struct {
		method, path, body string
		// mayList is how many documents a command may name. The leader reads them all to estimate its cost.
		mayList int
	}{
		{"GET", pointsAsDocuments + "/docs?limit=1000", "", 0},
		{"GET", pointsAsDocuments + "/docs?limit=1000&order_by=k", "", 0},
		{"GET", pointsAsDocuments + "/changes?limit=1000", "", 0},
		{"POST", pointsAsDocuments + "/export", `{}`, 0},
		{"POST", pointsPath + "/scroll", `{"limit":1000}`, 0},
		{"POST", pointsPath, `{"ids":[` + joined("$i", documents) + `]}`, 0},
		{"POST", pointsPath + "/count", `{"filter":{"must":[{"key":"k","match":{"value":1}}]}}`, 0},
		{"POST", "/collections/c/facet", `{"key":"k"}`, 0},
		{"POST", pointsPath + "/payload", `{"filter":{},"payload":{"p":1}}`, 33},
		{"POST", pointsAsDocuments + "/patch", `{"filter":{"k":1},"metadata":{"q":1}}`, 70},
		{"POST", pointsPath + "/delete", `{"filter":{}}`, 33},
	} {
		*listed = 0
		peak := peakHeap(func() {
			req, _ := http.NewRequestWithContext(t.Context(), c.method, n.url+c.path, strings.NewReader(c.body))
			req.Header.Set("Content-Type", wire.TypeJSON)
			resp, err := n.client.Transport.RoundTrip(req)
			if err != nil {
				t.Errorf("%s: %v", c.path, err)
				return
			}
			defer func() { _ = resp.Body.Close() }()
			if _, err := io.Copy(io.Discard, resp.Body); err != nil || resp.StatusCode != http.StatusOK {
				t.Errorf("%s: %d, %v", c.path, resp.StatusCode, err)
			}
		})
		t.Logf("%s has taken %d MiB", c.path, peak>>20)
		if peak > most || *listed > c.mayList {
			t.Errorf("%s takes %d MiB, and lists %d documents in a command", c.path, peak>>20, *listed)
		}
	}
	n.wantResult(t, pointsPath+"/count", `{}`, `{"count":0}`)
}

func TestADividedDeletionOfLargeMetadataSaysThatMoreIsLeft(t *testing.T) {
	const documents, listed = 70, 64
	n := startNode(t, nil)
	byIDs := "?"
	for i := range documents {
		byIDs += fmt.Sprintf("id=d%02d&", i)
	}
	body := fmt.Sprintf(`{"content":"a","owner":{"type":"user","id":"ana"},"metadata":{"a":%q}}`,
		strings.Repeat("x", snippet.MaxMetadataBytes-8))
	put := func(documents int) {
		for i := range documents {
			n.want(t, 201, nil, "PUT", fmt.Sprintf("%s/docs/d%02d", notesPath, i), body)
		}
	}
	remove := func(query string, deleted int, more bool) {
		t.Helper()
		var r wire.DeleteDocumentsResult
		n.want(t, 200, &r, "DELETE", notesPath+"/docs"+query, "")
		if r.Deleted != deleted || r.More != more {
			t.Fatalf("%.30s: the result is %+v, want %d deleted and more: %v", query, r, deleted, more)
		}
	}
	put(documents)
	n.refuseMoreThanAStep()
	remove("?owner_type=user&owner_id=ana", listed, true)
	put(listed)
	remove(byIDs, listed, true)
	remove(byIDs, documents-listed, false)
}

func TestASearchWhoseMetadataNeverFitsIsRefusedAtOnce(t *testing.T) {
	n := startNode(t, func(o *settings) {
		o.MemoryLimit = 16 << 20
		o.HasMemory = func(bytes int64) bool { return bytes < 6<<20 }
	})
	n.putLargestPoints(t, 12)
	a := n.do(t, "POST", pointsAsDocuments+"/search", `{"vector":[1,1],"limit":12}`)
	if a.status != http.StatusUnprocessableEntity || !strings.Contains(string(a.body), "lower it") {
		t.Errorf("%d %.300s", a.status, a.body)
	}
}

func TestLaterPagesOfAMultiGetGatherFewLargeDocuments(t *testing.T) {
	const large, missing = 7, 100
	n := startNode(t, nil)
	query := ""
	for i := range large {
		query += fmt.Sprint("&id=d", i)
		n.want(t, 201, nil, "PUT", fmt.Sprint(notesPath, "/docs/d", i),
			fmt.Sprintf(`{"content":"a","metadata":{"a":%q}}`, strings.Repeat("x", snippet.MaxMetadataBytes-8)))
	}
	for i := range missing {
		query += fmt.Sprint("&id=missing", i)
	}
	var sizes []int
	for cursor, more := "", true; more; {
		var page wire.DocumentList
		n.want(t, 200, &page, "GET", notesPath+"/docs?"+query[1:]+cursor, "")
		sizes = append(sizes, len(page.Items))
		cursor = "&cursor=" + page.NextCursor
		more = page.NextCursor != ""
	}
	// The second page ends before the missing ids, although it has room.
	if !slices.Equal(sizes, []int{4, 3, 0}) {
		t.Errorf("the pages have %v documents", sizes)
	}
}

// A request that has timed out is repeated from its first point, and would otherwise never get to its last.
func TestARepeatedChangeSkipsLargePayloadsThatAreDone(t *testing.T) {
	n := startNode(t, nil)
	n.putLargestPoints(t, 4)
	written := 0
	n.onPropose = func(_ context.Context, c *command.Command) error {
		written += len(c.GetBatch().GetMutations()) + len(c.GetMutation().GetPatchDocuments().GetDocuments())
		return nil
	}
	for _, body := range []string{`{"filter":{},"payload":{"p":1}}`, `{"points":[0,1,2,3],"payload":{"q":{"r":1}}}`} {
		written = 0
		n.result(t, "POST", pointsPath+"/payload", body)
		first := written
		n.result(t, "POST", pointsPath+"/payload", body)
		if again := written - first; first != 4 || again > 2 {
			t.Errorf("%s has written %d points, and %d when it was repeated", body, first, again)
		}
	}
}

func TestACountRefusesGroupsWithTooLongValues(t *testing.T) {
	n := startNode(t, nil)
	n.putLargestPoints(t, snippet.MaxLargeGroupBytes/snippet.MaxMetadataBytes+2)
	for _, query := range []string{"", "&limit=100"} {
		a := n.do(t, "GET", pointsAsDocuments+"/count?group_by=pad"+query, "")
		if !strings.Contains(string(a.body), "give a lower limit") {
			t.Errorf("a count with %q: %d %.200s", query, a.status, a.body)
		}
	}
	var count wire.CountResult
	n.want(t, 200, &count, "GET", pointsAsDocuments+"/count?group_by=pad&limit=2", "")
	if len(count.Groups) != 2 {
		t.Errorf("there are %d groups", len(count.Groups))
	}
}

// Each hit repeats the metadata of its document, so one document is enough for a huge response.
func TestASearchWithTooMuchLargeMetadataIsRefused(t *testing.T) {
	const snippets = 65
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", pointsAsDocuments+"/docs/d", fmt.Sprintf(
		`{"owner":{"type":"user","id":"ana"},"snippets":[%s],"metadata":{"k":1,"pad":%q}}`,
		joined(`{"content":"apple $i","vector":[1,1]}`, snippets), strings.Repeat("x", snippet.MaxMetadataBytes-100)))
	for _, c := range []struct {
		path, body string
		status     int
	}{
		{pointsAsDocuments + "/search", `{"text":"apple","limit":1000}`, 422},
		{pointsAsDocuments + "/search", `{"text":"apple","limit":1000,"group_by":"document"}`, 200},
		{pointsAsDocuments + "/search", `{"text":"apple","limit":100,"offset":63}`, 200},
		{pointsAsDocuments + "/recall", `{"text":"apple","limit":1000,"all_snippets":true}`, 422},
		{pointsAsDocuments + "/recall", `{"text":"apple","limit":2,"all_snippets":true}`, 200},
		{pointsPath + "/query", `{"query":[1,1],"limit":1000,"with_payload":true}`, 400},
		{pointsPath + "/query", `{"query":[0,0],"limit":1000,"with_payload":true}`, 400},
		{pointsPath + "/query", `{"limit":1000,"with_payload":true}`, 400},
		{pointsPath + "/query", `{"limit":1000,"with_payload":["metadata.k"]}`, 200},
		{pointsPath + "/query", `{"limit":1000}`, 200},
	} {
		a := n.do(t, "POST", c.path, c.body)
		if a.status != c.status || a.status != 200 && !strings.Contains(string(a.body), "large metadata: lower") {
			t.Errorf("%s %s: %d with %d bytes: %.200s", c.path, c.body, a.status, len(a.body), a.body)
		}
	}
}
