package mcpserver_test

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// agent is a client of the server.
type agent struct {
	t       *testing.T
	session *mcp.ClientSession
}

func newAgent(t *testing.T, transport mcp.Transport) *agent {
	t.Helper()
	cl := mcp.NewClient(&mcp.Implementation{Name: "test", Version: "1"}, nil)
	session, err := cl.Connect(t.Context(), transport, nil)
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

// remember returns the id of the new memory.
func (a *agent) remember(text string, tags ...string) string {
	a.t.Helper()
	arguments := map[string]any{"text": text}
	if tags != nil {
		arguments["tags"] = tags
	}
	return strings.Split(a.must("remember", arguments, `"id"`), `"`)[3]
}

// decoded calls a tool and decodes its result.
func decoded[T any](a *agent, tool string, arguments map[string]any) (result T) {
	a.t.Helper()
	if err := json.Unmarshal([]byte(a.must(tool, arguments)), &result); err != nil {
		a.t.Fatal(err)
	}
	return result
}

// toolInput is the arguments of a tool, or an object in them.
type toolInput = map[string]any

// stores calls remember, checks the response as must does, and returns the id.
func (a *agent) stores(arguments toolInput, texts ...string) string {
	a.t.Helper()
	return nodetest.Decode[struct{ ID string }](a.t, []byte(a.must("remember", arguments, texts...))).ID
}

// replace remembers a text in place of other memories, and returns its id.
func (a *agent) replace(text string, ids ...string) string {
	a.t.Helper()
	return a.stores(toolInput{"text": text, "replaces": ids})
}

// isRefused calls a tool, which must fail with an error that has the text.
func (a *agent) isRefused(tool string, arguments toolInput, text string) {
	a.t.Helper()
	if response, failed := a.call(tool, arguments); !failed || !strings.Contains(response, text) {
		a.t.Errorf("%s %v: got %s, want an error with %q", tool, arguments, response, text)
	}
}

// has checks the complete list of memories. want is in alphabetical order. A current memory is written as "text", and a
// former version as "text>successor's text".
func (a *agent) has(want ...string) {
	a.t.Helper()
	type memory struct {
		ID, Text   string
		ReplacedBy string `json:"replaced_by"`
	}
	type result struct{ Memories []memory }
	all := decoded[result](a, "search", toolInput{"history": true, "limit": 100}).Memories
	var got []string
	current := 0
	for _, m := range all {
		successor := slices.IndexFunc(all, func(other memory) bool { return other.ID == m.ReplacedBy })
		if successor >= 0 {
			m.Text += ">" + all[successor].Text
		} else {
			current++
		}
		got = append(got, m.Text)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		a.t.Errorf("the memories are %q, want %q", got, want)
	}
	if found := decoded[result](a, "search", toolInput{"limit": 100}).Memories; len(found) != current {
		a.t.Errorf("without history, a search finds %v, want the %d current memories", found, current)
	}
}

// finds checks the texts that a search returns, in order.
func (a *agent) finds(arguments toolInput, want ...string) {
	a.t.Helper()
	var got []string
	for _, memory := range decoded[struct{ Memories []struct{ Text string } }](a, "search", arguments).Memories {
		got = append(got, memory.Text)
	}
	if !slices.Equal(got, want) {
		a.t.Errorf("search %v: got %q, want %q", arguments, got, want)
	}
}
