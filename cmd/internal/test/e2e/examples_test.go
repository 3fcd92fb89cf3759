package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/apitest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	repositoryRoot = "../../../.."
	memoryPage     = "deploy/manual/MEMORY.md"
)

var (
	exampleBlock = regexp.MustCompile("(?s)```(sh|python|js|go)\n(.*?)```")
	// promisedHit is the comment with which an example says what it prints.
	promisedHit = regexp.MustCompile(`(?:#|//) finds "(.*)"`)
	// setupBlock begins a block that builds, installs or starts what the tests bring themselves.
	setupBlock = regexp.MustCompile(`^(make |python3 -m venv |snipdb serve |snipdb prepare )`)
	// startedModel is the model of the node that a page starts.
	startedModel = regexp.MustCompile(`(?m)^snipdb serve --model (\S+)$`)
)

// userGuides are the pages whose examples work on the nodes of `make run`. The quick start comes last, because it kills
// a node.
var userGuides = []string{
	"README.md",
	"deploy/manual/CONCEPTS.md",
	"deploy/manual/DOCUMENTS.md",
	"deploy/manual/SEARCH.md",
	memoryPage,
	"deploy/manual/MCP.md",
	"deploy/manual/FILES.md",
	movingPage,
	"deploy/manual/CLIENTS.md",
	"deploy/manual/QDRANT.md",
	"deploy/manual/QUICKSTART.md",
}

// Each page starts with an empty folder and no collections, so that it can't rely on another page. The test uses real
// models, because the pages show hits that only a semantic search finds.
//
//test:clients
func TestExamplesOfTheUserGuides(t *testing.T) {
	const model, reranker = "sentence-transformers/all-MiniLM-L6-v2", "cross-encoder/ms-marco-MiniLM-L6-v2"
	python := apitest.Python(t, filepath.Join(qdrantTests, "requirements-dev.txt"), "the manual's examples")
	pullOrSkip(t, model)
	pullOrSkip(t, reranker)
	c := proctest.Start(t, proctest.Options{Args: []string{"--model", model, "--reranker", reranker}})
	for _, page := range userGuides {
		t.Run(filepath.Base(page), func(t *testing.T) {
			// The first two addresses, which the examples use, are those of followers.
			leader := c.Leader()
			term := newTerminal(t, proctest.URLs(append(c.Others(leader), leader)))
			term.run(`snipctl collection list | awk 'NR > 1 { print $1 }' | xargs -rn 1 snipctl collection delete --yes`)
			if page == movingPage {
				followMovingPage(term, python)
				return
			}
			for _, block := range exampleBlocks(t, page) {
				term.runExample(c, python, block[1], block[2])
			}
			if term.promises == 0 {
				t.Error(`no example has a comment # finds "…", so no output was checked`)
			}
		})
	}
}

// The memory guide works on the nodes of `make run`, but also starts a node with another model. That model has other
// hits and relevances, so the examples must hold for it too.
//
//test:clients
func TestMemoryGuideWithItsOwnModel(t *testing.T) {
	started := startedModel.FindStringSubmatch(readRepositoryFile(t, memoryPage))
	if started == nil {
		t.Fatalf("%s starts no node with a model", memoryPage)
	}
	python := apitest.Python(t, filepath.Join(qdrantTests, "requirements-dev.txt"), "the manual's examples")
	pullOrSkip(t, started[1])
	c := proctest.Start(t, proctest.Options{Nodes: 1, Args: []string{"--model", started[1]}})
	term := newTerminal(t, proctest.URLs(c.Nodes))
	for _, block := range exampleBlocks(t, memoryPage) {
		term.runExample(c, python, block[1], block[2])
	}
}

// pullOrSkip downloads a model, and skips the test if it can't.
func pullOrSkip(t *testing.T, model string) {
	t.Helper()
	pull := exec.CommandContext(t.Context(), proctest.Binary(t, "snipdb"), "pull", model)
	if output, err := pull.CombinedOutput(); err != nil {
		t.Skipf("%s can't be downloaded: %v\n%s", model, err, output)
	}
}

