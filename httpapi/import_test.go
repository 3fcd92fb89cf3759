package httpapi

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/testenv"
)

// imported sends an import and returns the answers.
func (n *node) imported(tb testing.TB, query, body string) []wire.ImportResult {
	tb.Helper()
	a := n.want(tb, 200, nil, "POST", "/v1/collections/c/import"+query, body, "Content-Type", wire.TypeNDJSON)
	return parseLines(tb, a.body)
}

func parseLines(tb testing.TB, body []byte) []wire.ImportResult {
	tb.Helper()
	var out []wire.ImportResult
	for line := range bytes.Lines(body) {
		var r wire.ImportResult
		if err := json.Unmarshal(line, &r); err != nil {
			tb.Fatalf("line %q: %v", line, err)
		}
		out = append(out, r)
	}
	return out
}

func importBody(lines int) string {
	var b strings.Builder
	for i := range lines {
		fmt.Fprintf(&b, "{\"id\":\"d%d\",\"content\":\"text %d\"}\n", i, i)
	}
	return b.String()
}

func TestImport(t *testing.T) {
	leader, follower := startPair(t, nil)
	for _, n := range []*node{leader, follower} {
		results := n.imported(t, "", importBody(500))
		if len(results) != 501 {
			t.Fatalf("%d lines", len(results))
		}
		for i, r := range results[:500] {
			if r.Line != i+1 || r.ID != fmt.Sprint("d", i) || r.Status/100 != 2 || r.Revision == 0 {
				t.Fatalf("line %d: %+v", i+1, r)
			}
		}
		last := results[500]
		if !last.Done || last.LastLine != 500 || last.Applied != 500 || last.Failed != 0 || last.Code != "" {
			t.Errorf("last line %+v", last)
		}
	}
	var doc wire.Document
	leader.want(t, 200, &doc, "GET", "/v1/collections/c/docs/d499", "")
}

func TestImportContinuesAfterBadLines(t *testing.T) {
	n := startNode(t, nil)
	const body = "{\"id\":\"a\"}\n\nnonsense\n{\"id\":\"z\"}" // a blank line, and no newline at the end
	last := wantAnswers(t, n.imported(t, "", body), "1:201 3:400 4:201")
	if last.Applied != 2 || last.Failed != 1 || last.LastLine != 4 {
		t.Errorf("%+v", last)
	}
	stopped := n.imported(t, "?stop_on_error=true", body+strings.Repeat("\n{\"id\":\"later\"}", 500))
	last = stopped[len(stopped)-1]
	if !last.Done || last.Code == "" || last.LastLine != 3 {
		t.Errorf("stop_on_error: %+v", last)
	}
}

// Each document is written many times, with proposals of different length and invalid lines in between.
func TestImportKeepsTheOrderOfADocument(t *testing.T) {
	n := startNode(t, nil)
	var count atomic.Int64
	n.onPropose = func(ctx context.Context, _ *command.Command) error {
		contract.Pause(ctx, time.Duration(count.Add(1)%7)*time.Millisecond)
		return ctx.Err()
	}
	var b strings.Builder
	for i := range 400 {
		fmt.Fprintf(&b, "{\"id\":\"d%d\",\"title\":\"%d\"}\n", i%5, i/5)
		fmt.Fprintf(&b, "{\"id\":\"d%d\",\"title\":1}\n", i%5)
	}
	results := n.imported(t, "", b.String())
	if last := results[len(results)-1]; last.Applied != 400 || last.Failed != 400 {
		t.Fatalf("%+v", last)
	}
	for i := range 5 {
		var doc wire.Document
		n.want(t, 200, &doc, "GET", fmt.Sprintf("/v1/collections/c/docs/d%d", i), "")
		if doc.Title != "79" {
			t.Errorf("document %d ended as %s", i, doc.Title)
		}
	}
}

