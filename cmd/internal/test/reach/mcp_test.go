package reach

import (
	"cmp"
	"context"
	"maps"
	"strings"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// mcpArguments has what the tools need besides their conditions.
var mcpArguments = map[string]object{
	"search":                        {"limit": 10},
	"search (text)":                 {"limit": 10, "query": "secret"},
	"read":                          {"id": target},
	"remember":                      {"id": target, "text": "new"},
	"remember (replaces)":           {"id": "successor", "replaces": []string{target}, "text": "new"},
	"remember (replaces for a day)": {"id": "successor", "replaces": []string{target}, "text": "new", "days": 1},
}

// mcpNames maps the name of a condition in the table to its name in the MCP tools, where the two differ.
var mcpNames = map[string]string{"where": "filter", "saved_since": "since", "saved_before": "until"}

// mcpServers runs one `snipctl mcp` for each set of flags, until the test of the front end is over.
type mcpServers struct {
	t        *testing.T
	snipctl  snipctl
	sessions map[string]*mcp.ClientSession
}

func startMCP(t *testing.T, node *proctest.Node) driver {
	s := mcpServers{t, snipctl{proctest.Binary(t, "snipctl"), node.URL}, map[string]*mcp.ClientSession{}}
	session, err := s.session("")
	if err != nil {
		t.Fatal(err)
	}
	d := driver{call: s.call}
	for tool, err := range session.Tools(t.Context(), nil) {
		if err != nil {
			t.Fatal(err)
		}
		d.offered = append(d.offered, tool.Name)
	}
	return d
}

func (s mcpServers) session(flags string) (*mcp.ClientSession, error) {
	if session := s.sessions[flags]; session != nil {
		return session, nil
	}
	transport := &mcp.CommandTransport{Command: s.snipctl.command(s.t.Context(), strings.Fields("mcp "+flags)...)}
	session, err := mcp.NewClient(&mcp.Implementation{Name: "test"}, nil).Connect(s.t.Context(), transport, nil)
	if err != nil {
		return nil, err
	}
	s.t.Cleanup(func() { _ = session.Close() }) // the context has ended the process
	s.sessions[flags] = session
	return session, nil
}

func (s mcpServers) call(t *testing.T, r request) outcome {
	flags := "--collection=" + r.collection
	args := r.args.without("as", "read_owner")
	if r.args.has("as") {
		flags += " --owner=" + r.args.text("as")
	}
	if r.args.has("read_owner") {
		flags += " --read-owner=" + r.args.text("read_owner")
	}
	session, err := s.session(flags)
	if err != nil { // the command has refused its flags
		return outcome{Refusal: err.Error()}
	}
	in := object{}
	maps.Copy(in, mcpArguments[r.name])
	for name := range args {
		in[cmp.Or(mcpNames[name], name)] = args.value(name)
	}
	if args.given().has("owner") {
		in["owner"] = args.text("owner")
	}
	if args.given().has("owners") {
		in["owners"] = args.ownerTexts("owners")
	}
	ctx, cancel := context.WithTimeout(t.Context(), proctest.Timeout)
	defer cancel()
	result, err := session.CallTool(ctx, &mcp.CallToolParams{Name: method(r.name), Arguments: in})
	if err != nil {
		t.Fatal(err)
	}
	text := result.Content[0].(*mcp.TextContent).Text
	if result.IsError {
		return outcome{Refusal: text}
	}
	_, note, _ := strings.Cut(text, `"note":`)
	return outcome{Output: text, Warnings: note}
}
