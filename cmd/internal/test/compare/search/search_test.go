// Package search runs the tests of the Python programs in this folder, which are make bench-search (speed.py),
// make bench-quality (quality.py), make bench-models (models.py) and make bench-weaviate (beside_weaviate).
package search

import (
	"os"
	"os/exec"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/apitest"
	"github.com/snipdb/snipdb/storage/testenv"
)

func TestMain(m *testing.M) { os.Exit(proctest.Main(m)) }

func TestPythonBenchmarks(t *testing.T) {
	testenv.Long(t)
	python := apitest.Python(t, "../../../../../httpapi/clients/python/requirements-dev.txt", "the search benchmarks")
	pytest := exec.CommandContext(t.Context(), python, "-B", "-m", "pytest", "-q", "-p", "no:cacheprovider")
	pytest.Env = append(os.Environ(), "SNIPDB_PROGRAM="+proctest.Binary(t, "snipdb"))
	if output, err := pytest.CombinedOutput(); err != nil {
		t.Fatalf("pytest: %v\n%s", err, output)
	}
}
