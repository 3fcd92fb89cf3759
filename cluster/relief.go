package cluster

import (
	"slices"

	"github.com/snipdb/snipdb/fsm/command"
)

// This file says which commands an overloaded leader still takes.

// endsOverload says whether a command is one by which an operator ends an overload: it must not have to wait for what
// it is to end.
func endsOverload(c *command.Command) bool {
	return c.GetSetLimits() != nil || c.GetRevokeToken() != nil
}

// makesRoom says whether a command is taken when disk or memory are low: it frees space, ends a joint write that locks
// documents, or is a small step by which a new shard takes data away.
func makesRoom(c *command.Command) bool {
	switch op := c.GetOp().(type) {
	case *command.Command_Mutation:
		return !adds(op.Mutation)
	case *command.Command_Batch:
		return !slices.ContainsFunc(op.Batch.GetMutations(), adds)
	case *command.Command_Prepare:
		return !slices.ContainsFunc(op.Prepare.GetMutations(), adds)
	case *command.Command_Commit:
		return !slices.ContainsFunc(op.Commit.GetOperations(), func(o *command.TxnOperation) bool {
			return o.GetMutation() != nil && adds(o.GetMutation())
		})
	case *command.Command_Resolve, *command.Command_Finish, *command.Command_Forget,
		*command.Command_SetLevel, *command.Command_SetCatalog, *command.Command_SetSlots:
		return true
	}
	return false
}

// adds says whether a mutation may need space.
func adds(m *command.Mutation) bool {
	switch m.GetOp().(type) {
	case *command.Mutation_DeleteCollection, *command.Mutation_DeleteDocument, *command.Mutation_DeleteDocuments,
		*command.Mutation_DeleteSnippet, *command.Mutation_DeleteOwner, *command.Mutation_MoveAway:
		return false
	case *command.Mutation_PutCollection:
		return m.GetPlace() == nil // else another shard needs the collection, which all must have
	}
	return true
}
