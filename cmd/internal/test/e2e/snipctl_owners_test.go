package e2e

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// shell runs snipctl against one node.
type shell struct {
	t           *testing.T
	base, token string
}

func (s shell) command(line string) *exec.Cmd {
	args := append([]string{"--endpoints", s.base, "--token", s.token}, strings.Fields(line)...)
	return exec.CommandContext(context.WithoutCancel(s.t.Context()), proctest.Binary(s.t, "snipctl"), args...)
}

// run runs a command line, checks its exit code, and returns all that it printed.
func (s shell) run(code int, stdin, line string) string {
	s.t.Helper()
	command := s.command(line)
	command.Stdin = strings.NewReader(stdin)
	out, err := command.CombinedOutput()
	if command.ProcessState.ExitCode() != code {
		s.t.Fatalf("snipctl %s: %v, want the exit code %d\n%s", line, err, code, out)
	}
	return string(out)
}

// holds checks the documents of a collection, given as "id@owner=text" in the order of an export.
func (s shell) holds(collection, want string) {
	s.t.Helper()
	var got []string
	for line := range strings.Lines(s.run(0, "", "export "+collection)) {
		if !strings.HasPrefix(line, "{") {
			continue
		}
		doc := decode[wire.DocumentInput](s.t, []byte(line))
		text := doc.ID + "@"
		if doc.Owner != nil {
			text += doc.Owner.ID
		}
		got = append(got, text+"="+doc.Snippets[len(doc.Snippets)-1].Content)
	}
	if strings.Join(got, " ") != want {
		s.t.Fatalf("%s has\n%.500s, want\n%s", collection, strings.Join(got, " "), want)
	}
}

func TestSnipctlWithOwners(t *testing.T) {
	t.Parallel()
	base, stop := nodetest.StartIn(t, t.TempDir())
	defer stop()
	for _, test := range []struct {
		name string
		run  func(shell)
	}{
		{"documents", ownersDocuments}, {"quota and export", ownersQuotaAndExport},
		{"changes", ownersChanges},
		{"tokens", ownersTokens}, // last, because from then on the node wants a token
	} {
		t.Run(test.name, func(t *testing.T) { test.run(shell{t: t, base: base}) })
	}
}

// withProfiles creates a collection in which two owners and nobody have a document "profile".
func (s shell) withProfiles(collection string) {
	s.t.Helper()
	wantText(s.t, s.run(0, "", "collection create "+collection+" --ids per_owner"), "per_owner")
	s.run(0, "none", "doc put "+collection+" profile")
	s.run(0, "one", "doc put "+collection+" profile --owner agent/a1")
	s.run(0, "two", "doc put "+collection+" profile --owner agent/a2")
}

func ownersDocuments(s shell) {
	s.withProfiles("docs")
	s.run(0, "more", "doc append docs profile --owner agent/a1")
	s.run(0, "", "doc patch docs profile --owner agent/a2 --title Second")
	wantText(s.t, s.run(0, "", "doc get docs profile --owner agent/a2"), "Second", "two")
	wantText(s.t, s.run(0, "", "doc get docs profile other"), "agent/a1", "agent/a2")
	wantText(s.t, s.run(0, "", "search docs one two"), "OWNER", "agent/a1", "agent/a2")
	wantText(s.t, s.run(0, "", "export docs --after profile --after-owner agent/a1"), "two", "1 documents")
	s.holds("docs", "profile@=none profile@a1=more profile@a2=two")
	s.run(0, "other", "doc put docs other --owner agent/a1")
	wantText(s.t, s.run(3, "", "doc delete docs other"), "give --owner")
	s.run(0, "", "doc delete docs profile --owner agent/a1")
	s.run(3, "", "doc get docs profile --owner agent/a1")
	s.run(0, "", "doc delete docs profile other --owner agent/a2")
	s.holds("docs", "other@a1=other profile@=none")
}

