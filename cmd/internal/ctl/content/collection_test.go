package content

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/cli"
	"github.com/snipdb/snipdb/cmd/internal/test/ctltest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestReindexWaitsForEveryNode(t *testing.T) {
	var seen []string
	url := ""
	asked := 0
	url = ctltest.FakeNode(t, "n1", func(w http.ResponseWriter, r *http.Request) any {
		body, _ := io.ReadAll(r.Body)
		seen = append(seen, fmt.Sprint(r.Method, " ", r.URL, " ", string(body)))
		var answer any = wire.Collection{Name: "notes", Analyzer: "english"}
		switch {
		case r.URL.Path == "/v1/cluster/members":
			answer = wire.MemberList{Items: []wire.Member{{ID: "n1", HTTPAddr: url}, {ID: "n2", HTTPAddr: url}}}
		case r.Method == http.MethodGet:
			if asked++; asked == 2 { // n2's first answer
				answer = wire.Collection{
					Name:     "notes",
					Analyzer: "english",
					Indexing: &wire.Indexing{Analyzer: "standard", Done: 0.4},
				}
			}
		default:
			w.WriteHeader(http.StatusAccepted)
		}
		return answer
	})
	got := snipctl(t, url, "", "collection", "reindex", "notes", "--analyzer", "english", "--wait")
	if got.Code != cli.ExitOK || asked != 3 || !strings.Contains(got.Out, "analyzer   english") {
		t.Errorf("%+v after %d requests", got, asked)
	}
	if seen[0] != `POST /v1/collections/notes/reindex {"analyzer":"english"}` ||
		seen[2] != "GET /v1/collections/notes?consistency=session&min_index=7 " {
		t.Errorf("sent %q", seen)
	}
	if got := snipctl(t, url, "", "collection", "reindex", "notes"); got.Code != cli.ExitUsage ||
		!strings.Contains(got.ErrOut, "--analyzer is missing") {
		t.Errorf("%+v", got)
	}
}

func TestCollectionGetShowsReindexProgress(t *testing.T) {
	url, _ := ctltest.Server(t, http.StatusOK,
		wire.Collection{Name: "notes", Analyzer: "english", Indexing: &wire.Indexing{Analyzer: "standard", Done: 0.42}})
	if got := snipctl(t, url, "", "collection", "get", "notes"); !strings.Contains(got.Out,
		"42 % done; searches use standard until then") {
		t.Errorf("%+v", got)
	}
}

// The response to a write has no progress of the embedder.
func TestCollectionCreateAndUpdateShowTheEmbedder(t *testing.T) {
	url, _ := ctltest.Server(t, http.StatusOK, wire.Collection{Name: "notes", Embedder: "local"})
	for _, command := range []string{"create", "update"} {
		got := snipctl(t, url, "", "collection", command, "notes", "--embedder", "local")
		if words := strings.Join(strings.Fields(got.Out), " "); !strings.Contains(words, "embedder local") {
			t.Errorf("%s: %+v", command, got)
		}
	}
}

// Only the leader knows an embedder's speed and errors, so snipctl asks it too.
func TestCollectionGetShowsEmbeddingProgress(t *testing.T) {
	c := wire.Collection{Name: "notes", Embedder: "local", Embedding: &wire.Embedding{Pending: 7}}
	leader := ctltest.FakeNode(t, "n1", func(http.ResponseWriter, *http.Request) any {
		c := c
		c.Embedding = &wire.Embedding{Pending: 7, PerSecond: 12.5, Cut: 2, Error: "the key has expired"}
		return c
	})
	follower := ctltest.FakeNode(t, "n2", func(_ http.ResponseWriter, r *http.Request) any {
		if r.URL.Path == "/v1/cluster/members" {
			return wire.MemberList{Items: []wire.Member{{ID: "n1", HTTPAddr: leader, Leader: true}}}
		}
		return c
	})
	got := snipctl(t, follower, "", "collection", "get", "notes")
	for _, want := range []string{"local", "7", "12.5", "2 texts are longer", "the key has expired"} {
		if !strings.Contains(got.Out, want) {
			t.Errorf("there is no %q in %+v", want, got)
		}
	}
}

