package httpapi

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// An import leaves half of the burst for single writes.
func TestImportLeavesHalfOfTheBurst(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 200, nil, "PUT", "/v1/cluster/limits",
		`{"rate_limits":[{"scope":"collection","name":"c","writes_per_second":0.001,"burst":5}]}`)
	feed, resp := n.openImport(t)
	defer func() { _ = resp.Body.Close() }()
	if _, err := io.WriteString(feed, importBody(8)); err != nil {
		t.Fatal(err)
	}
	answers := bufio.NewScanner(resp.Body)
	next := func() (r wire.ImportResult) {
		t.Helper()
		if !answers.Scan() {
			t.Fatalf("the answer ended: %v", answers.Err())
		}
		if err := json.Unmarshal(answers.Bytes(), &r); err != nil {
			t.Fatal(err)
		}
		return r
	}
	waitFor(t, "three lines", func() bool {
		return n.lines("applied") == 3
	})
	for i := range 2 { // the reserve
		n.want(t, 201, nil, "PUT", fmt.Sprintf("/v1/collections/c/docs/single%d", i), `{}`)
	}
	n.want(t, 429, nil, "PUT", "/v1/collections/c/docs/single2", `{}`)
	n.want(t, 200, nil, "PUT", "/v1/cluster/limits", `{"rate_limits":[]}`)
	if err := feed.Close(); err != nil {
		t.Fatal(err)
	}
	for i := range 8 {
		if r := next(); r.Status != 201 {
			t.Errorf("line %d: %+v", i+1, r)
		}
	}
	if r := next(); !r.Done || r.Applied != 8 {
		t.Errorf("the last line is %+v", r)
	}
}

// All spellings of a token share one allowance.
func TestRateLimitIgnoresTheSpellingOfAToken(t *testing.T) {
	n := startNode(t, nil)
	n.want(t, 201, nil, "PUT", "/v1/collections/c/docs/a", `{}`)
	n.want(t, 200, nil, "PUT", "/v1/cluster/limits",
		`{"rate_limits":[{"scope":"token","name":"z","writes_per_second":0.001,"burst":1},
			{"scope":"token","name":"*","writes_per_second":0.001,"burst":1}]}`)
	long := strings.Repeat("y", 2*maxKeyBytes)
	for _, same := range [][]string{
		{"Bearer z.s", "bearer z.s", "BEARER z.s", "Bearer   z.s", "Bearer z.other", "Bearer z", "bearer z."},
		{"Bearer x.s", "bEARER x"}, // by the rule for "*"
		{"Bearer " + long + ".s", "Bearer " + long},
		{"Bearer .s", "bearer ."},
	} {
		for i, token := range same {
			a := n.do(t, "PUT", "/v1/collections/c/docs/a", `{}`, "Authorization", token)
			if passed := a.status == 200; passed != (i == 0) {
				t.Errorf("%.40q after %.40q: status %d", token, same[0], a.status)
			}
		}
		for _, none := range []string{"", "Bearer", "Bearer ", "Basic z.s", "Bearerz.s"} {
			for range 2 {
				n.want(t, 200, nil, "PUT", "/v1/collections/c/docs/a", `{}`, "Authorization", none)
			}
		}
	}
}

// A batch is accepted if a single write would be, but then counts as many writes as it has operations.
func TestRateLimitOfBatches(t *testing.T) {
	var seconds atomic.Int64
	seconds.Store(1_000)
	n := startNode(t, func(o *settings) { o.Now = func() time.Time { return time.Unix(seconds.Load(), 0) } })
	n.want(t, 200, nil, "PUT", "/v1/cluster/limits",
		`{"rate_limits":[{"scope":"collection","name":"c","writes_per_second":1,"burst":4}]}`)
	batch := func(operations, status int) {
		t.Helper()
		var list []string
		for i := range operations {
			list = append(list, fmt.Sprintf(`{"op":"put_doc","id":"d%d","doc":{}}`, i))
		}
		n.want(t, status, nil, "POST", "/v1/collections/c/batch", `{"operations":[`+strings.Join(list, ",")+`]}`)
	}
	single := func(status int) {
		t.Helper()
		n.want(t, status, nil, "PUT", "/v1/collections/c/docs/d0", `{}`)
	}
	batch(3, 200)
	single(200)
	single(429)
	seconds.Add(1)
	batch(10, 200) // uses nine writes in advance
	seconds.Add(9)
	batch(1, 429)
	single(429)
	seconds.Add(1)
	single(200)
	single(429)
	n.want(t, 201, nil, "PUT", "/v1/collections/other/docs/d0", `{}`)
}

// After limits are removed, setting the same ones again starts with a full burst.
func TestRemovingLimitsResetsThem(t *testing.T) {
	n := startNode(t, nil)
	const path = "/v1/collections/c/docs/d"
	const limits = `{"rate_limits":[{"scope":"collection","name":"c","writes_per_second":0.001,"burst":1}]}`
	n.want(t, 200, nil, "PUT", "/v1/cluster/limits", limits)
	n.want(t, 201, nil, "PUT", path, `{}`)
	n.want(t, 429, nil, "PUT", path, `{}`)
	n.want(t, 200, nil, "PUT", "/v1/cluster/limits", `{"rate_limits":[]}`)
	n.want(t, 200, nil, "PUT", path, `{}`)
	n.want(t, 200, nil, "PUT", "/v1/cluster/limits", limits)
	n.want(t, 200, nil, "PUT", path, `{}`)
	n.want(t, 429, nil, "PUT", path, `{}`)
}
