// Package grown runs the tests of the Python program in this folder, which is make bench-grown.
//
//   - grown.py reads the arguments, and runs the steps of steps.py and many.py.
//   - run.py owns a step's processes and files, and table.py measures its parts.
//   - process.py watches a process, pagecache.py counts its disk reads, and node.py talks to a node.
//   - data.py makes documents and queries from the pieces of texts.py.
//   - cgroup.py limits a node's memory, and model.py is a mock model server.
package grown

import (
	"bytes"
	"os"
	"os/exec"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/apitest"
)

func TestMain(m *testing.M) { os.Exit(proctest.MainOfLongTests(m, 2)) }

func TestASmallNodeTakesMoreDataThanMemory(t *testing.T) { pytest(t, "test_small_node.py") }

func TestTheGrownBenchmarkNoticesFailures(t *testing.T) { pytest(t, "test_failures.py") }

func TestTheGrownBenchmarkCountsReads(t *testing.T) { pytest(t, "test_pagecache.py") }

func pytest(t *testing.T, file string) {
	t.Helper()
	python := apitest.Python(t, "../../../../../httpapi/clients/python/requirements-dev.txt", "make bench-grown")
	cmd := exec.CommandContext(t.Context(), python, "-B", "-m", "pytest", "-qs", "-p", "no:cacheprovider", file)
	cmd.Env = append(os.Environ(),
		"SNIPDB_PROGRAM="+proctest.Binary(t, "snipdb"), "SNIPCTL_PROGRAM="+proctest.Binary(t, "snipctl"))
	output, err := cmd.CombinedOutput()
	t.Logf("%s", output)
	if err != nil {
		t.Fatalf("pytest: %v", err)
	}
	if bytes.Contains(output, []byte(" skipped")) { // pytest succeeds then, but the gate lists every skip
		t.Skipf("pytest has skipped a test of %s", file)
	}
}
