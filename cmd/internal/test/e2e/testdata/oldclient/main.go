// Command oldclient is written for the Go client of commit bb483d4, and is built with that. It makes the same calls to
// two clusters, one of which has several shards, or gets them meanwhile. It prints the differences between their
// responses, and exits when its standard input is closed.
//
//	oldclient URL,URL,… URL,URL,…
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const (
	workers   = 4 // each with a collection of its own
	dimension = 4
	documents = 40 // ids that a worker writes again and again
)

// cluster is one worker's client of one of the two clusters.
type cluster struct {
	*client.Client
	revisions map[string]uint64
	made      []string // ids that the cluster has chosen
}

// call is a request that is sent to both clusters.
type call struct {
	name string
	do   func(ctx context.Context, c *cluster) (any, error)
}

func main() {
	var ended atomic.Bool
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin)
		ended.Store(true)
	}()
	var all sync.WaitGroup
	var calls, differences atomic.Int64
	for n := range workers {
		var both [2]*cluster
		for i := range both {
			c, err := client.New(strings.Split(os.Args[1+i], ","), client.Options{})
			if err != nil {
				fmt.Println(err)
				os.Exit(2)
			}
			both[i] = &cluster{Client: c, revisions: map[string]uint64{}}
		}
		w := &worker{collection: fmt.Sprint("old", n), random: rand.New(rand.NewPCG(1, uint64(n)))}
		all.Go(func() {
			for !ended.Load() {
				next := w.next()
				one := next.response(both[0])
				several := next.response(both[1])
				calls.Add(1)
				if !reflect.DeepEqual(one, several) && differences.Add(1) <= 20 {
					a, _ := json.Marshal(one)
					b, _ := json.Marshal(several)
					fmt.Printf("%s: %s\n  one shard: %.1500s\n  several:   %.1500s\n", w.collection, next.name, a, b)
				}
			}
		})
	}
	all.Wait()
	fmt.Printf("%d calls, %d differences\n", calls.Load(), differences.Load())
	if differences.Load() > 0 {
		os.Exit(1)
	}
}

// response makes the call, and returns the response without what differs between clusters.
func (c call) response(to *cluster) any {
	out, err := c.do(context.Background(), to)
	var failed *client.Error
	if errors.As(err, &failed) && failed.Status != 0 {
		operation := -1
		if failed.Problem.Operation != nil {
			operation = *failed.Problem.Operation
		}
		return fmt.Sprintln(failed.Status, failed.Problem.Code, "operation", operation)
	}
	if err != nil {
		return err.Error()
	}
	text, err := json.Marshal(out)
	if err != nil {
		return err.Error()
	}
	var v any
	_ = json.Unmarshal(text, &v)
	return without(v)
}

// without removes from decoded JSON the fields that depend on a cluster's log, clock or shards.
func without(v any) any {
	switch v := v.(type) {
	case map[string]any:
		for _, name := range []string{"revision", "created_at", "updated_at", "took_ms", "next_cursor"} {
			delete(v, name)
		}
		for key := range v {
			v[key] = without(v[key])
		}
	case []any:
		for i := range v {
			v[i] = without(v[i])
		}
	}
	return v
}

type worker struct {
	collection string
	random     *rand.Rand
	calls      int
}

func (w *worker) id() string { return fmt.Sprint("d", w.random.IntN(documents)) }

func (w *worker) text() string {
	words := []string{"agents", "remember", "what", "their", "users", "said", "yesterday", "running"}
	out := []string{fmt.Sprint("number", w.random.IntN(30))}
	for range 1 + w.random.IntN(6) {
		out = append(out, words[w.random.IntN(len(words))])
	}
	return strings.Join(out, " ")
}

func (w *worker) vector() wire.Floats {
	v := make(wire.Floats, dimension)
	for i := range v {
		v[i] = w.random.Float32() - 0.5
	}
	return v
}

// owner is nil for a quarter of the documents.
func (w *worker) owner() *wire.Owner {
	if n := w.random.IntN(8); n > 1 {
		return &wire.Owner{Type: "agent", ID: fmt.Sprint("a", n)}
	}
	return nil
}

