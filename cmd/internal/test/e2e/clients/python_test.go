package clients

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/apitest"
)

func TestPythonClient(t *testing.T) { testPython(t, PythonClient, "the Python client") }

func TestPythonLangChain(t *testing.T) {
	testPython(t, "../../../../../httpapi/clients/python-langchain", "LangChain with snipdb")
}

func TestPythonLangGraph(t *testing.T) {
	testPython(t, PythonClient+"-langgraph", "LangGraph with snipdb", "--default-embedder", "local")
}

func TestPythonLlamaIndex(t *testing.T) {
	testPython(t, "../../../../../httpapi/clients/python-llamaindex", "LlamaIndex with snipdb")
}

// The clients of Qdrant and OpenAI, against three nodes.
func TestPythonQdrant(t *testing.T) {
	t.Parallel()
	python := apitest.Python(t, filepath.Join(QdrantTests, "requirements-dev.txt"), "Qdrant's API")
	model := NewModelServer(t)
	config := filepath.Join(t.TempDir(), "snipdb.yaml")
	embedders := model.Config("private") + model.Embedder("offered") + "    embeddings_api: true\n"
	if err := os.WriteFile(config, []byte(embedders), 0o600); err != nil {
		t.Fatal(err)
	}
	c := proctest.Start(t, model.Cluster("private", "--config", config, "--default-embedder", "private"))
	t.Log(MustRun(t, PythonCommand(t, c, QdrantTests, python, "-m", "pytest", "-q", "-p", "no:cacheprovider")))
}

// Qdrant's API is tested on two shards, so the points of one request are spread over both.
func TestPythonQdrantAcrossGroups(t *testing.T) {
	t.Parallel()
	python := apitest.Python(t, filepath.Join(QdrantTests, "requirements-dev.txt"), "Qdrant's API with shards")
	c := proctest.Start(t, proctest.Options{Nodes: 1})
	c.AddShard("b", 1)
	cmd := PythonCommand(t, c, QdrantTests, python, "-m", "pytest", "-q", "-p", "no:cacheprovider", "test_differential.py")
	cmd.Env = append(cmd.Env, "QDRANT_SEED=2", "QDRANT_STEPS=100")
	t.Log(MustRun(t, cmd))
}

// Qdrant's client knows one follower and doesn't retry. It sees no error while the leader is killed.
func TestPythonQdrantSurvivesTheLeader(t *testing.T) {
	python := apitest.Python(t, filepath.Join(QdrantTests, "requirements-dev.txt"), "Qdrant's API while a leader fails")
	c := proctest.Start(t, proctest.Options{})
	leader, other := c.Leader(), c.Nodes[0]
	if other == leader { // even after another election, the client's node is not the one that is killed
		other = c.Nodes[1]
	}
	killLeaderOfWriters(t, leader, PythonCommand(t, nil, QdrantTests, python, "writers.py", other.URL))
}

// testPython runs the tests of a package against real nodes with these flags.
func testPython(t *testing.T, folder, unchecked string, flags ...string) {
	t.Parallel()
	python := apitest.Python(t, filepath.Join(folder, "requirements-dev.txt"), unchecked)
	c := proctest.Start(t, NewModelServer(t).Cluster("local", flags...))
	cmd := PythonCommand(t, c, folder, python, "-m", "pytest", "-q", "-p", "no:cacheprovider")
	cmd.Env = append(cmd.Env, "PATH="+Programs(t)+":"+os.Getenv("PATH")) // for snipdb.local()
	t.Log(MustRun(t, cmd))
}

func TestPythonClientWithCertificates(t *testing.T) {
	python := apitest.Python(t, filepath.Join(PythonClient, "requirements-dev.txt"), "certificates with the Python client")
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
	cmd := PythonCommand(t, nil, PythonClient, python, "-c", program, c.Nodes[0].URL, token, c.CertsDir())
	cmd.Env = append(cmd.Env, "PYTHONPATH=src")
	MustRun(t, cmd)
}

// Users install the client and the server with one pip command, and begin with the examples in the client's README. pip
// builds the package by running `make wheel`, so this test covers that target too.
func TestPythonInstalledWithTheServer(t *testing.T) {
	t.Parallel()
	python := apitest.Python(t, filepath.Join(PythonClient, "requirements-dev.txt"), "the wheel with client and server")
	from := "git+" + repositoryURL(t) + "#subdirectory=deploy/package"
	c := proctest.Start(t, NewModelServer(t).Cluster("local", "--default-embedder", "local")) // as make run
	examples := examplesOf(t, filepath.Join(PythonClient, "README.md"), "python", "", c)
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
		cmd := PythonCommand(t, nil, dir, command...)
		cmd.Env = append(cmd.Env, "PYTHONPATH=packages")
		MustRun(t, cmd)
	}
}

// The client can be installed alone, from a repository or as a wheel. It then finds the server in the wheel
// snipdb-server.
func TestPythonClientInstalled(t *testing.T) {
	t.Parallel()
	python := apitest.Python(t, filepath.Join(PythonClient, "requirements-dev.txt"), "the package of the Python client")
	source, err := filepath.Abs(PythonClient)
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
	MustRun(t, PythonCommand(t, nil, ".", python, PackageSource+"/wheels.py",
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
func TestPythonInstallWithoutGo(t *testing.T) {
	t.Parallel()
	python := apitest.Python(t, filepath.Join(PythonClient, "requirements-dev.txt"), "pip's errors")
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
	cmd := PythonCommand(t, nil, ".", python, "-m", "pip", "install", "--target", t.TempDir(), PackageSource)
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
	cmd := PythonCommand(t, nil, dir, append([]string{python, "-m", "pip", command, "--quiet"}, args...)...)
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
	cmd := PythonCommand(t, nil, dir, python, "-S", "-c", program) // -S: without the packages of the tools
	cmd.Env = append(cmd.Env, "PYTHONPATH=packages")
	return dir, MustRun(t, cmd)
}

// Twelve writers add notes and count them in one document, while the leader is killed. Each note is there once, and
// counted once.
func TestPythonWritersSurviveTheLeader(t *testing.T) {
	python := apitest.Python(t, filepath.Join(PythonClient, "requirements-dev.txt"), "Python writers while a leader fails")
	c := proctest.Start(t, proctest.Options{})
	cmd := PythonCommand(t, c, PythonClient, python, "tests/writers.py")
	cmd.Env = append(cmd.Env, "PYTHONPATH=src")
	killLeaderOfWriters(t, c.Leader(), cmd)
}
