package manual

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
)

var (
	commandList = regexp.MustCompile(`\nAvailable Commands:\n(  .*\n)+`)
	commandRow  = regexp.MustCompile(`(?m)^  (\S+) +(.*)$`)
	// boilerplate matches what a help text repeats from the help of its parent command.
	boilerplate = regexp.MustCompile(`\nGlobal Flags:\n(  .*\n)+|  -h, --help .*\n|\nUse ".* --help" for more .*\n`)
	// hostDefault matches the only default that depends on the machine.
	hostDefault = regexp.MustCompile(`(--node-id string .*)\(default ".*"\)`)
)

type command struct{ Name, Summary, Help string }

func (c command) Anchor() string { return strings.ReplaceAll(c.Name, " ", "-") }

// commands returns the help of a command, such as "snipctl doc", followed by the help of all its subcommands.
func commands(t *testing.T, name string) []command {
	t.Helper()
	args := strings.Fields(name + " --help")
	cmd := exec.CommandContext(t.Context(), proctest.Binary(t, args[0]), args[1:]...)
	// Variables such as SNIPDB_CONFIG would show up as defaults.
	for _, entry := range os.Environ() {
		if !strings.HasPrefix(entry, "SNIP") {
			cmd.Env = append(cmd.Env, entry)
		}
	}
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s --help: %v", name, err)
	}
	help := commandList.ReplaceAllString(string(out), "")
	help = boilerplate.ReplaceAllString(help, "")
	help = strings.TrimSuffix(help, "Flags:\n") // --help was the only flag
	help = hostDefault.ReplaceAllString(help, "${1}(default: the host's name)")

	all := []command{{Name: name, Help: strings.TrimSpace(help)}}
	for _, row := range commandRow.FindAllStringSubmatch(commandList.FindString(string(out)), -1) {
		if row[1] == "help" || row[1] == "completion" { // Cobra adds these to every program
			continue
		}
		subcommands := commands(t, name+" "+row[1])
		subcommands[0].Summary = row[2]
		all = append(all, subcommands...)
	}
	return all
}
