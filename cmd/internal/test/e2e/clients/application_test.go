package clients

import (
	"bufio"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/apitest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// An operator follows the manual to change the embedding model while testdata/workers.py keeps writing. The operator
// also undoes two deletions: one of documents that were deleted before the change, and one of the whole collection.
//
// The model server is a mock, because the test can cancel a change reliably only while it keeps the new model
// unavailable. TestModelsPage runs the manual's settings with real models.
func TestApplicationRunsWhileTheModelChanges(t *testing.T) {
	t.Parallel()
	app := startApplication(t)
	app.rollOut(map[string]string{"previous": oldModel, "local": newModel})

	change := app.manualCommand("--watch")
	app.newModelIsAway.Store(true)
	app.term.Run(strings.Replace(change, "--watch", "", 1))
	app.wantTextsFound(oldModel)
	app.term.Run(app.manualCommand("--cancel"))
	app.wantTextsFound(oldModel)

	app.newModelIsAway.Store(false)
	beforeTheChange := app.deleteDocuments()
	app.term.Run(change)
	app.undo(beforeTheChange)
	app.wantTextsFound(newModel)
	app.rollOut(map[string]string{"local": newModel})
	app.undo(app.deleteCollection())
	app.stop()
	app.wantTextsFound(newModel)
}

const oldModel, newModel = "small", "better"

var modelDimensions = map[string]int{oldModel: 16, newModel: 24}

// application is a cluster with a model server, and a program that writes to its collection "notes".
type application struct {
	t       *testing.T
	cluster *proctest.Cluster
	term    *Terminal
	backups string // the folder of the scheduled backups
	// settings is the file with the nodes' embedders.
	settings       string
	modelServer    *httptest.Server
	newModelIsAway atomic.Bool

	// input is the program's standard input, and closing it ends the program. The channel ended is closed when the
	// program has exited, whether normally or by a failure.
	input io.Closer
	ended chan struct{}

	mu     sync.Mutex
	stored []string // the ids of the acknowledged writes
}

// startApplication starts three nodes whose embedder "local" has the old model, and waits for the first writes.
func startApplication(t *testing.T, nodeFlags ...string) *application {
	python := apitest.Python(t, filepath.Join(PythonClient, "requirements-dev.txt"), "a running application")
	app := &application{t: t, settings: filepath.Join(t.TempDir(), "models.yaml"), ended: make(chan struct{})}
	app.backups = t.TempDir()
	app.modelServer = httptest.NewServer(http.HandlerFunc(app.serveEmbeddings))
	t.Cleanup(app.modelServer.Close)
	app.configure(map[string]string{"local": oldModel})
	app.cluster = proctest.Start(t, proctest.Options{Args: append(nodeFlags, "--config", app.settings)})
	app.term = NewTerminal(t, proctest.URLs(app.cluster.Nodes))
	app.startWorkers(python)
	app.awaitWorkers()
	return app
}

// serveEmbeddings gives each text a vector that is unrelated to the vector of any other text or model.
func (app *application) serveEmbeddings(w http.ResponseWriter, r *http.Request) {
	var in struct {
		Model string
		Input []string
	}
	if json.NewDecoder(r.Body).Decode(&in) != nil || in.Model == newModel && app.newModelIsAway.Load() {
		w.WriteHeader(http.StatusServiceUnavailable)
		return
	}
	var data []any
	for _, text := range in.Input {
		hash := sha256.Sum256([]byte(in.Model + text))
		var vector []int8
		for _, b := range hash[:modelDimensions[in.Model]] {
			vector = append(vector, int8(b))
		}
		data = append(data, map[string]any{"embedding": vector})
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"data": data})
}

// configure writes the nodes' settings. models has the model of each embedder.
func (app *application) configure(models map[string]string) {
	settings := "default-embedder: local\nembedders:\n"
	for name, model := range models {
		settings += fmt.Sprintf("  %s: {url: %q, model: %s, dimensions: %d}\n",
			name, app.modelServer.URL+"/v1/embeddings", model, modelDimensions[model])
	}
	settings += fmt.Sprintf("backup: {to: 'file://%s', log_every: 1s}\n", app.backups)
	if err := os.WriteFile(app.settings, []byte(settings), 0o600); err != nil {
		app.t.Fatal(err)
	}
}

