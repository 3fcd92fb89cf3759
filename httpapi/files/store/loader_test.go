package store

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// The tests of httpapi and cmd/internal/test/e2e run these rules against real nodes. Those here need a collection that
// fails at a chosen write.

// fakeCollection belongs to one owner. It doesn't enforce its quota, so every refusal for that is a prediction.
type fakeCollection struct {
	docs  map[string]*wire.Document
	quota wire.Quota
	// The put of the id refuse is refused, and that of fail gets an error.
	refuse, fail string
	// log has the writes: "+ID" and "-ID", with "|" after each request.
	log string
}

func newFakeCollection(docs ...*files.Document) *fakeCollection {
	c := &fakeCollection{docs: map[string]*wire.Document{}}
	_, _ = c.Batch(context.Background(), docs, nil) // it can't fail
	c.log = ""
	return c
}

func (c *fakeCollection) Read(_ context.Context, keys []string, _ bool, use func(string, *wire.Document)) error {
	for _, key := range keys {
		if doc := c.docs[key]; doc != nil {
			use(key, doc)
		}
	}
	return nil
}

func (c *fakeCollection) Quota(context.Context) (wire.Quota, bool, error) { return c.quota, true, nil }

func (c *fakeCollection) Usage(context.Context, *wire.Owner) (used wire.Usage, _ error) {
	for _, doc := range c.docs {
		used.Documents++
		used.Bytes += uint64(sizeOfStored(doc).bytes)
	}
	return used, nil
}

func (c *fakeCollection) Put(ctx context.Context, doc *files.Document) (created uint64, _ *wire.Problem, _ error) {
	switch doc.First.ID {
	case c.refuse:
		return 0, &wire.Problem{Code: wire.CodeForbidden}, nil
	case c.fail:
		return 0, nil, errors.New("no leader")
	}
	if c.docs[doc.First.ID] == nil {
		created = 1
	}
	refusal, err := c.Batch(ctx, []*files.Document{doc}, nil)
	return created, refusal, err
}

func (c *fakeCollection) Batch(_ context.Context, puts []*files.Document, deletes []Stored) (*wire.Problem, error) {
	for _, doc := range deletes {
		delete(c.docs, doc.Key)
		c.log += "-" + doc.Key
	}
	for _, doc := range puts {
		in := doc.First
		stored := wire.Snippet{Content: in.Snippets[0].Content, Embedded: in.Snippets[0].Vector != nil}
		c.docs[in.ID] = &wire.Document{ID: in.ID, Metadata: in.Metadata, Snippets: []wire.Snippet{stored}}
		c.log += "+" + in.ID
	}
	if len(puts)+len(deletes) > 0 {
		c.log += "|"
	}
	return nil, nil
}

func (c *fakeCollection) Delete(ctx context.Context, docs []Stored) (int, error) {
	_, err := c.Batch(ctx, nil, docs)
	return len(docs), err
}

// document returns a document that a quota counts with so many bytes.
func document(id string, bytes int) *files.Document {
	text := strings.Repeat("x", bytes-len(id))
	doc, _ := files.Item{Doc: wire.DocumentInput{ID: id, Content: wire.Content{text}}}.Divide() // it is small
	return &doc
}

// text returns the parts t, t#2 and so on, with these sizes.
func text(bytes ...int) []*files.Document {
	parts := []*files.Document{document("t", bytes[0])}
	for i := 1; i < len(bytes); i++ {
		parts = append(parts, document(fmt.Sprint("t#", i+1), bytes[i]))
	}
	return parts
}

func TestStoreText(t *testing.T) {
	for _, tt := range []struct {
		name         string
		old, new     []*files.Document
		quota        wire.Quota
		refuse, fail string
		log          string
		written      int
		mixture      bool
	}{
		{name: "last to first", old: text(9), new: text(9, 9, 9), log: "+t#3|+t#2|+t|", written: 3},
		{name: "new parts are undone", old: text(9), new: text(9, 9, 9), refuse: "t", log: "+t#3|+t#2|-t#3-t#2|"},
		{
			name: "a replaced part stays", old: text(9, 9), new: text(9, 9, 9), refuse: "t",
			log: "+t#3|+t#2|-t#3|", written: 1, mixture: true,
		},
		{
			name: "an error undoes nothing", old: text(9), new: text(9, 9), fail: "t",
			log: "+t#2|", written: 1, mixture: true,
		},
		{name: "too many documents", old: text(9), new: text(9, 9, 9), quota: wire.Quota{Documents: 2}},
		{name: "the room is made too late", old: text(30, 10), new: text(10, 30), quota: wire.Quota{Bytes: 40}},
		{
			name: "the room is made in time", old: text(10, 30), new: text(30, 10), quota: wire.Quota{Bytes: 40},
			log: "+t#2|+t|", written: 2,
		},
		{
			name: "an owner beyond the quota shrinks", old: text(30, 30), new: text(30, 10),
			quota: wire.Quota{Bytes: 1}, log: "+t#2|+t|", written: 2,
		},
	} {
		c := newFakeCollection(tt.old...)
		c.quota = tt.quota
		c.refuse = tt.refuse
		c.fail = tt.fail
		got, err := New(c, files.Options{}).StoreText(t.Context(), tt.new)
		if c.log != tt.log || len(got.Written) != tt.written || (got.Mixture != "") != tt.mixture {
			t.Errorf("%s: the writes are %q, and the result is %+v", tt.name, c.log, got)
		}
		wantRefusal := tt.written < len(tt.new) && tt.fail == ""
		if (err != nil) != (tt.fail != "") || (got.Refusal != nil) != wantRefusal {
			t.Errorf("%s: the error is %v, and the refusal %+v", tt.name, err, got.Refusal)
		}
	}
}

