package httpapi

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"runtime/pprof"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
	"github.com/snipdb/snipdb/storage/testenv"
)

// lines returns how many import lines had this outcome at the node.
func (n *node) lines(outcome string) int {
	return int(testutil.ToFloat64(n.server.metrics.importLines.WithLabelValues(outcome)))
}

// proposeInOrder delays the proposal of each document until its step is ready, and returns the step's error.
func (n *node) proposeInOrder(steps map[string]func() (ready bool, err error)) {
	n.onPropose = func(ctx context.Context, c *command.Command) error {
		step := steps[c.GetMutation().GetPutDocument().GetId()]
		for step != nil {
			if ready, err := step(); ready {
				return err
			}
			if !contract.Pause(ctx, time.Millisecond) {
				return &contract.OutcomeUnknownError{Cause: ctx.Err()}
			}
		}
		return nil
	}
}

// heldImport sends lines without ending the body, and returns all answers.
func (n *node) heldImport(tb testing.TB, query, body string) []wire.ImportResult {
	tb.Helper()
	w, resp := n.openImport(tb, query)
	if _, err := io.WriteString(w, body); err != nil {
		tb.Fatal(err)
	}
	return answersOf(tb, resp.Body)
}

// answersOf reads the answers up to the last line.
func answersOf(tb testing.TB, body io.Reader) (results []wire.ImportResult) {
	tb.Helper()
	for lines := bufio.NewReader(body); ; {
		text, err := lines.ReadBytes('\n')
		if err != nil {
			tb.Fatalf("after %+v: %v", results, err)
		}
		results = append(results, parseLines(tb, text)...)
		if results[len(results)-1].Done {
			return results
		}
	}
}

// wantAnswers compares the lines' numbers and status codes, and returns the last line.
func wantAnswers(tb testing.TB, results []wire.ImportResult, want string) wire.ImportResult {
	tb.Helper()
	var got []string
	for _, r := range results {
		if !r.Done {
			got = append(got, fmt.Sprintf("%d:%d", r.Line, r.Status))
		}
	}
	if strings.Join(got, " ") != want {
		tb.Fatalf("answers %v, want %s: %+v", got, want, results)
	}
	return results[len(results)-1]
}

// An import ends before its body does, while a line is still being written. The line's result must not be
// lost.
func TestImportThatEndsEarlyAnswersAllLines(t *testing.T) {
	for name, tc := range map[string]struct {
		query, body string
		err         error // of the second document
		want        string
		code        wire.Code
		last        int
	}{
		"a bad line": {"?stop_on_error=true", "{\"id\":\"d1\"}\nnot json\n", nil, "1:201 2:400", wire.CodeInvalidJSON, 2},
		"leadership lost": {"", "{\"id\":\"d1\"}\n{\"id\":\"d2\"}\n", &contract.NotLeaderError{Leader: contract.LeaderInfo{ID: "n2"}},
			"1:201 2:503", wire.CodeNotLeader, 1},
	} {
		t.Run(name, func(t *testing.T) {
			leader, follower := startPair(t, nil)
			for i, n := range []*node{leader, follower} {
				var proposed atomic.Bool
				leader.proposeInOrder(map[string]func() (bool, error){
					"d1": func() (bool, error) { proposed.Store(true); return n.lines("refused") > 0, nil },
					"d2": func() (bool, error) { return proposed.Load(), tc.err },
				})
				want := strings.ReplaceAll(tc.want, "201", fmt.Sprint(201-i)) // the second time, the document is there
				last := wantAnswers(t, n.heldImport(t, tc.query, tc.body), want)
				if last.Code != string(tc.code) || last.LastLine != tc.last || last.Applied != 1 || last.Failed != 1 {
					t.Errorf("%+v", last)
				}
			}
		})
	}
}

