package shards

import (
	"context"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
)

// A large document goes through the target's log in chunks, and only then can the target tell whether assembling it
// takes too much memory. So before the migrator copies a document a second time, it asks the target about the chunks of
// the first copy. Those chunks serve only for this dry run. A document always moves with chunks from the view of its
// step, so a stale copy can't win, and nothing depends on the target still having the earlier chunks.

// stagedCopy describes the chunks of one document in a target. It has none of their data. Its zero value is no copy.
type stagedCopy struct {
	shard, collection, document string
	id                          uint64
	chunks                      uint32
	size                        documentSize
}

// documentSize has the quantities with which the cost of assembling a document grows.
type documentSize struct{ snippets, bytes, textBytes int }

// add counts the snippets of a command, if it is a chunk.
func (s *documentSize) add(c *command.Command) {
	for _, moved := range c.GetStageSnippets().GetSnippets() {
		s.snippets++
		s.bytes += proto.Size(moved)
		s.textBytes += len(moved.GetSnippet().GetContent())
	}
}

// isAtLeast reports whether s is no smaller than other in any respect.
func (s documentSize) isAtLeast(other documentSize) bool {
	return s.snippets >= other.snippets && s.bytes >= other.bytes && s.textBytes >= other.textBytes
}

// onlyDocument returns the document that a step moves, or nil if the step moves none or several.
func onlyDocument(step *command.MigrationStep) *command.MovedDocument {
	if documents := step.Here.GetMoveHere().GetDocuments(); len(documents) == 1 {
		return documents[0]
	}
	return nil
}

// isOf reports whether a step would stage the same document in the same target, in any of its versions.
func (c *stagedCopy) isOf(step *command.MigrationStep) bool {
	return c.shard == step.Shard && c.collection == step.Here.GetCollection() &&
		c.document == onlyDocument(step).GetDocument().GetId()
}

// stage sends the target the commands that must precede a step's transaction. It returns the target's CostError
// instead if an earlier copy shows that the transaction would be refused.
func (mg *migrator) stage(ctx context.Context, pass *scan, step *command.MigrationStep) error {
	if step.Stage == nil || step.Shard == "" {
		return nil
	}
	if pass.lastCopy.isOf(step) {
		if err := mg.checkCost(ctx, step, pass.lastCopy); err != nil {
			return err
		}
	}
	pass.lastCopy = stagedCopy{} // the first chunk of a new copy deletes the old one
	var size documentSize
	for c, err := range step.Stage {
		if err == nil {
			size.add(c)
			_, err = mg.client.proposeApplied(ctx, step.Shard, c)
		}
		if err != nil {
			return err
		}
	}
	if moved := onlyDocument(step); moved != nil { // other steps stage idempotency keys
		pass.lastCopy = stagedCopy{
			shard:      step.Shard,
			collection: step.Here.GetCollection(),
			document:   moved.GetDocument().GetId(),
			id:         moved.GetCopy(),
			chunks:     moved.GetStaged(),
			size:       size,
		}
	}
	return nil
}

// checkCost returns a CostError if the target refuses an earlier copy of a step's document for its cost, and the
// document hasn't shrunk since. So a chat that keeps growing isn't copied again. If the target no longer has the
// chunks, they cost nothing, and the check passes.
func (mg *migrator) checkCost(ctx context.Context, step *command.MigrationStep, earlier stagedCopy) error {
	here := proto.CloneOf(step.Here) // with today's title and metadata, which count too
	moved := here.GetMoveHere().GetDocuments()[0]
	moved.Copy = earlier.id
	moved.Staged = earlier.chunks
	refusal := mg.txns.dryRun(ctx, step.Shard, here)
	if !isTooCostly(refusal) {
		return refusal
	}
	var size documentSize
	for c, err := range step.Stage { // this only reads the local view
		if err != nil {
			return err
		}
		size.add(c)
	}
	if size.isAtLeast(earlier.size) {
		return refusal
	}
	return nil
}
