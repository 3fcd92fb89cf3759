package e2e

import (
	"bufio"
	"context"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// agent is a client of snipctl mcp.
type agent struct {
	t       *testing.T
	session *mcp.ClientSession
}

func newAgent(t *testing.T, transport mcp.Transport) *agent {
	t.Helper()
	session, err := mcp.NewClient(&mcp.Implementation{Name: "test", Version: "1"}, nil).Connect(t.Context(), transport, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = session.Close() })
	return &agent{t, session}
}

// call calls a tool and returns its result: JSON or the text of an error.
func (a *agent) call(tool string, arguments map[string]any) (response string, failed bool) {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.t.Context(), proctest.Timeout)
	defer cancel()
	result, err := a.session.CallTool(ctx, &mcp.CallToolParams{Name: tool, Arguments: arguments})
	if err != nil {
		a.t.Fatalf("%s: %v", tool, err)
	}
	return result.Content[0].(*mcp.TextContent).Text, result.IsError
}

// must calls a tool, whose result must contain the texts; those that begin with ! must not be in it.
func (a *agent) must(tool string, arguments map[string]any, texts ...string) string {
	a.t.Helper()
	response, failed := a.call(tool, arguments)
	for _, text := range texts {
		absent, not := strings.CutPrefix(text, "!")
		if strings.Contains(response, absent) == not {
			a.t.Errorf("%s %v responses %s, expected %q", tool, arguments, response, text)
		}
	}
	if failed {
		a.t.Errorf("%s %v: %s", tool, arguments, response)
	}
	return response
}

// bearer sends a token with each request.
type bearer string

func (b bearer) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	if b != "" {
		r.Header.Set("Authorization", "Bearer "+string(b))
	}
	return http.DefaultTransport.RoundTrip(r)
}

func newToken(n *proctest.Node, in wire.TokenInput) string {
	var token wire.Token
	n.Must(http.StatusCreated, http.MethodPost, "/v1/tokens", in, &token)
	return token.Token
}

// The tools are tested in package mcpserver. This test is about the program: its flags, credentials and transports.
func TestFlagsAndCredentialsOfMCP(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Nodes: 1, TLS: true})
	n := c.Nodes[0]
	first := newToken(n, wire.TokenInput{Role: "write", Owner: &wire.Owner{Type: "agent", ID: "a1"}})
	second := newToken(n, wire.TokenInput{Role: "write", Owner: &wire.Owner{Type: "agent", ID: "a2"}})
	command := func(more ...string) *exec.Cmd {
		args := append([]string{"--endpoints", n.URL, "--certs-dir", c.CertsDir(), "mcp"}, more...)
		return exec.CommandContext(context.WithoutCancel(t.Context()), proctest.Binary(t, "snipctl"), args...)
	}

	stdio := command("--ids", "per_owner")
	stdio.Env = append(os.Environ(), "SNIPCTL_TOKEN="+first)
	a1 := newAgent(t, &mcp.CommandTransport{Command: stdio})
	a1.must("remember", map[string]any{"id": "profile", "text": "Likes tea."})

	url := serveHTTP(t, command("--listen", "127.0.0.1:0"))
	a2 := newAgent(t, &mcp.StreamableClientTransport{Endpoint: url, HTTPClient: &http.Client{Transport: bearer(second)}})
	a2.must("remember", map[string]any{"id": "profile", "text": "Likes juice."})
	a2.must("search", nil, "juice", "!tea")
	a1.must("search", nil, "tea", "!juice")
	// An HTTP client of the MCP server needs its own token. It doesn't inherit the rights of the certificate in
	// --certs-dir.
	status, _ := nodetest.Send(t, http.MethodPost, url, `{"jsonrpc":"2.0","id":1,"method":"tools/list"}`)
	if status != http.StatusUnauthorized {
		t.Errorf("without a token, the status is %d", status)
	}

	reader := newAgent(t, &mcp.CommandTransport{Command: command("--owner", "agent/a2", "--read-only")})
	reader.must("search", nil, "juice", "!tea")
	if list, err := reader.session.ListTools(t.Context(), nil); err != nil || len(list.Tools) != 2 {
		t.Errorf("with --read-only, the tools are %+v, %v; want search and read", list, err)
	}
}

// doc list shows the former versions of memories, and an export keeps them.
func TestCommandsKnowFormerVersions(t *testing.T) {
	t.Parallel()
	type arguments = map[string]any
	s := shell{t: t, base: nodetest.Serve(t)}
	a := s.agent("--owner agent/a1")
	a.must("remember", arguments{"id": "1", "text": "Lives in\nLeeds.", "tags": "home"})
	a.must("remember", arguments{"id": "2", "text": "Likes \x1b[31mjazz."})
	a.must("remember", arguments{"id": "3", "text": "Moved to Bristol.", "replaces": "1"})
	for flags, want := range map[string]string{
		"":           `\n2 [^\x1b]*jazz.*\n3 .*Moved to Bristol. \[home\].*\n1 .*former: Lives in Leeds`,
		" --limit 1": `former: Lives in Leeds. \[home\] \(replaced by 3\)`,
	} {
		if got := s.run(0, "", "doc list memory"+flags); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("doc list%s shows\n%s\nwant %s", flags, got, want)
		}
	}

	exported, err := s.command("export memory").Output()
	if err != nil {
		t.Fatal(err)
	}
	s.run(0, string(exported), "import copy -")
	copied := s.agent("--collection copy --owner agent/a1")
	copied.must("search", nil, "Bristol", "!Leeds")
	copied.must("search", arguments{"history": true}, "Bristol", "Leeds", `"replaced_by":"3"`)
	copied.must("forget", arguments{"ids": []string{"2", "3"}})
	s.holds("copy", "")
}

// serveHTTP starts snipctl mcp as an HTTP server until the test ends, and returns its URL.
func serveHTTP(t *testing.T, command *exec.Cmd) string {
	t.Helper()
	output, err := command.StderrPipe()
	if err == nil {
		err = command.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = command.Process.Signal(os.Interrupt)
		if err := command.Wait(); err != nil {
			t.Errorf("snipctl mcp ended with %v", err)
		}
	})
	line, err := bufio.NewReader(output).ReadString('\n')
	_, url, ok := strings.Cut(strings.TrimSpace(line), "serving ")
	if err != nil || !ok {
		t.Fatalf("snipctl mcp prints %q, %v", line, err)
	}
	return url
}