// The first line is being written, and the second waits for it. Shutdown finishes the first and refuses the
// second. The third is being written too, which shows that the second has been read.
func TestShutdownDuringAnImport(t *testing.T) {
	testenv.Long(t)
	for name, at := range map[string]int{"leader": 0, "follower": 1} {
		t.Run(name, func(t *testing.T) {
			leader, follower := startPair(t, nil)
			n := []*node{leader, follower}[at]
			var proposed sync.WaitGroup
			held := func() func() (bool, error) {
				proposed.Add(1)
				done := sync.OnceFunc(proposed.Done)
				return func() (bool, error) { done(); return n.lines("refused") > 0, nil }
			}
			leader.proposeInOrder(map[string]func() (bool, error){"a": held(), "b": held()})
			w, resp := n.openImport(t)
			if _, err := io.WriteString(w, "{\"id\":\"a\"}\n{\"id\":\"a\"}\n{\"id\":\"b\"}\n"); err != nil {
				t.Fatal(err)
			}
			proposed.Wait()
			ctx, cancel := contextFor(20 * time.Second)
			defer cancel()
			shut := make(chan error, 1)
			go func() { shut <- n.server.Shutdown(ctx) }()
			last := wantAnswers(t, answersOf(t, resp.Body), "1:201 2:503 3:201")
			if last.Code != string(wire.CodeNotReady) || last.LastLine != 1 || last.Applied != 2 || last.Failed != 1 {
				t.Errorf("%+v", last)
			}
			if err := <-shut; err != nil {
				t.Error(err)
			}
		})
	}
}

func TestADrainingNodeRefusesAnImport(t *testing.T) {
	n := startNode(t, func(*settings) {})
	n.server.stop() // the first step of Shutdown, after which open connections are still served
	var problem wire.Problem
	n.want(t, 503, &problem, "POST", "/v1/collections/c/import", `{"id":"a"}`, "Content-Type", wire.TypeNDJSON)
	if problem.Outcome != contract.OutcomeNotApplied {
		t.Errorf("%+v", problem)
	}
}

// If the body is truncated, its last line may be incomplete, even if it looks complete. It must not be
// applied.
func TestImportWithATruncatedBody(t *testing.T) {
	leader, follower := startPair(t, nil)
	for _, n := range []*node{leader, follower} {
		for _, half := range []string{"", "{\"id\":\"b\"", "{\"id\":\"b\"}"} {
			conn := n.startRequest(t, "POST", "/v1/collections/c/import", wire.TypeNDJSON, -1)
			for _, chunk := range []string{"{\"id\":\"a\"}\n", "{\"id\":\"x\",\"nope\":1}\n" + half} {
				if _, err := fmt.Fprintf(conn, "%x\r\n%s\r\n", len(chunk), chunk); err != nil {
					t.Fatal(err)
				}
			}
			if err := conn.CloseWrite(); err != nil {
				t.Fatal(err)
			}
			resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil {
				t.Fatal(err)
			}
			results := answersOf(t, resp.Body)
			results[0].Status = 200 // or 201
			last := wantAnswers(t, results, "1:200 2:400")
			if last.Code != string(wire.CodeTimeout) || !strings.Contains(last.Detail, "the body broke off") ||
				last.LastLine != 2 || last.Outcome != "" {
				t.Errorf("%q: %+v", half, last)
			}
			_ = conn.Close()
		}
	}
	leader.want(t, 404, nil, "GET", "/v1/collections/c/docs/b", "")
}

// A client sends the whole body and disconnects. The import must end, although a line is still being written.
func TestImportOfADisconnectedClient(t *testing.T) {
	leader, follower := startPair(t, nil)
	for _, n := range []*node{leader, follower} {
		proposed, cut, release := make(chan struct{}), make(chan error, 1), make(chan struct{})
		leader.onPropose = func(ctx context.Context, _ *command.Command) error {
			close(proposed)
			select {
			case <-ctx.Done():
			case <-release:
			}
			cut <- ctx.Err()
			return &contract.OutcomeUnknownError{Cause: ctx.Err()}
		}
		const body = "{\"id\":\"a\"}\n"
		conn := n.startRequest(t, "POST", "/v1/collections/c/import", wire.TypeNDJSON, len(body))
		if _, err := io.WriteString(conn, body); err != nil {
			t.Fatal(err)
		}
		<-proposed
		_ = conn.Close()
		waitFor(t, "the end of the import", func() bool {
			served, _ := n.server.gates[classBulk].Load()
			return served == 0
		})
		close(release)
		if err := <-cut; n == leader && !errors.Is(err, context.Canceled) {
			t.Error(err)
		}
	}
}