func (w *worker) document() wire.DocumentInput {
	in := wire.DocumentInput{
		Owner: w.owner(), Title: w.text(), Metadata: fmt.Appendf(nil, `{"n":%d}`, w.random.IntN(5)),
	}
	for range 1 + w.random.IntN(3) {
		in.Snippets = append(in.Snippets, wire.SnippetInput{Content: w.text(), Vector: w.vector()})
	}
	return in
}

// next returns a random call. Everything random is decided here, so that both clusters get the same.
func (w *worker) next() call {
	w.calls++
	coll := w.collection
	id := w.id()
	other := w.id()
	name := func(kind string, a ...any) string {
		return kind + " " + id + " " + strings.TrimSpace(fmt.Sprintln(a...))
	}
	doc := w.document()
	text := w.text()
	owner := wire.Owner{Type: "agent", ID: fmt.Sprint("a", 2+w.random.IntN(6))} // one of those that w.owner returns
	switch kind := w.random.IntN(26); kind {
	default:
		return call{name("put", doc.Owner), func(ctx context.Context, c *cluster) (any, error) {
			d, _, err := c.PutDocument(ctx, coll, id, doc)
			if err == nil {
				c.revisions[id] = d.Revision
			}
			return d, err
		}}
	case 0:
		return call{name("put if unchanged"), func(ctx context.Context, c *cluster) (any, error) {
			d, _, err := c.PutDocument(ctx, coll, id, doc, client.IfMatch(max(1, c.revisions[id])))
			if err == nil {
				c.revisions[id] = d.Revision
			}
			return d, err
		}}
	case 1:
		return call{name("put if absent"), func(ctx context.Context, c *cluster) (any, error) {
			d, _, err := c.PutDocument(ctx, coll, id, doc, client.IfAbsent())
			return d, err
		}}
	case 2:
		return call{name("create"), func(ctx context.Context, c *cluster) (any, error) {
			d, _, err := c.CreateDocument(ctx, coll, doc)
			if err == nil {
				c.made = append(c.made, d.ID)
				d.ID = fmt.Sprint("made ", len(c.made))
			}
			return d, err
		}}
	case 3:
		return call{name("delete what was created"), func(ctx context.Context, c *cluster) (any, error) {
			if len(c.made) == 0 {
				return nil, nil
			}
			d, _, err := c.GetDocument(ctx, coll, c.made[0])
			if err == nil {
				d.ID = ""
				_, err = c.DeleteDocument(ctx, coll, c.made[0])
			}
			c.made = c.made[1:]
			return d, err
		}}
	case 4, 5, 6:
		return call{name("get"), func(ctx context.Context, c *cluster) (any, error) {
			d, _, err := c.GetDocument(ctx, coll, id, client.WithEmbeddings(client.AsNumbers))
			return d, err
		}}
	case 7:
		return call{name("patch"), func(ctx context.Context, c *cluster) (any, error) {
			d, _, err := c.PatchDocument(ctx, coll, id, wire.DocumentPatch{Title: &text, Metadata: []byte(`{"p":1}`)})
			return d, err
		}}
	case 8:
		return call{name("delete"), func(ctx context.Context, c *cluster) (any, error) {
			_, err := c.DeleteDocument(ctx, coll, id)
			return nil, err
		}}
	case 9:
		return call{name("delete of an owner", owner), func(ctx context.Context, c *cluster) (any, error) {
			r, _, err := c.DeleteOwner(ctx, coll, owner)
			return r, err
		}}
	case 10:
		filter := client.Filter{Owner: &owner, Metadata: map[string]string{"n": "2"}}
		return call{name("delete by a filter", owner), func(ctx context.Context, c *cluster) (any, error) {
			r, _, err := c.DeleteDocuments(ctx, coll, filter)
			return r, err
		}}
	case 11, 12:
		key := fmt.Sprintf("%s-%d", coll, w.calls)
		operations := []wire.Operation{
			{Op: wire.OpPutDoc, ID: id, Doc: &doc},
			{Op: wire.OpPatchDoc, ID: other, Patch: &wire.DocumentPatch{Title: &text}},
		}
		return call{name("batch, twice", other, doc.Owner), func(ctx context.Context, c *cluster) (any, error) {
			r, _, err := c.Batch(ctx, coll, operations, client.IdempotencyKey(key))
			if err == nil {
				var again *wire.BatchResult
				again, _, err = c.Batch(ctx, coll, operations, client.IdempotencyKey(key))
				if err == nil && again.Index != r.Index {
					err = errors.New("the second response differs from the first")
				}
				r.Index = 0
			}
			return r, err
		}}
	case 13:
		return call{name("snippets"), func(ctx context.Context, c *cluster) (any, error) {
			s, _, err := c.PutSnippet(ctx, coll, id, 0, wire.SnippetInput{Content: text})
			if err == nil {
				_, _, err = c.PutVector(ctx, coll, id, 0, "m", doc.Snippets[0].Vector)
			}
			return s, err
		}}
	case 14:
		return call{name("page by page"), func(ctx context.Context, c *cluster) (any, error) {
			var ids []string
			for q := (client.ListQuery{Limit: 7}); ; {
				page, _, err := c.ListDocuments(ctx, coll, q)
				if err != nil {
					return nil, err
				}
				for _, d := range page.Items {
					if !slices.Contains(c.made, d.ID) {
						ids = append(ids, d.ID)
					}
				}
				if page.NextCursor == "" {
					return ids, nil
				}
				q.Cursor = page.NextCursor
			}
		}}
	case 15:
		return call{name("list of an owner", owner), func(ctx context.Context, c *cluster) (any, error) {
			q := client.ListQuery{Filter: client.Filter{Owner: &owner}, WithSnippets: true}
			page, _, err := c.ListDocuments(ctx, coll, q)
			return c.known(page), err
		}}
	case 16:
		return call{name("collection"), func(ctx context.Context, c *cluster) (any, error) {
			r, _, err := c.GetCollection(ctx, coll)
			return r, err
		}}
	case 17:
		return call{name("export"), func(ctx context.Context, c *cluster) (any, error) {
			var out bytes.Buffer
			_, err := c.Export(ctx, coll, &out, client.ExportQuery{})
			var all []any
			for line := range strings.Lines(out.String()) {
				var d wire.DocumentInput
				if err := json.Unmarshal([]byte(line), &d); err != nil {
					return nil, err
				}
				if !slices.Contains(c.made, d.ID) {
					all = append(all, d)
				}
			}
			return all, err
		}}
	case 18:
		var lines []wire.DocumentInput
		for range 10 {
			d := w.document()
			d.ID = w.id()
			lines = append(lines, d)
		}
		return call{name("import"), func(ctx context.Context, c *cluster) (any, error) {
			var results []wire.ImportResult
			_, err := c.ImportDocuments(ctx, coll, slices.Values(lines), client.ImportOptions{
				OnResult: func(r wire.ImportResult) error {
					r.Detail = ""
					results = append(results, r)
					return nil
				},
			})
			return results, err
		}}
	case 19, 20, 21, 22:
		in := []wire.SearchInput{
			{Text: text, Highlight: true},
			{Vector: w.vector(), Owners: []wire.Owner{owner}},
			{Text: text, Vector: w.vector()},
			{Text: text, Owners: []wire.Owner{owner}, Filter: json.RawMessage(`{"n":{"$lt":3}}`)},
		}[kind-19]
		limit := 50
		in.Limit = &limit
		what, _ := json.Marshal(in)
		return call{name("search", string(what)), func(ctx context.Context, c *cluster) (any, error) {
			r, _, err := c.Search(ctx, coll, in)
			if err == nil {
				for i := range r.Hits {
					if at := slices.Index(c.made, r.Hits[i].ID); at >= 0 {
						r.Hits[i].ID = fmt.Sprint("made ", at)
					}
				}
			}
			return r, err
		}}
	}
}

// known gives the documents whose ids the cluster has chosen the same names in both clusters.
func (c *cluster) known(page *wire.DocumentList) any {
	if page == nil {
		return nil
	}
	for i := range page.Items {
		if at := slices.Index(c.made, page.Items[i].ID); at >= 0 {
			page.Items[i].ID = fmt.Sprint("made ", at)
		}
	}
	slices.SortFunc(page.Items, func(a, b wire.Document) int { return strings.Compare(a.ID, b.ID) })
	return page.Items
}
