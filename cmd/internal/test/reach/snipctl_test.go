package reach

import (
	"context"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

// snipctlArguments has what the commands need besides the collection, ids and conditions.
var snipctlArguments = map[string]string{
	"search":            "secret",
	"doc-patch":         `--metadata {"new":1}`,
	"collection-delete": "--yes",
}

type snipctl struct{ program, endpoint string }

func startSnipctl(t *testing.T, node *proctest.Node) driver {
	s := snipctl{proctest.Binary(t, "snipctl"), node.URL}
	return driver{s.commands(t), s.call}
}

func (s snipctl) command(ctx context.Context, args ...string) *exec.Cmd {
	return exec.CommandContext(ctx, s.program, append([]string{"--endpoints", s.endpoint}, args...)...)
}

// commands returns the names of snipctl's commands, as its shell completion lists them. The groups "doc" and
// "collection" are expanded into their subcommands, such as "doc-list".
func (s snipctl) commands(t *testing.T, group ...string) (names []string) {
	completions := s.run(t, slices.Concat([]string{"__complete"}, group, []string{""})).Output
	for line := range strings.Lines(completions) {
		name, _, isCommand := strings.Cut(line, "\t")
		if name == "doc" || name == "collection" {
			names = append(names, s.commands(t, name)...)
		} else if isCommand {
			names = append(names, strings.Join(append(group, name), "-"))
		}
	}
	return names
}

func (s snipctl) call(t *testing.T, r request) outcome {
	args := r.args.given()
	if args.has("ids") && !hasWord(r.obeys, "ids") { // ids are positional, and this command has no place for them
		return inexpressible
	}
	line := append(strings.Split(method(r.name), "-"), r.collection, "--output=json")
	line = append(line, strings.Fields(snipctlArguments[method(r.name)])...)
	if r.kind.namesOne() {
		line = append(line, target)
	}
	if r.kind == uploads {
		line = append(line, filepath.Dir(r.file))
	}
	// An empty list is passed as one empty argument, which is what a shell does with "$IDS" if the variable is empty.
	for name, value := range args {
		switch name {
		case "ids":
			line = append(line, strings.Split(value, ",")...)
		case "owners":
			line = append(line, "--owners="+strings.Join(args.ownerTexts(name), ","))
		case "repeated_owner":
			for _, owner := range args.ownerTexts(name) {
				line = append(line, "--owner="+owner)
			}
		default:
			line = append(line, "--"+strings.NewReplacer("_", "-", "where", "filter").Replace(name)+"="+args.text(name))
		}
	}
	return s.run(t, line)
}

func (s snipctl) run(t *testing.T, args []string) outcome {
	ctx, cancel := context.WithTimeout(t.Context(), proctest.Timeout)
	defer cancel()
	var stderr strings.Builder
	cmd := s.command(ctx, args...)
	cmd.Stdin = strings.NewReader("new")
	cmd.Stderr = &stderr
	stdout, err := cmd.Output()
	if cmd.ProcessState.ExitCode() < 0 {
		t.Fatalf("%s: %v", cmd, err)
	}
	got := outcome{Output: string(stdout), Warnings: stderr.String()}
	if err != nil {
		got.Refusal = err.Error() + ": " + stderr.String()
	}
	return got
}