// A client that continues after last_line loses nothing.
func TestImportLastLine(t *testing.T) {
	bad := &snippet.FieldError{Field: "title", Reason: "is bad"}
	for name, tc := range map[string]struct {
		query string
		err   error // of the second line, which fails after the third was applied
		want  string
		last  int
	}{
		"no leader":                {"", contract.ErrNoLeader, "1:201 2:503 3:201", 1},
		"an unknown outcome":       {"", &contract.OutcomeUnknownError{}, "1:201 2:504 3:201", 1},
		"a bad line":               {"", bad, "1:201 2:422 3:201", 3},
		"a bad line that stops it": {"?stop_on_error=true", bad, "1:201 2:422 3:201", 2},
		"no leader, stop_on_error": {"?stop_on_error=true", contract.ErrNoLeader, "1:201 2:503 3:201", 1},
	} {
		t.Run(name, func(t *testing.T) {
			n := startNode(t, nil)
			n.proposeInOrder(map[string]func() (bool, error){
				"d1": func() (bool, error) { return n.lines("applied") == 2, tc.err },
			})
			last := wantAnswers(t, n.imported(t, tc.query, importBody(3)), tc.want)
			if last.LastLine != tc.last || last.Applied != 2 || last.Failed != 1 {
				t.Errorf("%+v", last)
			}
		})
	}
}

// stallLines is so high that the answers fill all buffers between a leader and a client.
const stallLines = 40_000

// sendFirst imports as Python's requests does: it sends everything before it reads. The body has many
// invalid lines, a valid one, and more blanks than all buffers hold. It returns the number of answers and
// the last line.
func (n *node) sendFirst(tb testing.TB, query string) (answers int, last wire.ImportResult) {
	tb.Helper()
	bad := fmt.Sprintf("{\"id\":\"%s\",\"x\":1}\n", strings.Repeat("i", 250))
	body := strings.Repeat(bad, stallLines) + "{\"id\":\"a\"}\n" + strings.Repeat(strings.Repeat(" ", 1<<20)+"\n", 16)
	conn := n.startRequest(tb, "POST", "/v1/collections/c/import"+query, wire.TypeNDJSON, len(body))
	if _, err := io.WriteString(conn, body); err != nil {
		_ = pprof.Lookup("goroutine").WriteTo(os.Stderr, 2) // to see who does not read
		tb.Fatalf("the body could not be sent: %v", err)
	}
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		tb.Fatal(err)
	}
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		tb.Fatal(err)
	}
	answers = bytes.Count(text, []byte("\n")) - 1
	text = text[bytes.LastIndexByte(text[:len(text)-1], '\n')+1:]
	return answers, parseLines(tb, text)[0]
}

func TestImportWhoseAnswersAreNotRead_Timed(t *testing.T) {
	testenv.Timed(t)
	leader, follower := startPair(t, func(o *settings) { o.Import.Stall = 200 * time.Millisecond })
	for name, n := range map[string]*node{"leader": leader, "follower": follower} {
		answers, last := n.sendFirst(t, "")
		if last.LastLine != answers || last.Code != string(wire.CodeTimeout) ||
			!strings.Contains(last.Detail, "were not read") || !strings.Contains(last.Detail, "results=errors") {
			t.Errorf("%s: after %d answers: %+v", name, answers, last)
		}
	}
}

func TestImportWithErrorsOnly(t *testing.T) {
	testenv.Long(t)
	leader, follower := startPair(t, nil)
	for name, n := range map[string]*node{"leader": leader, "follower": follower} {
		answers, last := n.sendFirst(t, "?results=errors")
		if last.LastLine != stallLines+1 || last.Applied != 1 || last.Failed != stallLines || last.Code != "" {
			t.Errorf("%s: %+v", name, last)
		}
		if answers < 100 || answers > 1000 {
			t.Errorf("%s: %d errors are listed", name, answers)
		}
	}
	results := leader.imported(t, "?results=errors", importBody(500))
	if len(results) != 1 || results[0].Applied != 500 {
		t.Errorf("%d lines, the first is %+v", len(results), results[0])
	}
	results = leader.imported(t, "?results=errors", importBody(5)+"x\n"+importBody(5))
	if len(results) != 2 || results[0].Line != 6 ||
		results[0].Code != string(wire.CodeInvalidJSON) || results[1].Applied != 10 {
		t.Errorf("%d lines, the first is %+v", len(results), results[0])
	}
	leader.want(
		t, 400, nil, "POST", "/v1/collections/c/import?results=some", importBody(1), "Content-Type",
		wire.TypeNDJSON,
	)
}