// rollOut configures the given embedders, and restarts one node at a time. After its restart, each node must find a
// newly written text by vector search.
func (app *application) rollOut(models map[string]string) {
	app.t.Helper()
	app.configure(models)
	for _, n := range app.cluster.Nodes {
		n.Stop()
		n.Start()
		app.cluster.WaitReady()
		ids := app.awaitWorkers()
		app.wantFound(n, ids[len(ids)-1])
	}
}

// manualCommand returns the first reembed command that contains flag, from the section "Change the model" of MODELS.md.
func (app *application) manualCommand(flag string) string {
	app.t.Helper()
	_, section, _ := strings.Cut(ReadRepositoryFile(app.t, "deploy/manual/MODELS.md"), "\n## Change the model\n")
	for code := range strings.FieldsFuncSeq(section, func(r rune) bool { return r == '`' || r == '\n' }) {
		if strings.HasPrefix(code, "snipctl collection reembed ") && strings.Contains(code, flag) {
			return code
		}
	}
	app.t.Fatalf("the manual has no reembed with %s", flag)
	return ""
}

func (app *application) startWorkers(python string) {
	program := app.term.Command(fmt.Sprintf("exec %q deploy/../cmd/internal/test/e2e/testdata/workers.py", python))
	var stderr strings.Builder
	program.Stderr = &stderr
	output, err := program.StdoutPipe()
	if err == nil {
		app.input, err = program.StdinPipe()
	}
	if err == nil {
		err = program.Start()
	}
	if err != nil {
		app.t.Fatal(err)
	}
	go func() {
		defer close(app.ended)
		for lines := bufio.NewScanner(output); lines.Scan(); {
			app.mu.Lock()
			app.stored = append(app.stored, lines.Text())
			app.mu.Unlock()
		}
		if err := program.Wait(); err != nil && app.t.Context().Err() == nil {
			app.t.Errorf("a worker has failed: %v\n%s", err, &stderr)
		}
	}()
	app.t.Cleanup(app.stop)
}

// stop tells the program to end, and waits until its last worker has finished.
func (app *application) stop() {
	_ = app.input.Close()
	<-app.ended
}

func (app *application) storedIDs() []string {
	app.mu.Lock()
	defer app.mu.Unlock()
	return slices.Clone(app.stored)
}

// awaitWorkers waits until a worker that began after this call has stored its document, or until the program has ended.
// It returns the ids of all stored documents.
func (app *application) awaitWorkers() []string {
	app.t.Helper()
	want := len(app.storedIDs()) + 2 // two more writes, because the first may have begun before this call
	proctest.Eventually(app.t, "the workers go on", func() error {
		select {
		case <-app.ended:
		default:
			if got := len(app.storedIDs()); got < want {
				return fmt.Errorf("%d of %d texts are stored", got, want)
			}
		}
		return nil
	})
	if app.t.Failed() {
		app.t.FailNow()
	}
	return app.storedIDs()
}

// wantTextsFound waits for one more worker to finish. It then checks that a vector search finds each stored text, and
// that the collection uses the given model.
func (app *application) wantTextsFound(model string) {
	app.t.Helper()
	nodes := app.cluster.Nodes
	for i, id := range app.awaitWorkers() {
		app.wantFound(nodes[i%len(nodes)], id)
	}
	var c wire.Collection
	nodes[0].Must(http.StatusOK, "GET", "/v1/collections/notes?consistency=linearizable", nil, &c)
	if c.Dimension != modelDimensions[model] {
		app.t.Fatalf("the model %q doesn't serve: %+v", model, c)
	}
}

func (app *application) wantFound(n *proctest.Node, id string) {
	app.t.Helper()
	search := wire.SearchInput{Text: "The text of " + id + ".", Mode: "vector", Limit: new(1)}
	var found wire.SearchResult
	proctest.Eventually(app.t, "a search succeeds", func() error { // an election may follow a restart
		answer, err := n.Do(app.t.Context(), "POST", "/v1/collections/notes/search?consistency=linearizable", search)
		if err != nil {
			return err
		}
		if answer.Status != http.StatusOK {
			return fmt.Errorf("%+v", answer.Problem())
		}
		return answer.JSON(&found)
	})
	isMatch := func(h wire.Hit) bool { return h.ID == id && h.Similarity != nil && *h.Similarity > 0.99 }
	if !slices.ContainsFunc(found.Hits, isMatch) || found.Warning != "" {
		app.t.Fatalf("%s doesn't find %s by its meaning: %+v", n.ID, id, found)
	}
}
