package httpapi

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/fstest"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/snipdb/snipdb/httpapi/apitest"
	"github.com/snipdb/snipdb/httpapi/internal/console"
	"github.com/snipdb/snipdb/storage/testenv"
)

// get asks a node for a path as a browser or a program does.
func get(t *testing.T, n *node, path, accept, host string) *http.Response {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodGet, n.url+path, nil)
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Accept", accept)
	r.Host = host
	answer, err := n.client.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = answer.Body.Close() })
	return answer
}

func TestOnlyBrowsersGetTheConsole(t *testing.T) {
	t.Parallel()
	n := startNode(t, nil)
	const browser = "text/html,application/xhtml+xml,application/xml;q=0.9,*/*;q=0.8"
	for _, test := range []struct {
		path, accept, host string
		status             int
		contentType        string
	}{
		{"/", browser, "", 200, "text/html; charset=utf-8"},
		{"/", browser, "db.example.com", 200, "text/html; charset=utf-8"}, // its requests say what is wrong with the name
		{"/", "*/*", "", 200, "application/json"},                         // the version, for Qdrant's clients
		{"/", "", "", 200, "application/json"},
		{"/", "application/json, text/html;q=0", "", 200, "application/json"},
		{"/console/main.js", "*/*", "", 404, "application/problem+json"}, // a page of 0.3 must not run newer modules
		{"/console/console.go", browser, "", 404, "application/problem+json"},
		{"/console/", browser, "", 404, "application/problem+json"},
		{"/nothing", browser, "", 404, "application/problem+json"},
	} {
		answer := get(t, n, test.path, test.accept, test.host)
		if got := answer.Header.Get("Content-Type"); answer.StatusCode != test.status || got != test.contentType {
			t.Errorf("GET %s, Accept %q: %d %s; want %d %s", test.path, test.accept, answer.StatusCode, got,
				test.status, test.contentType)
		}
		policy := answer.Header.Get("Content-Security-Policy")
		if test.status == 200 && test.contentType != "application/json" && !strings.Contains(policy, "default-src 'none'") {
			t.Errorf("GET %s has the content security policy %q", test.path, policy)
		}
	}
}

// browsers are the names of Chromium on different systems.
var browsers = []string{"chromium", "chromium-browser", "google-chrome", "google-chrome-stable", "chrome"}

func consoleProgram(t *testing.T) *apitest.Program {
	t.Helper()
	p := apitest.NewProgram(t, filepath.Join("testdata", "clients", "console"), "the console")
	p.InstallNode(t)
	return p
}

func TestConsoleTypes(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	p := consoleProgram(t)
	if err := os.CopyFS(filepath.Join(p.Dir, "console"), os.DirFS("internal/console")); err != nil {
		t.Fatal(err)
	}
	p.Run(t, "node_modules/.bin/tsc", "--project", ".")
}

// findBrowser returns the path of Chromium, or skips the test.
func findBrowser(t *testing.T) string {
	t.Helper()
	testenv.PreventCaching()
	for _, name := range browsers {
		if path, err := exec.LookPath(name); err == nil {
			return path
		}
	}
	t.Skipf("the console in a browser: there is none of %s", strings.Join(browsers, ", "))
	return ""
}

// measured gives a node metrics. Without them, the console takes it for lost, and stops polling.
func measured(o *settings) {
	registry := prometheus.NewRegistry()
	o.Registerer, o.Gatherer = registry, registry
}

func TestConsoleEditsLoseNothingInSilence_Timed(t *testing.T) {
	testenv.Timed(t)
	t.Parallel()
	browser := findBrowser(t)
	n := startNode(t, func(o *settings) { o.RootToken, o.Embedders = rootToken, unlimitedModels{} })
	consoleProgram(t).Run(t, "node", "edits.js", browser, n.url, rootToken)
}

func TestConsoleImportsChangeOnlyWhatTheyName_Timed(t *testing.T) {
	testenv.Timed(t)
	t.Parallel()
	browser := findBrowser(t)
	n := startNode(t, func(o *settings) { o.RootToken = rootToken })
	consoleProgram(t).Run(t, "node", "imports.js", browser, n.url, rootToken)
}

func TestConsoleShowsEachTokenWhatIsItsOwn_Timed(t *testing.T) {
	testenv.Timed(t)
	t.Parallel()
	browser := findBrowser(t)
	n := startNode(t, func(o *settings) {
		measured(o)
		o.RootToken, o.Embedders = rootToken, unlimitedModels{}
	})
	consoleProgram(t).Run(t, "node", "views.js", browser, n.url, rootToken)
}

// renamedConsole returns the console of another release, in which a name that most modules import has changed.
func renamedConsole(t *testing.T) console.Page {
	t.Helper()
	entries, err := os.ReadDir("internal/console")
	if err != nil {
		t.Fatal(err)
	}
	rename := strings.NewReplacer("Failure", "Mishap", "Skip to the content", "Skip to the other release")
	files := fstest.MapFS{}
	for _, entry := range entries {
		content, err := os.ReadFile(filepath.Join("internal/console", entry.Name()))
		if err != nil {
			t.Fatal(err)
		}
		files[entry.Name()] = &fstest.MapFile{Data: []byte(rename.Replace(string(content)))}
	}
	return console.NewPage(files)
}

func TestConsoleLoadsBehindABalancerOfTwoReleases_Timed(t *testing.T) {
	testenv.Timed(t)
	t.Parallel()
	browser := findBrowser(t)
	target, err := url.Parse(startNode(t, measured).url)
	if err != nil {
		t.Fatal(err)
	}
	toNode := httputil.NewSingleHostReverseProxy(target)
	other := renamedConsole(t)
	var requests atomic.Int64
	balancer := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Every second request goes to the other release, which differs only in its console.
		isOthersTurn := requests.Add(1)%2 == 0
		if isOthersTurn && other.Serve(w, r) {
			return
		}
		toNode.ServeHTTP(w, r)
	}))
	t.Cleanup(balancer.Close)
	consoleProgram(t).Run(t, "node", "balancer.js", browser, balancer.URL)
}

func TestConsoleInABrowser_Timed(t *testing.T) {
	testenv.Timed(t)
	t.Parallel()
	browser := findBrowser(t)
	p := consoleProgram(t)
	open := startNode(t, measured)
	guarded := startNode(t, func(o *settings) {
		measured(o)
		o.RootToken = rootToken
	})
	p.Run(t, "node", "main.js", browser, open.url, guarded.url, rootToken)
}
