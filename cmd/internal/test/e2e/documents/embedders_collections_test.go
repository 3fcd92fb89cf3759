package documents

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/failpoint"
)

// manyCollections is a cluster whose nodes remember only four changed collections. So the embedder learns of single
// writes from that list, and a burst of writes overflows it.
type manyCollections struct {
	*proctest.Cluster
	t      *testing.T
	model  *ModelServer
	rounds int
}

const collectionsOfMany = 24

func startManyCollections(t *testing.T, nodes int) *manyCollections {
	BuildPrograms(t)
	t.Parallel()
	model := NewModelServer(t)
	next := NewModelServer(t)
	next.Sent = 48
	next.Dimensions = 48
	file := filepath.Join(t.TempDir(), "snipdb.yaml")
	config := "default-embedder: words\n" + model.Config("words") + next.Embedder("next")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	return &manyCollections{t: t, model: model, Cluster: proctest.Start(t, proctest.Options{
		Nodes: nodes,
		Args:  append([]string{"--config", file}, SmallLog...),
		Tags:  []string{"failpoints"},
		NodeEnv: func(*proctest.Node) []string {
			return []string{"MODEL_KEY=" + ModelKey, "SNIPDB_FAILPOINTS=" + string(failpoint.ChangedNames) + "=set(4)"}
		},
	})}
}

func pathOfMany(i int) string { return fmt.Sprint("/v1/collections/many-", i) }

// write adds a document to each collection, with so many writers at once.
func (c *manyCollections) write(n *proctest.Node, writers int) {
	c.t.Helper()
	c.rounds++
	proctest.InParallel(c.t, writers, collectionsOfMany, func(i int) error {
		path := fmt.Sprintf("%s/docs/d%d", pathOfMany(i), c.rounds)
		return proctest.Until(proctest.Timeout, func() error {
			answer, err := n.Do(c.t.Context(), http.MethodPut, path, map[string]any{"content": "a text of " + path})
			if err == nil && answer.Status >= 300 {
				err = fmt.Errorf("%s: %d %s", path, answer.Status, answer.Body)
			}
			return err
		})
	})
}

// WaitEmbedded waits until each collection has a vector for every document, and no change of its model is left.
func (c *manyCollections) waitEmbedded(n *proctest.Node, when string) {
	c.t.Helper()
	for i := range collectionsOfMany {
		proctest.Eventually(c.t, when+", all snippets have vectors", func() error {
			answer, err := n.Do(c.t.Context(), http.MethodGet, pathOfMany(i)+"?consistency=linearizable", nil)
			if err != nil {
				return err
			}
			if answer.Status == http.StatusOK {
				got := Decode[wire.Collection](c.t, answer.Body)
				if got.Embedded == uint64(c.rounds) && got.Embedding.Change == nil {
					return nil
				}
			}
			return fmt.Errorf("want %d vectors: %d %s", c.rounds, answer.Status, answer.Body)
		})
	}
}

// check waits for the vectors of the writes so far. It then does so for a burst of writes, and for single writes.
func (c *manyCollections) check(n *proctest.Node, when string) {
	c.t.Helper()
	c.waitEmbedded(n, when)
	c.write(n, collectionsOfMany)
	c.waitEmbedded(n, when+" and a burst")
	c.rounds++
	for i := range collectionsOfMany {
		path := fmt.Sprintf("%s/docs/d%d?wait=embedded", pathOfMany(i), c.rounds)
		n.Must(http.StatusCreated, http.MethodPut, path, map[string]any{"content": "a single text"}, nil)
	}
	c.waitEmbedded(n, when+" and single writes")
}

// leaveBacklog writes while the model is down. No later write tells a leader of these texts.
func (c *manyCollections) leaveBacklog(n *proctest.Node, meanwhile func()) {
	c.t.Helper()
	c.model.Set(func(_ int, _ []string, w http.ResponseWriter) bool {
		w.WriteHeader(http.StatusServiceUnavailable)
		return true
	})
	c.write(n, 1)
	meanwhile()
	c.model.Set(nil)
}

func TestNoCollectionIsMissedByANewOrRestoredLeader(t *testing.T) {
	c := startManyCollections(t, 3)
	first := c.Leader()
	c.write(first, 1)
	c.check(first, "at first")

	self, err := first.Self()
	if err != nil {
		t.Fatal(err)
	}
	c.leaveBacklog(first, first.Kill)
	others := c.Others(first)
	c.check(c.LeaderOf(others), "with a new leader")

	// The first leader returns by a snapshot, and leads again.
	c.leaveBacklog(others[0], func() {
		noEmbedder := map[string]any{"embedder": ""}
		others[0].Must(http.StatusCreated, http.MethodPut, "/v1/collections/filler", noEmbedder, nil)
		filler := map[string]any{"content": strings.Repeat("filler ", 1000)}
		for i := range 100 {
			path := fmt.Sprint("/v1/collections/filler/docs/", i)
			others[0].Must(http.StatusCreated, http.MethodPut, path, filler, nil)
		}
		for _, n := range others {
			WaitTruncated(t, n, self.AppliedIndex+2*collectionsOfMany)
		}
		first.Start()
		first.WaitLog("snapshot installed")
		first.WaitReady()
		proctest.Eventually(t, "the restored node leads", func() error {
			_, _ = first.Do(t.Context(), http.MethodPost, "/v1/cluster/transfer-leader", map[string]any{"to": first.ID})
			if role := first.Role(); role != "leader" {
				return fmt.Errorf("it is a %s", role)
			}
			return nil
		})
	})
	c.check(first, "with a restored leader")
}

func TestNoCollectionIsMissedAfterAMigrationOrAChangeOfModel(t *testing.T) {
	c := startManyCollections(t, 1)
	first := c.Leader()
	c.write(first, 1)
	c.waitEmbedded(first, "at first")

	c.leaveBacklog(first, func() { c.AddShard("b", 1) })
	c.check(first, "after a migration")

	proctest.InParallel(t, 8, collectionsOfMany, func(i int) error {
		return proctest.Until(proctest.Timeout, func() error {
			body := map[string]any{"embedder": "next"}
			answer, err := first.Do(t.Context(), http.MethodPost, pathOfMany(i)+"/reembed", body)
			if err == nil && answer.Status != http.StatusAccepted {
				err = fmt.Errorf("reembed: %d %s", answer.Status, answer.Body)
			}
			return err
		})
	})
	c.write(first, collectionsOfMany)
	c.check(first, "after a change of model")
	for i := range collectionsOfMany {
		var got wire.Collection
		first.Must(http.StatusOK, http.MethodGet, pathOfMany(i), nil, &got)
		if got.Embedder != "next" {
			t.Errorf("%s has the embedder %q", got.Name, got.Embedder)
		}
	}
}
