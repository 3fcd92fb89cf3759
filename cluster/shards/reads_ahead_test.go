package shards

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/feed"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestSnippetsOfAnotherShardAreReadAhead(t *testing.T) {
	t.Parallel()
	all := startNodes(t, Default, "b")
	reader, holder := all[0], all[1]
	// The documents take several read-aheads, and one has more snippets than are read ahead.
	var ids []string
	for i := range 100 {
		ids = append(ids, reader.idLike(fmt.Sprint("d", i, "-"), "b"))
		count := 1 + i%3
		if i == 50 {
			count = firstSnippets + 1
		}
		holder.propose(putWithVectors(ids[i], count))
	}
	own, ownColl := holder.collection()
	defer own.Close()
	check := func(what string, from feed.SnippetReader, docs []snippet.Document, maxRPCs int64) {
		t.Helper()
		before := holder.positionReads.Load()
		for _, d := range docs {
			for _, withVectors := range []bool{false, true} {
				want, err := own.Snippets(t.Context(), ownColl.ID, &d, 0, d.SnippetCount, withVectors)
				must(t, err)
				got, err := from.Snippets(t.Context(), 0, &d, 0, d.SnippetCount, withVectors)
				must(t, err)
				if !reflect.DeepEqual(got, want) {
					t.Fatalf("%s: the snippets of %s differ; with vectors: %v", what, d.ID, withVectors)
				}
			}
		}
		if rpcs := holder.positionReads.Load() - before; len(docs) != len(ids) || rpcs > maxRPCs {
			t.Errorf("%s: %d RPCs for %d documents", what, rpcs, len(docs))
		}
	}

	v := reader.view(contract.Linearizable)
	defer v.Close()
	coll, err := v.Collection("c")
	must(t, err)
	page, err := v.Documents(t.Context(), coll.ID, snippet.ListQuery{Limit: len(ids)})
	must(t, err)
	docs := page.Documents
	check("a list", v, docs, 20)

	slices.Reverse(docs)
	must(t, v.Gather(t.Context(), convert(docs, func(d snippet.Document) string { return d.ID })))
	check("a multi-get", v, docs, 20)
	must(t, v.Gather(t.Context(), ids))
	check("a multi-get that is read in another order", v, docs, 220)

	changes, err := reader.shards.Changes(t.Context(), linearizable, &feed.Request{Collection: "c", Limit: 1000})
	must(t, err)
	defer changes.Close()
	part := slices.MaxFunc(changes.Parts, func(a, b feed.ShardPage) int { return len(a.Changes) - len(b.Changes) })
	check("the feed", part.Reader, convert(part.Changes, func(c feed.Change) snippet.Document { return *c.Document }), 20)

	first, err := readFirstSnippets(t.Context(), own, ownColl.ID, ids, true)
	if err != nil || len(first) > len(ids)/2 {
		t.Errorf("one read-ahead has %d documents: %v", len(first), err)
	}
}

// putWithVectors returns the put of a document whose snippets have about 3 kB each.
func putWithVectors(id string, snippets int) *command.Mutation {
	m := put(id, "", "")
	doc := m.GetPutDocument()
	doc.Metric = string(snippet.Cosine)
	doc.Snippets = nil
	for i := range snippets {
		content := fmt.Sprint(id, " ", i, strings.Repeat(".", 3000))
		hash := snippet.HashContent(content)
		doc.Snippets = append(doc.Snippets, &command.SnippetInput{
			Content: content, ContentHash: hash[:], Vector: snippet.VectorOf([]float32{1, float32(i)}),
		})
	}
	return m
}

// The first snippets of a document can have 16 MiB. In JSON, those of two documents may not fit into one RPC.
func TestALargeDocumentIsNotReadAhead(t *testing.T) {
	t.Parallel()
	n := startNodes(t, Default)[0]
	n.propose(put("small", "x", ""))
	n.propose(put("large", strings.Repeat("x", readAheadBytes), ""))
	v, coll := n.collection()
	defer v.Close()
	for ids, want := range map[string][]int{"small large small": {1}, "large small": {0}} {
		all, err := readFirstSnippets(t.Context(), v, coll.ID, strings.Fields(ids), false)
		must(t, err)
		if got := convert(all, func(first []snippet.Snippet) int { return len(first) }); !slices.Equal(got, want) {
			t.Errorf("%s: the documents come with %v snippets, want %v", ids, got, want)
		}
	}
}
