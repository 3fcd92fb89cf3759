package clients

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/apitest"
)

const typescriptClient = "../../../../../httpapi/clients/typescript"

func TestTypeScriptClient(t *testing.T) {
	t.Parallel()
	client := apitest.InPlace(t, typescriptClient, "the TypeScript client")
	client.Install(t, "./install.sh")
	pages := newPages(t)
	options := NewModelServer(t).Cluster("local")
	options.Args = append(options.Args, "--allowed-origins", pages.URL)
	c := proctest.Start(t, options)
	endpoints := strings.Join(proctest.URLs(c.Nodes), ",")

	t.Run("its own tests", func(t *testing.T) {
		client.Run(t, "env", "SNIPDB_ENDPOINTS="+endpoints, "npm", "test")
	})
	t.Run("the installed package", func(t *testing.T) { installTypeScriptClient(t, client, c) })
	t.Run("in a browser", func(t *testing.T) { pages.visit(t, endpoints) })
	t.Run("the leader is killed", func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		writers := exec.CommandContext(ctx, "node", "test/writers.js")
		writers.Dir = client.Dir
		writers.Env = append(os.Environ(), "SNIPDB_ENDPOINTS="+endpoints)
		killLeaderOfWriters(t, c.Leader(), writers)
	})
}

// installTypeScriptClient installs the client in an empty folder, as users do, and runs the examples of its README,
// except those that need other packages.
func installTypeScriptClient(t *testing.T, client *apitest.Program, c *proctest.Cluster) {
	user := apitest.InPlace(t, t.TempDir(), "")
	agent := examplesOf(t, filepath.Join(client.Dir, "README.md"), "ts", "## LangChain", c)
	for name, text := range map[string]string{"package.json": `{"type":"module"}`, "agent.ts": agent} {
		if err := os.WriteFile(filepath.Join(user.Dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	tsc, err := filepath.Abs(filepath.Join(client.Dir, "node_modules/.bin/tsc"))
	if err != nil {
		t.Fatal(err)
	}
	client.Run(t, "npm", "pack", "--pack-destination", user.Dir)
	const install = "npm install --offline --no-audit --no-fund "
	user.Run(t, "sh", "-c", install+"snipdb-*.tgz")
	compile := func(module, file string) {
		// tsc checks the client's declarations, but not those that come with tsc itself.
		// The checks are those that `tsc --init` turns on.
		user.Run(t, tsc, "--strict", "--noUncheckedIndexedAccess", "--exactOptionalPropertyTypes",
			"--skipDefaultLibCheck", "--target", "es2022", "--module", module, file)
	}
	compile("nodenext", "agent.ts")
	user.Run(t, "sh", "-c", `node agent.js >output && grep '^coffee Ana drinks her coffee' output`)
	user.Run(t, "sh", "-c", "(head -n 1 agent.ts; echo 'new Snipdb({ endpoints: \"x\" })') >required.cts")
	compile("node16", "required.cts")
	user.Run(t, "node", "required.cjs")

	t.Run("from a repository", func(t *testing.T) {
		user.Run(t, "git", "clone", "--quiet", "--depth", "1", repositoryURL(t), "snipdb")
		user.Run(t, "sh", "-c", install+"--install-links ./snipdb/httpapi/clients/typescript")
		user.Run(t, "node", "--input-type=module", "-e", `import { Snipdb } from "snipdb"; new Snipdb({ endpoints: "x" })`)
	})
}

// pages serves a web page that uses the client, and receives its result.
type pages struct {
	*httptest.Server
	results chan string
}

func newPages(t *testing.T) *pages {
	p := &pages{results: make(chan string, 1)}
	files := http.NewServeMux()
	files.Handle("GET /", http.FileServer(http.Dir(typescriptClient)))
	files.HandleFunc("POST /result", func(_ http.ResponseWriter, r *http.Request) {
		text, _ := io.ReadAll(r.Body)
		p.results <- string(text)
	})
	p.Server = httptest.NewServer(files)
	t.Cleanup(p.Close)
	return p
}

func (p *pages) visit(t *testing.T, endpoints string) {
	chromium, err := exec.LookPath("chromium")
	if err != nil {
		t.Skipf("the TypeScript client in a browser: %v", err)
	}
	profile := t.TempDir()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	args := []string{
		"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--user-data-dir=" + profile,
	}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox") // it doesn't start as root otherwise
	}
	browser := exec.CommandContext(ctx, chromium, append(args, p.URL+"/test/page.html#"+endpoints)...)
	browser.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	browser.Cancel = func() error { return syscall.Kill(-browser.Process.Pid, syscall.SIGKILL) } // its children, too
	if err := browser.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		cancel()
		_ = browser.Wait()
		// The children may take a moment to end.
		proctest.Eventually(t, "remove the browser's files", func() error { return os.RemoveAll(profile) })
	}()
	select {
	case got := <-p.results:
		if want := `["n1",1,true,2,1499,"invalid_field"]`; got != want {
			t.Errorf("the page got %s, not %s", got, want)
		}
	case <-ctx.Done():
		t.Error("the page sent no result")
	}
}
