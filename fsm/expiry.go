package fsm

import (
	"context"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Expired returns a command that deletes documents that have expired by a time, in Unix milliseconds, or nil if there
// are none. The leader proposes it. The command covers one collection and at most snippet.MaxOwnerDelete documents;
// later calls return the rest. After the documents, it removes the tombstones that are past their retention.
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
		gone, err := v.Expired(ctx, c.ID, ms, snippet.MaxOwnerDelete)
		if err != nil {
			return nil, err
		}
		if len(gone) == 0 {
			continue
		}
		found := &command.DeleteDocuments{Documents: make([]*command.FoundDocument, len(gone))}
		for j := range gone {
			found.Documents[j] = &command.FoundDocument{Id: gone[j].ID, Revision: gone[j].Revision}
		}
		return &command.Command{Op: &command.Command_Mutation{Mutation: &command.Mutation{
			Collection: c.Name, Op: &command.Mutation_DeleteDocuments{DeleteDocuments: found},
		}}}, nil
	}
	return f.expiredTombstones(ctx, v, collections)
}
