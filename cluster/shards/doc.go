// Package shards makes several Raft groups, the shards, behave as one cluster in which any node serves any request.
//
// Documents are hash-partitioned into 256 slots, and a catalog in the default shard maps slots to shards. Three
// protocols build on that:
//
//   - A global secondary index, the id index, keeps document ids unique across shards and finds a document by its id
//     alone.
//   - Two-phase commit makes a write to several shards atomic.
//   - Live slot migration rebalances the shards when one joins or is drained.
//
// This package is the router and the coordinator. Each shard's side of the protocols is in package fsm, and is
// specified in PROTOCOLS.md. DESIGN.md describes the whole, lists all files, and defines the invariants R1 to R6 that
// comments refer to.
//
// # Parts
//
// Shards is a facade (shards.go, dispatch.go, admin.go, rpc.go) over these types. Each owns its state, and uses only
// types that are listed before it. The two exceptions are interfaces, which assemble connects.
//
//   - localNode: this node's options, connections, Raft group and goroutines (localnode.go).
//   - localCatalog: the catalog as this node knows it (catalog_local.go). The catalog's transitions are pure functions
//     (catalog.go, remove.go).
//   - shardClient: sends a command or an RPC to any shard, with failover (client.go, remote.go).
//   - catalogSyncer: polls, serves and changes the catalog (catalog_sync.go, catalog_stale.go, recovered.go).
//   - transactions: two-phase commit and its recovery (txn*.go).
//   - clusterReader: reads, searches and the change feed over all shards (reader.go, reads.go, search*.go, feed*.go).
//   - idIndex: writes, checks and repairs the id index (idindex*.go).
//   - router: takes a client's write to its shards (propose*.go, plan*.go).
//   - migrator: starts migrations and moves the data (migrate*.go).
//
// # Adding a step to a slot's migration
//
// A migration goes through these stages:
//
//  1. migrator.startRebalance, in the default shard, copies the collections to a joining shard, and writes the slots'
//     targets into the catalog (rebalance).
//  2. catalogSyncer.assignOwnSlots tells each shard which slots leave and arrive (slotAssignment, and SetSlots in
//     fsm/shard.go).
//  3. migrator.migrate, in each source, scans the leaving slots. View.Moves (fsm/moves.go) reads the steps, in one pass
//     for each kind of data, and migrator.transfer runs each step.
//  4. The source reports the end of its scan with a poll, and completeMigration gives the slots to their targets.
//
// Work that is done once before or after the scan belongs in migrator.migrate. It must be safe to repeat, because a new
// leader starts again. To move a new kind of data, change these places:
//
//   - fsm/command: add the command or field to command.proto, and to newFields in level.go with a new format level.
//     A step is a command.MigrationStep: its Stage is applied by the target alone, and Here and Away form a
//     transaction.
//   - fsm/moves.go: add a pass that reads the data. fsm/move.go applies it. A new command is dispatched in
//     fsm/execute.go, and a new mutation in fsm/mutate.go. Check what a prepared part locks (documentsOf in
//     fsm/txn.go), and what a closed shard accepts (checkAvailable in fsm/shard.go).
//   - This package: raise migrationLevel (migrate_level.go) if data would be lost without the step. migrator.transfer
//     counts what the target had already, and transactions.reportLosses recognizes a migration's mutations.
//   - cluster/exemptions.go says which commands a shard admits while its disk is nearly full.
//   - Migration has no failpoints of its own. Its transactions pass the Txn and Part points of
//     storage/failpoint/points.go, which cmd/internal/test/e2e/shards_test.go arms. A new point needs a constant
//     and a row in the table of points.go.
//   - Describe the step under "Slot moves" in PROTOCOLS.md. TestShardsAnswerAsOne compares shards with a single state
//     machine while slots move, and migrate_faults_test.go makes the network fail during a migration.
//
// # Adding a field
//
// A migration copies a document field by field: see MovedDocument in fsm/command/command.proto, which fsm/moves.go
// fills and fsm/move.go stores. Reads send a snippet.Document between nodes as JSON, and searches as protobuf
// (cluster/internal/searchrpc, which also carries a search's options and filter). A new setting of a collection must be
// added to settingsOf, or a joining shard won't get it.
package shards
