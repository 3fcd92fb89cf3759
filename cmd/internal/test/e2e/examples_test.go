package e2e

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/apitest"
)

const repositoryRoot = "../../../.."

var (
	exampleBlock = regexp.MustCompile("(?s)```(sh|python)\n(.*?)```")
	// promisedHit is the comment with which an example says what it prints.
	promisedHit = regexp.MustCompile(`# finds "(.*)"`)
	// setupBlock begins a block that builds, installs or starts what the tests bring themselves.
	setupBlock = regexp.MustCompile(`^(make |python3 -m venv |snipdb serve |snipdb prepare )`)
)

// A newcomer takes the README's tour on the nodes of `make run`, and goes on with the manual. The model is the real
// one, because the tour promises hits by meaning. The test's name puts it among those that need Python.
//
//test:clients
func TestPythonAndShellExamplesOfTheReadme(t *testing.T) {
	const model = "sentence-transformers/all-MiniLM-L6-v2"
	python := apitest.Python(t, filepath.Join(pythonClient, "requirements-dev.txt"), "the README's examples")
	pull := exec.CommandContext(t.Context(), proctest.Binary(t, "snipdb"), "pull", model)
	if output, err := pull.CombinedOutput(); err != nil {
		t.Skipf("%s can't be downloaded: %v\n%s", model, err, output)
	}
	c := proctest.Start(t, proctest.Options{Args: []string{"--model", model}})
	term := newTerminal(t, proctest.URLs(c.Nodes))
	var killed *proctest.Node
	for _, block := range exampleBlocks(t, "README.md") {
		language, code := block[1], block[2]
		switch rest, kills := strings.CutPrefix(code, "kill -9 PID\n"); {
		case language == "python":
			term.runPython(python, code)
		case strings.HasPrefix(code, "claude mcp add "):
			_, command, _ := strings.Cut(code, " -- ")
			agent := newAgent(t, &mcp.CommandTransport{Command: term.command("exec " + command)})
			agent.remember("The office closes at six.")
			agent.must("search", map[string]any{"query": "When can I go home?"}, "The office closes at six.")
		case kills:
			killed = c.Leader()
			killed.Kill()
			term.run(rest)
		default:
			term.run(code)
		}
	}
	if killed == nil || term.promises < 4 {
		t.Fatalf("the tour must kill the leader, and promise four hits; it promised %d", term.promises)
	}
	killed.Start()
	c.WaitReady()
	runManualExamples(t, c)
	for _, block := range exampleBlocks(t, "deploy/manual/MEMORY.md") {
		if block[1] == "python" {
			term.runPython(python, block[2])
		}
	}
}

// runManualExamples runs the pages of the manual that work on the nodes of `make run`, in the order of its index. The
// first two addresses, which the examples use, are those of followers.
func runManualExamples(t *testing.T, c *proctest.Cluster) {
	leader := c.Leader()
	term := newTerminal(t, checkingProxies(t, append(c.Others(leader), leader)))
	pages := []string{"CONCEPTS", "MEMORY", "API", "EMBEDDINGS", "SEARCH", "LISTS", "UPLOADS", "FEED", "QUOTAS"}
	for _, page := range pages {
		var script strings.Builder
		for _, block := range exampleBlocks(t, "deploy/manual/"+page+".md") {
			if block[1] == "sh" { // those in Python need the real model
				script.WriteString(block[2])
			}
		}
		term.run(script.String())
	}
}

// exampleBlocks returns the matches of exampleBlock in a page, without those of setupBlock.
func exampleBlocks(t *testing.T, page string) (blocks [][]string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repositoryRoot, page))
	if err != nil {
		t.Fatal(err)
	}
	for _, block := range exampleBlock.FindAllStringSubmatch(string(text), -1) {
		if !setupBlock.MatchString(block[2]) {
			blocks = append(blocks, block)
		}
	}
	if len(blocks) == 0 {
		t.Fatalf("%s has no examples", page)
	}
	return blocks
}

// terminal runs examples as a reader would paste them, in a folder that has the bin and deploy of a clone.
type terminal struct {
	t         *testing.T
	dir       string
	env       []string
	addresses *strings.Replacer
	promises  int // how many hits the examples have promised so far
}

