package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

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

// remember returns the id of the new memory.
func (a *agent) remember(text string, tags ...string) string {
	a.t.Helper()
	arguments := map[string]any{"text": text}
	if tags != nil {
		arguments["tags"] = tags
	}
	return strings.Split(a.must("remember", arguments, `"id"`), `"`)[3]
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

// Agents remember, search and forget through snipctl mcp, over standard input and HTTP. Each sees what its token allows.
func TestAgentsHaveAMemory(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Nodes: 1, TLS: true})
	n := c.Nodes[0]
	first := newToken(n, wire.TokenInput{Role: "write", Owner: &wire.Owner{Type: "agent", ID: "a1"}})
	second := newToken(n, wire.TokenInput{Role: "write", Owner: &wire.Owner{Type: "agent", ID: "a2"}})
	reader := newToken(n, wire.TokenInput{Role: "read"})
	command := func(more ...string) *exec.Cmd {
		args := append([]string{"--endpoints", n.URL, "--certs-dir", c.CertsDir(), "mcp"}, more...)
		return exec.CommandContext(context.WithoutCancel(t.Context()), proctest.Binary(t, "snipctl"), args...)
	}

	stdio := command("--owner", "agent/a1")
	stdio.Env = append(os.Environ(), "SNIPCTL_TOKEN="+first)
	a1 := newAgent(t, &mcp.CommandTransport{Command: stdio})
	a1.must("search", map[string]any{"query": "anything"}, `"memories":[]`)
	tea := a1.remember("Ada prefers tea to coffee.", "ada", "drinks")
	a1.remember("The compiler is written in Zig.")
	a1.must("search", map[string]any{"query": "What does Ada drink, tea?"}, tea, "Ada prefers tea", "!compiler")
	a1.must("search", map[string]any{"tags": []string{"drinks"}}, tea, "!compiler")
	a1.must("search", nil, tea, "compiler")
	a1.must("remember", map[string]any{"id": tea, "text": "Ada prefers coffee now."}, tea)
	a1.must("search", map[string]any{"query": "Ada"}, "coffee now", "!tea to")

	long := strings.Repeat("Some words that fill a paragraph. ", 30)
	id := a1.remember(strings.Repeat(long+"\n\n", 25) + "The end.")
	a1.must("search", map[string]any{"query": "paragraph"}, `"partial":true`)
	begin := a1.must("read", map[string]any{"id": id}, `"next"`, "!The end.")
	next := strings.Split(begin[strings.LastIndex(begin, `"next"`):], `"`)[3]
	a1.must("read", map[string]any{"id": id, "next": next}, "The end.", `!"next"`)

	url := serveHTTP(t, command("--listen", "127.0.0.1:0"))
	overHTTP := func(token string) *agent {
		return newAgent(t, &mcp.StreamableClientTransport{Endpoint: url, HTTPClient: &http.Client{Transport: bearer(token)}})
	}
	a2 := overHTTP(second)
	a2.must("search", map[string]any{"query": "Ada"}, `"memories":[]`)
	a2.must("forget", map[string]any{"ids": []string{tea}}, `"forgotten":[]`)
	mine := a2.remember("Ada is a colleague.")
	a2.must("search", map[string]any{"query": "Ada"}, mine, "!coffee")
	overHTTP(first).must("search", map[string]any{"query": "Ada"}, "coffee", "!colleague")
	all := overHTTP(reader)
	all.must("search", map[string]any{"query": "Ada"}, "coffee", "colleague")
	if response, failed := all.call("forget", map[string]any{"ids": []string{mine}}); !failed || !strings.Contains(response, "role") {
		t.Errorf("with a token that only reads, forget responses %s", response)
	}
	a1.must("forget", map[string]any{"ids": []string{tea, mine}},
		`"forgotten":["`+tea+`"]`, `"not_found":["`+mine+`"]`)
	a1.must("search", map[string]any{"query": "Ada"}, `"memories":[]`)

	for name, header := range map[string]http.Header{
		"no token":    {},
		"wrong token": {"Authorization": {"Bearer t.wrong"}},
		"web page":    {"Authorization": {"Bearer " + first}, "Origin": {"http://example.com"}},
		"wrong host":  {"Authorization": {"Bearer " + first}, "Host": {"example.com"}},
	} {
		want := http.StatusForbidden
		if strings.HasSuffix(name, "token") {
			want = http.StatusUnauthorized
		}
		r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url,
			strings.NewReader(`{"jsonrpc":"2.0","id":1,"method":"tools/list"}`))
		if err != nil {
			t.Fatal(err)
		}
		r.Header, r.Host = header, header.Get("Host")
		r.Header.Set("Content-Type", "application/json")
		r.Header.Set("Accept", "application/json, text/event-stream")
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != want {
			t.Errorf("%s: status %d, expected was %d", name, response.StatusCode, want)
		}
	}
}

// decoded calls a tool and decodes its result.
func decoded[T any](a *agent, tool string, arguments map[string]any) (result T) {
	a.t.Helper()
	if err := json.Unmarshal([]byte(a.must(tool, arguments)), &result); err != nil {
		a.t.Fatal(err)
	}
	return result
}

