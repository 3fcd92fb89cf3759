// Package ctltest runs snipctl's commands within a test, against fake nodes.
package ctltest

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// CheckWhole checks at every width that what people copy is in one piece, and that a line is too wide only if it has
// nothing else.
func CheckWhole(t *testing.T, name string, render func(io.Writer) error, copied ...string) {
	t.Helper()
	for columns := 20; columns <= 200; columns++ {
		t.Setenv("COLUMNS", strconv.Itoa(columns))
		var out strings.Builder
		if err := render(&out); err != nil {
			t.Fatal(err)
		}
		for _, value := range copied {
			if !strings.Contains(out.String(), value) {
				t.Fatalf("%s, %d columns: %q is broken in\n%s", name, columns, value, &out)
			}
		}
		for line := range strings.SplitSeq(out.String(), "\n") {
			isOneValue := slices.Contains(copied, line) || !strings.Contains(line, " ")
			if display.CellWidth(line) > columns && !isOneValue {
				t.Fatalf("%s, %d columns: the line %q is too wide in\n%s", name, columns, line, &out)
			}
		}
	}

}

// Result is what snipctl printed, and its exit code.
type Result struct {
	Code        int
	Out, ErrOut string
}

// FakeNode serves the JSON of what answer returns. answer may set a status first.
func FakeNode(t *testing.T, id string, answer func(w http.ResponseWriter, r *http.Request) any) (url string) {
	t.Helper()
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", wire.TypeJSON)
		w.Header().Set(wire.HeaderNode, id)
		w.Header().Set(wire.HeaderIndex, "7")
		_ = json.NewEncoder(w).Encode(answer(w, r))
	}))
	t.Cleanup(s.Close)
	return s.URL
}

// Server answers every request with the same status and body, and records the requests.
func Server(t *testing.T, status int, body any) (string, *[]*http.Request) {
	t.Helper()
	var seen []*http.Request
	url := FakeNode(t, "n1", func(w http.ResponseWriter, r *http.Request) any {
		seen = append(seen, r)
		if status >= 400 {
			w.Header().Set("Content-Type", wire.TypeProblem)
		}
		w.WriteHeader(status)
		return body
	})
	return url, &seen
}

// Unreachable returns an address on which nothing listens.
func Unreachable() string {
	s := httptest.NewServer(nil)
	s.Close()
	return s.URL
}

// Problem returns a node's error with this code.
func Problem(code wire.Code) wire.Problem {
	outcome := client.OutcomeNotApplied
	if code == wire.CodeOutcomeUnknown {
		outcome = client.OutcomeUnknownToNode
	}
	return wire.Problem{
		Status:    code.Info().Status,
		Code:      code,
		Title:     code.Info().Title,
		Detail:    "the reason",
		Outcome:   outcome,
		RequestID: "r1",
	}
}

// SampleStatus has addresses that nothing listens on: doctor connects to every node.
func SampleStatus() *wire.Status {
	return &wire.Status{ClusterID: "c1", Leader: "n1", Term: 4, Nodes: []wire.NodeStatus{
		{
			ID:            "n1",
			HTTPAddr:      "http://127.0.0.1:1",
			Role:          "leader",
			Voter:         true,
			Reachable:     true,
			Term:          4,
			AppliedIndex:  1200,
			CommitIndex:   1200,
			LogBytes:      5 << 20,
			DBBytes:       3 << 30,
			SnapshotIndex: 1000,
			SnapshotAge:   4000,
			Version:       "v1",
			DiskFreeBytes: 40 << 30,
			State:         wire.StateStatus{Verdict: wire.StateAgreed},
			Storage: wire.StorageStatus{
				Stall: "none",
				Options: map[string]wire.OptionValue{
					"a": {Value: "1", Source: "profile default"}, "b": {Value: "2", Source: "flag"},
				},
			},
		},
		{
			ID:            "n2",
			HTTPAddr:      "http://127.0.0.1:2",
			Role:          "follower",
			Voter:         true,
			Reachable:     true,
			Restoring:     true,
			Term:          4,
			AppliedIndex:  900,
			CommitIndex:   1100,
			Lag:           300,
			LogBytes:      100,
			Version:       "v1",
			DiskFreeBytes: 1 << 20,
			Errors:        []string{"disk is low", "two\nlines\x1b[2J"},
			State:         wire.StateStatus{Verdict: wire.StateDiverged},
			Storage: wire.StorageStatus{
				Stall: "slowdown",
				Options: map[string]wire.OptionValue{
					"a": {Value: "1", Source: "profile default"}, "b": {Value: "3", Source: "profile small"},
				},
			},
		},
		{ID: "n3", HTTPAddr: "http://127.0.0.1:3", Role: "unknown", Voter: true, Errors: []string{"connection refused"}},
	}}
}

// SampleNode answers as a node with two collections, three members and two limits.
func SampleNode(t *testing.T) string {
	t.Helper()
	limits := wire.Limits{RateLimits: []wire.RateLimit{
		{Scope: "collection", Name: "notes", WritesPerSecond: 5, Burst: 5}, {Scope: "token", Name: "t1", WritesPerSecond: 7, Burst: 7},
	}}
	return FakeNode(t, "n1", func(_ http.ResponseWriter, r *http.Request) any {
		switch r.URL.Path {
		case "/v1/cluster/status":
			return SampleStatus()
		case "/v1/cluster/members":
			return wire.MemberList{Items: []wire.Member{{ID: "n1", Leader: true}, {ID: "n2"}}}
		case "/v1/collections":
			return wire.CollectionList{Items: []wire.Collection{{Name: "notes"}, {Name: "news"}}}
		}
		if r.Method == http.MethodPut {
			limits = wire.Limits{}
			_ = json.NewDecoder(r.Body).Decode(&limits)
		}
		return limits
	})
}

// Runner returns a function that runs the program, with the endpoint in front of its arguments.
func Runner(program cli.Program) func(t *testing.T, endpoint, stdin string, args ...string) Result {
	return func(t *testing.T, endpoint, stdin string, args ...string) Result {
		t.Helper()
		var out, errOut bytes.Buffer
		if endpoint != "" {
			args = append([]string{"--endpoints", endpoint}, args...)
		}
		code := program.Run(t.Context(), args, strings.NewReader(stdin), &out, &errOut)
		return Result{code, out.String(), errOut.String()}
	}
}
