package clients

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/embedder/bert/berttest"
	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// fileScenario is a folder that is stored once or several times. Each way stores it in a collection of its own.
type fileScenario struct {
	name     string
	settings wire.CollectionInput
	// folder is the subfolder that is stored; "" for all files.
	folder string
	runs   []folderRun
}

// folderRun changes the files, and stores the folder.
type folderRun struct {
	files  fileTree
	links  map[string]string // targets by path
	remove string            // a path

	sync, noIgnore bool

	// want has all documents of the collection afterwards.
	want []wantedDocument
	// refused is the file or id that each way must report; "" if nothing may fail.
	refused string
	except  exceptions
}

// exception describes a documented case in which some ways of storing a folder give a different result than the others.
// The ways that it lists are also allowed to report a refusal.
type exception struct {
	ways waySet
	why  string
	want []wantedDocument
}

type exceptions []exception

// of returns the exception for a way, or nil.
func (all exceptions) of(way waySet) *exception {
	for i := range all {
		if all[i].ways.has(way) {
			return &all[i]
		}
	}
	return nil
}

// wantedDocument is what a scenario says of a document. Fields that it leaves out only have to be equal for all ways.
type wantedDocument struct {
	id       string // "r1 of user/ana" if it has an owner
	title    string
	text     string // of the first snippet
	metadata string // without the marks _import, _upload and _upload_by
	snippets int
}

// exportedDocument is a line of an export, without what differs between two imports.
type exportedDocument struct {
	ID       string
	Owner    *wire.Owner
	Title    string
	Metadata map[string]any
	Lines    any `json:"-"`
	Snippets []struct {
		Content string
		Vector  json.RawMessage
	}
}

// scenarioRunner has the node, and the programs of the five ways.
type scenarioRunner struct {
	node      *proctest.Node
	ways      []storingWay
	scenarios int // how many have begun
}

func newScenarioRunner(t *testing.T) *scenarioRunner {
	args := append([]string{"--model", berttest.Encoder(1).Write(t)}, Steady...)
	node := proctest.Start(t, proctest.Options{Nodes: 1, Args: args}).Nodes[0]
	return &scenarioRunner{node: node, ways: startWays(t, node)}
}

func (r *scenarioRunner) run(t *testing.T, s fileScenario) {
	root := filepath.Join(t.TempDir(), "project")
	folder := filepath.Join(root, s.folder)
	collections := r.createCollections(t, s.settings)
	for number, run := range s.runs {
		run.changeFiles(t, root)
		results := make([]storeResult, len(r.ways))
		proctest.InParallel(t, len(r.ways), len(r.ways), func(i int) (err error) {
			results[i], err = r.ways[i].store(storeRequest{collections[i], folder, run.sync, run.noIgnore})
			return err
		})

		// The first way that passes is the reference for everything that the scenario leaves open.
		var reference []string
		for i, way := range r.ways {
			documents := r.export(t, way.id, collections[i], folder)
			problems := run.check(way.id, results[i], documents)
			if len(problems) == 0 && run.except.of(way.id) == nil {
				contents := contentsOf(documents, s.settings.Embedder != nil)
				if reference == nil {
					reference = contents
				}
				problems = firstDifference(contents, reference)
			}
			if len(problems) > 0 {
				t.Errorf("run %d, %s: %s\nIt reported: %.1000s",
					number+1, way.name, strings.Join(problems, "; "), results[i].Report)
			}
		}
	}
}

// createCollections returns a new collection for each way. They have no embedder unless the settings name one.
func (r *scenarioRunner) createCollections(t *testing.T, settings wire.CollectionInput) (names []string) {
	if settings.Embedder == nil {
		settings.Embedder = new("")
	}
	r.scenarios++
	for _, way := range r.ways {
		name := fmt.Sprintf("%s-%d", way.name, r.scenarios)
		r.node.Must(http.StatusCreated, http.MethodPut, "/v1/collections/"+name, settings, nil)
		// Otherwise the model would go on embedding during the next scenarios.
		t.Cleanup(func() { r.node.Must(http.StatusNoContent, http.MethodDelete, "/v1/collections/"+name, nil, nil) })
		names = append(names, name)
	}
	return names
}

func (run *folderRun) changeFiles(t *testing.T, root string) {
	run.files.write(t, root)
	for path, target := range run.links {
		if err := os.Symlink(target, filepath.Join(root, path)); err != nil {
			t.Fatal(err)
		}
	}
	if run.remove == "" {
		return
	}
	if err := os.Remove(filepath.Join(root, run.remove)); err != nil {
		t.Fatal(err)
	}
}

