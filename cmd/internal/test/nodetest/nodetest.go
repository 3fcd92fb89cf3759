// Package nodetest runs nodes inside the test's own process, where the race detector and the count of C objects see
// them. Package proctest runs them as separate processes.
package nodetest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/snipdb/snipdb/cmd/internal/server/node"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/files/sandbox"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// LoadConfig reads settings from a configuration file's text, an environment and flags, as `snipdb serve` does.
func LoadConfig(t *testing.T, yaml string, environ []string, args ...string) (*node.Config, *pflag.FlagSet, error) {
	t.Helper()
	config := new(node.Config)
	flags := pflag.NewFlagSet("serve", pflag.ContinueOnError)
	config.Register(flags)
	if err := flags.Parse(args); err != nil {
		t.Fatal(err)
	}
	file := ""
	if yaml != "" {
		file = filepath.Join(t.TempDir(), "snipdb.yaml")
		if err := os.WriteFile(file, []byte(yaml), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return config, flags, config.Load(flags, file, environ)
}

// version is what a program reports if it was built without a version.
const version = "unknown"

// drainTime keeps a stop from waiting for the test's idle connections.
const drainTime = time.Millisecond

// parserCommand is node.Options.ParserCommand, or nil.
var parserCommand []string

// EnableUploads lets the nodes parse files, in child processes of the test's own program. Call it first in TestMain.
func EnableUploads() {
	const argument = "parse-files"
	if len(os.Args) == 2 && os.Args[1] == argument {
		os.Exit(sandbox.Main())
	}
	parserCommand = []string{os.Args[0], argument}
}

// Run runs a node until the context ends or the node fails.
func Run(ctx context.Context, config *node.Config, log io.Writer) error {
	config.DrainTime = drainTime
	return node.Run(ctx, config, node.Options{Version: version, Log: log})
}

// Start starts a node, waits until it accepts writes, and returns its base URL. stop returns what node.Run returned.
func Start(t *testing.T, config *node.Config, log io.Writer) (base string, stop func() error) {
	t.Helper()
	return StartWithClock(t, config, log, time.Now)
}

// StartWithClock is Start for a node with this wall clock.
func StartWithClock(
	t *testing.T, config *node.Config, log io.Writer, now func() time.Time,
) (base string, stop func() error) {
	t.Helper()
	config.DrainTime = drainTime
	ctx, cancel := context.WithCancel(context.Background())
	started := make(chan func() error, 1)
	ended := make(chan error, 1)
	o := node.Options{Version: version, Log: log, Now: now, ParserCommand: parserCommand}
	o.Started = func(groupReady func() error) { started <- groupReady }
	go func() { ended <- node.Run(ctx, config, o) }()
	stop = func() error {
		cancel()
		select {
		case err := <-ended:
			return err
		case <-time.After(proctest.Timeout):
			t.Fatal("node.Run has not returned")
			return nil
		}
	}
	select {
	case groupReady := <-started:
		proctest.Eventually(t, "the node is ready", groupReady)
		return config.HTTPAdvertise, stop
	case err := <-ended:
		t.Fatalf("node.Run returned before the node was ready: %v", err)
	}
	return "", nil
}

// StartIn starts a cluster of one node, n1, with this data directory. Flags override its settings.
func StartIn(t *testing.T, dir string, flags ...string) (base string, stop func() error) {
	t.Helper()
	args := []string{"--node-id", "n1", "--data-dir", dir,
		"--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--profile", "small", "--log-level", "error"}
	config, _, err := LoadConfig(t, "", nil, append(args, flags...)...)
	if err != nil {
		t.Fatal(err)
	}
	return Start(t, config, Log(t))
}

// Serve is like StartIn, with a temporary directory. The node stops when the test ends.
func Serve(t *testing.T, flags ...string) (base string) {
	t.Helper()
	base, stop := StartIn(t, t.TempDir(), flags...)
	t.Cleanup(func() {
		if err := stop(); err != nil {
			t.Error(err)
		}
	})
	return base
}

// Log returns a writer to the test's log.
func Log(t *testing.T) io.Writer { return logWriter{t} }

type logWriter struct{ t *testing.T }

func (w logWriter) Write(p []byte) (int, error) {
	w.t.Log(strings.TrimSpace(string(p)))
	return len(p), nil
}

// Request sends a request that must succeed, and returns the response's body.
func Request(t *testing.T, method, url, body string, header ...string) []byte {
	t.Helper()
	status, text := Send(t, method, url, body, header...)
	if status/100 != 2 {
		t.Fatalf("%s %s: %d %.300s", method, url, status, text)
	}
	return text
}

// Send sends a request with a JSON body, or with none, and returns the response. header has pairs of name and value.
func Send(t *testing.T, method, url, body string, header ...string) (status int, responseBody []byte) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), proctest.Timeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Close = true // no idle connection outlives the test
	if body != "" {
		r.Header.Set("Content-Type", "application/json")
	}
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if responseBody, err = io.ReadAll(response.Body); err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, responseBody
}

// Decode decodes JSON, such as the body of a response.
func Decode[T any](t *testing.T, text []byte) (out T) {
	t.Helper()
	if err := json.Unmarshal(text, &out); err != nil {
		t.Fatalf("%v: %.300s", err, text)
	}
	return out
}

// bearer returns the name and the value of the Authorization header for token, or nil if token is "".
func bearer(token string) []string {
	if token == "" {
		return nil
	}
	return []string{"Authorization", "Bearer " + token}
}

// NewToken creates a token with the given role. If agentID is set, the token is limited to the owner agent/agentID.
// admin is the token that authorizes the request. It may be "" for a node's first token, because a node requires tokens
// only once one exists.
func NewToken(t *testing.T, base, admin, role, agentID string) string {
	t.Helper()
	body := fmt.Sprintf(`{"role":%q}`, role)
	if agentID != "" {
		body = fmt.Sprintf(`{"role":%q,"owner":{"type":"agent","id":%q}}`, role, agentID)
	}
	return Decode[wire.Token](t, Request(t, http.MethodPost, base+"/v1/tokens", body, bearer(admin)...)).Token
}

// Holds checks that the collection at the given URL has exactly the documents in want, which lists them as
// "id@owner=text" in alphabetical order. It reads only one page, so the collection must be small. token may be "".
func Holds(t *testing.T, collection, token, want string) {
	t.Helper()
	list := Request(t, http.MethodGet, collection+"/docs?with_snippets=true", "", bearer(token)...)
	var got []string
	for _, doc := range Decode[wire.DocumentList](t, list).Items {
		owner := cmp.Or(doc.Owner, &wire.Owner{})
		got = append(got, doc.ID+"@"+owner.ID+"="+doc.Snippets[len(doc.Snippets)-1].Content)
	}
	slices.Sort(got)
	if strings.Join(got, " ") != want {
		t.Fatalf("%s has %s, want %s", collection, got, want)
	}
}