// The guide needs no model, and promises that its examples work with shards. Its program in Go is on the Go client's
// page.
//
//test:clients
func TestSharingGuideOnTwoShards(t *testing.T) {
	c := proctest.Start(t, proctest.Options{Nodes: 1})
	first := proctest.URLs(c.Nodes[:1])
	term := newTerminal(t, proctest.URLs(c.AddShard("b", 1)))
	term.question = "office"
	var withToken string
	for _, block := range exampleBlocks(t, "deploy/manual/SHARING.md") {
		if strings.HasPrefix(block[2], "snipctl token create ") {
			withToken = block[2]
			continue
		}
		term.runExample(c, "", block[1], block[2])
	}

	program := regexp.MustCompile("(?s)```go\n(package main\n.*?)```").
		FindStringSubmatch(readRepositoryFile(t, "httpapi/client/README.md"))
	if withToken == "" || program == nil {
		t.Fatal("the example with a token or the program in Go is missing")
	}
	term.runGo(program[1])

	// The example with a token comes last, because the other examples send none. It uses the shard default, because
	// the other shard stays open to everybody until it has learned of the first token.
	term = newTerminal(t, first)
	term.env = append(term.env, "SNIPCTL_TOKEN="+term.createToken("snipctl token create --role admin"))
	create, search, _ := strings.Cut(withToken, "\n")
	token := term.createToken(create)
	term.run(strings.ReplaceAll(search, "TOKEN", token))
	term.run(`hits=$(snipctl search wiki plans --token ` + token + `); [[ $hits != *resign* ]]`)
}

// createToken runs a command `snipctl token create`, and returns the token.
func (term *terminal) createToken(command string) string {
	term.t.Helper()
	output, err := term.command(command + " -o json").Output()
	if err != nil {
		term.t.Fatalf("%s: %v", command, err)
	}
	var created wire.Token
	if err := json.Unmarshal(output, &created); err != nil {
		term.t.Fatalf("%s: %v", command, err)
	}
	return created.Token
}

// runExample runs one block of a guide.
func (term *terminal) runExample(c *proctest.Cluster, python, language, code string) {
	term.t.Helper()
	switch rest, kills := strings.CutPrefix(code, "kill -9 PID\n"); {
	case language == "python":
		term.runPython(python, code)
	case language == "js":
		term.runJavaScript(code)
	case language == "go":
		term.runGo(code)
	case strings.HasPrefix(code, "claude mcp add "):
		term.playAgent(code)
	case kills:
		c.Leader().Kill()
		// Bypass the proxies, which would turn the dead node's refused connection into a 502.
		newTerminal(term.t, proctest.URLs(c.Nodes)).run(rest)
	default:
		term.run(code)
	}
}

// playAgent connects to the MCP server that a command `claude mcp add` names, and uses its tools.
func (term *terminal) playAgent(add string) {
	var transport mcp.Transport
	if _, command, stdio := strings.Cut(add, " -- "); stdio {
		transport = &mcp.CommandTransport{Command: term.command("exec " + command)}
	} else {
		server := term.command("exec snipctl mcp --ids per_owner --listen 127.0.0.1:0")
		server.Cancel = nil // serveHTTP stops it, and checks how it ends
		server.WaitDelay = time.Minute
		transport = &mcp.StreamableClientTransport{Endpoint: serveHTTP(term.t, server)}
	}
	agent := newAgent(term.t, transport)
	agent.must("remember", map[string]any{"text": "The office closes at six."})
	agent.must("search", map[string]any{"query": term.question}, "The office closes at six.")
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
	// question is the query with which playAgent searches for "The office closes at six." The default question finds
	// that text only in a semantic search.
	question string
	promises int // how many comments of the form # finds "…" the examples have had so far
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
		"PYTHONPATH="+filepath.Join(root, "httpapi/clients/python/src"), cacheBytecode)
	return &terminal{t: t, dir: dir, env: env, addresses: strings.NewReplacer(pairs...), question: "When can I go home?"}
}

// command returns a shell that ends at the first command or HTTP request that fails.
func (term *terminal) command(script string) *exec.Cmd {
	const strict = `set -eo pipefail; curl() { command curl --silent --show-error --fail-with-body "$@"; }` + "\n"
	ctx, cancel := context.WithTimeout(term.t.Context(), 10*time.Minute)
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

// runJavaScript is like run, but code is a JavaScript module, which can import the TypeScript client.
func (term *terminal) runJavaScript(code string) {
	term.t.Helper()
	if _, err := exec.LookPath("node"); err != nil {
		term.t.Skip("Node.js is not installed")
	}
	term.run(`mkdir -p node_modules && ln -sfn "$(realpath deploy/../httpapi/clients/typescript)" node_modules/snipdb`)
	term.run("node --input-type=module <<'END'\n" + code + "END\n")
}

// runGo is like run, but code is a Go program. It is built within this Go module, so it can import the Go client.
func (term *terminal) runGo(code string) {
	term.t.Helper()
	flags := strings.Join(proctest.BuildFlags(), " ")
	term.run("cat > main.go <<'END'\n" + code + "END\n" + `go -C "$(realpath deploy)" run ` + flags + ` "$PWD/main.go"`)
}
