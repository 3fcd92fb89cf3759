package documents

import (
	"context"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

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
	BuildPrograms(t)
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
	a1 := NewAgent(t, &mcp.CommandTransport{Command: stdio})
	a1.Must("remember", map[string]any{"id": "profile", "text": "Likes tea."})

	url := ServeHTTP(t, command("--listen", "127.0.0.1:0"))
	a2 := NewAgent(t, &mcp.StreamableClientTransport{Endpoint: url, HTTPClient: &http.Client{Transport: bearer(second)}})
	a2.Must("remember", map[string]any{"id": "profile", "text": "Likes juice."})
	a2.Must("search", nil, "juice", "!tea")
	a1.Must("search", nil, "tea", "!juice")
	// An HTTP client of the MCP server needs its own token. It doesn't inherit the rights of the certificate in
	// --certs-dir.
	status, _ := nodetest.Send(t, http.MethodPost, url, `{"jsonrpc":"2.0","id":1,"method":"tools/list"}`)
	if status != http.StatusUnauthorized {
		t.Errorf("without a token, the status is %d", status)
	}

	reader := NewAgent(t, &mcp.CommandTransport{Command: command("--owner", "agent/a2", "--read-only")})
	reader.Must("search", nil, "juice", "!tea")
	if list, err := reader.Session.ListTools(t.Context(), nil); err != nil || len(list.Tools) != 2 {
		t.Errorf("with --read-only, the tools are %+v, %v; want search and read", list, err)
	}
}

// doc list shows the former versions of memories, and an export keeps them.
func TestCommandsKnowFormerVersions(t *testing.T) {
	t.Parallel()
	type arguments = map[string]any
	s := Shell{T: t, Base: nodetest.Serve(t)}
	a := s.Agent("--owner agent/a1")
	a.Must("remember", arguments{"id": "1", "text": "Lives in\nLeeds.", "tags": "home"})
	a.Must("remember", arguments{"id": "2", "text": "Likes \x1b[31mjazz."})
	a.Must("remember", arguments{"id": "3", "text": "Moved to Bristol.", "replaces": "1"})
	for flags, want := range map[string]string{
		"":           `\n2 [^\x1b]*jazz.*\n3 .*Moved to Bristol. \[home\].*\n1 .*former: Lives in Leeds`,
		" --limit 1": `former: Lives in Leeds. \[home\] \(replaced by 3\)`,
	} {
		if got := s.Run(0, "", "doc list memory"+flags); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("doc list%s shows\n%s\nwant %s", flags, got, want)
		}
	}

	exported, err := s.Command("export memory").Output()
	if err != nil {
		t.Fatal(err)
	}
	s.Run(0, string(exported), "import copy -")
	copied := s.Agent("--collection copy --owner agent/a1")
	copied.Must("search", nil, "Bristol", "!Leeds")
	copied.Must("search", arguments{"history": true}, "Bristol", "Leeds", `"replaced_by":"3"`)
	copied.Must("forget", arguments{"ids": []string{"2", "3"}})
	s.Holds("copy", "")
}
