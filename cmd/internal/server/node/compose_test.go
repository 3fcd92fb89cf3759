package node_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/text/unicode/norm"

	"github.com/snipdb/snipdb/cmd/internal/test/nodetest"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// recordingModel is a model server and a reranker that records its texts. Each text gets the vector [0, 1].
type recordingModel struct {
	url   string
	mu    sync.Mutex
	texts []string
}

func startRecordingModel(t *testing.T) *recordingModel {
	m := &recordingModel{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var in struct {
			Input, Documents []string
			Query            string
		}
		if err := json.NewDecoder(r.Body).Decode(&in); err != nil {
			return // the node has hung up
		}
		m.mu.Lock()
		defer m.mu.Unlock()
		var data []any
		for i, text := range slices.Concat(in.Input, in.Documents) {
			m.texts = append(m.texts, text)
			data = append(data, map[string]any{"index": i, "embedding": []int{0, 1}, "relevance_score": 5})
		}
		if in.Query != "" {
			m.texts = append(m.texts, in.Query)
		}
		_ = json.NewEncoder(w).Encode(map[string]any{"data": data})
	}))
	t.Cleanup(server.Close)
	m.url = server.URL
	return m
}

// wantTexts checks which texts the model has got since the last call.
func (m *recordingModel) wantTexts(t *testing.T, want ...string) {
	t.Helper()
	m.mu.Lock()
	defer m.mu.Unlock()
	slices.Sort(m.texts)
	slices.Sort(want)
	if !slices.Equal(m.texts, want) {
		t.Errorf("the model has got %+q, want %+q", m.texts, want)
	}
	m.texts = nil
}

// start starts a node with the model as its embedder "e".
func (m *recordingModel) start(t *testing.T, id, dir string, args ...string) (base string, stop func()) {
	t.Helper()
	yaml := fmt.Sprintf("embedders: {e: {url: %q, model: org/m, dimensions: 2, embeddings_api: true}}", m.url)
	return startWith(t, modelConfig(t, id, dir, yaml, args...))
}

// oldSnippet is a snippet of format level 7 with the vector [1, 0]. A collection without an embedder takes it.
func oldSnippet(text, by string) string {
	return fmt.Sprintf(`{"content":%q,"vector":[1,0],"model":"org/m","embedded_by":%q}`, text, by)
}

// wantVectors waits until the snippets of a document have an "old" or a "new" vector.
func wantVectors(t *testing.T, document string, want ...string) (d wire.Document) {
	t.Helper()
	proctest.Eventually(t, "the snippets of "+document+" have their vectors", func() error {
		d = request[wire.Document](t, "GET", document+"?with_embeddings=true", "")
		var got []string
		for _, s := range d.Snippets {
			if !s.Embedded {
				t.Fatalf("a snippet has lost its vector: %+v", s)
			}
			got = append(got, map[float32]string{1: "old", 0: "new"}[s.Vector[0]])
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("they are %s", got)
		}
		return nil
	})
	return d
}

func TestModelsGetComposedText(t *testing.T) {
	t.Parallel()
	model := startRecordingModel(t)
	base, _ := model.start(t, "n1", t.TempDir(), "--reranker", model.url)
	title, text := norm.NFD.String("회의"), norm.NFD.String("データ")
	nodetest.Request(t, "PUT", base+notes, `{"embedder":"e"}`)
	nodetest.Request(t, "PUT", base+notes+"/docs/a?wait=embedded", fmt.Sprintf(`{"title":%q,"content":%q}`, title, text))
	model.wantTexts(t, "회의\nデータ")
	if d := wantVectors(t, base+notes+"/docs/a", "new"); d.Title != title || d.Snippets[0].Content != text {
		t.Errorf("the document isn't stored as it was written: %+v", d)
	}
	nodetest.Request(t, "POST", base+notes+"/search", fmt.Sprintf(`{"text":%q,"rerank":true}`, text))
	model.wantTexts(t, "データ", "データ", "회의\nデータ") // the query for both models, and the hit
	nodetest.Request(t, "POST", base+"/v1/embeddings", fmt.Sprintf(`{"model":"org/m","input":%q}`, text))
	model.wantTexts(t, "データ")
}

