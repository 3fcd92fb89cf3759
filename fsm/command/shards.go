package command

import "iter"

// Packages fsm and cluster/shards exchange the structs in this file, and may not import each other.

// TxnPart is a participant's part of a cross-shard transaction, between Prepare and Finish.
type TxnPart struct {
	ID          string
	CommitShard string // the commit-record shard
	Coordinator string // the id of the coordinating node
	Ms          int64  // when Prepare was proposed, in Unix milliseconds
}

// MigrationStep moves some documents and id index entries of one collection to another shard.
type MigrationStep struct {
	Shard string // the target; "" if the documents are only to be removed from the source
	// Stage yields commands that the target must apply first: the chunks of a large document, or idempotency keys. It
	// reads the source's view, which must still be open.
	Stage iter.Seq2[*Command, error]
	// Here, in the target, and Away, in the source, form a cross-shard transaction whose commit record is in the
	// target. They are nil if the step consists of Stage alone.
	Here, Away *Mutation
	// Documents and Bytes count what the step moves.
	Documents, Bytes int
}