func TestOnlyTheNewVectorsOfClientsNeedRoom(t *testing.T) {
	withVector := func(id, embeddedBy string) *files.Document {
		doc := document(id, 10)
		doc.First.Snippets[0].Vector = wire.Floats{1, 2}
		doc.First.Snippets[0].EmbeddedBy = embeddedBy
		return doc
	}
	c := newFakeCollection(withVector("stored", ""))
	c.quota.Bytes = 20
	for doc, want := range map[*files.Document]bool{
		withVector("stored", ""):                        true,
		withVector("embedder", wire.EmbeddedByEmbedder): true,
		withVector("client", ""):                        false,
	} {
		got, err := New(c, files.Options{}).FitsInAnyOrder(t.Context(), []*files.Document{doc})
		if got != want || err != nil {
			t.Errorf("%s: got %v, %v", doc.First.ID, got, err)
		}
	}
}

func TestASwapInStepsDeletesATextWithItsSuccessor(t *testing.T) {
	const mib = 1 << 20 // no two such documents fit into one step
	for limit, want := range map[uint64]string{2*mib + 10: "-gone|-b+y|-a+x|", 2*mib + 9: ""} {
		c := newFakeCollection(document("a", mib-10), document("b", mib), document("gone", 20))
		c.quota.Bytes = limit
		puts := []*files.Document{document("x", mib), document("y", mib)}
		puts[0].First.Title = "ten  bytes"
		stale := []Stored{{Key: "a", Successor: "x"}, {Key: "b", Successor: "y"}, {Key: "gone"}}
		got, err := New(c, files.Options{}).SwapInSteps(t.Context(), puts, stale)
		if c.log != want || err != nil || (got.Refusal == nil) != (want != "") {
			t.Errorf("with %d bytes, the writes are %q; %+v, %v", limit, c.log, got.Refusal, err)
		}
	}
}

func TestStalePartsOfATextWhoseFrontMatterHasAPath(t *testing.T) {
	metadata := func(path string) []byte { return fmt.Appendf(nil, `{"format":"markdown","path":%q}`, path) }
	c := newFakeCollection()
	for id, path := range map[string]string{"a.md#2": "/blog/a", "a.md#3": "a.md", "a.md#4": "a client's"} {
		c.docs[id] = &wire.Document{ID: id, Metadata: metadata(path)}
	}
	l := New(c, files.Options{})
	l.NoteText(&files.Item{Doc: wire.DocumentInput{ID: "a.md", Metadata: metadata("/blog/a")}, File: "a.md"})
	stale, err := l.StaleParts(t.Context(), nil, func(string, *wire.Document) bool { return true })
	if got := keysOf(stale); err != nil || !slices.Equal(got, []string{"a.md#2", "a.md#3"}) {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestStalePartsAreFoundBehindAGap(t *testing.T) {
	// Front matter may set the format.
	metadata := func(path string) []byte { return fmt.Appendf(nil, `{"format":{"html":1},"path":%q}`, path) }
	c := newFakeCollection()
	for id, path := range map[string]string{
		"p/t": "t", "p/t#2": "t", "p/t#4": "t", "p/t#5": "t", "p/t:3": "t", "p/t:3#2": "t", "p/t#6": "a client's",
		"p/other#2": "other", "p/failed#2": "failed", "p/exported#2": "exported",
	} {
		c.docs[id] = &wire.Document{ID: id, Metadata: metadata(path)}
	}
	c.docs["p/t#7"] = &wire.Document{ID: "p/t#7", Metadata: []byte(`{"path":"t"}`)}
	l := New(c, files.Options{Prefix: "p/"})
	for id, path := range map[string]string{"p/t": "t", "p/t#2": "t", "p/failed": "failed", "p/exported": "exported"} {
		doc := wire.DocumentInput{ID: id, Metadata: metadata(path)}
		l.NoteText(&files.Item{Doc: doc, File: path, Exported: path == "exported"})
	}
	mayDelete := func(key string, _ *wire.Document) bool { return key != "p/t#4" }
	stale, err := l.StaleParts(t.Context(), map[string]bool{"failed": true}, mayDelete)
	if got := keysOf(stale); err != nil || !slices.Equal(got, []string{"p/t#5", "p/t:3", "p/t:3#2"}) {
		t.Errorf("of %v, got %v, %v", slices.Sorted(maps.Keys(c.docs)), got, err)
	}
}
