package compare

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/bench"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const archiveCollection = "/v1/collections/archive"

// customer is the owner who causes the load.
var customer = wire.Owner{Type: "user", ID: "big"}

// customerLoad is what one customer does beside the quiet users: some clients that each repeat a piece of work.
type customerLoad struct {
	name    string
	clients int
	// once says that the measurement ends with the first piece of work.
	once    bool
	prepare func(b *testing.B, app *application) loadWork
}

// loadWork returns how many documents it has written or deleted.
type loadWork func(ctx context.Context, client int) (documents int, err error)

var noLoad = customerLoad{name: "none", prepare: func(*testing.B, *application) loadWork { return nil }}

// busyLoops shows what the quiet users lose merely because all CPUs are busy.
var busyLoops = customerLoad{
	name: "busy_loops", clients: runtime.NumCPU(),
	prepare: func(*testing.B, *application) loadWork {
		return func(context.Context, int) (int, error) {
			for began := time.Now(); time.Since(began) < 10*time.Millisecond; {
			}
			return 0, nil
		}
	},
}

var importTexts = customerLoad{
	name: "import_texts", clients: 1,
	prepare: func(_ *testing.B, app *application) loadWork {
		return app.importing(floodCollection, 2000, "content", func() any { return app.pages(8) })
	},
}

var importMetadata = customerLoad{
	name: "import_metadata", clients: 1,
	prepare: func(_ *testing.B, app *application) loadWork {
		return app.importing(floodCollection, 50, "metadata", func() any { return incompressible(500_000) })
	},
}

var importVectors = customerLoad{
	name: "import_vectors", clients: 2,
	prepare: func(b *testing.B, app *application) loadWork {
		var snippets []any
		for range 8 {
			raw, err := binary.Append(nil, binary.LittleEndian, bench.Vector(app.text(80), 1536))
			if err != nil {
				b.Fatal(err)
			}
			snippets = append(snippets, map[string]any{"content": "a page", "vector_base64": raw})
		}
		return app.importing(archiveCollection, 200, "snippets", func() any { return snippets })
	},
}

// syncFolder rewrites a folder of short files, and has snipctl import it.
var syncFolder = customerLoad{
	name: "sync_folder", clients: 1,
	prepare: func(b *testing.B, app *application) loadWork {
		const files = 500
		snipctl := proctest.Binary(b, "snipctl")
		dir := b.TempDir()
		return func(ctx context.Context, _ int) (int, error) {
			for i := range files {
				text := fmt.Appendf(nil, "%s.\n\n%s.\n\n%s.\n", app.text(800), app.text(800), app.text(800))
				if err := os.WriteFile(filepath.Join(dir, fmt.Sprint(i, ".txt")), text, 0o600); err != nil {
					return 0, err
				}
			}
			cmd := exec.CommandContext(ctx, snipctl, "import", "memories", dir, "--sync",
				"--owner", customer.Type+"/"+customer.ID, "--endpoints", app.loadNode.URL)
			cmd.Env = append(os.Environ(), "SNIPCTL_TOKEN="+app.token)
			if out, err := cmd.CombinedOutput(); err != nil {
				return 0, fmt.Errorf("%w: %s", err, out)
			}
			return files, nil
		}
	},
}

var deleteDocuments = customerLoad{
	name: "delete_documents", clients: 1, once: true,
	prepare: func(b *testing.B, app *application) loadWork {
		const documents = 49_000
		fill := app.importing(archiveCollection, documents, "content", func() any { return app.text(200) })
		if _, err := fill(b.Context(), 0); err != nil {
			b.Fatal(err)
		}
		path := archiveCollection + "/docs?timeout=60s&owner_type=" + customer.Type + "&owner_id=" + customer.ID
		return func(ctx context.Context, _ int) (deleted int, err error) {
			for result := (wire.DeleteDocumentsResult{More: true}); result.More; deleted += result.Deleted {
				a, err := app.do(ctx, app.loadNode, http.MethodDelete, path, nil)
				if err != nil {
					return deleted, err
				}
				result = wire.DeleteDocumentsResult{}
				if err := a.JSON(&result); err != nil {
					return deleted, err
				}
			}
			return deleted, nil
		}
	},
}

var putLargeTexts = customerLoad{
	name: "put_300KB", clients: 16,
	prepare: func(_ *testing.B, app *application) loadWork {
		return app.putting(floodCollection, "content", func() any { return app.pages(375) })
	},
}

// putSmallDocuments is a flood of writes that are each small enough for the allowance.
var putSmallDocuments = customerLoad{
	name: "put_16KB", clients: 64,
	prepare: func(_ *testing.B, app *application) loadWork {
		return app.putting(archiveCollection, "metadata", func() any { return incompressible(16_000) })
	},
}

// appendToMetadata sends short commands, each of which stores a megabyte.
var appendToMetadata = customerLoad{
	name: "append_to_1MB", clients: 4,
	prepare: func(b *testing.B, app *application) loadWork {
		path := func(client int) string { return fmt.Sprint(archiveCollection, "/docs/chat", client) }
		for client := range 4 {
			chat := map[string]any{"owner": customer, "metadata": incompressible(1_000_000)}
			if _, err := app.do(b.Context(), app.loadNode, http.MethodPut, path(client), chat); err != nil {
				b.Fatal(err)
			}
		}
		query := "/snippets?owner_type=" + customer.Type + "&owner_id=" + customer.ID
		return func(ctx context.Context, client int) (int, error) {
			return oneUnless(app.do(ctx, app.loadNode, http.MethodPost, path(client)+query, newTurn("Hello again.")))
		}
	},
}

func oneUnless(_ *proctest.Answer, err error) (int, error) {
	if err != nil {
		return 0, err
	}
	return 1, nil
}

// pages returns n texts of 800 bytes.
func (app *application) pages(n int) []string {
	pages := make([]string, n)
	for i := range pages {
		pages[i] = app.text(800)
	}
	return pages
}

// incompressible returns metadata of about so many bytes.
func incompressible(size int) any {
	random := make([]byte, base64.StdEncoding.DecodedLen(size))
	_, _ = rand.Read(random) // it never fails
	return map[string]any{"result": random}
}

// putting returns the work of putting a new document of the customer, which has one field.
func (app *application) putting(collection, field string, value func() any) loadWork {
	return func(ctx context.Context, _ int) (int, error) {
		document := map[string]any{"owner": customer, field: value()}
		return oneUnless(app.do(ctx, app.loadNode, http.MethodPut, collection+"/docs/"+app.id(), document))
	}
}

// importing returns the work of importing n such documents.
func (app *application) importing(collection string, n int, field string, value func() any) loadWork {
	return func(ctx context.Context, _ int) (int, error) {
		var body bytes.Buffer
		lines := json.NewEncoder(&body)
		for range n {
			if err := lines.Encode(map[string]any{"id": app.id(), "owner": customer, field: value()}); err != nil {
				return 0, err
			}
		}
		a, err := app.do(ctx, app.loadNode, http.MethodPost, collection+"/import?results=errors", body.Bytes(),
			"Content-Type", wire.TypeNDJSON)
		if err != nil {
			return 0, err
		}
		results := bytes.Split(bytes.TrimSpace(a.Body), []byte("\n"))
		var last wire.ImportResult
		if err := json.Unmarshal(results[len(results)-1], &last); err != nil {
			return 0, err
		}
		if last.Applied < n {
			return last.Applied, fmt.Errorf("%d of %d lines were applied: %s", last.Applied, n, results[0])
		}
		return n, nil
	}
}