func TestImportDuringAnOverload(t *testing.T) {
	n := startNode(t, nil)
	var refusals atomic.Int64
	n.onPropose = func(context.Context, *command.Command) error {
		if refusals.Add(1) <= 30 {
			return &contract.OverloadError{Reason: contract.QueueFull}
		}
		return nil
	}
	if last := n.imported(t, "", importBody(50)); last[50].Applied != 50 {
		t.Errorf("%+v", last[50])
	}
}

// Several concurrent imports together must not fill the queue for writes.
func TestImportWindowIsShared(t *testing.T) {
	const window = 4
	n := startNode(t, func(o *settings) { o.Import.Window = window })
	var proposed atomic.Int64
	n.onPropose = func(ctx context.Context, _ *command.Command) error {
		defer proposed.Add(-1)
		if now := proposed.Add(1); now > window {
			t.Errorf("%d lines are proposed at the same time", now)
		}
		contract.Pause(ctx, time.Millisecond)
		return ctx.Err()
	}
	var wait sync.WaitGroup
	for range 3 {
		wait.Go(func() {
			if last := n.imported(t, "", importBody(50)); last[50].Applied != 50 {
				t.Errorf("%+v", last[50])
			}
		})
	}
	wait.Wait()
}

func TestImportEndsWithoutALeader(t *testing.T) {
	n := startNode(t, func(o *settings) { o.Import.Window = 4 })
	var proposals atomic.Int64
	n.onPropose = func(context.Context, *command.Command) error {
		if proposals.Add(1) > 20 {
			return contract.ErrNoLeader
		}
		return nil
	}
	results := n.imported(t, "", importBody(10_000))
	last := results[len(results)-1]
	if !last.Done || last.Code != string(wire.CodeNoLeader) || last.Applied != 20 || last.LastLine > 40 {
		t.Errorf("%+v", last)
	}
}

// openImport starts an import. The test writes the body line by line.
func (n *node) openImport(tb testing.TB, query ...string) (*io.PipeWriter, *http.Response) {
	tb.Helper()
	r, w := io.Pipe()
	req, err := http.NewRequest("POST", n.url+"/v1/collections/c/import"+strings.Join(query, ""), r)
	if err != nil {
		tb.Fatal(err)
	}
	req.Header.Set("Content-Type", wire.TypeNDJSON)
	resp, err := n.client.Do(req)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { _ = w.Close(); _ = resp.Body.Close() })
	return w, resp
}

// The client sends each line only after the answer to the last one.
func TestImportAnswersWhileItReads(t *testing.T) {
	leader, follower := startPair(t, nil)
	for _, n := range []*node{leader, follower} {
		w, resp := n.openImport(t)
		lines := bufio.NewReader(resp.Body)
		for i := range 20 {
			if _, err := fmt.Fprintf(w, "{\"id\":\"d%d\"}\n", i); err != nil {
				t.Fatal(err)
			}
			text, err := lines.ReadBytes('\n')
			if err != nil {
				t.Fatal(err)
			}
			if r := parseLines(t, text)[0]; r.Line != i+1 || r.Status/100 != 2 {
				t.Fatalf("%+v", r)
			}
		}
		_ = w.Close()
		rest, err := io.ReadAll(lines)
		if err != nil || !parseLines(t, rest)[0].Done {
			t.Errorf("%v %s", err, rest)
		}
	}
}

// If a client never reads the answers, the server must stop reading lines.
func TestImportBackpressure(t *testing.T) {
	testenv.Long(t)
	n := startNode(t, func(o *settings) {
		o.Import.Window, o.Import.Idle, o.Import.Stall = 8, 500*time.Millisecond, 2*time.Second
	})
	conn := n.startRequest(t, "POST", "/v1/collections/c/import", wire.TypeNDJSON, 1e9)
	_ = conn.SetReadBuffer(4 << 10)
	id := strings.Repeat("i", 200) // makes the error responses long, at little cost for the server
	sent := 0
	for {
		_ = conn.SetWriteDeadline(time.Now().Add(200 * time.Millisecond))
		k, err := fmt.Fprintf(conn, "{\"id\":\"%s\",\"x\":1}\n", id)
		sent += k
		if err != nil {
			break
		}
		if sent > 64<<20 {
			t.Fatal("the server has read 64 MiB from a client that reads nothing")
		}
	}
	// After a while the server disconnects the client.
	waitFor(t, "the end of the import", func() bool {
		served, _ := n.server.gates[classBulk].Load()
		return served == 0
	})
}

