package main

import (
	"bytes"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

var update = flag.Bool("update", false, "write the golden files anew")

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// result is what snipctl printed, and its exit code.
type result struct {
	code        int
	out, errOut string
}

// snipctl runs the program with the endpoint in front.
func snipctl(t *testing.T, endpoint, stdin string, args ...string) result {
	t.Helper()
	var out, errOut bytes.Buffer
	if endpoint != "" {
		args = append([]string{"--endpoints", endpoint}, args...)
	}
	code := run(args, strings.NewReader(stdin), &out, &errOut)
	return result{code, out.String(), errOut.String()}
}

// fakeNode serves the JSON of what answer returns. answer may set a status first.
func fakeNode(t *testing.T, id string, answer func(w http.ResponseWriter, r *http.Request) any) (url string) {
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

// server answers every request with the same status and body, and records the requests.
func server(t *testing.T, status int, body any) (string, *[]*http.Request) {
	t.Helper()
	var seen []*http.Request
	url := fakeNode(t, "n1", func(w http.ResponseWriter, r *http.Request) any {
		seen = append(seen, r)
		if status >= 400 {
			w.Header().Set("Content-Type", wire.TypeProblem)
		}
		w.WriteHeader(status)
		return body
	})
	return url, &seen
}

// unreachable returns an address on which nothing listens.
func unreachable() string {
	s := httptest.NewServer(nil)
	s.Close()
	return s.URL
}

func problem(code wire.Code) wire.Problem {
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

//test:timed
func TestExitCodes(t *testing.T) {
	for _, c := range []struct {
		name     string
		code     wire.Code
		args     []string
		want     int
		wantText string
	}{
		{"missing document", wire.CodeNotFound, []string{"doc", "get", "c", "d"}, exitNotFound, "snipctl: the reason\n"},
		{"other revision", wire.CodeRevisionMismatch,
			[]string{"doc", "patch", "c", "d", "--title", "x", "--if-revision", "3"}, exitConflict, "the reason"},
		{"existing collection", wire.CodeAlreadyExists, []string{"collection", "create", "c"}, exitConflict, "the reason"},
		{"missing collection", wire.CodeRevisionMismatch, []string{"collection", "update", "c", "--metric", "dot"},
			exitNotFound, `there is no collection "c"`},
		{"invalid field", wire.CodeInvalidField, []string{"doc", "patch", "c", "d", "--title", "x"}, exitFailed, "the reason"},
		{"no leader", wire.CodeNoLeader, []string{"doc", "delete", "c", "d"}, exitUnavailable, "the reason"},
		{"overload", wire.CodeOverloaded, []string{"doc", "delete", "c", "d"}, exitUnavailable, "the reason"},
		{"unknown outcome", wire.CodeOutcomeUnknown, []string{"doc", "delete", "c", "d"}, exitUnknown,
			"the write may have been applied"},
		{"internal error", wire.CodeInternal, []string{"doc", "get", "c", "d"}, exitFailed, "the reason (request r1)"},
	} {
		t.Run(c.name, func(t *testing.T) {
			url, _ := server(t, c.code.Info().Status, problem(c.code))
			got := snipctl(t, url, "", append([]string{"--timeout", "300ms"}, c.args...)...)
			if got.code != c.want || !strings.Contains(got.errOut, c.wantText) || got.out != "" {
				t.Errorf("code %d, want %d; stdout %q, stderr %q", got.code, c.want, got.out, got.errOut)
			}
		})
	}
}

func TestVersionFlag(t *testing.T) {
	got := snipctl(t, "http://127.0.0.1:1", "", "--version")
	if got.code != 0 || got.out != "snipctl version "+version+"\n" {
		t.Errorf("code %d, stdout %q, stderr %q", got.code, got.out, got.errOut)
	}
}

func TestUsageErrors(t *testing.T) {
	for _, args := range [][]string{
		{"frob"},
		{},
		{"doc"},
		{"doc", "get", "only-one"},
		{"doc", "get", "c", "d", "--frob"},
		{"-o", "xml", "version"},
		{"--timeout", "0s", "version"},
		{"--endpoints", "ftp://x", "version"},
		{"--config", "/does/not/exist", "version"},
		{"doc", "get", "c", "d", "--consistency", "sometimes"},
		{"doc", "list", "c", "--owner", "noslash"},
		{"doc", "list", "c", "--limit", "0"},
		{"doc", "patch", "c", "d"},
		{"doc", "patch", "c", "--metadata", `{"a":1}`, "--filter", "", "--created-before", "2026-01-01T00:00:00Z"},
		{"doc", "delete", "c"},
		{"doc", "delete", "c", "--filter", "", "--created-before", "2026-01-01T00:00:00Z"},
		{"doc", "delete", "c", "--owner", "agent/a1", "--created-before", "0001-01-01T00:00:00Z"},
		{"doc", "delete", "c", "d", "--filter", "{}"},
		{"doc", "delete", "c", "--owner", "agent/a1", "--if-revision", "3"},
		{"export", "c", "--updated-since", "yesterday"},
		{"import", "c"},
		{"limits", "set"},
		{"limits", "set", "--collection", "x=0"},
		{"limits", "set", "--collection", "x=1", "--none"},
		{"bench", "kv", "--write-share", "2"},
		{"bench", "kv", "--clients", "0"},
		{"bench", "search", "--owners", "100"},
		{"bench", "search", "--owners", "2x0"},
		{"bench", "search", "--changes", "0.6"},
		{"bench", "search", "--questions", "file"},
		{"bench", "embed-workflows", "--docs", "0"},
		{"collection", "update", "c"},
		{"doc", "put", "c", "d"},
		{"doctor", "--memory", "much"},
		{"doc", "put", "c", "d", "--if-absent", "--if-revision", "3"},
	} {
		if got := snipctl(t, "", "", args...); got.code != exitUsage || !strings.Contains(got.errOut, "snipctl: ") {
			t.Errorf("snipctl %q: code %d, stderr %q", args, got.code, got.errOut)
		}
	}
}

func TestUnreachableNode(t *testing.T) {
	url := unreachable()
	for _, args := range [][]string{
		{"--timeout", "300ms", "doc", "get", "c", "d"},
		{"status"},
		{"--timeout", "300ms", "wait"},
	} {
		begin := time.Now()
		if got := snipctl(t, url, "", args...); got.code != exitUnavailable {
			t.Errorf("snipctl %q: code %d, stderr %q", args, got.code, got.errOut)
		}
		if took := time.Since(begin); took >= firstResponseTimeout {
			t.Errorf("snipctl %q took %s", args, took)
		}
	}
}

// A command that gets no answer says so, and ends sooner than its requests would if no node runs.
//
//test:timed
func TestNoNodeRuns(t *testing.T) {
	url := unreachable()
	got := snipctl(t, url, "", "--timeout", "300ms", "search", "c", "text")
	if got.code != exitUnavailable || !strings.Contains(got.errOut, "connection refused") {
		t.Errorf("got %+v", got)
	}
	var out bytes.Buffer
	a := &app{endpoints: []string{url}, stderr: &out, timeout: 30 * time.Second}
	ctx, giveUp := context.WithCancelCause(t.Context())
	a.retries.giveUp = giveUp
	a.retrying(client.RetryEvent{Attempt: 1, Err: io.EOF})
	a.retries.begin = time.Now().Add(-firstResponseTimeout)
	a.retrying(client.RetryEvent{Attempt: 2, Err: io.EOF})
	if cause := context.Cause(ctx); exitCode(cause) != exitUnavailable || !strings.Contains(cause.Error(), "start one") {
		t.Errorf("after %s: %v", firstResponseTimeout, cause)
	}
	if !strings.Contains(out.String(), "EOF; trying again for up to 10s\n") {
		t.Errorf("meanwhile it said %q", out.String())
	}

	ctx, a.retries.giveUp = context.WithCancelCause(t.Context())
	a.retrying(client.RetryEvent{Attempt: 1, Err: &client.Error{Status: http.StatusServiceUnavailable}})
	a.retries.begin = time.Now().Add(-firstResponseTimeout)
	a.retrying(client.RetryEvent{Attempt: 2, Err: io.EOF})
	if ctx.Err() != nil {
		t.Errorf("a node had answered before: %v", context.Cause(ctx))
	}
}

// openTerminal returns both ends of a pseudoterminal: the user's, and the device that a program gets.
func openTerminal(t *testing.T) (screen, device *os.File) {
	t.Helper()
	screen, err := os.OpenFile("/dev/ptmx", os.O_RDWR, 0)
	if err != nil {
		t.Skipf("there are no terminals here: %v", err)
	}
	t.Cleanup(func() { screen.Close() })
	fd := int(screen.Fd())
	number, err := unix.IoctlGetInt(fd, unix.TIOCGPTN)
	if err == nil {
		err = unix.IoctlSetPointerInt(fd, unix.TIOCSPTLCK, 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	device, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", number), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { device.Close() })
	t.Setenv("TERM", "xterm")
	return screen, device
}

// Standard input of a terminal waits for the user, who has to know that.
func TestInputFromATerminal(t *testing.T) {
	screen, keyboard := openTerminal(t)
	if _, err := screen.WriteString("typed\n\x04"); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"doc", "put", "c", "d"}, {"import", "c", "-", "--dry-run", "--prefix", "p"}} {
		var out, errOut bytes.Buffer
		url, _ := server(t, http.StatusOK, wire.Document{ID: "d"})
		code := run(append([]string{"--endpoints", url}, args...), keyboard, &out, &errOut)
		if code != exitOK || !strings.Contains(errOut.String(), "end it with Ctrl-D") {
			t.Errorf("%q: %d, %s%s", args, code, &out, &errOut)
		}
		if _, err := screen.WriteString("typed\n\x04"); err != nil {
			t.Fatal(err)
		}
	}
}

func TestNodeWithCertificates(t *testing.T) {
	// Load the system's root certificates now. Otherwise the first handshake loads them, and on a busy machine that
	// takes longer than the timeout of "snipctl status".
	_, _ = x509.SystemCertPool()
	node := httptest.NewUnstartedServer(http.NotFoundHandler())
	node.Config.ErrorLog = log.New(io.Discard, "", 0)
	node.StartTLS()
	defer node.Close()
	for _, args := range [][]string{{"status"}, {"doc", "get", "c", "d"}} {
		if got := snipctl(t, node.Listener.Addr().String(), "", args...); !strings.Contains(got.errOut, "--certs-dir") {
			t.Errorf("snipctl %q without --certs-dir: %s", args, got.errOut)
		}
		if got := snipctl(t, node.URL, "", args...); !strings.Contains(got.errOut, "SNIPCTL_CERTS_DIR") {
			t.Errorf("snipctl %q with https, and without --certs-dir: %s", args, got.errOut)
		}
	}
}

func TestDocPutSplitsText(t *testing.T) {
	var body wire.DocumentInput
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodPut || r.URL.EscapedPath() != "/v1/collections/c/docs/a%2Fb" ||
			r.Header.Get(wire.HeaderIdempotencyKey) == "" {
			t.Errorf("%s %s, key %q", r.Method, r.URL.EscapedPath(), r.Header.Get(wire.HeaderIdempotencyKey))
		}
		if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
			t.Error(err)
		}
		w.Header().Set("Content-Type", wire.TypeJSON)
		w.WriteHeader(http.StatusCreated)
		fmt.Fprint(w, `{"collection":"c","id":"a/b","title":"T","revision":9,"snippet_count":2}`)
	}))
	t.Cleanup(s.Close)
	got := snipctl(t, s.URL, "# One\n\ntext\n\n# Two\n\nmore", "doc", "put", "c", "a/b", "--title", "T", "--owner",
		"agent/a1", "--metadata", `{"k":1}`)
	if got.code != exitOK || !strings.Contains(got.out, "revision    9\n") {
		t.Fatalf("got %+v", got)
	}
	if len(body.Content) != 2 || body.Title != "T" || body.Owner == nil ||
		*body.Owner != (wire.Owner{Type: "agent", ID: "a1"}) || string(body.Metadata) != `{"k":1}` {
		t.Errorf("sent %+v", body)
	}
}

