package workload

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// stored returns the document that a correct node has after a write.
func stored(coll, id string, in wire.DocumentInput, revision uint64) *wire.Document {
	d := &wire.Document{
		Collection:   coll,
		ID:           id,
		Owner:        in.Owner,
		Title:        in.Title,
		Metadata:     in.Metadata,
		Revision:     revision,
		SnippetCount: len(in.Snippets),
	}
	for i, s := range in.Snippets {
		d.Snippets = append(d.Snippets, wire.Snippet{Index: i, Content: s.Content, Revision: revision})
	}
	return d
}

// threeSnippets returns a token whose document has three snippets.
func threeSnippets() string {
	for i := 0; ; i++ {
		if token := fmt.Sprintf("t1-%d", i); hashOf(token)%3 == 2 {
			return token
		}
	}
}

func TestSeeDocument(t *testing.T) {
	token := threeSnippets()
	good := func() *wire.Document { return stored(Registers, "k", registerOf(token, "k"), 7) }
	want := Seen{Revision: 7, Title: token, Content: token, Rest: token}
	if s := see(good(), Registers, "k"); !reflect.DeepEqual(*s, want) {
		t.Fatalf("a correct document: %+v", s)
	}
	for name, spoil := range map[string]func(d *wire.Document){
		"text":                   func(d *wire.Document) { d.Snippets[0].Content = "not what the client sent" },
		"text of snippet 2":      func(d *wire.Document) { d.Snippets[2].Content = "not what the client sent" },
		"metadata":               func(d *wire.Document) { d.Metadata = []byte("{}") },
		"no owner":               func(d *wire.Document) { d.Owner = nil },
		"another owner":          func(d *wire.Document) { d.Owner.ID = "other" },
		"id":                     func(d *wire.Document) { d.ID = "other" },
		"collection":             func(d *wire.Document) { d.Collection = collCreates },
		"a missing snippet":      func(d *wire.Document) { d.Snippets, d.SnippetCount = d.Snippets[:2], 2 },
		"order of snippets":      func(d *wire.Document) { d.Snippets[1], d.Snippets[2] = d.Snippets[2], d.Snippets[1] },
		"snippet count":          func(d *wire.Document) { d.SnippetCount = 9 },
		"an embedding":           func(d *wire.Document) { d.Snippets[0].Embedded = true },
		"embedding of snippet 1": func(d *wire.Document) { d.Snippets[1].Embedded, d.Snippets[1].Model = true, "m" },
	} {
		d := good()
		spoil(d)
		if see(d, Registers, "k").Damage == "" {
			t.Errorf("not reported: %s", name)
		}
	}
}

func TestCreatedContentIsCompared(t *testing.T) {
	ops := []*Op{{Kind: KindCreate, Key: "t", Token: "t", Outcome: OK, Index: 7}}
	for name, c := range map[string]struct {
		change func(d *wire.Document)
		want   int
	}{
		"as it was sent":   {func(*wire.Document) {}, 0},
		"another text":     {func(d *wire.Document) { d.Snippets[0].Content = "not what the client sent" }, 1},
		"a text of others": {func(d *wire.Document) { d.Snippets[0].Content = textOf("u") }, 1},
		"a later revision": {func(d *wire.Document) { d.Revision = 8 }, 1},
	} {
		s := newNodeState("n1")
		d := stored(collCreates, "0190", documentOf("t"), 7)
		c.change(d)
		s.add(collCreates, d)
		if _, found := CheckCreates(ops, "n1", s.created); len(found) != c.want {
			t.Errorf("%s: %v", name, found)
		}
	}
}

func TestCheckDurability(t *testing.T) {
	ops := []*Op{
		{Kind: KindPut, Key: "r0-1", Token: "a", Outcome: OK, Index: 10, Created: true},
		{Kind: KindPairWrite, Key: "p1", Token: "b", Outcome: OK, Index: 11},
		{Kind: KindImport, Key: "i", Token: "i", Outcome: OK, Index: 12},
		{Kind: KindCollPut, Key: collLife + "0-1", Token: "3", Outcome: OK, Index: 13, Created: true},
	}
	seenKeys := []string{"registers/r0-1", "pairs/p1-a", "pairs/p1-b", "imports/i", collLife + "0-1"}
	state := func() *NodeState {
		s := newNodeState("n1")
		s.Index = 20
		s.add(Registers, stored(Registers, "r0-1", registerOf("a", "r0-1"), 10))
		s.add(collPairs, stored(collPairs, "p1-a", pairOf("b", "p1"), 11))
		s.add(collPairs, stored(collPairs, "p1-b", pairOf("b", "p1"), 11))
		s.add(collImports, stored(collImports, "i", documentOf("i"), 12))
		in := settingsOf(3)
		made := wire.Collection{Dimension: 3, Metric: *in.Metric, Analyzer: *in.Analyzer, Revision: 13}
		s.seen[collLife+"0-1"] = seeCollection(&made)
		return s
	}
	problems := func(s *NodeState) int {
		reads, found := s.reads(ops)
		_, more := CheckPrefix("durability", ops, reads)
		return len(found) + len(more)
	}
	if n := problems(state()); n != 0 {
		t.Errorf("a correct state has %d problems", n)
	}
	for _, seenKey := range seenKeys {
		s := state()
		if s.seen[seenKey] == nil {
			t.Fatalf("%s is not in the state", seenKey)
		}
		delete(s.seen, seenKey)
		if problems(s) == 0 {
			t.Errorf("not reported: %s is missing", seenKey)
		}
		s = state()
		s.seen[seenKey].Title = "x"
		if problems(s) == 0 {
			t.Errorf("not reported: %s has other content", seenKey)
		}
	}
	s := state()
	s.seen["registers/who"] = &Seen{}
	if problems(s) == 0 {
		t.Error("not reported: a document that nobody wrote")
	}
}

func TestSeeCollection(t *testing.T) {
	for dimension := 1; dimension < 10; dimension++ {
		in := settingsOf(dimension)
		c := wire.Collection{Dimension: dimension, Metric: *in.Metric, Analyzer: *in.Analyzer}
		if s := seeCollection(&c); s.Damage != "" {
			t.Error(s.Damage)
		}
		c.Documents = 1
		if seeCollection(&c).Damage == "" {
			t.Error("not reported: a document in an empty collection")
		}
		c.Documents = 0
		c.Metric = metrics[(dimension+1)%3]
		if seeCollection(&c).Damage == "" {
			t.Error("not reported: another metric")
		}
	}
}
