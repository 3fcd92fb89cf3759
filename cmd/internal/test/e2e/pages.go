package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

const (
	RepositoryRoot = "../../../../.."
	MemoryPage     = "deploy/manual/MEMORY.md"
)

var (
	ExampleBlock = regexp.MustCompile("(?s)```(sh|python|js|go)\n(.*?)```")
	// PromisedHit is the comment with which an example says what it prints.
	PromisedHit = regexp.MustCompile(`(?:#|//) finds "(.*)"`)
	// SetupBlock begins a block that builds, installs or starts what the tests bring themselves.
	SetupBlock = regexp.MustCompile(`^(make |python3 -m venv |snipdb serve |snipdb prepare )`)
	// StartedModel is the model of the node that a page starts.
	StartedModel = regexp.MustCompile(`(?m)^snipdb serve --model (\S+)$`)
)

func ReadRepositoryFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(RepositoryRoot, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// CommandsIn returns the commands in the shell blocks of a text.
func CommandsIn(text string) (commands []string) {
	for _, block := range ExampleBlock.FindAllStringSubmatch(text, -1) {
		for line := range strings.Lines(strings.TrimSpace(strings.ReplaceAll(block[2], "\\\n", ""))) {
			commands = append(commands, strings.TrimSpace(line))
		}
	}
	return commands
}

// CommandsUnder returns the commands in the shell blocks of a page's section.
func CommandsUnder(t *testing.T, page, heading string) (commands []string) {
	t.Helper()
	_, section, _ := strings.Cut(ReadRepositoryFile(t, page), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	commands = CommandsIn(section)
	if len(commands) == 0 {
		t.Fatalf("%s has no commands under %q", page, heading)
	}
	return commands
}

const (
	CertificatesPage = "deploy/manual/CERTIFICATES.md"
	NetworkPage      = "deploy/manual/NETWORK.md"
	SecurityPage     = "deploy/manual/SECURITY.md"
	ShardsPage       = "deploy/manual/SHARDS.md"
	RunbookPage      = "deploy/manual/RUNBOOK.md"
)

// ShellBlocks returns the shell commands of a page.
func ShellBlocks(t *testing.T, page string) string {
	t.Helper()
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)```").FindAllStringSubmatch(string(text), -1) {
		b.WriteString(block[1])
	}
	return b.String()
}