func TestVectorsOfDecomposedTextAreReplacedOnce(t *testing.T) {
	t.Parallel()
	model, dir := startRecordingModel(t), t.TempDir()
	base, stop := model.start(t, "n1", dir)
	decomposed := norm.NFD.String
	put := func(id, title string, snippets ...string) {
		t.Helper()
		list := strings.Join(snippets, ",")
		nodetest.Request(t, "PUT", base+notes+"/docs/"+id, fmt.Sprintf(`{"title":%q,"snippets":[%s]}`, title, list))
	}
	const embedder, client = wire.EmbeddedByEmbedder, wire.EmbeddedByClient
	put("mixed", "", oldSnippet("deleted", embedder), oldSnippet("회의", embedder),
		oldSnippet(decomposed("환불"), embedder), oldSnippet(decomposed("부산"), client))
	nodetest.Request(t, "DELETE", base+notes+"/docs/mixed/snippets/0", "") // the others move
	put("titled", decomposed("café"), oldSnippet("one", embedder), oldSnippet("two", embedder))
	put("composed", "café", oldSnippet("three", embedder))
	before := wantVectors(t, base+notes+"/docs/mixed", "old", "old", "old")
	feed := request[wire.ChangeList](t, "GET", base+notes+"/changes", "")

	nodetest.Request(t, "PUT", base+notes, `{"embedder":"e"}`)
	mixed := wantVectors(t, base+notes+"/docs/mixed", "old", "new", "old")
	wantVectors(t, base+notes+"/docs/titled", "new", "new")
	if s := mixed.Snippets[1]; s.Content != decomposed("환불") || s.EmbeddedBy != embedder || s.Model != "org/m" {
		t.Errorf("the snippet has become %+v", s)
	}
	wantVectors(t, base+notes+"/docs/composed", "old")
	if mixed.Revision != before.Revision || mixed.UpdatedAt != before.UpdatedAt {
		t.Errorf("the new vector has changed the document from %+v to %+v", before, mixed)
	}
	since := request[wire.ChangeList](t, "GET", base+notes+"/changes?cursor="+feed.Cursor, "")
	if len(since.Changes) > 0 {
		t.Errorf("the new vectors appear in the feed: %+v", since.Changes)
	}
	added := fmt.Sprintf(`{"content":%q}`, decomposed("データ"))
	nodetest.Request(t, "PUT", base+notes+"/docs/new?wait=embedded", added)
	model.wantTexts(t, "환불", "café\none", "café\ntwo", "データ")

	// The vector of an old export doesn't replace the new one.
	put("mixed", "", oldSnippet(decomposed("환불"), embedder))
	wantVectors(t, base+notes+"/docs/mixed", "new")

	// The next leader embeds only what has arrived since. It scans in the order of writing, so it ends with that.
	stop()
	base, _ = model.start(t, "n1", dir)
	put("late", decomposed("é"), oldSnippet("four", embedder))
	wantVectors(t, base+notes+"/docs/late", "new")
	model.wantTexts(t, "é\nfour")
}

func TestEachShardReplacesTheVectorsOfDecomposedText(t *testing.T) {
	t.Parallel()
	model := startRecordingModel(t)
	first, _ := model.start(t, "n1", t.TempDir())
	var want []string
	for i := range 16 {
		want = append(want, fmt.Sprint("é", i))
		nodetest.Request(t, "PUT", fmt.Sprint(first, notes, "/docs/", i), fmt.Sprintf(
			`{"owner":{"type":"user","id":"u%d"},"snippets":[%s]}`, i,
			oldSnippet(norm.NFD.String(want[i]), wire.EmbeddedByEmbedder)))
	}
	model.start(t, "n2", t.TempDir(), "--shard", "b", "--bootstrap-expect", "1", "--join", first)
	waitForTwoShards(t, first)
	nodetest.Request(t, "PUT", first+notes, `{"embedder":"e"}`)
	for i := range want {
		wantVectors(t, fmt.Sprint(first, notes, "/docs/", i), "new")
	}
	model.wantTexts(t, want...)
}
