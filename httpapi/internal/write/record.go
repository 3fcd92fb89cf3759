package write

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/activity"
	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The commands of all APIs go through Operation.record, so the audit log misses no deletion.

// OwnerCounts has a number of documents for each owner.
type OwnerCounts map[snippet.Owner]int

// record reports a command's changes to the request's Activity. result and err are the outcome of proposing cmd.
func (o *Operation) record(cmd *command.Command, result *command.Result, err error) {
	unknown := err != nil && contract.Outcome(err) != contract.OutcomeNotApplied
	if o.Activity == nil || !unknown && !result.GetOutcome().Applied() {
		return
	}
	mutations := cmd.Mutations()
	if result.GetReplayed() && o.Found != nil { // the result is an earlier request's, which Found doesn't describe
		o.Found = nil
	}
	for i, m := range mutations {
		if o.ByFilter && i > 0 && m.DocumentKey() == mutations[i-1].DocumentKey() {
			continue // the change of one point may take two puts
		}
		item := result
		if cmd.GetBatch() != nil && i < len(result.GetItems()) {
			item = result.GetItems()[i]
		}
		action, summed := o.actionOf(m, item)
		if action == "" {
			continue
		}
		whole := m.GetPutCollection() != nil || m.GetDeleteCollection() != nil
		for owner, n := range o.documentsOf(m, OwnerOf(cmd.GetScope()), item) {
			c := activity.Change{Action: action, Owner: owner, Index: result.GetIndex()}
			switch {
			case unknown:
				c.Unknown = max(n, 1) // only the state machine knows the size of an owner or a collection
			case result.GetReplayed():
				c.Replayed = n
			default:
				c.Applied = n
			}
			switch {
			case c.Counts == activity.Counts{} && !whole: // applications often delete what isn't there
			case summed:
				o.Activity.Summed(c)
			default:
				o.Activity.Changed(c)
			}
		}
	}
}

// actionOf returns the name of a mutation in the log output, or "" if it isn't logged. summed is set for deletions by
// id, which are too frequent for a line each.
func (o *Operation) actionOf(m *command.Mutation, r *command.Result) (action string, summed bool) {
	switch op := m.GetOp().(type) {
	case *command.Mutation_DeleteCollection:
		return "delete_collection", false
	case *command.Mutation_PutCollection:
		switch step := op.PutCollection.GetModelChange().GetStep(); {
		case step == command.ModelChange_CANCEL:
			return "cancel_reembed", false
		case step == command.ModelChange_CONFIRM:
			return "confirm_reembed", false
		case step == command.ModelChange_BEGIN, step == command.ModelChange_COPY, op.PutCollection.GetReembed():
			return "reembed", false
		case op.PutCollection.GetReindex():
			return "reindex", false
		case r.GetOutcome() == command.Outcome_CREATED:
			return "create_collection", false
		}
		return "update_collection", false
	case *command.Mutation_DeleteOwner:
		return "delete_owner", false
	case *command.Mutation_DeleteDocument, *command.Mutation_DeleteDocuments:
		if o.ByFilter {
			return "delete_by_filter", false
		}
		return "delete_by_id", true
	case *command.Mutation_DeleteSnippet:
		return "delete_snippet", true
	}
	if o.ByFilter {
		return "update_by_filter", false
	}
	return "", false
}

// documentsOf returns how many documents of each owner a mutation has changed. If the result r is nil, it counts the
// documents that the mutation names.
func (o *Operation) documentsOf(m *command.Mutation, scope snippet.Owner, r *command.Result) OwnerCounts {
	owner := m.NamedOwner(scope)
	switch op := m.GetOp().(type) {
	case *command.Mutation_DeleteCollection, *command.Mutation_PutCollection:
		return OwnerCounts{owner: int(r.GetCollection().GetDocuments())}
	case *command.Mutation_DeleteOwner:
		return OwnerCounts{OwnerOf(op.DeleteOwner.GetOwner()): int(r.GetUpdated())}
	case *command.Mutation_DeleteDocuments, *command.Mutation_PatchDocuments:
		deletion := m.GetDeleteDocuments()
		total := int(r.GetUpdated())
		if r == nil {
			total = len(deletion.GetIds()) + len(deletion.GetDocuments()) + len(m.GetPatchDocuments().GetDocuments())
		}
		return o.Found.share(total, owner)
	case *command.Mutation_DeleteDocument:
		if r != nil && r.GetOutcome() != command.Outcome_DELETED { // missing_ok, and it was missing
			return nil
		}
	}
	return OwnerCounts{cmp.Or(OwnerOf(r.GetDocument().GetOwner()), owner): 1}
}

// share divides total, the number of documents that a command changed, among the owners. Each owner gets at most its
// count in found, and any remainder goes to the owner rest. The shares are exact unless another write came between the
// count and the command.
func (found OwnerCounts) share(total int, rest snippet.Owner) OwnerCounts {
	shares := OwnerCounts{}
	for owner, n := range found {
		if n = min(n, total); n > 0 {
			shares[owner] = n
			total -= n
		}
	}
	if total > 0 {
		shares[rest] += total
	}
	return shares
}

// FindOwners sets Found for a deletion of ids that names no owner. It reads this node's state, and gives up at any
// error, because the deletion must not depend on it.
func (o *Operation) FindOwners(ctx context.Context, ids []string) {
	const limit = 2 * time.Second // don't wait long for a shard that is down; the deletion may not need it
	ctx, cancel := context.WithTimeout(ctx, min(time.Until(query.HalfTime(ctx)), limit))
	defer cancel()
	v, err := o.w.node.View(ctx, contract.Consistency{Level: contract.Local})
	if err != nil {
		return
	}
	defer v.Close()
	coll, err := v.Collection(o.Collection)
	if err != nil || coll == nil || coll.IDsPerOwner { // with ids per owner, these ids mean ownerless documents
		return
	}
	rows := budget.RowsOf(ctx)
	used := rows.Used()
	o.Found = OwnerCounts{}
	for some := range slices.Chunk(slices.Sorted(slices.Values(ids)), lookupPage) {
		q := snippet.ListQuery{IDs: some, Order: snippet.ByID, Limit: lookupPage}
		for more := true; more; more = q.Cursor != "" { // large metadata ends a page early
			found, err := query.Documents(ctx, v, coll, q)
			rows.Rewind(used)
			if err != nil {
				return
			}
			for i := range found.Documents {
				o.Found[found.Documents[i].Owner]++
			}
			q.Cursor = found.NextCursor
		}
	}
}
