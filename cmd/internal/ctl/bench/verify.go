package bench

import (
	"context"
	"fmt"
	"sync"

	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// NodeVerification compares the documents on a node with those that were written.
type NodeVerification struct {
	Node
	Documents  int64    `json:"documents"`  // correct ones
	Lost       int64    `json:"lost"`       // acknowledged, but missing
	Wrong      int64    `json:"wrong"`      // with other content, vectors or revisions than written, or never written
	Duplicated int64    `json:"duplicated"` // more than once in the listing
	Examples   []string `json:"examples,omitempty"`
}

// OK reports whether the node could be read and no problem was found.
func (n *NodeVerification) OK() bool { return len(n.Examples) == 0 }

// nodeCheck verifies one node.
type nodeCheck struct {
	*workflowRun
	opts []client.ReadOption // of a read that sees every write of the run
	mu   sync.Mutex          // guards out
	out  NodeVerification
}

// verify checks that a node has what the run has written. It reads each acknowledged document, and compares its
// revision, texts and vectors with the written ones. It then checks that a listing has each of these documents once,
// and no document that wasn't written.
func (r *workflowRun) verify(ctx context.Context, node Node) NodeVerification {
	c := &nodeCheck{workflowRun: r, opts: r.at(node, client.AtIndex(0))}
	c.out.Node = node
	if err := c.reach(ctx); err != nil {
		c.problem(nil, "the node does not have the last write after %s: %v", r.VerifyWait, err)
		return c.out
	}
	numbers := make(chan int64, len(r.revisions))
	for n, revision := range r.revisions {
		if revision > 0 {
			numbers <- n
		}
	}
	close(numbers)
	err := inParallel(ctx, 8, func(ctx context.Context) error {
		for n := range numbers {
			c.document(ctx, n)
		}
		return ctx.Err()
	})
	if err == nil {
		err = c.listing(ctx)
	}
	if err != nil {
		c.problem(nil, "the documents can't be read: %v", err)
	}
	r.env.say("verified %s: %d right, %d lost, %d wrong, %d duplicated",
		node.ID, c.out.Documents, c.out.Lost, c.out.Wrong, c.out.Duplicated)
	return c.out
}

func (c *nodeCheck) problem(count *int64, format string, args ...any) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if count != nil {
		*count++
	}
	if len(c.out.Examples) < maxExamples {
		c.out.Examples = append(c.out.Examples, fmt.Sprintf(format, args...))
	}
}

// reach waits until the node has applied the last write of the run.
func (c *nodeCheck) reach(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, c.VerifyWait)
	defer cancel()
	for {
		if _, _, err = c.cl.GetCollection(ctx, c.collection, c.opts...); err == nil || !sleep(ctx, embeddedPoll) {
			return err
		}
	}
}

func (c *nodeCheck) document(ctx context.Context, n int64) {
	opts := append([]client.ReadOption{client.WithEmbeddings(client.AsBase64), c.owned()}, c.opts...)
	doc, _, err := c.cl.GetDocument(ctx, c.collection, c.id(n), opts...)
	switch {
	case client.IsNotFound(err):
		c.problem(&c.out.Lost, "%s is lost: %v", c.id(n), err)
		return
	case err != nil:
		c.problem(&c.out.Wrong, "%s can't be read: %v", c.id(n), err)
		return
	}
	if fault := c.fault(doc, n); fault != "" {
		c.problem(&c.out.Wrong, "%s: %s", c.id(n), fault)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.out.Documents++
}

// fault compares a document with the one that was written, and returns the first difference.
func (c *nodeCheck) fault(doc *wire.Document, n int64) string {
	switch {
	case doc.Revision != c.revisions[n]:
		return fmt.Sprintf("revision %d, written as %d", doc.Revision, c.revisions[n])
	case doc.SnippetCount != c.Snippets || len(doc.Snippets) != c.Snippets:
		return fmt.Sprintf("%d snippets counted, %d there, %d written", doc.SnippetCount, len(doc.Snippets), c.Snippets)
	}
	for i := range doc.Snippets {
		s := &doc.Snippets[i]
		want := Text(c.Seed, n, i, c.SnippetBytes)
		embedded := want
		if c.Embedder != "" { // it gets the title, too
			embedded = doc.Title + "\n" + want
		}
		switch vector, err := client.SnippetVector(*s); {
		case s.Index != i:
			return fmt.Sprintf("snippet %d has index %d", i, s.Index)
		case s.Content != want || s.ContentHash != hashOf(want):
			return fmt.Sprintf("snippet %d has another text", i)
		case !s.Embedded || s.Model != modelName:
			return fmt.Sprintf("snippet %d has no embedding of model %s", i, modelName)
		case err != nil || !sameVector(snippet.VectorOf(vector), Vector(embedded, c.Dimension)):
			return fmt.Sprintf("snippet %d has another vector", i)
		}
	}
	return ""
}

// listing lists the run's documents and looks for missing, duplicated and unknown ones.
func (c *nodeCheck) listing(ctx context.Context) error {
	seen := map[string]int{}
	query := client.ListQuery{Owner: c.owner(), Limit: 1000}
	for {
		page, _, err := c.cl.ListDocuments(ctx, c.collection, query, c.opts...)
		if err != nil {
			return err
		}
		for _, doc := range page.Items {
			seen[doc.ID]++
		}
		query.Cursor = page.NextCursor
		if query.Cursor == "" {
			break
		}
	}
	for n, revision := range c.revisions {
		id := c.id(n)
		if revision > 0 && seen[id] == 0 {
			c.problem(&c.out.Lost, "%s is not in the listing", id)
		}
		if seen[id] > 1 {
			c.problem(&c.out.Duplicated, "%s is in the listing %d times", id, seen[id])
		}
		delete(seen, id)
	}
	for id := range seen {
		c.problem(&c.out.Wrong, "%s is in the listing, but was not written", id)
	}
	return nil
}
