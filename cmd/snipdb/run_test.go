package main

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/storage"
)

// startInProcess runs a node in this process, as serve does, and waits until it accepts writes. stop
// returns what run returned.
func startInProcess(t *testing.T, config *Config, log io.Writer) (base string, stop func() error) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	started, ended := make(chan *server, 1), make(chan error, 1)
	go func() { ended <- run(ctx, config, log, func(s *server) { started <- s }) }()
	stop = func() error {
		cancel()
		select {
		case err := <-ended:
			return err
		case <-time.After(proctest.Patience):
			t.Fatal("run has not returned")
			return nil
		}
	}
	select {
	case s := <-started:
		proctest.Eventually(t, "the node is ready", s.group.Ready)
		return s.config.HTTPAdvertise, stop
	case err := <-ended:
		t.Fatalf("run returned before the node was ready: %v", err)
	}
	return "", nil
}

// running starts a node with this data directory.
func running(t *testing.T, dir string) (base string, stop func() error) {
	t.Helper()
	config, _, err := loadConfig(t, "", nil, "--node-id", "n1", "--data-dir", dir,
		"--http-addr", "127.0.0.1:0", "--raft-addr", "127.0.0.1:0", "--profile", "small", "--log-level", "error")
	if err != nil {
		t.Fatal(err)
	}
	return startInProcess(t, config, testWriter{t})
}

// testWriter writes log lines to the test's log.
type testWriter struct{ t *testing.T }

func (w testWriter) Write(p []byte) (int, error) {
	w.t.Log(strings.TrimSpace(string(p)))
	return len(p), nil
}

// run frees everything that RocksDB has allocated, and can start again in the same process.
func TestRunTwiceInOneProcess(t *testing.T) {
	dir := t.TempDir()
	before := storage.LiveObjects()
	for i := range 2 {
		base, stop := running(t, dir)
		if i == 0 {
			request(t, http.MethodPut, base+docs+"/kept", `{"content":"kept"}`)
		}
		wantText(t, string(request(t, http.MethodGet, base+docs+"/kept", "")), `"kept"`)
		if err := stop(); err != nil {
			t.Errorf("stop: %v", err)
		}
		if left := storage.LiveObjects() - before; left != 0 {
			t.Errorf("%d C objects were not freed", left)
		}
	}
}

func TestFailedRunFreesEverything(t *testing.T) {
	dir := t.TempDir()
	before := storage.LiveObjects()
	_, stop := running(t, dir)
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	config, _, err := loadConfig(t, "", nil, "--node-id", "another", "--data-dir", dir, "--http-addr",
		"127.0.0.1:0", "--raft-addr", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	err = run(context.Background(), config, testWriter{t}, nil)
	if err == nil || !strings.Contains(err.Error(), "belongs to node") {
		t.Fatalf("run returned %v", err)
	}
	if left := storage.LiveObjects() - before; left != 0 {
		t.Errorf("%d C objects were not freed", left)
	}
	// The directory is not locked any more.
	_, stop = running(t, dir)
	if err := stop(); err != nil {
		t.Error(err)
	}
}
