package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/apitest"
)

const (
	pythonClient  = "../../../../httpapi/clients/python"
	qdrantTests   = "../../../../httpapi/internal/qdrant/tests"
	packageSource = "../../../../deploy/package"
)

// cacheBytecode, in Python's environment, lets it keep compiled modules even if the user has turned that off. Otherwise
// each start would compile the client again, and pytest its plugins too. git ignores the folders __pycache__.
const cacheBytecode = "PYTHONDONTWRITEBYTECODE="

// pythonCommand returns a command with the addresses of the nodes in its environment.
func pythonCommand(t *testing.T, c *proctest.Cluster, dir string, command ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir = dir
	cmd.WaitDelay = time.Second
	// By default, pip compiles all modules that it installs, although a test imports few of them.
	cmd.Env = append(os.Environ(), cacheBytecode, "PIP_COMPILE=0", "PIP_DISABLE_PIP_VERSION_CHECK=1")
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

//test:clients
func TestPythonClient(t *testing.T) { testPython(t, pythonClient, "the Python client") }

//test:clients
func TestPythonLangChain(t *testing.T) {
	testPython(t, "../../../../httpapi/clients/python-langchain", "LangChain with snipdb")
}

//test:clients
func TestPythonLangGraph(t *testing.T) {
	testPython(t, "../../../../httpapi/clients/python-langgraph", "LangGraph with snipdb", "--default-embedder", "local")
}

//test:clients
func TestPythonLlamaIndex(t *testing.T) {
	testPython(t, "../../../../httpapi/clients/python-llamaindex", "LlamaIndex with snipdb")
}

// The clients of Qdrant and OpenAI, against three nodes.
//
//test:clients
func TestPythonQdrant(t *testing.T) {
	t.Parallel()
	python := apitest.Python(t, filepath.Join(qdrantTests, "requirements-dev.txt"), "Qdrant's API")
	model := newModelServer(t)
	config := filepath.Join(t.TempDir(), "snipdb.yaml")
	embedders := model.config("private") + model.embedder("offered") + "    embeddings_api: true\n"
	if err := os.WriteFile(config, []byte(embedders), 0o600); err != nil {
		t.Fatal(err)
	}
	c := proctest.Start(t, model.cluster("private", "--config", config, "--default-embedder", "private"))
	t.Log(mustRun(t, pythonCommand(t, c, qdrantTests, python, "-m", "pytest", "-q", "-p", "no:cacheprovider")))
}

// Qdrant's API is tested on two shards, so the points of one request are spread over both.
//
//test:clients
func TestPythonQdrantAcrossGroups(t *testing.T) {
	t.Parallel()
	python := apitest.Python(t, filepath.Join(qdrantTests, "requirements-dev.txt"), "Qdrant's API with shards")
	c := proctest.Start(t, proctest.Options{Nodes: 1})
	c.AddShard("b", 1)
	cmd := pythonCommand(t, c, qdrantTests, python, "-m", "pytest", "-q", "-p", "no:cacheprovider", "test_differential.py")
	cmd.Env = append(cmd.Env, "QDRANT_SEED=2", "QDRANT_STEPS=100")
	t.Log(mustRun(t, cmd))
}

// Qdrant's client knows one follower and doesn't retry. It sees no error while the leader is killed.
//
//test:clients
func TestPythonQdrantSurvivesTheLeader(t *testing.T) {
	python := apitest.Python(t, filepath.Join(qdrantTests, "requirements-dev.txt"), "Qdrant's API while a leader fails")
	c := proctest.Start(t, proctest.Options{})
	leader, other := c.Leader(), c.Nodes[0]
	if other == leader { // even after another election, the client's node is not the one that is killed
		other = c.Nodes[1]
	}
	killLeaderOfWriters(t, leader, pythonCommand(t, nil, qdrantTests, python, "writers.py", other.URL))
}

// testPython runs the tests of a package against real nodes with these flags.
func testPython(t *testing.T, folder, unchecked string, flags ...string) {
	t.Parallel()
	python := apitest.Python(t, filepath.Join(folder, "requirements-dev.txt"), unchecked)
	c := proctest.Start(t, newModelServer(t).cluster("local", flags...))
	cmd := pythonCommand(t, c, folder, python, "-m", "pytest", "-q", "-p", "no:cacheprovider")
	cmd.Env = append(cmd.Env, "PATH="+programs(t)+":"+os.Getenv("PATH")) // for snipdb.local()
	t.Log(mustRun(t, cmd))
}

// programs returns a directory with snipdb and snipctl.
func programs(t *testing.T) string {
	dir := t.TempDir()
	for _, name := range []string{"snipdb", "snipctl"} {
		if err := os.Symlink(proctest.Binary(t, name), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

//test:clients
func TestPythonClientWithCertificates(t *testing.T) {
	python := apitest.Python(t, filepath.Join(pythonClient, "requirements-dev.txt"), "certificates with the Python client")
	c := proctest.Start(t, proctest.Options{Nodes: 1, TLS: true})
	_, token := c.Nodes[0].Credentials()
	const program = `import os, sys, snipdb
url, token, certs = sys.argv[1:]
notes = snipdb.Client(url, token, certs_dir=certs).collection("notes")
notes.put("n1", "text")
assert notes.get("n1").text == "text"
try:
    snipdb.Client(url, token).collection("notes").get("n1")
except snipdb.Error as error:
    assert "certificate verify failed" in error.detail and error.attempts == 1, error
else:
    raise AssertionError("the client trusted a certificate that nobody vouches for")
os.environ["SSL_CERT_FILE"] = certs + "/ca.crt"
assert snipdb.Client(url, token).collection("notes").count() == 1`
	cmd := pythonCommand(t, nil, pythonClient, python, "-c", program, c.Nodes[0].URL, token, c.CertsDir())
	cmd.Env = append(cmd.Env, "PYTHONPATH=src")
	mustRun(t, cmd)
}

// Users install the client and the server with one pip command, and begin with the examples in the client's README. pip
// builds the package by running `make wheel`, so this test covers that target too.
//
//test:clients
func TestPythonInstalledWithTheServer(t *testing.T) {
	t.Parallel()
	python := apitest.Python(t, filepath.Join(pythonClient, "requirements-dev.txt"), "the wheel with client and server")
	from := "git+" + repositoryURL(t) + "#subdirectory=deploy/package"
	c := proctest.Start(t, newModelServer(t).cluster("local", "--default-embedder", "local")) // as make run
	examples := examplesOf(t, filepath.Join(pythonClient, "README.md"), "python", "", c)
	examples = regexp.MustCompile(`, model="sentence-transformers/.*"`).ReplaceAllString(examples, "") // no download
	dir, output := runInstalled(t, python, examples, from)
	if !strings.Contains(output, "coffee Ana drinks") {
		t.Errorf("the example printed %s", output)
	}
	const checkMetadata = `from importlib.metadata import distribution
wheel = distribution("snipdb")
assert not [name for name in wheel.requires if "snipdb" in name], "these names on PyPI aren't ours"
assert "LGPL-2.1-or-later" in wheel.metadata["License-Expression"]
assert "github.com/hashicorp/raft@" in wheel.read_text("licenses/NOTICES")`
	test := regexp.MustCompile(`def test_.*\n(    .*\n)+`).FindString(examples)
	if err := os.WriteFile(filepath.Join(dir, "test_readme.py"), []byte(test), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, command := range [][]string{
		{python, "-m", "pytest", "-q", "test_readme.py"},
		{python, "-c", checkMetadata},
		{"packages/bin/snipdb", "--version"},
		{"packages/bin/snipctl", "--version"},
	} {
		cmd := pythonCommand(t, nil, dir, command...)
		cmd.Env = append(cmd.Env, "PYTHONPATH=packages")
		mustRun(t, cmd)
	}
}

// The client can be installed alone, from a repository or as a wheel. It then finds the server in the wheel
// snipdb-server.
//
//test:clients
func TestPythonClientInstalled(t *testing.T) {
	t.Parallel()
	python := apitest.Python(t, filepath.Join(pythonClient, "requirements-dev.txt"), "the package of the Python client")
	source, err := filepath.Abs(pythonClient)
	if err != nil {
		t.Fatal(err)
	}
	// Scripts stand in for the programs, which would take seconds to compress.
	dist, files := t.TempDir(), map[string]string{"NOTICES": "License-Expression: Apache-2.0\n"}
	for _, name := range []string{"snipdb", "snipctl"} {
		files[name] = "#!/bin/sh\nexec '" + proctest.Binary(t, name) + "' \"$@\"\n"
	}
	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dist, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	pip(t, dist, python, "wheel", "--no-deps", source)
	mustRun(t, pythonCommand(t, nil, ".", python, packageSource+"/wheels.py",
		"snipdb-server", "0.0.0", runtime.GOARCH, dist, filepath.Join(dist, "NOTICES"), dist))
	wheels, err := filepath.Glob(filepath.Join(dist, "snipdb*.whl"))
	if err != nil || len(wheels) != 2 {
		t.Fatalf("the wheels are %q, %v", wheels, err)
	}
	runInstalled(t, python, "import snipdb; snipdb.local().close()", wheels...)
	t.Run("from a repository", func(t *testing.T) {
		from := "git+" + repositoryURL(t) + "#subdirectory=httpapi/clients/python"
		runInstalled(t, python, "import snipdb; snipdb.Client('http://127.0.0.1:8001').close()", from)
	})
}

// Where the server can't be built, pip says what is missing, and what to install instead.
//
//test:clients
func TestPythonInstallWithoutGo(t *testing.T) {
	t.Parallel()
	python := apitest.Python(t, filepath.Join(pythonClient, "requirements-dev.txt"), "pip's errors")
	path := t.TempDir()
	for _, name := range []string{"bash", "awk", "tr", "cat", "gcc", "g++", "make"} {
		found, err := exec.LookPath(name)
		if err == nil {
			err = os.Symlink(found, filepath.Join(path, name))
		}
		if err != nil {
			t.Skip(err)
		}
	}
	cmd := pythonCommand(t, nil, ".", python, "-m", "pip", "install", "--target", t.TempDir(), packageSource)
	cmd.Env = append(cmd.Env, "PATH="+path)
	output, err := cmd.CombinedOutput()
	want := regexp.MustCompile(`(?s)Go is not installed.*make wheel.*pip install \./httpapi/clients/python`)
	if err == nil || !want.Match(output) || strings.Contains(string(output), "Traceback") {
		t.Errorf("%v: %s", err, output)
	}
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

// runInstalled installs packages in an empty folder, and runs a program there.
func runInstalled(t *testing.T, python, program string, from ...string) (dir, output string) {
	t.Helper()
	dir = t.TempDir()
	pip(t, dir, python, "install", append([]string{"--target", "packages"}, from...)...)
	cmd := pythonCommand(t, nil, dir, python, "-S", "-c", program) // -S: without the packages of the tools
	cmd.Env = append(cmd.Env, "PYTHONPATH=packages")
	return dir, mustRun(t, cmd)
}

// Twelve writers add notes and count them in one document, while the leader is killed. Each note is there once, and
// counted once.
//
//test:clients
func TestPythonWritersSurviveTheLeader(t *testing.T) {
	python := apitest.Python(t, filepath.Join(pythonClient, "requirements-dev.txt"), "Python writers while a leader fails")
	c := proctest.Start(t, proctest.Options{})
	cmd := pythonCommand(t, c, pythonClient, python, "tests/writers.py")
	cmd.Env = append(cmd.Env, "PYTHONPATH=src")
	killLeaderOfWriters(t, c.Leader(), cmd)
}
