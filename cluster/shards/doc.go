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
// specified in PROTOCOLS.md. README.md says which files make up each part. DESIGN.md describes the whole, and defines
// the invariants R1 to R6 that comments refer to.
//
// # A new step in a slot's migration
//
// migrate.go explains the stages of a migration. Work that is done once before or after the scan belongs in
// migrator.migrate. It must be safe to repeat, because a new leader starts again. Package fsm reads and applies a new
// kind of data, in a pass of its own (fsm/shard_migrate_scan.go). In this package:
//
//   - migrator.transfer must count the rows that the target had already. A recovered shard may serve again after the
//     first steps without any (duplicatesGone), even if later passes still have duplicates to remove.
//   - transactions.reportLosses recognizes a migration's mutations.
//   - While a slot moves, its data is in two shards. router.planMany (propose_plan.go) routes the mutations that name
//     no single document. It may turn an owner's deletion into one of ids (deleteOwnerByIDs), which deletes only
//     documents.
//   - Migration has no failpoints of its own. Its transactions pass the Txn and Part points of
//     storage/failpoint/points.go, which cmd/internal/test/e2e/shards arms. A new point needs a constant
//     and a row in the table of points.go.
//   - Describe the step under "Slot migration" in PROTOCOLS.md. TestShardsAnswerAsOne compares shards with a single
//     state machine while slots move, and migrate_faults_test.go makes the network fail during a migration.
//
// # A new setting of a collection
//
// Add it to settingsOf, or a joining shard won't get it.
package shards
