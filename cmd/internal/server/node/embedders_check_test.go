package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestEmbedderProblems(t *testing.T) {
	type has = []wire.Embedder
	var (
		e       = wire.Embedder{Name: "e", Model: "m", Dimensions: 2}
		f       = wire.Embedder{Name: "f", Model: "m", Dimensions: 2}
		chosen  = wire.Embedder{Name: "e", Model: "m", Dimensions: 2, Default: true}
		spelled = wire.Embedder{Name: "e", Model: "acme/M:latest", Dimensions: 2}
		other   = wire.Embedder{Name: "e", Model: "other", Dimensions: 2}
		longer  = wire.Embedder{Name: "e", Model: "m", Dimensions: 3}
		// Two local models with the same weights and different settings.
		whole     = wire.Embedder{Name: "e", Model: "m@settings:1@sha256:1", Local: true, Dimensions: 4}
		truncated = wire.Embedder{Name: "e", Model: "m@settings:2@sha256:1", Local: true, Dimensions: 2}
	)
	const (
		lacksE    = "it lacks the embedder e, which other nodes have with the model m"
		noDefault = "collections created through it get no embedder, but through other nodes the embedder e"
		needed    = "it lacks the embedder e, which a collection uses"
	)
	for _, c := range []struct {
		name  string
		nodes [3]has
		used  string    // by a collection
		want  [3]string // a part of each node's errors; empty: it has none
	}{
		{"no embedders", [3]has{}, "", [3]string{}},
		{"the same embedders", [3]has{{e, f}, {spelled, f}, {e, f}}, "e", [3]string{}},
		{"one node has none", [3]has{{chosen}, {chosen}, nil}, "e", [3]string{2: lacksE + "; " + noDefault}},
		{"only one node has any", [3]has{nil, nil, {chosen}}, "", [3]string{lacksE, lacksE}},
		{"one node lacks one of two", [3]has{{f}, {e, f}, {e, f}}, "", [3]string{lacksE}},
		{"most lack the default", [3]has{{f}, {f}, {chosen, f}}, "", [3]string{noDefault, noDefault}},
		{"all lack a collection's", [3]has{{f}, {f}, {f}}, "e", [3]string{needed, needed, needed}},
		{"another model", [3]has{{other}, {e}, {e}}, "", [3]string{"has the model other, but on other nodes it has m"}},
		{"other dimensions", [3]has{{e}, {e}, {longer}}, "", [3]string{2: "has 3 dimensions, but on other"}},
		{"other settings", [3]has{{whole}, {whole}, {truncated}}, "", [3]string{2: "has the model m@settings:2"}},
		{"one node has no default", [3]has{{e}, {chosen}, {chosen}}, "", [3]string{noDefault}},
		{"one node has a default", [3]has{{chosen}, {e}, {e}}, "", [3]string{"get the embedder e, but through other"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			var nodes []wire.NodeStatus
			for i, embedders := range c.nodes {
				nodes = append(nodes, wire.NodeStatus{ID: fmt.Sprint(i), Reachable: true, Embedders: embedders})
			}
			// The first node is alone in the responding shard. Nothing is known about a node that is down.
			status := &wire.Status{Nodes: slices.Clone(nodes[:1]), Shards: []wire.ShardStatus{
				{Nodes: nodes[:1]}, {Nodes: append(nodes[1:], wire.NodeStatus{ID: "down"})},
			}}
			noteEmbedderProblems(status, []snippet.Collection{{Embedder: c.used}})
			want := slices.Concat(c.want[:1], c.want[:], []string{""})
			for i, n := range slices.Concat(status.Nodes, status.Shards[0].Nodes, status.Shards[1].Nodes) {
				got := strings.Join(n.Errors, "; ")
				if (got == "") != (want[i] == "") || !strings.Contains(got, want[i]) ||
					!slices.Equal(n.Errors, n.EmbedderErrors) {
					t.Errorf("node %s has the errors %q and %q, want %q", n.ID, n.Errors, n.EmbedderErrors, want[i])
				}
			}
		})
	}
}