// What an agent remembers is stored once, read back unchanged, and found only by queries that are about it.
func TestMemoriesAreFaithful(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	n := proctest.Start(t, proctest.Options{Nodes: 1}).Nodes[0]
	command := exec.CommandContext(context.WithoutCancel(t.Context()), proctest.Binary(t, "snipctl"), "--endpoints", n.URL, "mcp")
	a := newAgent(t, &mcp.CommandTransport{Command: command})
	type object = map[string]any
	a.must("forget", object{"id": "none"}, `"forgotten":[]`)

	script := "\n# Script\r\n\r\n" + strings.Repeat("    if n < 1:  \n\t\treturn '<&>'\n\n\n", 1500)
	id, text := a.remember(script), ""
	for next := ""; ; {
		page := decoded[struct{ Text, Next string }](a, "read", object{"id": id, "next": next})
		if text, next = text+page.Text, page.Next; next == "" {
			break
		}
	}
	if text != script || a.remember(script) != id {
		t.Errorf("read %d of %d bytes, or the long text was stored twice", len(text), len(script))
	}

	const fact = "Ada prefers tea to coffee."
	ids := make([]string, 4)
	var calls sync.WaitGroup
	for i := range ids {
		calls.Go(func() { ids[i] = a.remember(fact, fmt.Sprint("tag", i)) })
	}
	calls.Wait()
	if len(slices.Compact(ids)) != 1 {
		t.Errorf("the same text has the ids %q", ids)
	}
	a.must("remember", object{"content": fact, "days": "1", "metadata": `{"n": 9007199254740993}`, "mood": "good"},
		ids[0], "already remembered", "ignored: mood")
	var doc wire.Document
	if n.Must(http.StatusOK, http.MethodGet, "/v1/collections/memory/docs/"+ids[0], nil, &doc); doc.ExpiresAt != nil {
		t.Error("remembering it again has shortened its life")
	}
	a.must("search", object{"query": "tea", "tags": "tag0, tag3", "limit": "5", "since": "yesterday", "until": nil},
		fact, `"relevance":`, "!weak", "9007199254740993", "!sha256")
	a.must("search", object{"query": "cofee", "recency": "2 weeks", "around": "2020-03"}, fact, `"to":"coffee"`)
	a.must("search", object{"query": "tea", "until": "2020"}, `"memories":[]`)
	a.must("search", object{"query": "tea", "filter": object{"n": 1}}, `"memories":[]`)
	a.must("search", object{"query": "Tell me everything that you know about Ada"}, fact)
	const unrelated = "How to repair a bicycle chain"
	a.must("search", object{"query": unrelated}, fact, `"weak":true`, "all matches are weak")
	a.must("search", object{"query": unrelated, "min_relevance": 0.35}, `"memories":[]`)
	a.must("search", object{"query": unrelated, "min_relevance": 0}, fact)

	// After a replacement, the old text is new again.
	a.must("remember", object{"id": ids[0], "text": "Ada prefers juice."})
	if a.remember(fact) == ids[0] {
		t.Error("the old text has overwritten its replacement")
	}
}

// With --ids per_owner, two agents can both have a profile. A collection that exists with global ids stays in use.
func TestAgentsHaveTheirOwnIDs(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Nodes: 1, TLS: true})
	n := c.Nodes[0]
	start := func(name string, flags ...string) *agent {
		token := newToken(n, wire.TokenInput{Role: "write", Owner: &wire.Owner{Type: "agent", ID: name}})
		args := append([]string{"--endpoints", n.URL, "--certs-dir", c.CertsDir(), "--token", token, "mcp"}, flags...)
		command := exec.CommandContext(context.WithoutCancel(t.Context()), proctest.Binary(t, "snipctl"), args...)
		return newAgent(t, &mcp.CommandTransport{Command: command})
	}
	type object = map[string]any
	const advice = "snipctl collection update memory --embedder local"
	a1, a2 := start("a1", "--ids", "per_owner"), start("a2", "--ids", "per_owner")
	a1.must("remember", object{"id": "profile", "text": "Likes tea."}, advice, "!--ids")
	a2.must("remember", object{"id": "profile", "text": "Likes juice."}, "!--ids")
	a1.must("read", object{"id": "profile"}, "tea")
	a2.must("read", object{"id": "profile"}, "juice")
	a1.must("search", object{"query": "favourite drink"}, `"memories":[]`, advice)

	start("a3", "--collection", "old").remember("Without the flag.")
	var old wire.Collection
	if n.Must(http.StatusOK, http.MethodGet, "/v1/collections/old", nil, &old); old.IDs != wire.IDsGlobal {
		t.Errorf("without --ids, the ids are %s", old.IDs)
	}
	later := start("a3", "--collection", "old", "--ids", "per_owner")
	later.must("remember", object{"id": "profile", "text": "With the flag."}, "not created with --ids per_owner")
	later.must("search", object{"query": "flag"}, "Without the flag.", "With the flag.")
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
