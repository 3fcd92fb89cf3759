package upgrade

import (
	"flag"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage"
)

// interruptedData has the three data directories that the release of format level 10 has left in interrupt.
const (
	interruptedData       = "../testdata/interrupted.tar.gz"
	interruptedCollection = "/v1/collections/notes"
	interruptedDocuments  = 100
)

var interruptProgram = flag.String("interrupt", "", "make "+interruptedData+" anew, with this old snipdb")

func TestUpgradeDuringAReembedAndAPurge(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	next := NewModelServer(t)
	next.Sent = 48
	next.Dimensions = 48
	config := filepath.Join(t.TempDir(), "snipdb.yaml")
	models := "default-embedder: words\n" + NewModelServer(t).Config("words") + next.Embedder("next")
	if err := os.WriteFile(config, []byte(models), 0o600); err != nil {
		t.Fatal(err)
	}
	start := func(prepare func(n *proctest.Node)) *proctest.Cluster {
		env := func(n *proctest.Node) []string {
			prepare(n)
			return []string{"MODEL_KEY=" + ModelKey}
		}
		return proctest.Start(t, proctest.Options{Args: []string{"--config", config}, NodeEnv: env})
	}
	if *interruptProgram != "" {
		interrupt(t, start(func(n *proctest.Node) { n.Binary = *interruptProgram }), next)
	}

	deleted := Marker("document", "text")
	leftovers := 0
	c := start(func(n *proctest.Node) {
		Output(t, nil, "tar", "-xzf", interruptedData, "--no-same-owner", "-C", filepath.Dir(n.Dir), n.ID)
		leftovers += len(MarkersIn(t, n.Dir)[deleted])
	})
	if leftovers == 0 {
		t.Fatal("the stored purge has left nothing to do")
	}
	n := c.Nodes[0]
	proctest.Eventually(t, "the reembed ends by itself", func() error {
		var got wire.Collection
		n.Must(http.StatusOK, http.MethodGet, interruptedCollection, nil, &got)
		if got.Embedder != "next" || got.Embedded != interruptedDocuments || got.Embedding.Change != nil {
			return fmt.Errorf("the collection is %+v, with %+v", got, got.Embedding)
		}
		return hasLevel(n, storage.FormatLevel)
	})
	if texts, _ := next.Times(); *interruptProgram == "" && texts >= interruptedDocuments {
		t.Errorf("%d texts were embedded, so the vectors from before the upgrade were lost", texts)
	}
	var found wire.SearchResult
	n.Must(http.StatusOK, http.MethodPost, interruptedCollection+"/search", []byte(`{"text":"note 17"}`), &found)
	if len(found.Hits) == 0 || found.Hits[0].Content != "note 17" || found.Warning != "" {
		t.Errorf("the search finds %+v", found)
	}

	// A purge ends with its coordinator, so the operator repeats it.
	for _, args := range [][]string{{"purge"}, {"check", "consistency", "--deep"}} {
		if code, out := Snipctl(t, c.Nodes, args...); code != 0 {
			t.Fatalf("%v ends with the exit code %d:\n%s", args, code, out)
		}
	}
	for _, n := range c.Nodes {
		if kinds := MarkersIn(t, n.Dir)[deleted]; kinds != nil {
			t.Errorf("%s still has the deleted text in %v", n.ID, kinds)
		}
	}
}

// interrupt kills all nodes when the model next has embedded a part of the texts, and a purge is under way. It stores
// their directories.
func interrupt(t *testing.T, c *proctest.Cluster, next *ModelServer) {
	t.Helper()
	n := c.Nodes[0]
	put := func(id, text string) {
		path := interruptedCollection + "/docs/" + id + "?wait=embedded"
		n.Must(http.StatusCreated, http.MethodPut, path, map[string]any{"content": text}, nil)
	}
	for i := range interruptedDocuments {
		put(fmt.Sprint("d", i), fmt.Sprint("note ", i))
	}
	put("secret", Marker("document", "text"))
	n.Must(http.StatusNoContent, http.MethodDelete, interruptedCollection+"/docs/secret", nil, nil)

	next.Set(func(_ int, _ []string, w http.ResponseWriter) bool {
		down := len(next.Embedded) > interruptedDocuments/3
		if down {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		return down
	})
	defer next.Set(nil)
	n.Must(http.StatusAccepted, http.MethodPost, interruptedCollection+"/reembed", []byte(`{"embedder":"next"}`), nil)
	proctest.Eventually(t, "a part has new vectors", func() error {
		var got wire.Collection
		n.Must(http.StatusOK, http.MethodGet, interruptedCollection, nil, &got)
		if change := got.Embedding.Change; change == nil || change.Embedded < interruptedDocuments/4 {
			return fmt.Errorf("the change is %+v", change)
		}
		return nil
	})

	var purge wire.Purge
	n.Must(http.StatusAccepted, http.MethodPost, "/v1/cluster/purge", wire.PurgeInput{}, &purge)
	compacts := func(node wire.PurgeNode) bool { return strings.Contains(node.Step, "the database") }
	for !slices.ContainsFunc(purge.Nodes, compacts) {
		if purge.Status != "running" {
			t.Fatalf("the purge has ended: %+v", purge)
		}
		n.Must(http.StatusOK, http.MethodGet, "/v1/cluster/purge", nil, &purge)
	}
	for _, n := range c.Nodes {
		n.Kill()
	}
	Output(t, nil, "tar", "-czf", interruptedData, "--owner=0", "--group=0", "--numeric-owner",
		"-C", filepath.Dir(n.Dir), "n1", "n2", "n3")
}
