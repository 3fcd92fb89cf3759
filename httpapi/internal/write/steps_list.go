package write

import (
	"context"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/storage/snippet"
)

// lookupPage is how many documents are read by their ids at a time. Besides large metadata, they have 3 MiB.
const lookupPage = 50

// list sets the documents that the steps change, each with its revision.
func (s *steps) list(ctx context.Context) error {
	s.scope = s.whole.GetScope()
	switch op := s.whole.GetMutation().GetOp().(type) {
	case *command.Mutation_DeleteDocuments:
		s.more = op.DeleteDocuments.GetMore()
		return s.listNamed(ctx, op.DeleteDocuments)
	case *command.Mutation_PatchDocuments:
		s.left = op.PatchDocuments.GetDocuments()
		s.more = op.PatchDocuments.GetMore()
	case *command.Mutation_DeleteOwner:
		// With this scope, a step spares a document that another owner has created under a listed id meanwhile.
		s.scope = op.DeleteOwner.GetOwner()
		return s.listOwner(ctx)
	}
	return nil
}

// listNamed lists the documents of a deletion. It reads those that the deletion names without a revision.
func (s *steps) listNamed(ctx context.Context, deletion *command.DeleteDocuments) error {
	var unread []snippet.Key
	for _, key := range deletion.GetIds() {
		unread = append(unread, snippet.Key(key))
	}
	for _, found := range deletion.GetDocuments() {
		if found.GetRevision() == 0 {
			unread = append(unread, found.Key())
		} else {
			s.left = append(s.left, found)
		}
	}
	if len(unread) == 0 {
		return nil
	}
	s.listedLate = true
	current, more, err := s.o.currentRevisions(ctx, unread, OwnerOf(s.scope), maxFoundBytes)
	s.left = append(s.left, current...)
	s.more = s.more || more
	return err
}

// currentRevisions reads the revisions of documents from the newest state. It leaves out the documents that are
// missing, and those of other owners unless scope is zero. more is set if it has stopped at maxLargeBytes.
func (o *Operation) currentRevisions(
	ctx context.Context, keys []snippet.Key, scope snippet.Owner, maxLargeBytes int,
) (found []*command.FoundDocument, more bool, err error) {
	v, err := query.Open(ctx, o.w.node, contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return nil, false, err
	}
	defer v.Close()
	coll, err := v.Collection(o.Collection)
	if err != nil || coll == nil {
		return nil, false, err
	}
	rows := budget.RowsOf(ctx)
	used := rows.Used()
	defer rows.Rewind(used)
	visible := query.Lookup{Owner: scope}
	largeBytes := 0
	for page := range slices.Chunk(keys, lookupPage) {
		rows.Rewind(used)
		if err := query.Gather(ctx, v, page); err != nil {
			return nil, false, err
		}
		for _, key := range page {
			d, err := query.Document(v, coll.ID, key)
			if err != nil {
				return nil, false, err
			}
			if visible.Missing(d) {
				continue
			}
			if largeBytes >= maxLargeBytes {
				return found, true, nil
			}
			found = append(found, command.Found(d))
			largeBytes += d.LargeBytes()
		}
	}
	return found, false, nil
}

// listOwner lists up to snippet.MaxOwnerDelete of the owner's documents.
func (s *steps) listOwner(ctx context.Context) error {
	s.listedLate = true
	v, err := s.o.w.node.View(ctx, contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return err
	}
	defer v.Close()
	coll, err := query.OpenCollection(v, s.o.Collection)
	if err != nil {
		return err
	}
	rows := budget.RowsOf(ctx)
	used := rows.Used()
	q := snippet.ListQuery{Owner: OwnerOf(s.scope), Order: snippet.ByID, Limit: min(minSweepPage, maxFound())}
	until := query.HalfTime(ctx)
	largeBytes := 0
	for {
		page, err := query.Documents(ctx, v, coll, q)
		rows.Rewind(used)
		if err != nil {
			return err
		}
		for i := range page.Documents {
			s.left = append(s.left, command.Found(&page.Documents[i]))
			largeBytes += page.Documents[i].LargeBytes()
		}
		q.Cursor = page.NextCursor
		q.Limit = min(nextPageLimit(page.Documents), maxFound()-len(s.left))
		s.more = q.Cursor != ""
		if !s.more || q.Limit == 0 || largeBytes >= maxFoundBytes || time.Now().After(until) {
			return nil
		}
	}
}
