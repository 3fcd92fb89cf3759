package clients

import (
	"bytes"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/apitest"
)

// nginxFrame is the nginx.conf into which a site's settings are inserted. It makes nginx write only to its own folder.
const nginxFrame = `daemon off; pid pid; user root; events {}
http {
	access_log off; client_body_temp_path tmp; proxy_temp_path tmp;
	fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
	%s
}`

// startProxy runs nginx or haproxy, and returns its address. It replaces port 443 in settings with a free local port.
// The proxy inherits a socket that is already listening, so callers can connect at once.
func startProxy(t *testing.T, program, settings string) string {
	t.Helper()
	if _, err := exec.LookPath(program); err != nil {
		t.Skip(err)
	}
	listener, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	socket, err := listener.File()
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	addr := listener.Addr().String()
	settings = strings.NewReplacer("listen 443", "listen "+addr, "bind :443", "bind fd@3").Replace(settings)
	dir := t.TempDir()
	file := filepath.Join(dir, "settings")
	args := []string{"-db", "-n", "100", "-f", file}
	if filepath.Base(program) == "nginx" {
		args = []string{"-p", dir, "-e", "stderr", "-c", file}
		settings = fmt.Sprintf(nginxFrame, settings)
	}
	if err := os.WriteFile(file, []byte(settings), 0o600); err != nil {
		t.Fatal(err)
	}
	var log bytes.Buffer
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Env = []string{"NGINX=3;"}
	cmd.ExtraFiles = []*os.File{socket}
	cmd.Stderr = &log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	// SIGKILL would leave nginx's worker process running.
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = proctest.Timeout
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = cmd.Wait() // the test's context has killed it
		if t.Failed() {
			t.Logf("%s:\n%s", program, &log)
		}
	})
	return addr
}

// startDefaultNginx starts a node behind a plain proxy_pass, and returns the proxy's URL.
func startDefaultNginx(t *testing.T) string {
	t.Helper()
	node := proctest.Start(t, proctest.Options{Nodes: 1}).Nodes[0]
	return "http://" + startProxy(t, "nginx", "server { listen 443; location / { proxy_pass "+node.URL+"; } }")
}

// startCurrentNginx is like startDefaultNginx, but uses the defaults of nginx 1.29.7 and later, and adds settings. It
// runs the nginx that .ci/install-servers installs. If that nginx is missing, it runs the nginx in PATH, configured to
// imitate the newer defaults.
func startCurrentNginx(t *testing.T, settings string) string {
	t.Helper()
	cache, _ := os.UserCacheDir() // if there is no cache folder, LookPath fails below
	program := filepath.Join(cache, "snipdb", "nginx", "sbin", "nginx")
	if _, err := exec.LookPath(program); err != nil {
		t.Logf("an older nginx stands in for a current one: %v", err)
		program = "nginx"
		settings += `proxy_http_version 1.1; proxy_set_header Connection "";`
	}
	node := proctest.Start(t, proctest.Options{Nodes: 1}).Nodes[0]
	site := fmt.Sprintf("server { listen 443; location / { proxy_pass %s; %s } }", node.URL, settings)
	return "http://" + startProxy(t, program, site)
}

// proxyShell returns a function that runs a script and checks its output. In the script, `notes COUNT BYTES` prints
// documents, and `post PATH` sends its input to a collection at $URL.
func proxyShell(t *testing.T, env ...string) func(script string, want ...string) {
	const functions = `
notes() { seq -f '{"id":"n%g","content":"'"$(printf "a%$2sz" | tr ' ' -)"'"}' $1; }
call() {
  curl -sS -m 100 ${SNIPCTL_TOKEN:+-H "Authorization: Bearer $SNIPCTL_TOKEN"} "${@:2}" "$URL/v1/collections/$1"
}
post() { call "$@" -H "Content-Type: application/x-ndjson" --data-binary @-; }
`
	env = append(env, "PATH="+Programs(t)+":"+os.Getenv("PATH"))
	return func(script string, want ...string) {
		t.Helper()
		cmd := PythonCommand(t, nil, t.TempDir(), "bash", "-ec", functions+script)
		cmd.Env = append(cmd.Env, env...)
		WantText(t, MustRun(t, cmd), want...)
	}
}

func TestBehindNginxWithItsDefaults(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	t.Run("installed", func(t *testing.T) { testBehindNginx(t, startDefaultNginx(t)) })
	t.Run("current", func(t *testing.T) { testBehindNginx(t, startCurrentNginx(t, "")) })
}

func testBehindNginx(t *testing.T, url string) {
	expect := proxyShell(t, "URL="+url)
	expect("notes 300 3000 | post a/import | tail -1", `"applied":300`)
	expect("notes 300 3000 | post a/import?results=errors", `"applied":300`)
	expect("notes 300 3000 | gzip | post a/import -H 'Content-Encoding: gzip' | tail -1", `"applied":300`)
	expect("notes 800 3000 | snipctl --endpoints $URL import b -; call b/count", `"documents":800`)
	expect(`(notes 2 1; printf '{"id":"big","snippets":[{"content":"a%1048560s"}]}' | tr ' ' -) |
		snipctl --endpoints $URL import c - || call c/count`, "client_max_body_size", `"documents":2`)

	// These responses begin before the node has read the request.
	expect("(echo x; notes 300 3000) | post a/import?stop_on_error=true | tail -1", `"last_line":1,`)
	expect("notes 300 3000 | post missing/import?create_collection=false", "not_found")
	expect("notes 300 3000 | post a/batch", "this route takes")
	expect("notes 300 3000 | post a/nothing", "route_not_found")
}