func ownersQuotaAndExport(s shell) {
	s.withProfiles("limited")
	s.run(0, "more", "doc put limited z --owner agent/a2") // more than the quota, and imported all the same
	s.run(0, "", "collection update limited --quota-documents 1")
	wantText(s.t, s.run(0, "", "collection update limited --quota-bytes 1MiB"), "1 documents and 1.0MiB for each owner")
	wantText(s.t, s.run(1, "x", "doc put limited second --owner agent/a1"), "quota")
	out := s.run(0, "", "collection usage limited")
	if !regexp.MustCompile(`agent/a1 +1 .*\nagent/a2 +2 `).MatchString(out) {
		s.t.Errorf("the usage is\n%s", out)
	}
	file := filepath.Join(s.t.TempDir(), "limited.ndjson")
	s.run(0, "", "export limited "+file)
	_, create, _ := strings.Cut(s.run(0, "", "export limited"), "  snipctl ") // to standard output
	create = strings.Replace(create, `--embedder ""`, "--embedder=", 1)       // no shell removes the quotes here
	wantText(s.t, s.run(0, "", strings.Replace(create, "NAME", "created", 1)), "per_owner", "1 documents and 1.0MiB")
	if out := s.run(0, "", "import copy "+file); strings.Contains(out, "left out") {
		s.t.Errorf("the report is\n%s", out)
	}
	wantText(s.t, s.run(0, "", "collection get copy"), "per_owner", "1 documents and 1.0MiB")
	s.holds("copy", "profile@=none profile@a1=one profile@a2=two z@a2=more")
	s.run(0, "x", "doc put plain x")
	s.run(0, "", "export plain "+file)
	settings, err := os.ReadFile(file + ".snipdb-settings")
	if err != nil || strings.Contains(string(settings), "per_owner") {
		s.t.Errorf("the settings of the earlier export were not replaced: %s, %v", settings, err)
	}
	out = s.run(0, "", "collection update limited --quota-documents 0 --quota-bytes 0")
	if strings.Contains(out, "quota") {
		s.t.Errorf("the quota is still there:\n%s", out)
	}
}

func ownersChanges(s shell) {
	s.withProfiles("feed")
	out := s.run(0, "", "changes feed")
	wantText(s.t, out, "written  profile  -  ", "written  profile  agent/a1", "written  profile  agent/a2")
	_, cursor, _ := strings.Cut(out, "continue with --cursor ")
	if strings.Contains(out, "reset") {
		s.t.Errorf("a first run has a reset:\n%s", out)
	}
	s.run(0, "", "doc delete feed profile --owner agent/a1")

	follower := s.command("changes feed --follow -o json --cursor " + cursor)
	stdout, err := follower.StdoutPipe()
	if err != nil {
		s.t.Fatal(err)
	}
	if err := follower.Start(); err != nil {
		s.t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(s.t.Context(), proctest.Timeout)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = follower.Process.Kill() })
	lines := bufio.NewScanner(stdout)
	lines.Scan()
	wantText(s.t, lines.Text(), `{"id":"profile","owner":{"type":"agent","id":"a1"},"deleted":true,"cursor":"`)
	s.run(0, `{"title":"\u001b[2J\u009b2J","content":"x"}`, "doc put feed late")
	lines.Scan()
	wantText(s.t, lines.Text(), `"id":"late"`, `"title":"\u001b[2J\u009b2J"`)
	_ = follower.Process.Signal(os.Interrupt) // Wait reports a failure
	if err := follower.Wait(); err != nil {
		s.t.Errorf("the follower ended with %v", err)
	}
	wantText(s.t, s.run(0, "", "changes feed --cursor "+cursor), "deleted  profile  agent/a1", "�[2J�2J")

	s.run(0, "", "collection delete feed --yes")
	s.run(3, "", "changes feed --follow --cursor "+cursor)
	s.run(0, "again", "doc put feed new")
	wantText(s.t, s.run(0, "", "changes feed --cursor "+cursor), "reset ", "written  new")
	wantText(s.t, s.run(0, "", "changes feed -o json --cursor "+cursor), `{"reset":true,"cursor":""}`+"\n"+`{"id":"new"`)
}

func (s shell) agent(flags string) *agent {
	return newAgent(s.t, &mcp.CommandTransport{Command: s.command("mcp " + flags)})
}

// A token for one owner needs no --owner.
func ownersTokens(admin shell) {
	token := func(flags string) string {
		return decode[wire.Token](admin.t, []byte(regexp.MustCompile(`(?s)\{.*\}`).FindString(
			admin.run(0, "", "token create -o json "+flags)))).Token
	}
	admin.token = token("--role admin")
	own := shell{admin.t, admin.base, token("--role write --owner agent/a1")}
	f := newFolder(admin.t, admin.base, "tokens", admin.t.TempDir())
	f.Write("b.md", "B")
	f.Run("1 0 0 0", "--sync", "--ids", "per_owner", "--token", own.token)
	f.Run("1 0 0 0", "--sync", "--token", admin.token)
	f.Run("0 1 0 0", "--sync", "--owner", "agent/a1", "--token", admin.token)

	a1 := own.agent("--collection tokens")
	a1.must("read", map[string]any{"id": "b.md"}, "B")
	a1.must("forget", map[string]any{"ids": "b.md"}, `"forgotten":["b.md"]`)
	admin.holds("tokens", "b.md@=B")
}
