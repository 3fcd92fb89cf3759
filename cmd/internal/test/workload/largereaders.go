package workload

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// largeReader is one way to read a whole large document. It returns nil if the document is absent.
type largeReader struct {
	name string
	read func(ctx context.Context, c *client.Client, id string, opts ...client.ReadOption) (*wire.Document, error)
}

var largeReaders = []largeReader{{"GET", getLarge}, {"export", exportLarge}, {"search", searchLarge}}

// byFeed names the fourth reader, the consumer of the change feed.
const byFeed = "the change feed"

func getLarge(ctx context.Context, c *client.Client, id string, opts ...client.ReadOption) (*wire.Document, error) {
	d, _, err := c.GetDocument(ctx, collLarge, id, opts...)
	if client.IsNotFound(err) {
		return nil, nil
	}
	return d, err
}

func exportLarge(ctx context.Context, c *client.Client, id string, opts ...client.ReadOption) (*wire.Document, error) {
	var lines bytes.Buffer
	query := client.ExportQuery{Owner: largeOwner(id)}
	summary, err := c.Export(ctx, collLarge, &lines, query, opts...)
	if err != nil {
		return nil, err
	}
	if summary.Documents == 0 {
		return nil, nil
	}
	d := new(wire.Document)
	if err := json.Unmarshal(lines.Bytes(), d); err != nil {
		d.Title = "not one document: " + err.Error() // SeeLarge reports this title, as a violation
	}
	return d, nil
}

// searchLarge rebuilds the document from the hits for a word that all its snippets have.
func searchLarge(ctx context.Context, c *client.Client, id string, opts ...client.ReadOption) (*wire.Document, error) {
	in := wire.SearchInput{Text: largeWord, Owners: &wire.Only[wire.Owner]{*largeOwner(id)}, Limit: new(2 * mostSnippets)}
	result, _, err := c.Search(ctx, collLarge, in, opts...)
	if err != nil {
		return nil, err
	}
	if len(result.Hits) == 0 {
		return nil, nil
	}
	slices.SortFunc(result.Hits, func(a, b wire.Hit) int { return cmp.Compare(a.Index, b.Index) })
	d := &wire.Document{Title: result.Hits[0].Title, Revision: result.Hits[0].Revision}
	for _, hit := range result.Hits {
		d.Snippets = append(d.Snippets, wire.Snippet{Content: hit.Content})
	}
	return d, nil
}

// read reads a document at a node, and records what it shows.
func (l *Large) read(
	ctx context.Context, n *proctest.Node, id string, reader largeReader, linearizable bool,
) (*wire.Document, error) {
	ctx, cancel := context.WithTimeout(ctx, readWait)
	defer cancel()
	level := client.Local()
	if linearizable {
		level = client.Linearizable()
	}
	r := largeRead{id: id, by: reader.name + " at " + n.ID, linearizable: linearizable, call: l.load.History.Now()}
	d, err := reader.read(ctx, l.load.Admin, id, client.OnEndpoint(n.URL), client.WithConsistency(level))
	switch {
	case err == nil:
		l.record(reader.name, r, d)
	case !linearizable && client.IsNotFound(err):
		// A node that got an empty disk lacks the collection until it has caught up.
	case isClientError(err):
		l.mu.Lock()
		defer l.mu.Unlock()
		l.found.Add("answers", id, "%s was refused: %v", r.by, err)
	}
	return d, err
}

// record checks that a reader has got one whole version, and keeps which one for checkLarge.
func (l *Large) record(reader string, r largeRead, d *wire.Document) {
	r.returned = l.load.History.Now()
	version, err := SeeLarge(d)
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.found.Add("large_whole", r.id, "%s shows no whole version: %v", r.by, err)
		return
	}
	r.version = version
	if d != nil {
		r.revision = d.Revision
		l.counts[reader]++
	}
	l.reads = append(l.reads, r)
}

// checkUsage reads a document at a node, and compares its size with its owner's usage. Nobody may be writing.
func (l *Large) checkUsage(n *proctest.Node, id string, found *Violations) error {
	ctx, cancel := context.WithTimeout(context.Background(), readWhole)
	defer cancel()
	d, err := l.read(ctx, n, id, largeReaders[0], true)
	if err != nil {
		return err
	}
	page, _, err := l.load.Admin.ListUsage(ctx, collLarge, client.UsageQuery{Owner: largeOwner(id)},
		client.OnEndpoint(n.URL), client.WithConsistency(client.Linearizable()))
	if err != nil {
		return fmt.Errorf("its usage: %w", err)
	}
	var used, size int
	for _, u := range page.Items {
		used += int(u.Bytes)
	}
	if d != nil {
		size = len(d.ID) + len(d.Title) + len(d.Metadata) + len(d.Snippets)*largeSnippetBytes
	}
	if used != size {
		found.Add("usage", id, "at %s the usage is %d bytes, and the document has %d", n.ID, used, size)
	}
	return nil
}
