package apitest

import (
	"context"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/storage/testenv"
)

// Program is a program in httpapi/testdata/clients that uses snipdb with a generated or foreign client. Its
// test is skipped if a tool or registry is not available; CI fails on such a skip.
type Program struct {
	// Dir is a copy of the program's folder.
	Dir       string
	unchecked string
}

// NewProgram copies a program. unchecked describes what was not tested if the test is skipped.
func NewProgram(t *testing.T, folder, unchecked string) *Program {
	t.Helper()
	testenv.Long(t)
	testenv.PreventCaching()
	p := &Program{Dir: t.TempDir(), unchecked: unchecked + ": "}
	if err := os.CopyFS(p.Dir, os.DirFS(folder)); err != nil {
		t.Fatal(err)
	}
	return p
}

// InPlace is like NewProgram for a program that runs in its own folder.
func InPlace(t *testing.T, folder, unchecked string) *Program {
	t.Helper()
	testenv.Long(t)
	testenv.PreventCaching()
	return &Program{Dir: folder, unchecked: unchecked + ": "}
}

// run runs a command in the program's folder.
func (p *Program) run(t *testing.T, command ...string) (string, error) {
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir = p.Dir
	cmd.WaitDelay = time.Second
	cmd.Env = append(os.Environ(), "REDOCLY_TELEMETRY=off", "REDOCLY_SUPPRESS_UPDATE_NOTICE=true")
	output, err := cmd.CombinedOutput()
	return string(output), err
}

// Run runs a command, which must succeed.
func (p *Program) Run(t *testing.T, command ...string) {
	t.Helper()
	if output, err := p.run(t, command...); err != nil {
		t.Fatalf("%v: %v\n%s", command, err, output)
	}
}

// wrongVersions matches errors of go and npm about the pinned versions, as opposed to network errors.
var wrongVersions = regexp.MustCompile(`SECURITY ERROR|go\.(mod|sum)|EUSAGE|EINTEGRITY|ETARGET`)

// Install runs the command that downloads what the program needs.
func (p *Program) Install(t *testing.T, command ...string) {
	t.Helper()
	output, err := p.run(t, command...)
	switch {
	case err == nil:
	case wrongVersions.MatchString(output):
		t.Fatalf("%v: %v\n%s", command, err, output)
	default:
		t.Skipf("%s%s can't download the tools: %v\n%s", p.unchecked, command[0], err, output)
	}
}

// minNode is the oldest major version of Node.js that the programs run on.
const minNode = 26

// InstallNode installs the packages of package-lock.json.
func (p *Program) InstallNode(t *testing.T) {
	t.Helper()
	version, err := p.run(t, "node", "--version")
	if err != nil {
		t.Skipf("%sthere is no Node.js: %v", p.unchecked, err)
	}
	major, _, _ := strings.Cut(strings.TrimPrefix(version, "v"), ".")
	if n, err := strconv.Atoi(major); err != nil || n < minNode {
		t.Skipf("%sNode.js is %s, at least v%d is needed", p.unchecked, strings.TrimSpace(version), minNode)
	}
	p.Install(
		t, "npm", "ci", "--ignore-scripts", "--prefer-offline", "--no-audit", "--no-fund", "--fetch-retries", "1",
		"--fetch-retry-mintimeout", "1000", "--fetch-timeout", "30000",
	)
}