// newTerminal returns a terminal in which the URLs take the place of those of `make run`.
func newTerminal(t *testing.T, urls []string) *terminal {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is not installed")
	}
	root, err := filepath.Abs(repositoryRoot)
	if err != nil {
		t.Fatal(err)
	}
	dir, bin := t.TempDir(), programs(t)
	for name, target := range map[string]string{"bin": bin, "deploy": filepath.Join(root, "deploy")} {
		if err := os.Symlink(target, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	var pairs []string
	for i, u := range urls {
		pairs = append(pairs, fmt.Sprintf("http://127.0.0.1:%d", 8001+i), u)
	}
	env := append(os.Environ(), "PATH="+bin+":"+os.Getenv("PATH"), "SNIPCTL_ENDPOINTS="+strings.Join(urls, ","),
		"PYTHONPATH="+filepath.Join(root, "httpapi/clients/python/src"), "PYTHONDONTWRITEBYTECODE=1")
	return &terminal{t: t, dir: dir, env: env, addresses: strings.NewReplacer(pairs...)}
}

// command returns a shell that ends at the first command or HTTP request that fails.
func (term *terminal) command(script string) *exec.Cmd {
	const strict = `set -eo pipefail; curl() { command curl --silent --show-error --fail-with-body "$@"; }` + "\n"
	ctx, cancel := context.WithTimeout(term.t.Context(), 10*time.Minute) // the longest example embeds the manual
	term.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "bash", "-c", strict+term.addresses.Replace(script))
	cmd.Dir, cmd.Env, cmd.WaitDelay = term.dir, term.env, time.Second
	return cmd
}

// run runs a script, which must succeed and print what its comments promise.
func (term *terminal) run(script string) {
	term.t.Helper()
	output, err := term.command(script).CombinedOutput()
	if err != nil {
		term.t.Fatalf("%v\n%s\n%s", err, script, output)
	}
	for _, m := range promisedHit.FindAllStringSubmatch(script, -1) {
		term.promises++
		if !strings.Contains(string(output), m[1]) {
			term.t.Errorf("the example doesn't find %q:\n%s\n%s", m[1], script, output)
		}
	}
}

// runPython is run for Python code.
func (term *terminal) runPython(python, code string) {
	term.t.Helper()
	term.run(fmt.Sprintf("%q - <<'END'\n%sEND\n", python, code))
}

// readByPost matches the paths of the reads that have a body.
var readByPost = regexp.MustCompile(`^/v1/collections/[^/]+/(search|recall|list|count|export)$`)

// checkingProxies returns the URL of a proxy for each node. A read fails the test if it might miss the last write:
// it must go to the node that acknowledged that write, or ask for more than a session read. The response wouldn't
// tell, because a follower lags behind only at times, and a search then only finds less.
func checkingProxies(t *testing.T, nodes []*proctest.Node) (urls []string) {
	var lastWriter atomic.Pointer[proctest.Node]
	check := func(n *proctest.Node, r *http.Request) {
		query := r.URL.Query()
		switch {
		case !strings.HasPrefix(r.URL.Path, "/v1/collections/"):
		case r.Method != http.MethodGet && !readByPost.MatchString(r.URL.Path):
			lastWriter.Store(n)
		case query.Get("consistency") == "linearizable", query.Has("min_index"), query.Has("cursor"):
		case lastWriter.Load() != nil && lastWriter.Load() != n:
			t.Errorf("%s %s may miss the last write, which went to another node", r.Method, r.URL.RequestURI())
		}
	}
	for _, n := range nodes {
		target, err := url.Parse(n.URL)
		if err != nil {
			t.Fatal(err)
		}
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			check(n, r)
			// An import responds before it has read its body. Without full duplex, net/http would close the body at
			// that moment, while the proxy may still be sending it.
			_ = http.NewResponseController(w).EnableFullDuplex()
			httputil.NewSingleHostReverseProxy(target).ServeHTTP(w, r)
		}))
		t.Cleanup(proxy.Close)
		urls = append(urls, proxy.URL)
	}
	return urls
}
