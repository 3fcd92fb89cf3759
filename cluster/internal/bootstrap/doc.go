// Package bootstrap finds a cluster for a node that has no Raft state: the node joins the
// cluster of its join addresses, or forms a new cluster together with other new nodes.
//
//	ask the join addresses who they are
//	├ one is a member of a cluster: join it
//	├ there are exactly Expect new nodes, and this one has the lowest id:
//	│     send a claim to the others; each agrees for claimTTL and starts Raft
//	│     all agreed: store the claim, bootstrap the cluster
//	└ otherwise: try again in 300 ms
//
// Invariant M3: a cluster is bootstrapped only if all expected initial voters, and no others, agreed to
// the same claim, and the claim is on disk before Raft has its first configuration.
//
// If nodes have different join addresses, two groups of them could bootstrap two clusters. These
// never mix. A node that sees both reports it, and the operator must empty one of them.
package bootstrap
