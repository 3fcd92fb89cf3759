package guides

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// commandLine is a command of ours in a page's text, or at the start of a line of a shell block.
var commandLine = regexp.MustCompile("(?m)(?:^ *|`)(?:bin/)?(snipdb|snipctl) ([a-z][^`#\n]*)")

// shellWord is one argument of a command. It keeps its quotes.
var shellWord = regexp.MustCompile(`'[^']*'|\S+`)

// The commands in the documentation exist, with all their flags.
func TestReadmeCommandsExist(t *testing.T) {
	t.Parallel()
	pages, err := filepath.Glob("../../../../../deploy/manual/*.md")
	if err != nil || len(pages) == 0 {
		t.Fatal(pages, err)
	}
	reference, err := filepath.Glob("../../../../../deploy/manual/reference/*.md")
	if err != nil || len(reference) == 0 {
		t.Fatal(reference, err)
	}
	pages = append(pages, reference...)
	inText := regexp.MustCompile("`[^`\n]+`")
	seen := map[string]bool{}
	for _, page := range append(pages, "../../../../../README.md") {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		code := strings.ReplaceAll(ShellBlocks(t, page), "\\\n", " ") + strings.Join(inText.FindAllString(string(text), -1), "\n")
		for _, m := range commandLine.FindAllStringSubmatch(code, -1) {
			if seen[m[0]] {
				continue
			}
			seen[m[0]] = true
			args := shellWord.FindAllString(m[2], -1)
			// With --help, a command only checks its flags. The help of a group of commands means that
			// the group doesn't have this one.
			out, err := exec.CommandContext(t.Context(), proctest.Binary(t, m[1]), append(args, "--help")...).CombinedOutput()
			words, _, _ := strings.Cut(strings.Join(args, " "), " -")
			named := m[1] + " " + words + " [command]"
			if err != nil || strings.Contains(string(out), "[command]\n") && !strings.Contains(string(out), named) {
				t.Errorf("%s mentions `%s %s`, which doesn't exist: %v\n%.200s", page, m[1], m[2], err, out)
			}
		}
	}
	if len(seen) < 20 {
		t.Errorf("found only %d commands", len(seen))
	}
}