func TestDocPutRejectsInvalidJSON(t *testing.T) {
	url, seen := server(t, 200, nil)
	for text, reason := range map[string]string{
		`{"contents":"x"}`:          "contents",
		"\uFEFF" + `{"contents":1}`: "contents", // it was taken for plain text
		`{"content":"\ud800"}`:      `\ud800`,
		"{\"content\":\"caf\xe9\"}": "invalid UTF-8",
	} {
		got := snipctl(t, url, text, "doc", "put", "c", "d")
		if got.code != exitFailed || !strings.Contains(got.errOut, reason) || len(*seen) != 0 {
			t.Errorf("%s: got %+v, %d requests", text, got, len(*seen))
		}
	}
}

// The file gets its name only when the export is complete.
func TestExportRenamesACompleteFile(t *testing.T) {
	broken := true
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasSuffix(r.URL.Path, "/export") {
			w.Header().Set("Content-Type", wire.TypeJSON)
			fmt.Fprint(w, `{"name":"c","analyzer":"english","metric":"cosine","approximate":true}`)
			return
		}
		w.Header().Set("Content-Type", wire.TypeNDJSON)
		fmt.Fprint(w, "{\"id\":\"a\"}\n{\"id\":\"b\"}\n")
		if broken {
			_ = http.NewResponseController(w).Flush()
			panic(http.ErrAbortHandler)
		}
	}))
	t.Cleanup(s.Close)
	file := filepath.Join(t.TempDir(), "docs.ndjson")
	got := snipctl(t, s.URL, "", "export", "c", file)
	if _, err := os.Stat(file); got.code == exitOK || !strings.Contains(got.errOut, `--after "b"`) ||
		!errors.Is(err, os.ErrNotExist) {
		t.Errorf("broken off: got %+v, and the file: %v", got, err)
	}
	broken = false
	got = snipctl(t, s.URL, "", "export", "c", file)
	if text, err := os.ReadFile(file); got.code != exitOK || err != nil || strings.Count(string(text), "\n") != 2 ||
		!strings.Contains(got.errOut, file+".snipdb-settings") {
		t.Errorf("got %+v; %q, %v", got, text, err)
	}
	if text, err := os.ReadFile(file + ".snipdb-settings"); !strings.Contains(string(text), `"analyzer":"english"`) {
		t.Errorf("the settings are %q, %v", text, err)
	}
	const create = `snipctl collection create NAME --analyzer english --embedder "" --approximate` + "\n"
	got = snipctl(t, s.URL, "", "export", "c", "-")
	if strings.Count(got.out, "\n") != 2 || !strings.Contains(got.errOut, create) {
		t.Errorf("export to standard output: %+v", got)
	}
}

