package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/apitest"
)

const pythonClient = "../../../../httpapi/clients/python"

// pythonCommand returns a command with the addresses of the nodes in its environment. It writes no caches.
func pythonCommand(t *testing.T, c *proctest.Cluster, dir string, command ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir = dir
	cmd.WaitDelay = time.Second
	cmd.Env = append(os.Environ(), "PYTHONDONTWRITEBYTECODE=1", "PIP_DISABLE_PIP_VERSION_CHECK=1")
	if c != nil {
		cmd.Env = append(cmd.Env, "SNIPDB_ENDPOINTS="+strings.Join(proctest.URLs(c.Nodes), ","))
	}
	return cmd
}

func mustRun(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	output, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, output)
	}
	return string(output)
}

func TestPythonClient(t *testing.T) { testPython(t, pythonClient, "the Python client") }

func TestPythonLangChain(t *testing.T) {
	testPython(t, "../../../../httpapi/clients/python-langchain", "LangChain with snipdb")
}

func TestPythonLangGraph(t *testing.T) {
	testPython(t, "../../../../httpapi/clients/python-langgraph", "LangGraph with snipdb", "--default-embedder", "local")
}

func TestPythonLlamaIndex(t *testing.T) {
	testPython(t, "../../../../httpapi/clients/python-llamaindex", "LlamaIndex with snipdb")
}

// testPython runs the tests of a package against real nodes with these flags.
func testPython(t *testing.T, folder, unchecked string, flags ...string) {
	python := apitest.Python(t, filepath.Join(folder, "requirements-dev.txt"), unchecked)
	c := proctest.Start(t, newModelServer(t).cluster("local", flags...))
	t.Log(mustRun(t, pythonCommand(t, c, folder, python, "-m", "pytest", "-q", "-p", "no:cacheprovider")))
}

func TestPythonClientWithCertificates(t *testing.T) {
	python := apitest.Python(t, filepath.Join(pythonClient, "requirements-dev.txt"), "certificates with the Python client")
	c := proctest.Start(t, proctest.Options{Nodes: 1, TLS: true})
	_, token := c.Nodes[0].Credentials()
	const program = `import sys, snipdb
url, token, certs = sys.argv[1:]
notes = snipdb.Client(url, token, certs_dir=certs).collection("notes")
notes.put("n1", "text")
assert notes.get("n1").text == "text"
try:
    snipdb.Client(url, token, timeout=1).collection("notes").get("n1")
except snipdb.Error as error:
    assert "certificate verify failed" in error.detail, error
else:
    raise AssertionError("the client trusted a certificate that nobody vouches for")`
	cmd := pythonCommand(t, nil, pythonClient, python, "-c", program, c.Nodes[0].URL, token, c.CertsDir())
	cmd.Env = append(cmd.Env, "PYTHONPATH=src")
	mustRun(t, cmd)
}

// Users install the client from a wheel or from a repository, and begin with the examples of its README.
func TestPythonClientInstalled(t *testing.T) {
	python := apitest.Python(t, filepath.Join(pythonClient, "requirements-dev.txt"), "the package of the Python client")
	c := proctest.Start(t, newModelServer(t).cluster("local", "--default-embedder", "local")) // as make run
	source, err := filepath.Abs(pythonClient)
	if err != nil {
		t.Fatal(err)
	}
	dist := t.TempDir()
	pip(t, dist, python, "wheel", "--no-deps", source)
	wheels, err := filepath.Glob(filepath.Join(dist, "snipdb-*.whl"))
	if err != nil || len(wheels) != 1 {
		t.Fatalf("pip made the wheels %q, %v", wheels, err)
	}
	examples := examplesOf(t, filepath.Join(pythonClient, "README.md"), "python", "", c)
	if output := runInstalled(t, python, wheels[0], examples); !strings.HasPrefix(output, "coffee Ana drinks") {
		t.Errorf("the example printed %s", output)
	}
	t.Run("from a repository", func(t *testing.T) {
		from := "git+" + repositoryURL(t) + "#subdirectory=httpapi/clients/python"
		runInstalled(t, python, from, "import snipdb; snipdb.Client('http://127.0.0.1:8001').close()")
	})
}

// noRegistry matches what pip writes if it can't reach a registry, or loses the connection.
var noRegistry = regexp.MustCompile(
	`from versions: none|Retrying \(Retry|connection broken|ReadTimeoutError|IncompleteRead`)

// pip runs a command of pip. The test is skipped if the registry is unreachable, because pip downloads the build
// backend and the package's dependencies from it.
func pip(t *testing.T, dir, python, command string, args ...string) {
	t.Helper()
	cmd := pythonCommand(t, nil, dir, append([]string{python, "-m", "pip", command, "--quiet"}, args...)...)
	output, err := cmd.CombinedOutput()
	if err != nil && noRegistry.Match(output) {
		t.Skipf("the package of the Python client: %s", output)
	}
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, output)
	}
}

// runInstalled installs a package in an empty folder, and runs a program there.
func runInstalled(t *testing.T, python, from, program string) string {
	t.Helper()
	dir := t.TempDir()
	pip(t, dir, python, "install", "--target", "packages", from)
	cmd := pythonCommand(t, nil, dir, python, "-S", "-c", program) // -S: without the packages of the tools
	cmd.Env = append(cmd.Env, "PYTHONPATH=packages")
	return mustRun(t, cmd)
}

// Twelve writers add notes and count them in one document, while the leader is killed. Each note is there once, and
// counted once.
func TestPythonWritersSurviveTheLeader(t *testing.T) {
	python := apitest.Python(t, filepath.Join(pythonClient, "requirements-dev.txt"), "Python writers while a leader fails")
	c := proctest.Start(t, proctest.Options{})
	cmd := pythonCommand(t, c, pythonClient, python, "tests/writers.py")
	cmd.Env = append(cmd.Env, "PYTHONPATH=src")
	killLeaderOfWriters(t, c, cmd)
}
