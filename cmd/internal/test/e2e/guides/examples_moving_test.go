package guides

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
)

const movingPage = "deploy/manual/MOVING.md"

// chromaExport is a command that writes the file which the Chroma example in MOVING.md would export. Chroma is too
// large to install for one example.
const chromaExport = `echo '{"ids": ["1"], "embeddings": [[1.0, 0.0, 0.0]], "documents": ["Refunds take five days."],` +
	` "metadatas": [{"lang": "en"}]}' > recipes.jsonl`

// qdrantSource creates the collection that MOVING.md exports from Qdrant. A snipdb node stands in for Qdrant.
const qdrantSource = `
curl -X PUT http://127.0.0.1:8001/collections/tickets -d '{"vectors": {"size": 3, "distance": "Cosine"}}'
curl -X PUT http://127.0.0.1:8001/collections/tickets/points \
  -d '{"points": [{"id": 1, "vector": [1, 0, 0], "payload": {"text": "Refunds take five days.", "lang": "en"}}]}'`

var importedCollection = regexp.MustCompile(`snipctl import (\S+)`)

// followMovingPage runs the exports and imports in MOVING.md. Each import must preserve a row's text, metadata and
// vector.
func followMovingPage(term *Terminal, python string) {
	startPostgres(term)
	term.Run("psql -v ON_ERROR_STOP=1 <<'END'\n" +
		ReadRepositoryFile(term.T, "cmd/internal/test/e2e/testdata/moving.sql") + "END\n")
	for _, block := range exampleBlocks(term.T, movingPage) {
		switch code := block[2]; {
		case strings.Contains(code, "import chromadb"):
			term.Run(chromaExport)
		case strings.Contains(code, "import QdrantClient"):
			term.Run(qdrantSource)
			term.RunPython(python, strings.ReplaceAll(code, ":6333", ":8001"))
			term.Run("snipctl collection delete tickets --yes")
		default:
			term.Run(code)
		}
		for _, m := range importedCollection.FindAllStringSubmatch(block[2], 1) {
			term.Run("echo '[1, 0, 0]' | snipctl search " + m[1] +
				` --vector-file - --filter '{"lang": "en"}' --limit 1 # finds "Refunds take five days."`)
		}
	}
}

// startPostgres starts an empty Postgres that listens only on a Unix socket, and points the terminal's psql at it.
func startPostgres(term *Terminal) {
	t := term.T
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(found) == 0 {
		t.Skip("Postgres is not installed")
	}
	// Not t.TempDir: its path may be too long for a socket, and other users can't enter it.
	dir, err := os.MkdirTemp("/tmp", "postgres")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	attributes := &syscall.SysProcAttr{}
	if os.Getuid() == 0 { // Postgres refuses to run as root
		const nobody = 65534
		attributes.Credential = &syscall.Credential{Uid: nobody, Gid: nobody}
		if err := os.Chown(dir, nobody, nobody); err != nil {
			t.Fatal(err)
		}
	}
	command := func(program string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), filepath.Join(filepath.Dir(found[0]), program), args...)
		cmd.Dir = dir
		cmd.SysProcAttr = attributes
		return cmd
	}
	if output, err := command("initdb", "--no-sync", "--no-locale", "-U", "postgres", dir).CombinedOutput(); err != nil {
		t.Fatalf("initdb: %v\n%s", err, output)
	}
	server := command("postgres", "-D", dir, "-k", dir, "-h", "", "-F")
	server.Stderr = t.Output()
	server.Cancel = func() error { return server.Process.Signal(syscall.SIGQUIT) } // also ends its children
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Wait() })
	term.Env = append(term.Env, "PGHOST="+dir, "PGUSER=postgres", "PGDATABASE=postgres")
	term.Run(`timeout 2m sh -c 'until pg_isready; do sleep 0.1; done'`)
}
