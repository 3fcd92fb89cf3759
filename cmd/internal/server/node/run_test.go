package node_test

import (
	"bytes"
	"context"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/storage"
)

func TestMain(m *testing.M) { os.Exit(proctest.Main(m)) }

const docs = "/v1/collections/c/docs"

// Run frees everything that RocksDB has allocated, and can start again in the same process.
func TestRunTwiceInOneProcess(t *testing.T) {
	dir := t.TempDir()
	before := storage.LiveObjects()
	for i := range 2 {
		base, stop := nodetest.StartIn(t, dir)
		if i == 0 {
			nodetest.Request(t, http.MethodPut, base+docs+"/kept", `{"content":"kept"}`)
		}
		if got := nodetest.Request(t, http.MethodGet, base+docs+"/kept", ""); !bytes.Contains(got, []byte(`"content":"kept"`)) {
			t.Errorf("run %d: the document is %s", i, got)
		}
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
	_, stop := nodetest.StartIn(t, dir)
	if err := stop(); err != nil {
		t.Fatal(err)
	}
	config, _, err := nodetest.LoadConfig(t, "", nil, "--node-id", "another", "--data-dir", dir, "--http-addr",
		"127.0.0.1:0", "--raft-addr", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	err = nodetest.Run(context.Background(), config, nodetest.Log(t))
	if err == nil || !strings.Contains(err.Error(), "belongs to node") {
		t.Fatalf("run returned %v", err)
	}
	if left := storage.LiveObjects() - before; left != 0 {
		t.Errorf("%d C objects were not freed", left)
	}
	// The directory is not locked any more.
	_, stop = nodetest.StartIn(t, dir)
	if err := stop(); err != nil {
		t.Error(err)
	}
}

func TestAnAddressInUseNamesItsSetting(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	for _, flag := range []string{"--http-addr", "--raft-addr"} {
		config, _, err := nodetest.LoadConfig(t, "", nil, "--data-dir", t.TempDir(), "--http-addr", "127.0.0.1:0",
			"--raft-addr", "127.0.0.1:0", flag, taken.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		err = nodetest.Run(t.Context(), config, nodetest.Log(t))
		if err == nil || !strings.Contains(err.Error(), "another port in "+flag) {
			t.Errorf("%s: %v", flag, err)
		}
	}
}
