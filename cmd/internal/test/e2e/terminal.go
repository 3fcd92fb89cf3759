package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// CreateToken runs a command `snipctl token create`, and returns the token.
func (term *Terminal) CreateToken(command string) string {
	term.T.Helper()
	output, err := term.Command(command + " -o json").Output()
	if err != nil {
		term.T.Fatalf("%s: %v", command, err)
	}
	var created wire.Token
	if err := json.Unmarshal(output, &created); err != nil {
		term.T.Fatalf("%s: %v", command, err)
	}
	return created.Token
}

// RunExample runs one block of a guide.
func (term *Terminal) RunExample(c *proctest.Cluster, python, language, code string) {
	term.T.Helper()
	switch rest, kills := strings.CutPrefix(code, "kill -9 PID\n"); {
	case language == "python":
		term.RunPython(python, code)
	case language == "js":
		term.runJavaScript(code)
	case language == "go":
		term.RunGo(code)
	case strings.HasPrefix(code, "claude mcp add "):
		term.playAgent(code)
	case kills:
		c.Leader().Kill()
		// Bypass the proxies, which would turn the dead node's refused connection into a 502.
		NewTerminal(term.T, proctest.URLs(c.Nodes)).Run(rest)
	default:
		term.Run(code)
	}
}

// playAgent connects to the MCP server that a command `claude mcp add` names, and uses its tools.
func (term *Terminal) playAgent(add string) {
	var transport mcp.Transport
	if _, command, stdio := strings.Cut(add, " -- "); stdio {
		transport = &mcp.CommandTransport{Command: term.Command("exec " + command)}
	} else {
		server := term.Command("exec snipctl mcp --ids per_owner --listen 127.0.0.1:0")
		server.Cancel = nil // ServeHTTP stops it, and checks how it ends
		server.WaitDelay = time.Minute
		transport = &mcp.StreamableClientTransport{Endpoint: ServeHTTP(term.T, server)}
	}
	agent := NewAgent(term.T, transport)
	agent.Must("remember", map[string]any{"text": "The office closes at six."})
	agent.Must("search", map[string]any{"query": term.Question}, "The office closes at six.")
}

// Terminal runs examples as a reader would paste them, in a folder that has the bin and deploy of a clone.
type Terminal struct {
	T         *testing.T
	Dir       string
	Env       []string
	addresses *strings.Replacer
	// question is the query with which playAgent searches for "The office closes at six." The default question finds
	// that text only in a semantic search.
	Question string
	Promises int // how many comments of the form # finds "…" the examples have had so far
}

// NewTerminal returns a terminal in which the URLs take the place of those of `make run`.
func NewTerminal(t *testing.T, urls []string) *Terminal {
	if _, err := exec.LookPath("curl"); err != nil {
		t.Skip("curl is not installed")
	}
	root, err := filepath.Abs(RepositoryRoot)
	if err != nil {
		t.Fatal(err)
	}
	dir, bin := t.TempDir(), Programs(t)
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
		"PYTHONPATH="+filepath.Join(root, "httpapi/clients/python/src"), CacheBytecode)
	return &Terminal{T: t, Dir: dir, Env: env, addresses: strings.NewReplacer(pairs...), Question: "When can I go home?"}
}

// Command returns a shell that ends at the first command or HTTP request that fails.
func (term *Terminal) Command(script string) *exec.Cmd {
	const strict = `set -eo pipefail; curl() { command curl --silent --show-error --fail-with-body "$@"; }` + "\n"
	ctx, cancel := context.WithTimeout(term.T.Context(), 10*time.Minute)
	term.T.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "bash", "-c", strict+term.addresses.Replace(script))
	cmd.Dir, cmd.Env, cmd.WaitDelay = term.Dir, term.Env, time.Second
	return cmd
}

// Run runs a script, which must succeed and print what its comments promise.
func (term *Terminal) Run(script string) {
	term.T.Helper()
	output, err := term.Command(script).CombinedOutput()
	if err != nil {
		term.T.Fatalf("%v\n%s\n%s", err, script, output)
	}
	for _, m := range PromisedHit.FindAllStringSubmatch(script, -1) {
		term.Promises++
		if !strings.Contains(string(output), m[1]) {
			term.T.Errorf("the example doesn't find %q:\n%s\n%s", m[1], script, output)
		}
	}
}

// RunPython is run for Python code.
func (term *Terminal) RunPython(python, code string) {
	term.T.Helper()
	term.Run(fmt.Sprintf("%q - <<'END'\n%sEND\n", python, code))
}

// runJavaScript is like run, but code is a JavaScript module, which can import the TypeScript client.
func (term *Terminal) runJavaScript(code string) {
	term.T.Helper()
	if _, err := exec.LookPath("node"); err != nil {
		term.T.Skip("Node.js is not installed")
	}
	term.Run(`mkdir -p node_modules && ln -sfn "$(realpath deploy/../httpapi/clients/typescript)" node_modules/snipdb`)
	term.Run("node --input-type=module <<'END'\n" + code + "END\n")
}

// RunGo is like run, but code is a Go program. It is built within this Go module, so it can import the Go client.
func (term *Terminal) RunGo(code string) {
	term.T.Helper()
	flags := strings.Join(proctest.BuildFlags(), " ")
	term.Run("cat > main.go <<'END'\n" + code + "END\n" + `go -C "$(realpath deploy)" run ` + flags + ` "$PWD/main.go"`)
}

// FollowAdvice runs the commands that snipctl has printed, which are its indented lines.
func (term *Terminal) FollowAdvice(output string) {
	term.T.Helper()
	isProse := func(line string) bool { return !strings.HasPrefix(line, "  snipctl ") }
	commands := slices.DeleteFunc(strings.Split(output, "\n"), isProse)
	if len(commands) == 0 {
		term.T.Fatalf("there is no command in:\n%s", output)
	}
	term.Run(strings.Join(commands, "\n"))
}