// nginx stops forwarding a request's body once the response begins. For some clients, the node begins an import's
// response after 20 seconds. Here a rate limit makes the short lines take longer than that. The last lines are padded
// to more bytes than the node's read-ahead and the socket buffers hold, so nginx is still sending at that time.
// The node must therefore keep holding back its response to this request (see transport.HoldFor).
func TestALongImportBehindACurrentNginx(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	expect := proxyShell(t, "URL="+startCurrentNginx(t, "client_max_body_size 0;"))
	expect(`snipctl --endpoints $URL limits set --collection a=100
		(notes 2400 1; for i in $(seq 40); do printf '{"id":"p%d","content":"a"%1000000s}\n' $i; done) |
		post a/import | tail -1`, `"applied":2440`)
}

func TestPythonBehindNginx(t *testing.T) {
	t.Parallel()
	python := apitest.Python(t, filepath.Join(PythonClient, "requirements-dev.txt"), "the Python client behind nginx")
	const program = `import snipdb, sys
notes = snipdb.Client(sys.argv[1]).collection("notes")
documents = [{"id": str(i), "content": "text " * 600} for i in range(800)]
try:
    notes.put_many([("big", ["text " * 120000] * 2), ("indivisible", "text " * 240000), *documents])
except snipdb.Error as error:
    print(error, "stored", notes.count())`
	cmd := PythonCommand(t, nil, PythonClient+"/src", python, "-c", program, startDefaultNginx(t))
	WantText(t, MustRun(t, cmd), "2 documents were refused", "client_max_body_size", "stored 800")
}

func TestTypeScriptBehindNginx(t *testing.T) {
	t.Parallel()
	const program = `import { Snipdb } from "./src/index.js";
const notes = new Snipdb({ endpoints: process.argv[1] }).collection("notes");
const documents = Array.from({ length: 800 }, (_, i) => ({ id: "n" + i, content: "текст ".repeat(300) }));
const big = { id: "big", content: Array(4).fill("text ".repeat(120000)) };
const medium = { id: "medium", content: big.content.slice(2) };
const escaped = { id: "one", content: '"'.repeat(600000) };
const error = await notes.putMany([big, medium, escaped, ...documents]).catch((error) => error);
const count = await notes.count();
const refused = error.errors.filter(({ message }) => message.includes("client_max_body_size"));
if (count !== 800 || refused.length !== 3) throw new Error(count + " stored: " + error);`
	client := apitest.InPlace(t, typescriptClient, "the TypeScript client behind nginx")
	client.Run(t, "node", "--input-type=module", "-e", program, startDefaultNginx(t))
}

// The test runs the proxy settings in NETWORK.md, and changes only their addresses and paths.
func TestProxyPage(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{TLS: true})
	_, token := c.Nodes[0].Credentials()
	files := c.Nodes[0].CertsDir()
	words := []string{"/etc/nginx/site", files + "/node", "/etc/nginx", files, "/etc/haproxy", files}
	for i, n := range c.Nodes {
		n.Kill()
		n.CreateCert("db.example.com")
		n.Start()
		words = append(words, fmt.Sprintf("10.0.0.%d:8001", i+1), strings.TrimPrefix(n.URL, "https://"))
	}
	c.WaitReady()
	var shells []func(string, ...string)
	for _, program := range []string{"nginx", "haproxy"} {
		_, settings, _ := strings.Cut(ReadRepositoryFile(t, NetworkPage), "```"+program+"\n")
		settings, _, _ = strings.Cut(settings, "```")
		addr := startProxy(t, program, strings.NewReplacer(words...).Replace(settings))
		expect := proxyShell(t, "URL=https://"+addr, "C="+program, "SNIPCTL_TOKEN="+token,
			"CURL_CA_BUNDLE="+files+"/ca.crt", "SNIPCTL_CERTS_DIR="+files)
		shells = append(shells, expect)
		expect("notes 300 30000 | post $C/import | tail -1", `"applied":300`) // more than a node reads ahead
		expect("notes 400 3000 | snipctl --endpoints $URL import $C -")
		expect("call $C/export?consistency=linearizable | wc -l", "400")
		expect(`notes 1 1 | post $C/import -H "Origin: $URL"`, `"applied":1`)
		expect("notes 300 30000 | SNIPCTL_TOKEN= post $C/import", "needs a token")
	}
	c.Followers()[0].Kill()
	for _, expect := range shells {
		expect(`for i in 1 2 3; do call $C/docs/n1?consistency=local --fail -o /dev/null; done`)
	}
}
