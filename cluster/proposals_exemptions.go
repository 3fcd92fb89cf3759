package cluster

import (
	"slices"

	"github.com/snipdb/snipdb/fsm/command"
)

// Admission exemptions: the commands that an overloaded leader still accepts.

// bypassesAdmission reports whether a command skips admission control altogether. These are the commands with which
// an operator ends an overload, so the overload must not block them. A revocation needs the sentinel first.
func bypassesAdmission(c *command.Command) bool {
	isSentinel := c.GetCreateToken().GetToken().GetId() == command.SentinelTokenID
	return c.GetSetLimits() != nil || c.GetRevokeToken() != nil || isSentinel
}

// allowedWhenLow reports whether a command is admitted while disk space or memory is low. Such a command frees space,
// ends a cross-shard transaction that holds locks on documents, or is a small step in moving data to another shard.
func allowedWhenLow(c *command.Command) bool {
	switch op := c.GetOp().(type) {
	case *command.Command_Mutation:
		return !mayGrow(op.Mutation)
	case *command.Command_Batch:
		return !slices.ContainsFunc(op.Batch.GetMutations(), mayGrow)
	case *command.Command_Prepare:
		return !slices.ContainsFunc(op.Prepare.GetMutations(), mayGrow)
	case *command.Command_Commit:
		return !slices.ContainsFunc(op.Commit.GetOperations(), func(o *command.TxnOperation) bool {
			return o.GetMutation() != nil && mayGrow(o.GetMutation())
		})
	case *command.Command_Resolve, *command.Command_Finish, *command.Command_Forget,
		*command.Command_SetLevel, *command.Command_SetCatalog, *command.Command_SetSlots,
		*command.Command_RemoveTombstones, *command.Command_Purge, *command.Command_DiscardChunks,
		*command.Command_ClearUnsettled:
		return true
	}
	return false
}

// mayGrow reports whether a mutation may need more space.
func mayGrow(m *command.Mutation) bool {
	switch m.GetOp().(type) {
	case *command.Mutation_DeleteCollection, *command.Mutation_DeleteDocument, *command.Mutation_DeleteDocuments,
		*command.Mutation_DeleteSnippet, *command.Mutation_DeleteOwner, *command.Mutation_MoveAway:
		return false
	case *command.Mutation_PutCollection:
		return m.GetPlace() == nil // with a Place it is the router's, and every shard must have the collection
	}
	return true
}
