package documents

import (
	"bufio"
	"context"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestSnipctlWithOwners(t *testing.T) {
	t.Parallel()
	base, stop := nodetest.StartIn(t, t.TempDir())
	defer stop()
	for _, test := range []struct {
		name string
		run  func(Shell)
	}{
		{"documents", ownersDocuments}, {"quota and export", ownersQuotaAndExport},
		{"changes", ownersChanges},
		{"tokens", ownersTokens}, // last, because from then on the node wants a token
	} {
		t.Run(test.name, func(t *testing.T) { test.run(Shell{T: t, Base: base}) })
	}
}

func ownersDocuments(s Shell) {
	s.WithProfiles("docs")
	s.Run(0, "more", "doc append docs profile --owner agent/a1")
	s.Run(0, "", "doc patch docs profile --owner agent/a2 --title Second")
	WantText(s.T, s.Run(0, "", "doc get docs profile --owner agent/a2"), "Second", "two")
	WantText(s.T, s.Run(0, "", "doc get docs profile other"), "agent/a1", "agent/a2")
	WantText(s.T, s.Run(0, "", "search docs one two"), "OWNER", "agent/a1", "agent/a2")
	WantText(s.T, s.Run(0, "", "export docs --after profile --after-owner agent/a1"), "two", "1 documents")
	s.Holds("docs", "profile@=none profile@a1=more profile@a2=two")
	s.Run(0, "other", "doc put docs other --owner agent/a1")
	WantText(s.T, s.Run(3, "", "doc delete docs other"), "give --owner")
	s.Run(0, "", "doc delete docs profile --owner agent/a1")
	s.Run(3, "", "doc get docs profile --owner agent/a1")
	s.Run(0, "", "doc delete docs profile other --owner agent/a2")
	s.Holds("docs", "other@a1=other profile@=none")
}

func ownersQuotaAndExport(s Shell) {
	s.WithProfiles("limited")
	s.Run(0, "more", "doc put limited z --owner agent/a2") // more than the quota, and imported all the same
	s.Run(0, "", "collection update limited --quota-documents 1")
	WantText(s.T, s.Run(0, "", "collection update limited --quota-bytes 1MiB"), "1 documents and 1.0MiB for each owner")
	WantText(s.T, s.Run(1, "x", "doc put limited second --owner agent/a1"), "quota")
	out := s.Run(0, "", "collection usage limited")
	if !regexp.MustCompile(`agent/a1 +1 .*\nagent/a2 +2 `).MatchString(out) {
		s.T.Errorf("the usage is\n%s", out)
	}
	file := filepath.Join(s.T.TempDir(), "limited.ndjson")
	s.Run(0, "", "export limited "+file)
	_, create, _ := strings.Cut(s.Run(0, "", "export limited"), "  snipctl ") // to standard output
	create = strings.Replace(create, `--embedder ""`, "--embedder=", 1)       // no shell removes the quotes here
	WantText(s.T, s.Run(0, "", strings.Replace(create, "NAME", "created", 1)), "per_owner", "1 documents and 1.0MiB")
	if out := s.Run(0, "", "import copy "+file); strings.Contains(out, "left out") {
		s.T.Errorf("the report is\n%s", out)
	}
	WantText(s.T, s.Run(0, "", "collection get copy"), "per_owner", "1 documents and 1.0MiB")
	s.Holds("copy", "profile@=none profile@a1=one profile@a2=two z@a2=more")
	s.Run(0, "x", "doc put plain x")
	s.Run(0, "", "export plain "+file)
	settings, err := os.ReadFile(file + ".snipdb-settings")
	if err != nil || strings.Contains(string(settings), "per_owner") {
		s.T.Errorf("the settings of the earlier export were not replaced: %s, %v", settings, err)
	}
	out = s.Run(0, "", "collection update limited --quota-documents 0 --quota-bytes 0")
	if strings.Contains(out, "quota") {
		s.T.Errorf("the quota is still there:\n%s", out)
	}
}

func ownersChanges(s Shell) {
	s.WithProfiles("feed")
	out := s.Run(0, "", "changes feed")
	WantText(s.T, out, "written  profile  -  ", "written  profile  agent/a1", "written  profile  agent/a2")
	_, cursor, _ := strings.Cut(out, "continue with --cursor ")
	if strings.Contains(out, "reset") {
		s.T.Errorf("a first run has a reset:\n%s", out)
	}
	s.Run(0, "", "doc delete feed profile --owner agent/a1")

	follower := s.Command("changes feed --follow -o json --cursor " + cursor)
	stdout, err := follower.StdoutPipe()
	if err != nil {
		s.T.Fatal(err)
	}
	if err := follower.Start(); err != nil {
		s.T.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(s.T.Context(), proctest.Timeout)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = follower.Process.Kill() })
	lines := bufio.NewScanner(stdout)
	lines.Scan()
	WantText(s.T, lines.Text(), `{"id":"profile","owner":{"type":"agent","id":"a1"},"deleted":true,"cursor":"`)
	s.Run(0, `{"title":"\u001b[2J\u009b2J","content":"x"}`, "doc put feed late")
	lines.Scan()
	WantText(s.T, lines.Text(), `"id":"late"`, `"title":"\u001b[2J\u009b2J"`)
	_ = follower.Process.Signal(os.Interrupt) // Wait reports a failure
	if err := follower.Wait(); err != nil {
		s.T.Errorf("the follower ended with %v", err)
	}
	WantText(s.T, s.Run(0, "", "changes feed --cursor "+cursor), "deleted  profile  agent/a1", "�[2J�2J")

	s.Run(0, "", "collection delete feed --yes")
	s.Run(3, "", "changes feed --follow --cursor "+cursor)
	s.Run(0, "again", "doc put feed new")
	WantText(s.T, s.Run(0, "", "changes feed --cursor "+cursor), "reset ", "written  new")
	WantText(s.T, s.Run(0, "", "changes feed -o json --cursor "+cursor), `{"reset":true,"cursor":""}`+"\n"+`{"id":"new"`)
}

// A token for one owner needs no --owner.
func ownersTokens(admin Shell) {
	token := func(flags string) string {
		return Decode[wire.Token](admin.T, []byte(regexp.MustCompile(`(?s)\{.*\}`).FindString(
			admin.Run(0, "", "token create -o json "+flags)))).Token
	}
	admin.Token = token("--role admin")
	own := Shell{T: admin.T, Base: admin.Base, Token: token("--role write --owner agent/a1")}
	f := newFolder(admin.T, admin.Base, "tokens", admin.T.TempDir())
	f.Write("b.md", "B")
	f.Run("1 0 0 0", "--sync", "--ids", "per_owner", "--token", own.Token)
	f.Run("1 0 0 0", "--sync", "--token", admin.Token)
	f.Run("0 1 0 0", "--sync", "--owner", "agent/a1", "--token", admin.Token)

	a1 := own.Agent("--collection tokens")
	a1.Must("read", map[string]any{"id": "b.md"}, "B")
	a1.Must("forget", map[string]any{"ids": "b.md"}, `"forgotten":["b.md"]`)
	admin.Holds("tokens", "b.md@=B")
}
