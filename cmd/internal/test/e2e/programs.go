package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// RunRecover runs `snipdb recover` on a stopped node.
func RunRecover(t *testing.T, n *proctest.Node, flags ...string) (out string) {
	t.Helper()
	out, err := RunSnipdb(t, append([]string{"recover", "--data-dir", n.Dir}, flags...)...)
	if err != nil {
		t.Fatalf("recover: %v\n%s", err, out)
	}
	return out
}

const (
	PythonClient  = "../../../../../httpapi/clients/python"
	QdrantTests   = "../../../../../httpapi/internal/qdrant/tests"
	PackageSource = "../../../../../deploy/package"
)

// CacheBytecode, in Python's environment, lets it keep compiled modules even if the user has turned that off. Otherwise
// each start would compile the client again, and pytest its plugins too. git ignores the folders __pycache__.
const CacheBytecode = "PYTHONDONTWRITEBYTECODE="

// PythonCommand returns a command with the addresses of the nodes in its environment.
func PythonCommand(t *testing.T, c *proctest.Cluster, dir string, command ...string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir = dir
	cmd.WaitDelay = time.Second
	// By default, pip compiles all modules that it installs, although a test imports few of them.
	cmd.Env = append(os.Environ(), CacheBytecode, "PIP_COMPILE=0", "PIP_DISABLE_PIP_VERSION_CHECK=1")
	if c != nil {
		cmd.Env = append(cmd.Env, "SNIPDB_ENDPOINTS="+strings.Join(proctest.URLs(c.Nodes), ","))
	}
	return cmd
}

func MustRun(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	output, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, output)
	}
	return string(output)
}

// Programs returns a directory with snipdb and snipctl.
func Programs(t *testing.T) string {
	dir := t.TempDir()
	for _, name := range []string{"snipdb", "snipctl"} {
		if err := os.Symlink(proctest.Binary(t, name), filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// Shell runs snipctl against one node.
type Shell struct {
	T           *testing.T
	Base, Token string
}

func (s Shell) Command(line string) *exec.Cmd {
	args := append([]string{"--endpoints", s.Base, "--token", s.Token}, strings.Fields(line)...)
	return exec.CommandContext(context.WithoutCancel(s.T.Context()), proctest.Binary(s.T, "snipctl"), args...)
}

// Run runs a command line, checks its exit code, and returns all that it printed.
func (s Shell) Run(code int, stdin, line string) string {
	s.T.Helper()
	command := s.Command(line)
	command.Stdin = strings.NewReader(stdin)
	out, err := command.CombinedOutput()
	if command.ProcessState.ExitCode() != code {
		s.T.Fatalf("snipctl %s: %v, want the exit code %d\n%s", line, err, code, out)
	}
	return string(out)
}

// Holds checks the documents of a collection, given as "id@owner=text" in the order of an export.
func (s Shell) Holds(collection, want string) {
	s.T.Helper()
	var got []string
	for line := range strings.Lines(s.Run(0, "", "export "+collection)) {
		if !strings.HasPrefix(line, "{") {
			continue
		}
		doc := Decode[wire.DocumentInput](s.T, []byte(line))
		text := doc.ID + "@"
		if doc.Owner != nil {
			text += doc.Owner.ID
		}
		got = append(got, text+"="+doc.Snippets[len(doc.Snippets)-1].Content)
	}
	if strings.Join(got, " ") != want {
		s.T.Fatalf("%s has\n%.500s, want\n%s", collection, strings.Join(got, " "), want)
	}
}

// WithProfiles creates a collection in which two owners and nobody have a document "profile".
func (s Shell) WithProfiles(collection string) {
	s.T.Helper()
	WantText(s.T, s.Run(0, "", "collection create "+collection+" --ids per_owner"), "per_owner")
	s.Run(0, "none", "doc put "+collection+" profile")
	s.Run(0, "one", "doc put "+collection+" profile --owner agent/a1")
	s.Run(0, "two", "doc put "+collection+" profile --owner agent/a2")
}

func (s Shell) Agent(flags string) *agent {
	return NewAgent(s.T, &mcp.CommandTransport{Command: s.Command("mcp " + flags)})
}

// RunSnipdb runs a snipdb command that ends by itself.
func RunSnipdb(t *testing.T, arguments ...string) (string, error) {
	t.Helper()
	binary := proctest.Binary(t, "snipdb") // may take a while to build
	ctx, cancel := context.WithTimeout(context.Background(), proctest.Timeout)
	defer cancel()
	out, err := exec.CommandContext(ctx, binary, arguments...).CombinedOutput()
	if ctx.Err() != nil {
		t.Fatalf("snipdb %s did not end:\n%s", strings.Join(arguments, " "), out)
	}
	return string(out), err
}

// Snipctl runs a command with these nodes as endpoints, and returns its exit code and output.
func Snipctl(t *testing.T, nodes []*proctest.Node, args ...string) (int, string) {
	t.Helper()
	binary := proctest.Binary(t, "snipctl") // may take a while to build
	ctx, cancel := context.WithTimeout(context.Background(), proctest.Timeout)
	defer cancel()
	args = append([]string{"--endpoints", strings.Join(proctest.URLs(nodes), ",")}, args...)
	command := exec.CommandContext(ctx, binary, args...)
	out, err := command.CombinedOutput()
	if command.ProcessState == nil {
		t.Fatal(err)
	}
	return command.ProcessState.ExitCode(), string(out)
}

func Output(t *testing.T, stdin []byte, program string, args ...string) (stdout []byte) {
	t.Helper()
	cmd := exec.Command(program, args...)
	cmd.Stdin = bytes.NewReader(stdin)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s", program, strings.Join(args, " "), err, stderr.String())
	}
	return out
}

// VersionOf asks a binary for its version and the highest format level that it knows.
func VersionOf(t *testing.T, binary string) (release string, level uint32) {
	t.Helper()
	var v struct {
		Version     string
		FormatLevel uint32 `json:"format_level"`
	}
	if err := json.Unmarshal(Output(t, nil, binary, "version", "-o", "json"), &v); err != nil {
		t.Fatal(err)
	}
	return v.Version, v.FormatLevel
}
