package documents

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// listed is the collection of these tests. It has ids per owner.
const listed = "listed"

func listClient(t *testing.T, n *proctest.Node) *client.Client {
	t.Helper()
	n.Must(http.StatusCreated, http.MethodPut, "/v1/collections/"+listed, map[string]any{"ids": wire.IDsPerOwner}, nil)
	cl, err := client.New([]string{n.URL}, client.Options{Timeout: 2 * time.Minute, AttemptTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	return cl
}

func withOneAndTwoShards(t *testing.T, test func(*testing.T, *client.Client)) {
	BuildPrograms(t)
	t.Parallel()
	t.Run("one shard", func(t *testing.T) {
		test(t, listClient(t, proctest.Start(t, proctest.Options{Nodes: 1}).Nodes[0]))
	})
	t.Run("two shards", func(t *testing.T) {
		test(t, listClient(t, proctest.Start(t, proctest.Options{Nodes: 1}).AddShard("b", 1)[0]))
	})
}

// putListed writes the documents PREFIX000, PREFIX001 and so on.
func putListed(t *testing.T, cl *client.Client, prefix string, count int, metadata func(i int) string) {
	t.Helper()
	var ops []wire.Operation
	for i := range count {
		doc := &wire.DocumentInput{Metadata: []byte(metadata(i))}
		ops = append(ops, wire.Operation{Op: wire.OpPutDoc, ID: fmt.Sprintf("%s%03d", prefix, i), Doc: doc})
	}
	for some := range slices.Chunk(ops, 500) {
		if _, _, err := cl.Batch(t.Context(), listed, some); err != nil {
			t.Fatal(err)
		}
	}
}

// allPages returns the documents of all pages of a list. It calls the function between before each page but the first.
func allPages(t *testing.T, cl *client.Client, q client.ListQuery, between func()) (all []wire.Document) {
	t.Helper()
	for {
		page, _, err := cl.ListDocuments(t.Context(), listed, q)
		if err != nil {
			t.Fatalf("%+v: %v", q, err)
		}
		all = append(all, page.Items...)
		if page.NextCursor == "" {
			return all
		}
		q.Cursor = page.NextCursor
		between()
	}
}

func groupRows(count *wire.CountResult) (rows []string) {
	for _, g := range count.Groups {
		rows = append(rows, fmt.Sprintf("%s %d", g.Value, g.Documents))
	}
	return rows
}

// Between the pages, other documents are created, get other values and are deleted, and a shard joins. Another
// client also writes while the pages are read.
func TestPagingByAFieldWhileOthersWrite(t *testing.T) {
	BuildPrograms(t)
	t.Parallel()
	c := proctest.Start(t, proctest.Options{Nodes: 1})
	cl := listClient(t, c.Nodes[0])
	random := rand.New(rand.NewPCG(1, 0))
	metadata := func(kind string) func(int) string {
		return func(int) string {
			value := []string{"1", "2", "3", `"a"`, "null"}[random.IntN(5)]
			return fmt.Sprintf(`{"kind":%q,"n":%s}`, kind, value)
		}
	}
	const unchanged = 100
	putListed(t, cl, "m", unchanged, metadata("unchanged"))
	defer keepRewriting(t, cl)()
	pages := 0
	write := func() {
		pages++
		if pages == 8 {
			c.AddShard("b", 1)
		}
		gone := client.Filter{Match: fmt.Sprintf(`{"kind":"other","n":%d}`, 1+random.IntN(3))}
		if _, _, err := cl.DeleteMatching(t.Context(), listed, gone); err != nil {
			t.Fatal(err)
		}
		putListed(t, cl, []string{"a", "m05", "z"}[pages%3], 20, metadata("other"))
	}
	unchangedIDs := func(docs []wire.Document) (ids []string) {
		for _, d := range docs {
			if strings.Contains(string(d.Metadata), "unchanged") {
				ids = append(ids, d.ID)
			}
		}
		return ids
	}
	for _, order := range []string{"n", "-n"} {
		want := unchangedIDs(allPages(t, cl, client.ListQuery{OrderBy: order, Limit: 1000}, nil))
		got := unchangedIDs(allPages(t, cl, client.ListQuery{OrderBy: order, Limit: 7}, write))
		if len(got) != unchanged || !slices.Equal(got, want) {
			t.Errorf("by %s:\ngot  %v\nwant %v", order, got, want)
		}
	}
}

// keepRewriting keeps changing the metadata field n of a few documents, until stop is called.
func keepRewriting(t *testing.T, cl *client.Client) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for i := 0; ctx.Err() == nil; i++ {
			doc := wire.DocumentInput{Metadata: fmt.Appendf(nil, `{"n":%d}`, i%5)}
			if _, _, err := cl.PutDocument(t.Context(), listed, fmt.Sprintf("m0%dx", i%9), doc); err != nil {
				t.Error(err)
				return
			}
		}
	})
	return func() {
		cancel()
		writer.Wait()
	}
}

// The field has more distinct values than one count can hold in memory, and there are more documents than one request
// can patch or delete.
func TestManyValuesAndManyDocuments(t *testing.T) {
	withOneAndTwoShards(t, func(t *testing.T, cl *client.Client) {
		const documents = 1200
		putListed(t, cl, "d", documents, func(i int) string {
			tags := fmt.Sprintf(`"half%d","third%d"`, i%2, i%3)
			for j := range 110 {
				tags += fmt.Sprint(",", j*documents+i)
			}
			return `{"tags":[` + tags + `]}`
		})
		ctx := t.Context()
		all := client.Filter{CreatedSince: time.Unix(1, 0)}
		want := []string{`"half0" 600`, `"half1" 600`, `"third0" 400`, `"third1" 400`, `"third2" 400`, "0 1"}
		for range 2 { // the first count begins without the filter index
			top, _, err := cl.CountMostFrequent(ctx, listed, all, "tags", len(want))
			if err != nil || !top.Exact || top.Documents != documents || !slices.Equal(groupRows(top), want) {
				t.Fatalf("the most frequent values are %+v, %v", top, err)
			}
		}
		if _, _, err := cl.CountDocuments(ctx, listed, all, "tags"); client.CodeOf(err) != wire.CodeLimitExceeded {
			t.Errorf("without a limit: %v", err)
		}
		patch := wire.MetadataPatch{Metadata: []byte(`{"tags":null}`)}
		if n, _, err := cl.PatchMatching(ctx, listed, all, patch); n != documents || err != nil {
			t.Errorf("changed %d, %v", n, err)
		}
		if n, _, err := cl.DeleteMatching(ctx, listed, all); n != documents || err != nil {
			t.Errorf("deleted %d, %v", n, err)
		}
	})
}