func (f fileTree) write(t *testing.T, folder string) {
	for path, content := range f {
		name := filepath.Join(folder, path)
		if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// export returns the documents of a collection by wantedDocument.id. It removes the two differences that all scenarios
// have: the marks, and the folder's name at the beginning of the console's paths.
func (r *scenarioRunner) export(t *testing.T, way waySet, collection, folder string) map[string]exportedDocument {
	answer := r.node.Must(http.StatusOK, http.MethodGet, "/v1/collections/"+collection+"/export", nil, nil)
	documents := map[string]exportedDocument{}
	for line := range bytes.Lines(answer.Body) {
		doc := Decode[exportedDocument](t, line)
		origin, _ := doc.Metadata["_import"].(map[string]any)
		doc.Lines = origin["lines"]
		delete(doc.Metadata, "_import")
		delete(doc.Metadata, "_upload")
		delete(doc.Metadata, "_upload_by")
		if len(doc.Metadata) == 0 {
			doc.Metadata = nil
		}
		if way == byConsole {
			doc.trimPaths(filepath.Base(folder) + "/")
		}
		if doc.Owner != nil {
			doc.ID += " of " + display.Owner(doc.Owner)
		}
		documents[doc.ID] = doc
	}
	return documents
}

func (doc *exportedDocument) trimPaths(prefix string) {
	if path, ok := doc.Metadata["path"].(string); ok {
		trimmed := strings.TrimPrefix(path, prefix)
		doc.Metadata["path"] = trimmed
		if doc.Title == path { // that of source code
			doc.Title = trimmed
		}
		if doc.ID == files.FitID(path) { // a shortened id has a hash of the whole path
			doc.ID = files.FitID(trimmed)
			return
		}
	}
	doc.ID = strings.TrimPrefix(doc.ID, prefix)
}

// check returns how the outcome of a way differs from what the run says.
func (run *folderRun) check(way waySet, result storeResult, documents map[string]exportedDocument) (problems []string) {
	want := run.want
	except := run.except.of(way)
	switch {
	case except != nil:
		want = except.want
	case run.refused == "" && result.Failed:
		problems = append(problems, "it failed")
	case run.refused != "" && !strings.Contains(result.Report, run.refused):
		problems = append(problems, fmt.Sprintf("it doesn't report %q", run.refused))
	}
	others := maps.Clone(documents)
	for _, wanted := range want {
		doc, found := documents[wanted.id]
		delete(others, wanted.id)
		if !found {
			problems = append(problems, fmt.Sprintf("%q is missing", wanted.id))
		} else if got := doc.fieldsOf(wanted); got != wanted {
			problems = append(problems, fmt.Sprintf("got %+v, want %+v", got, wanted))
		}
	}
	if len(others) > 0 {
		problems = append(problems, fmt.Sprintf("it has also stored %q", slices.Sorted(maps.Keys(others))))
	}
	if len(problems) > 0 && except != nil {
		problems = append(problems, "it should differ from the others, because "+except.why)
	}
	return problems
}

// fieldsOf returns the document's values of the fields that wanted has.
func (doc *exportedDocument) fieldsOf(wanted wantedDocument) wantedDocument {
	got := wantedDocument{id: doc.ID}
	if wanted.title != "" {
		got.title = doc.Title
	}
	if wanted.text != "" {
		got.text = doc.Snippets[0].Content
	}
	if wanted.metadata != "" {
		metadata, _ := json.Marshal(doc.Metadata) // it was decoded from JSON
		got.metadata = string(metadata)
	}
	if wanted.snippets != 0 {
		got.snippets = len(doc.Snippets)
	}
	return got
}

// contentsOf lists all that the documents have. With a model in the server, it lists only their words: the node counts
// tokens and cuts further where snipctl can only estimate them, and the vectors come later.
func contentsOf(documents map[string]exportedDocument, hasModel bool) (contents []string) {
	for _, id := range slices.Sorted(maps.Keys(documents)) {
		doc := documents[id]
		if !hasModel {
			contents = append(contents, fmt.Sprintf("%s: %q, %v, lines %v", id, doc.Title, doc.Metadata, doc.Lines))
		}
		for _, s := range doc.Snippets {
			if hasModel {
				contents = append(contents, strings.Fields(s.Content)...)
			} else {
				contents = append(contents, id+": "+s.Content+" "+string(s.Vector))
			}
		}
	}
	return contents
}

func firstDifference(got, want []string) (problems []string) {
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			return []string{fmt.Sprintf("it has %.300q where another way has %.300q", got[i], want[i])}
		}
	}
	if len(got) != len(want) {
		return []string{"its last document is longer or shorter than that of another way"}
	}
	return nil
}
