package shards

import (
	"bytes"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/status"
	"github.com/snipdb/snipdb/fsm/command"
)

// Forced removal gives up a dead shard and its documents. It is a single change of the catalog, in which the other
// shards get the dead shard's slots without a migration.
//
// The catalog has no state of its own for a removed shard: the entry is DRAINED, and has neither a Raft group nor
// nodes. So a removal needs no format level, and nodes of every release understand it. The other shards stop waiting
// for a DRAINED shard, and the shard's own nodes are excluded because the catalog doesn't name their group (R5).

// isRemoved reports whether a shard was removed by force.
func isRemoved(shard *command.Shard) bool {
	return shard.GetState() == command.ShardState_DRAINED && shard.GetClusterId() == ""
}

// removedError rejects the nodes of a removed shard.
func removedError(name string) error {
	return &contract.MembershipError{Detail: "shard " + name + " was removed from the cluster: stop this node, or " +
		"start it with an empty data directory and another --shard"}
}

// checkRemoval returns a *contract.MembershipError if the named shard is alive, or if force is not set.
func checkRemoval(all []status.ShardStatus, name string, force bool) error {
	var doomed status.ShardStatus
	var otherSlots, otherDocuments uint64
	for _, shard := range all {
		if shard.Name == name {
			doomed = shard
		} else if shard.Error == "" {
			otherSlots += uint64(shard.Slots)
			otherDocuments += shard.Documents
		}
	}
	if doomed.Leader != "" {
		return &contract.MembershipError{Detail: fmt.Sprintf("shard %s is running, and %s leads it: drain it, which "+
			"loses nothing. To give up its documents instead, stop its nodes first", name, doomed.Leader)}
	}
	if force {
		return nil
	}
	loss := "It has no slots, so no documents would be lost"
	if doomed.Slots > 0 {
		loss = fmt.Sprintf("All documents in its %d of %d slots would be lost", doomed.Slots, slotCount)
		if otherSlots > 0 {
			loss += fmt.Sprintf(": about %d, if they are as full as the others",
				otherDocuments*uint64(doomed.Slots)/otherSlots)
		}
	} else if doomed.Arriving > 0 {
		loss = fmt.Sprintf("%d slots were moving to it, and the documents that have arrived would be lost",
			doomed.Arriving)
	}
	if doomed.Slots+doomed.Arriving > 0 {
		loss += ". A backup or one surviving data directory can bring the shard back, but not after its removal"
	}
	if i := slices.IndexFunc(doomed.Nodes, func(n status.NodeStatus) bool { return n.Reachable }); i >= 0 {
		loss += ". Its node " + doomed.Nodes[i].ID + " still responds"
	}
	return &contract.MembershipError{Detail: fmt.Sprintf(
		"shard %s was not removed. %s. To give it up, add --force, or force=true in the API", name, loss)}
}

// removeShard returns the next catalog, in which a shard is removed, or nil if the shard is drained or removed already.
// A slot that was migrating from or to the shard goes to the migration's other shard, which has the rest of its
// documents. The shard's other slots go to the emptiest active shards. The error is a *contract.MembershipError.
func removeShard(current *command.Catalog, name string) (*command.Catalog, error) {
	at := slices.IndexFunc(current.GetShards(), func(s *command.Shard) bool { return s.GetName() == name })
	switch {
	case name == Default:
		return nil, &contract.MembershipError{
			Detail: "the shard default can't be removed: it has the tokens, the limits and the list of the shards",
		}
	case at < 0:
		return nil, &contract.MembershipError{NotFound: true, Detail: fmt.Sprintf("there is no shard %q", name)}
	case current.GetShards()[at].GetState() == command.ShardState_DRAINED:
		return nil, nil
	}
	next := proto.CloneOf(current)
	removed := byte(at)
	next.Version++
	if hasSlots(next, at) {
		// A new migration number fences the id index entries of the removed shard, and makes running scans start again.
		next.Move = next.GetVersion()
	}
	next.Shards[at] = &command.Shard{Name: name, State: command.ShardState_DRAINED}
	for slot := range slotCount {
		source := next.GetSlots()[slot]
		target := next.GetNext()[slot]
		switch {
		case source == removed:
			next.Slots[slot] = target
		case target == removed:
			next.Next[slot] = source
		}
	}
	// What is left are the slots that were not migrating.
	for slot := range slotCount {
		if next.GetSlots()[slot] == removed {
			heir := emptiestShard(next)
			next.Slots[slot] = heir
			next.Next[slot] = heir
		}
	}
	return next, nil
}

// emptiestShard returns the index of the active shard that has the fewest slots after the running migration.
func emptiestShard(c *command.Catalog) (emptiest byte) { // the default shard is always active
	slots := func(shard byte) int { return bytes.Count(c.GetNext(), []byte{shard}) }
	for i, s := range c.GetShards() {
		if s.GetState() == command.ShardState_ACTIVE && slots(byte(i)) < slots(emptiest) {
			emptiest = byte(i)
		}
	}
	return emptiest
}
