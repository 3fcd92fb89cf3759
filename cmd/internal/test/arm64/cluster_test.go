// Package arm64 checks that the server for arm64 computes the same as the one for amd64. `make test-arm64` runs it on
// an amd64 machine, with the arm64 server under qemu-user.
package arm64

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestMain(m *testing.M) { os.Exit(proctest.Main(m)) }

const (
	dimension = 100 // not a multiple of the kernels' widths
	documents = 200 // in each collection
	rounds    = 6   // of all kinds of searches
)

var (
	metrics = []string{"cosine", "dot", "euclidean"}
	epoch   = time.Date(2024, 1, 1, 0, 0, 0, 0, time.UTC)
	words   = strings.Fields(`the leader of a cluster writes snapshots and followers receive entries while clients search
		their memory for invoices meetings recipes journeys gardens letters Zürich café naïve 東京 данные parseConfig`)
)

type object = map[string]any

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// server returns the path of the server for arm64.
func server(t *testing.T) string {
	t.Helper()
	path := os.Getenv("SNIPDB_ARM64")
	if path == "" {
		t.Skip("make test-arm64 runs it")
	}
	return path
}

// emulated returns a script that runs the server for arm64, so that the test needs no binfmt_misc entry.
func emulated(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "snipdb")
	must(t, os.WriteFile(path, fmt.Appendf(nil, "#!/bin/sh\nexec qemu-aarch64 '%s' \"$@\"\n", server(t)), 0o700))
	return path
}

func randomText(r *rand.Rand, length int) string {
	text := make([]string, length)
	for i := range text {
		text[i] = words[r.IntN(1+r.IntN(len(words)))] // the first words are frequent
	}
	return strings.Join(text, " ")
}

// randomVector returns vectors with positive cosines, so that relevances aren't 0.
func randomVector(r *rand.Rand) []float32 {
	vector := make([]float32, dimension)
	for i := range vector {
		vector[i] = float32(r.NormFloat64() + 1)
	}
	return vector
}

// load fills a collection for each metric, through all nodes in turn.
func load(c *proctest.Cluster) {
	r := rand.New(rand.NewPCG(1, 1))
	for _, metric := range metrics {
		path := "/v1/collections/" + metric
		c.Nodes[0].Must(http.StatusCreated, http.MethodPut, path, object{"dimension": dimension, "metric": metric}, nil)
		for i := range documents {
			var snippets []object
			for range 1 + i%3 {
				snippets = append(snippets, object{"content": randomText(r, 3+r.IntN(30)), "vector": randomVector(r)})
			}
			c.Nodes[i%len(c.Nodes)].Must(http.StatusCreated, http.MethodPut, fmt.Sprintf("%s/docs/d%d", path, i), object{
				"title": randomText(r, 2), "snippets": snippets, "metadata": object{"price": r.Float64()},
				"owner":      wire.Owner{Type: "agent", ID: fmt.Sprint("a", i%4)},
				"created_at": epoch.Add(time.Duration(r.IntN(90*24*3600)) * time.Second),
			}, nil)
		}
	}
}

// searches returns a search of each kind that has arithmetic of its own.
func searches(r *rand.Rand) []object {
	text, vector := randomText(r, 2+r.IntN(6)), randomVector(r)
	around := object{"from": epoch.AddDate(0, 0, 30), "to": epoch.AddDate(0, 0, 33)}
	return []object{
		{"text": text},
		{"text": text + " snapshost", "owners": []wire.Owner{{Type: "agent", ID: "a1"}}},
		{"text": text, "recency": "7d"},
		{"vector": vector, "with_embeddings": true},
		{"vector": vector, "diversity": 0.3},
		{"vector": vector, "around": around},
		{"text": text, "vector": vector},
		{"text": text, "vector": vector, "fusion": "rrf", "alpha": 0.3},
		{"text": text, "vector": vector, "fusion": "dbsf", "alpha": 0.7, "group_by": "document"},
		{"text": text, "vector": vector, "recency": "11d", "around": around, "min_relevance": 0.1},
		{"text": text, "vector": vector, "diversity": 0.6},
	}
}

// hitsOf returns the hits as JSON, in which a number has all its bits.
func hitsOf(t *testing.T, n *proctest.Node, metric string, search object, index uint64) []json.RawMessage {
	t.Helper()
	var result struct{ Hits []json.RawMessage }
	path := fmt.Sprintf("/v1/collections/%s/search?consistency=session&min_index=%d", metric, index)
	n.Must(http.StatusOK, http.MethodPost, path, search, &result)
	if len(result.Hits) == 0 {
		t.Fatalf("%s finds nothing in %s for %v", n.ID, metric, search)
	}
	return result.Hits
}

// compare checks that all nodes have the same state hash as the first one, and return the same hits.
func compare(t *testing.T, c *proctest.Cluster) {
	t.Helper()
	var report wire.Consistency
	proctest.Eventually(t, "all nodes have the same state hash", func() error {
		c.Nodes[0].Must(http.StatusOK, http.MethodPost, "/v1/cluster/consistency", nil, &report)
		if len(report.Nodes) != len(c.Nodes) {
			return fmt.Errorf("nodes are missing: %+v", report)
		}
		for _, n := range report.Nodes {
			if n.At == nil || *n.At != *report.Nodes[0].At {
				return fmt.Errorf("%s has %+v: %+v", n.ID, n.At, report)
			}
		}
		return nil
	})
	r, compared := rand.New(rand.NewPCG(2, 2)), 0
	for range rounds {
		for _, metric := range metrics {
			for kind, search := range searches(r) {
				search["limit"] = 20
				want := hitsOf(t, c.Nodes[0], metric, search, report.Index)
				for _, n := range c.Nodes[1:] {
					got := hitsOf(t, n, metric, search, report.Index)
					if len(got) != len(want) {
						t.Fatalf("%s, search %d: %s has %d hits, want %d", metric, kind, n.ID, len(got), len(want))
					}
					for i := range got {
						if compared++; string(got[i]) != string(want[i]) {
							t.Errorf("%s, search %d, hit %d at %s:\ngot  %.200s\nwant %.200s", metric, kind, i, n.ID,
								got[i], want[i])
							break
						}
					}
				}
			}
		}
	}
	t.Logf("state hash %+v; compared %d hits", *report.Nodes[0].At, compared)
}

func TestNodesOfBothArchitecturesAgree(t *testing.T) {
	binaries := map[string]string{"n2": emulated(t), "n1": proctest.Binary(t, "snipdb")}
	c := proctest.Start(t, proctest.Options{
		Nodes: 2,
		Args:  []string{"--heartbeat-timeout", "10s", "--election-timeout", "10s"}, // the emulator is slow
		NodeArgs: func(n *proctest.Node) []string {
			n.Binary = binaries[n.ID]
			return nil
		},
	})
	load(c)
	compare(t, c)

	// Each architecture opens the files that the other has written.
	for _, n := range c.Nodes {
		n.Stop()
	}
	c.Nodes[0].Binary, c.Nodes[1].Binary = c.Nodes[1].Binary, c.Nodes[0].Binary
	for _, n := range c.Nodes {
		n.Start()
	}
	c.WaitReady()
	compare(t, c)
}
