package reach

import (
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/apitest"
)

// clients is the folder of the client packages. The Python and JavaScript drivers live among those packages' tests, so
// that the packages' linters check them.
const clients = "../../../../httpapi/clients"

func python(folder string, args ...string) func(*testing.T, *proctest.Node) driver {
	return func(t *testing.T, node *proctest.Node) driver {
		dir := filepath.Join(clients, folder)
		program := apitest.Python(t, filepath.Join(dir, "requirements-dev.txt"), "the calls of "+folder)
		return startScript(t, dir, program, append([]string{"-B", "tests/reach.py", node.URL}, args...)...)
	}
}

func typescript(mode string) func(*testing.T, *proctest.Node) driver {
	return func(t *testing.T, node *proctest.Node) driver {
		program := apitest.InPlace(t, filepath.Join(clients, "typescript"), "the calls of the TypeScript client")
		program.Install(t, "./install.sh")
		return startScript(t, program.Dir, "node", "test/reach.js", node.URL, mode)
	}
}

// startScript starts a driver program that reads and writes one JSON value per line. The program first prints the names
// of its calls, and then the outcome of each request that it reads.
func startScript(t *testing.T, dir, program string, args ...string) driver {
	// Don't use t.Context, which would kill the program before it has seen the end of its input.
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "PYTHONPATH=src:../python/src:../python/tests")
	cmd.Stderr = t.Output()
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(stdin.Close(), cmd.Wait()); err != nil {
			t.Errorf("%s: %v", cmd, err)
		}
	})
	requests := json.NewEncoder(stdin)
	responses := json.NewDecoder(stdout)
	var offered []string
	if err := responses.Decode(&offered); err != nil {
		t.Fatalf("%s: %v", cmd, err)
	}
	return driver{offered, func(t *testing.T, r request) (got outcome) {
		options := object{}
		for name, text := range r.args {
			options[name] = r.args.value(name)
			// Pass an empty owner as "", which is falsy in Python and JavaScript. Go's zero Owner would arrive as an
			// object.
			if text == "" && (name == "as" || name == "forced" || name == "owner") {
				options[name] = ""
			}
		}
		line := object{"call": r.name, "collection": r.collection, "id": target, "file": r.file, "options": options}
		if err := errors.Join(requests.Encode(line), responses.Decode(&got)); err != nil {
			t.Fatalf("%s: %v", cmd, err)
		}
		return got
	}}
}
