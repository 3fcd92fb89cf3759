package httpapi

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// vectorPollInterval is how often a write with wait=embedded checks whether its texts have their vectors.
const vectorPollInterval = 20 * time.Millisecond

// awaitVectors delays the response to a write until the written documents have all their vectors, so that vector
// searches find them. If the deadline comes first, or the collection has no embedder, the status is 202.
func (c *call) awaitVectors(rep *reply) {
	deadline, _ := c.ctx().Deadline()
	ctx, cancel := context.WithTimeout(c.ctx(), time.Until(deadline)*9/10) // the rest is for the response
	defer cancel()
	pause := time.NewTicker(vectorPollInterval)
	defer pause.Stop()
	for waiting := c.texts; ; {
		var hasEmbedder bool
		var err error
		if waiting, hasEmbedder, err = c.unembedded(ctx, waiting); err == nil && len(waiting) == 0 {
			return // c.index now covers the vectors, for the client's next read on another node
		}
		if err == nil && hasEmbedder {
			select {
			case <-pause.C:
				continue
			case <-ctx.Done():
			}
		}
		rep.status = http.StatusAccepted
		return
	}
}

// unembedded returns those of the documents that still lack a vector. If none does, it advances c.index to the state
// that it has read.
func (c *call) unembedded(ctx context.Context, ids []string) (waiting []string, hasEmbedder bool, err error) {
	v, _, err := c.s.backend.View(ctx, contract.Consistency{Level: contract.Session, MinIndex: c.index})
	if err != nil {
		return ids, false, err
	}
	defer v.Close()
	coll, err := v.Collection(c.collection)
	if err != nil || coll == nil {
		return nil, false, err
	}
	for _, id := range ids {
		doc, err := v.Document(coll.ID, id)
		if err != nil {
			return ids, false, err
		}
		if doc != nil && doc.EmbeddedCount < doc.SnippetCount {
			waiting = append(waiting, id)
		}
	}
	if len(waiting) == 0 {
		c.index, c.term = v.AppliedPosition()
	}
	return waiting, coll.Embedder != "", nil
}

// textsOf returns the ids of the documents whose texts a command writes.
func textsOf(c *command.Command) (ids []string) {
	for _, m := range mutationsOf(c) {
		switch op := m.GetOp().(type) {
		case *command.Mutation_PutDocument:
			ids = append(ids, op.PutDocument.GetId())
		case *command.Mutation_AppendSnippets:
			ids = append(ids, op.AppendSnippets.GetId())
		case *command.Mutation_PutSnippet:
			ids = append(ids, op.PutSnippet.GetId())
		case *command.Mutation_PatchSnippet:
			ids = append(ids, op.PatchSnippet.GetId())
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}
