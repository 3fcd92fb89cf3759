// Package fsm is the replicated state machine. It applies the entries of the Raft log to
// storage, in order and with the same result on every node.
//
// ApplyBatch (apply.go) decodes each entry and runs its commands (execute.go, mutate.go). It
// commits all entries with their log position in one storage batch, publishes the applied index
// and wakes those who wait for it (waiters.go). Snapshot takes a RocksDB checkpoint, and Restore
// installs one (snapshot.go).
//
// Only this package decides what a command does: conditions, limits, dimension and metric, and
// whether an idempotency key was used before (exactlyonce.go). A refusal is a result
// (command.Result), not an error. An error means that this node would diverge from the others if
// it went on, so it ends the process.
//
// README.md says which files make up each part. DESIGN.md has the invariants, the rows in storage,
// and the reasons. cluster/shards/PROTOCOLS.md specifies what a shard does in the protocols between
// shards.
//
// Four types nest while the log is applied, each embedding the one before: pending (the entries of
// one storage batch), entry, execution (one command) and change (one mutation).
//
// # A new field of a document
//
//   - document.go: validateDocument checks it, putDocument and patchDocument set it, and
//     documentResult returns it. Below the new level, they must do exactly what they did before.
//   - A migration copies a document field by field, and silently loses one that is left out:
//     pass.document in shard_migrate_scan.go sends it, and moveDocument in shard_migrate_apply.go stores it.
//   - If it holds users' content, purgeResult (purge.go) must clear it from stored results, and
//     whatStays (purge_scan.go) must compare it.
//
// # A new step in a slot's migration
//
// View.Moves scans the old shard in phases: id index entries, documents, idempotency keys. Rows
// that follow from the documents need no step: moveDocument builds an owner's usage and the change
// feed again. For other rows, the phase of the id index entries is the example to follow.
//
//   - shard_migrate_scan.go: add a constant for the phase. A phase that scans collections goes before keyPass,
//     and gets a branch in pass.scanCollection. View.Moves must return its steps. An owner's row
//     is in the slot of command.OwnerKey.
//   - shard_migrate_apply.go: moveAway deletes the row, and must refuse if it has changed since the scan. moveHere
//     stores it, unless a recovered shard sends an older one. A new command needs a case in
//     execution.command (execute.go), and a new mutation one in execution.mutate (mutate.go).
//   - The scan runs once, so it misses a row that is created after it has passed. Every write of such a row
//     must call wrongShard (shard.go) if the row isn't here, as checkOwnerIsHere (shard_routing.go) does.
//     execution.mutate checks the slot only for mutations of one document.
//   - shard_txn.go: newPart must lock the row until Finish, and its writes must call checkUnlocked.
//     documentsOf returns the ids that get a lock.
//   - If the row must be deleted with its owner's documents, do that in deleteOwner (collection.go).
//   - shard.go: setSlots runs when a migration begins and ends, and checkAvailable says which
//     mutations a closed shard accepts.
package fsm
