// Package shards makes several Raft groups, the shards, behave as one cluster in which any node serves any request.
//
// Documents are hash-partitioned into 256 slots, and a catalog in the default shard maps slots to shards. Three
// protocols build on that:
//
//   - A global secondary index, the id index, keeps document ids unique across shards and finds a document by its id
//     alone (idindex.go).
//   - Two-phase commit makes a write to several shards atomic (txn.go).
//   - Live slot migration rebalances the shards when one joins or is drained (migrate.go).
//
// This package is the router and the coordinator. Each shard's side of the protocols is in package fsm. DESIGN.md
// describes the whole, and defines the invariants R1 to R6 that comments refer to.
package shards