// golden compares text with a file in testdata.
func golden(t *testing.T, name, got string) {
	t.Helper()
	file := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(file, []byte(got), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("%s differs:\n%s\nwant:\n%s", name, got, want)
	}
}

func TestMembersRemoveForce(t *testing.T) {
	url, seen := server(t, http.StatusNoContent, nil)
	for _, c := range []struct{ flag, want string }{{"", ""}, {"--force", "force=true"}} {
		args := []string{"members", "remove", "n9"}
		if c.flag != "" {
			args = append(args, c.flag)
		}
		if r := snipctl(t, url, "", args...); r.code != 0 {
			t.Fatalf("%v: %+v", args, r)
		}
		last := (*seen)[len(*seen)-1]
		if last.Method != http.MethodDelete || last.URL.Path != "/v1/cluster/members/n9" || last.URL.RawQuery != c.want {
			t.Errorf("%v sends %s %s", args, last.Method, last.URL)
		}
	}
}

func TestDeletingACollectionCountsWhatThereIsNow(t *testing.T) {
	url, seen := server(t, http.StatusOK, wire.Collection{Name: "c", Documents: 7})
	got := snipctl(t, url, "", "collection", "delete", "c")
	if got.code != exitUsage || !strings.Contains(got.errOut, "7 documents") || len(*seen) != 1 {
		t.Fatalf("got %+v, %d requests", got, len(*seen))
	}
	if r := (*seen)[0]; r.Method != http.MethodGet || r.URL.Query().Get(wire.ParamConsistency) != "linearizable" {
		t.Errorf("%s %s", r.Method, r.URL)
	}
}