func TestReembedWatchesUntilAllSnippetsHaveVectors(t *testing.T) {
	pending := uint64(2)
	url := ctltest.FakeNode(t, "n1", func(_ http.ResponseWriter, r *http.Request) any {
		if r.URL.Path == "/v1/cluster/members" {
			return wire.MemberList{}
		}
		pending--
		return wire.Collection{Name: "notes", Embedder: "new", Embedding: &wire.Embedding{Pending: pending}}
	})
	got := snipctl(t, url, "", "collection", "reembed", "notes", "--embedder", "new", "--watch")
	if got.Code != cli.ExitOK || !strings.Contains(got.Out, "pending    0") {
		t.Errorf("%+v", got)
	}
}

// Each shard's leader knows only its own speed and refusals. The watch ends when all pending texts are refused ones.
func TestReembedWatchAddsUpTheShards(t *testing.T) {
	c := wire.Collection{Name: "notes", Embedder: "new", Embedding: &wire.Embedding{Pending: 3}}
	var status wire.Status
	var members wire.MemberList
	for i, shard := range []string{"default", "b"} {
		leader := ctltest.FakeNode(t, shard, func(http.ResponseWriter, *http.Request) any {
			c := c
			c.Embedding = &wire.Embedding{Pending: 3, PerSecond: 10.5, Cut: 2, Refused: uint64(1 + i)}
			return c
		})
		nodes := []wire.NodeStatus{{ID: shard, HTTPAddr: leader}}
		status.Shards = append(status.Shards, wire.ShardStatus{Name: shard, Leader: shard, Nodes: nodes})
		members.Items = []wire.Member{{ID: shard, HTTPAddr: leader, Leader: true}}
	}
	follower := ctltest.FakeNode(t, "n3", func(_ http.ResponseWriter, r *http.Request) any {
		switch r.URL.Path {
		case "/v1/cluster/members":
			return members
		case "/v1/cluster/status":
			return status
		}
		return c
	})
	got := snipctl(t, follower, "", "collection", "get", "notes")
	for _, want := range []string{"21", "4 texts are longer", "3 texts, which get no vector"} {
		if !strings.Contains(got.Out, want) {
			t.Fatalf("there is no %q in %+v", want, got)
		}
	}
	if got := snipctl(t, follower, "", "collection", "reembed", "notes", "--watch"); got.Code != cli.ExitOK {
		t.Errorf("%+v", got)
	}
}

func TestReembedSaysWhatItHasConfirmed(t *testing.T) {
	url, _ := ctltest.Server(t, http.StatusAccepted, wire.Collection{Name: "notes", Embedder: "new"})
	if got := snipctl(t, url, "", "collection", "reembed", "notes", "--confirm"); !strings.Contains(got.ErrOut,
		"switch is confirmed") {
		t.Errorf("%+v", got)
	}
}

func TestMinIndexAloneMeansSession(t *testing.T) {
	var query string
	url := ctltest.FakeNode(t, "n1", func(_ http.ResponseWriter, r *http.Request) any {
		query = r.URL.RawQuery
		return wire.CollectionList{}
	})
	for flags, want := range map[string]string{
		"":              "consistency=linearizable",
		"--min-index=7": "consistency=session&min_index=7",
	} {
		got := snipctl(t, url, "", strings.Fields("collection list "+flags)...)
		if got.Code != 0 || query != want {
			t.Errorf("%q: exit code %d, and the query %q, want %q", flags, got.Code, query, want)
		}
	}
}

func TestDeletingACollectionCountsWhatThereIsNow(t *testing.T) {
	url, seen := ctltest.Server(t, http.StatusOK, wire.Collection{Name: "c", Documents: 7})
	got := snipctl(t, url, "", "collection", "delete", "c")
	if got.Code != cli.ExitUsage || !strings.Contains(got.ErrOut, "7 documents") || len(*seen) != 1 {
		t.Fatalf("got %+v, %d requests", got, len(*seen))
	}
	if r := (*seen)[0]; r.Method != http.MethodGet || r.URL.Query().Get(wire.ParamConsistency) != "linearizable" {
		t.Errorf("%s %s", r.Method, r.URL)
	}
}
