package clients

import (
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/apitest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// These tests check that the clients cover the API. A program in each language calls a real node through a proxy that
// records the requests. The program must use every operation on documents in openapi.json, and every query parameter of
// the operations tagged "documents". The exceptions are listed below.

// leftOutOfAll are the operations and parameters that no client has, with the reasons.
var leftOutOfAll = map[string]string{
	"putDocument?owner_type": "the owner is in the body",
	"putDocument?owner_id":   "the owner is in the body",
	"importFile?dry_run":     "it is for the console, which asks its user",
	"importFile?edits_tag":   "as importFile?dry_run",
	"syncFolder?dry_run":     "as importFile?dry_run",
}

// leftOutOfScripts are the operations and parameters that only the Go client has, with the reasons.
var leftOutOfScripts = map[string]string{
	"createDocument":           "put makes the id itself, and has the option new",
	"deleteDocument":           "delete takes a list of ids, and batch a revision",
	"exportDocuments":          "list with vectors reads the same; snipctl export makes a file of one snapshot",
	"exportDocumentsByPost":    "as exportDocuments",
	"listSnippets":             "get returns all texts",
	"getSnippet":               "get returns all texts",
	"putSnippet":               "update replaces the texts",
	"patchSnippet":             "update replaces the texts",
	"deleteSnippet":            "update replaces the texts",
	"putEmbeddings":            "update replaces the vectors",
	"patchDocument?wait":       "only a new title is embedded, and batch can wait for that",
	"listDocuments?metadata":   "where says the same",
	"countDocuments?metadata":  "where says the same",
	"patchDocuments?metadata":  "where says the same",
	"deleteDocuments?metadata": "where says the same",

	"listDocuments?with_saved_at": "every read asks for the times in its Accept header",
}

// transportParams are the query parameters that apply to all reads or to all writes. They aren't checked here, because
// the test cases that all clients share cover them.
var transportParams = []string{
	wire.ParamTimeout, wire.ParamRedirect, wire.ParamCreateCollection,
	wire.ParamConsistency, wire.ParamMaxStaleness, wire.ParamMinIndex, wire.ParamClusterID,
}

func TestPythonCoversTheAPI(t *testing.T) {
	t.Parallel()
	python := apitest.Python(t, filepath.Join(PythonClient, "requirements-dev.txt"), "the calls of the Python client")
	checkCoverage(t, leftOutOfScripts, func(endpoint string) {
		MustRun(t, PythonCommand(t, nil, PythonClient, "env", "PYTHONPATH=src", python, "tests/operations.py", endpoint))
	})
}

func TestTypeScriptCoversTheAPI(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("node"); err != nil {
		t.Skipf("the calls of the TypeScript client: %v", err)
	}
	program := apitest.InPlace(t, typescriptClient, "the calls of the TypeScript client")
	checkCoverage(t, leftOutOfScripts, func(endpoint string) { program.Run(t, "node", "test/operations.js", endpoint) })
}

func TestGoCoversTheAPI(t *testing.T) {
	t.Parallel()
	checkCoverage(t, nil, func(endpoint string) { makeGoCalls(t, endpoint) })
}

func makeGoCalls(t *testing.T, endpoint string) {
	ok := func(results ...any) {
		t.Helper()
		if err := results[len(results)-1]; err != nil {
			t.Fatal(err)
		}
	}
	cl, err := client.New([]string{endpoint}, client.Options{})
	ok(err)
	defer cl.Close()
	const c = "go"
	ctx := t.Context()
	ana := wire.Owner{Type: "user", ID: "ana"}
	own, wait, vectors := client.OwnedBy(&ana), client.WaitEmbedded(), client.WithEmbeddings("base64")
	text := wire.SnippetInput{Content: "text", Vector: wire.Floats{1}}
	doc := wire.DocumentInput{Snippets: []wire.SnippetInput{text}}
	ok(cl.PutDocument(ctx, c, "a", doc, own, wait))
	ok(cl.CreateDocument(ctx, c, doc, own, wait))
	ok(cl.Import(ctx, c, strings.NewReader(`{"id":"b"}`), client.ImportOptions{}))
	ok(cl.ImportFile(ctx, c, client.File{Name: "c.txt", Data: []byte("text")}))
	ok(cl.SyncFolder(ctx, c, client.File{Source: "wiki"}, wire.SyncInput{}))
	ok(cl.Batch(ctx, c, []wire.Operation{{Op: wire.OpPutDoc, ID: "d", Doc: &doc}}))
	ok(cl.PatchDocument(ctx, c, "a", wire.DocumentPatch{Title: new("Title")}, own, wait))
	ok(cl.GetDocument(ctx, c, "a", own, vectors))
	ok(cl.Search(ctx, c, wire.SearchInput{Text: "text"}))
	ok(cl.Remember(ctx, c, wire.RememberInput{ID: "fact", Text: "fact"}))
	ok(cl.Recall(ctx, c, wire.RecallInput{Text: "fact"}))
	ok(cl.Forget(ctx, c, wire.ForgetInput{IDs: []string{"fact"}}))

	ok(cl.PutVectors(ctx, c, "a", "", [][]float32{{2}}))
	ok(cl.AppendSnippets(ctx, c, "a", wire.SnippetsInput{Snippets: doc.Snippets}))
	ok(cl.ListSnippets(ctx, c, "a", 0, ""))
	ok(cl.GetSnippet(ctx, c, "a", 0))
	ok(cl.PutSnippet(ctx, c, "a", 0, text))
	ok(cl.PatchSnippet(ctx, c, "a", 0, wire.SnippetPatch{Content: new("new")}))
	ok(cl.DeleteSnippet(ctx, c, "a", 0))

	page, _, err := cl.ListDocuments(ctx, c, client.ListQuery{Order: "id", Limit: 1, Partial: true})
	ok(err)
	ok(cl.ListDocuments(ctx, c, client.ListQuery{Cursor: page.NextCursor, WithSnippets: true}, vectors))
	changes, _, err := cl.ListChanges(ctx, c, client.ChangesQuery{Limit: 1}, own, vectors)
	ok(err)
	ok(cl.ListChanges(ctx, c, client.ChangesQuery{Cursor: changes.Cursor, MaxWait: time.Second}, own))
	ok(cl.DeleteDocument(ctx, c, "a", own))
	byID := client.Filter{IDs: &wire.Only[string]{"b"}}
	ok(cl.ListDocuments(ctx, c, client.ListQuery{Filter: byID, WithSavedAt: true}))
	ok(cl.DeleteMatching(ctx, c, byID))

	now := time.Now()
	for _, value := range []string{"short", strings.Repeat("too long for a URL", 500)} {
		f := client.Filter{
			Owner: &ana, Match: `{"n":"` + value + `"}`, Metadata: map[string]string{"lang": "en"},
			CreatedSince: now, CreatedBefore: now, UpdatedSince: now, UpdatedBefore: now,
		}
		ok(cl.ListDocuments(ctx, c, client.ListQuery{Filter: f, OrderBy: "n"}))
		ok(cl.CountMostFrequent(ctx, c, f, "n", 1))
		ok(cl.CountByOwner(ctx, c, f, 1))
		export := client.ExportQuery{Filter: f, After: "a", AfterOwner: ana, Partial: true, WithSavedAt: true}
		ok(cl.Export(ctx, c, io.Discard, export))
		ok(cl.PatchMatching(ctx, c, f, wire.MetadataPatch{Metadata: []byte(`{"n":1}`)}))
		ok(cl.DeleteMatching(ctx, c, f))
	}
}

// describedOperation is an operation in openapi.json.
type describedOperation struct {
	OperationID string
	Tags        []string
	Parameters  []struct {
		Ref string `json:"$ref"`
	}
}

// wanted returns what a client must use of the operation: its name, and NAME?PARAMETER for its parameters.
func (op describedOperation) wanted() []string {
	tag := op.Tags[0]
	if !slices.Contains([]string{"documents", "snippets", "bulk", "facts"}, tag) && op.OperationID != "search" {
		return nil
	}
	names := []string{op.OperationID}
	// The parameters of a ByPost operation need no check: a client derives that request from the variant with a query
	// string, and carries all parameters over.
	if tag != "documents" || strings.HasSuffix(op.OperationID, "ByPost") {
		return names
	}
	for _, p := range op.Parameters {
		name, inQuery := strings.CutSuffix(path.Base(p.Ref), "-query")
		if inQuery && !slices.Contains(transportParams, name) {
			names = append(names, op.OperationID+"?"+name)
		}
	}
	return names
}

// checkCoverage compares the requests of a program with openapi.json.
func checkCoverage(t *testing.T, leftOut map[string]string, program func(endpoint string)) {
	node := proctest.Start(t, proctest.Options{Nodes: 1}).Nodes[0]
	var api struct {
		Paths map[string]map[string]describedOperation
	}
	node.Must(http.StatusOK, http.MethodGet, "/openapi.json", nil, &api)
	target, err := url.Parse(node.URL)
	if err != nil {
		t.Fatal(err)
	}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.ModifyResponse = func(r *http.Response) error {
		r.Header.Del(wire.HeaderLeader) // otherwise the client would bypass the proxy and call the leader
		return nil
	}
	var wanted []string
	var used sync.Map
	routes := http.NewServeMux()
	routes.Handle("/", proxy)
	for route, methods := range api.Paths {
		for method, op := range methods {
			if op.wanted() == nil {
				continue
			}
			wanted = append(wanted, op.wanted()...)
			routes.HandleFunc(strings.ToUpper(method)+" "+route, func(w http.ResponseWriter, r *http.Request) {
				used.Store(op.OperationID, true)
				for param := range r.URL.Query() {
					name, _, _ := strings.Cut(param, ".") // for example, metadata.lang counts as metadata
					used.Store(op.OperationID+"?"+name, true)
				}
				_ = http.NewResponseController(w).EnableFullDuplex() // an import responds while it reads
				proxy.ServeHTTP(w, r)
			})
		}
	}
	server := httptest.NewServer(routes)
	defer server.Close()
	program(server.URL)

	slices.Sort(wanted)
	for _, name := range wanted {
		operation, _, _ := strings.Cut(name, "?")
		excused := leftOutOfAll[name] != "" || leftOut[name] != "" || leftOut[operation] != ""
		switch _, isUsed := used.Load(name); {
		case isUsed && excused:
			t.Errorf("%s is used, but listed as left out", name)
		case !isUsed && !excused:
			t.Errorf("no call uses %s: add one to the client and to its program, or list it as left out", name)
		}
	}
}
