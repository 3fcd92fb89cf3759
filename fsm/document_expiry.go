package fsm

import (
	"cmp"
	"context"
	"fmt"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Expired returns a command that deletes documents that have expired by a time, in Unix milliseconds, or nil if there
// are none. The leader proposes it. The command covers one collection, and is one step (command.Cost.FitsStep) or
// one document; later calls return the rest. After the documents, it removes the tombstones that are past their
// retention.
func (f *FSM) Expired(ctx context.Context, ms int64) (*command.Command, error) {
	v, err := f.View(ctx, 0)
	if err != nil {
		return nil, err
	}
	defer v.Close()
	collections, err := v.Collections("", 0)
	if err != nil {
		return nil, err
	}
	for i := range collections {
		c := &collections[i]
		if c.Expiring == 0 {
			continue
		}
		found, err := f.expiredStep(ctx, v, c, ms)
		if err != nil {
			return nil, err
		}
		if len(found) == 0 {
			continue
		}
		deletion := &command.DeleteDocuments{Documents: found}
		return &command.Command{Op: &command.Command_Mutation{Mutation: &command.Mutation{
			Collection: c.Name, Op: &command.Mutation_DeleteDocuments{DeleteDocuments: deletion},
		}}}, nil
	}
	return f.expiredTombstones(ctx, v, collections)
}

// expiredStep returns as many of a collection's expired documents as one step deletes, and at least one if any.
func (f *FSM) expiredStep(
	ctx context.Context, v *View, c *snippet.Collection, ms int64,
) (found []*command.FoundDocument, err error) {
	ids, err := v.ExpiredIDs(ctx, c.ID, ms, snippet.MaxOwnerDelete)
	if err != nil {
		return nil, err
	}
	e := &estimate{ctx: ctx, view: v, rules: &f.rules, nowMs: ms}
	e.openCollection(c.Name)
	for _, id := range ids {
		d, _ := e.lookUp(id)
		if d.unread == nil {
			return nil, cmp.Or(e.err, fmt.Errorf("fsm: F10 violated: document %s of collection %q is listed as "+
				"expired but does not exist", snippet.QuoteDocument(id), c.Name))
		}
		next := command.Found(d.unread)
		e.remove(d)
		if len(found) > 0 && !e.cost(false).FitsStep() {
			break
		}
		found = append(found, next)
	}
	return found, e.err
}