func TestImportOfALineThatIsLongerThanTheWindow(t *testing.T) {
	n := startNode(t, func(o *settings) { o.Import.WindowBytes = 100 })
	results := n.imported(t, "", `{"id":"a","content":"`+strings.Repeat("x", 200)+`"}`+"\n"+`{"id":"b"}`)
	if last := results[len(results)-1]; last.Applied != 2 {
		t.Errorf("%+v", last)
	}
}

func TestImportOfALongLine(t *testing.T) {
	n := startNode(t, nil)
	results := n.imported(t, "", "{\"id\":\"a\"}\n{\"id\":\"b\",\"title\":\""+strings.Repeat("x", maxImportLine)+"\"}\n")
	last := results[len(results)-1]
	if last.Code != string(wire.CodeBodyTooLarge) || last.LastLine != 1 || last.Applied != 1 {
		t.Errorf("%+v", last)
	}
}

// curl sends the body only after the server has sent "100 Continue". The test repeats this often, because
// a follower may get the leader's answer before it reads the body.
func TestImportWithExpectContinue(t *testing.T) {
	leader, follower := startPair(t, nil)
	for _, n := range []*node{leader, follower} {
		n.client.Transport.(*http.Transport).ExpectContinueTimeout = time.Minute
		for range 50 {
			a := n.want(
				t, 200, nil, "POST", "/v1/collections/c/import", importBody(3), "Content-Type", wire.TypeNDJSON,
				"Expect", "100-continue",
			)
			if results := parseLines(t, a.body); len(results) != 4 || results[3].Applied != 3 {
				t.Fatalf("%s", a.body)
			}
		}
	}
}

// An overloaded or rate-limited node refuses an import before it reads the body. During an import it only
// delays the client.
func TestRefusedImport(t *testing.T) {
	leader, follower := startPair(t, nil)
	leader.onAdmit = func(int64, bool) error {
		return &contract.OverloadError{Reason: contract.QueueFull, RetryAfter: 2 * time.Second, Detail: "full"}
	}
	for _, n := range []*node{leader, follower} {
		a := n.want(t, 503, nil, "POST", "/v1/collections/c/import", importBody(3), "Content-Type", wire.TypeNDJSON)
		p := a.problem(t)
		if p.Reason != string(contract.QueueFull) ||
			p.Outcome != contract.OutcomeNotApplied || a.header.Get("Retry-After") == "" {
			t.Errorf("%+v, Retry-After %q", p, a.header.Get("Retry-After"))
		}
	}
	leader.onAdmit = nil
	leader.want(
		t, 200, nil, "PUT", "/v1/cluster/limits",
		`{"rate_limits":[{"scope":"collection","name":"c","writes_per_second":0.1,"burst":1}]}`,
	)
	leader.want(t, 201, nil, "PUT", "/v1/collections/c/docs/a", `{}`)
	a := leader.want(t, 429, nil, "POST", "/v1/collections/c/import", importBody(3), "Content-Type", wire.TypeNDJSON)
	p := a.problem(t)
	if p.Reason != string(contract.RateLimited) ||
		p.Outcome != contract.OutcomeNotApplied || a.header.Get("Retry-After") == "" {
		t.Errorf("%+v", p)
	}
	leader.want(t, 200, nil, "PUT", "/v1/cluster/limits", `{"rate_limits":[]}`)
	if results := leader.imported(t, "", importBody(3)); len(results) != 4 {
		t.Errorf("%+v", results)
	}
}
