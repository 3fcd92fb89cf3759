// Package nodetest runs nodes inside the test's own process, where the race detector and the count of C objects see
// them. Package proctest runs them as separate processes.
package nodetest

import (
	"context"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/snipdb/snipdb/cmd/internal/server/node"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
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

// Run runs a node until the context ends or the node fails.
func Run(ctx context.Context, config *node.Config, log io.Writer) error {
	return node.Run(ctx, config, node.Options{Version: version, Log: log})
}

// Start starts a node, waits until it accepts writes, and returns its base URL. stop returns what node.Run returned.
func Start(t *testing.T, config *node.Config, log io.Writer) (base string, stop func() error) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	started := make(chan func() error, 1)
	ended := make(chan error, 1)
	o := node.Options{Version: version, Log: log, Started: func(groupReady func() error) { started <- groupReady }}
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

// StartIn starts a cluster of one node, n1, with this data directory.
func StartIn(t *testing.T, dir string) (base string, stop func() error) {
	t.Helper()
	config, _, err := LoadConfig(t, "", nil, "--node-id", "n1", "--data-dir", dir,
		"--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--profile", "small", "--log-level", "error")
	if err != nil {
		t.Fatal(err)
	}
	return Start(t, config, Log(t))
}

// Log returns a writer to the test's log.
func Log(t *testing.T) io.Writer { return logWriter{t} }

type logWriter struct{ t *testing.T }

func (w logWriter) Write(p []byte) (int, error) {
	w.t.Log(strings.TrimSpace(string(p)))
	return len(p), nil
}

// Request sends a request that must succeed, and returns the response's body.
func Request(t *testing.T, method, url, body string) []byte {
	t.Helper()
	status, text := Send(t, method, url, body)
	if status/100 != 2 {
		t.Fatalf("%s %s: %d %.300s", method, url, status, text)
	}
	return text
}

// Send sends a request with a JSON body, or with none, and returns the response.
func Send(t *testing.T, method, url, body string) (status int, responseBody []byte) {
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
