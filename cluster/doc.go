// Package cluster runs this node's part in a Raft group: who leads, who is a member, how
// a write becomes a log entry, and when a read may be answered.
//
// A process has one Host. On it, a caller opens the one Group over its parts (the state
// machine, the snapshot store, the entry log), and then calls:
//
//   - ProposeFor puts a client's command into the log, together with those that wait at the
//     same moment, and returns its result;
//   - ReadIndex must come before every read: it returns when this node may answer at the
//     consistency asked for;
//   - AddMember, RemoveMember, PromoteMember and TransferLeadership change the membership.
//
// All of them work on any node, because a node that doesn't lead asks the leader. Package contract
// says what their errors mean for the caller.
//
// Begin with group.go, which has these methods and puts the parts together. README.md says which
// files make up each part. A new command may need a line in proposals_exemptions.go, which lists
// those that are admitted under overload, or while disk space or memory is low.
package cluster
