package shards

import (
	"bytes"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// The catalog lists the shards and maps each slot to one of them. Catalog.Slots holds each slot's current shard, and
// Catalog.Next its shard after the running migration; they are equal if no migration runs. Catalog.Move numbers the
// migrations.
//
// The functions that change the catalog never modify the current one. They return the next version, which the caller
// proposes with updateCatalog.

// slotCount is the number of hash slots. It is fixed by command.Slot, which returns a byte.
const slotCount = 256

// shardOf returns the shard that owns a slot, which is the source shard if the slot is migrating. With a nil catalog,
// the default shard owns every slot.
func shardOf(c *command.Catalog, slot byte) string {
	if c == nil {
		return Default
	}
	return c.GetShards()[c.GetSlots()[slot]].GetName()
}

// validCatalog reports whether the catalog maps every slot to one of its shards. shardOf and targetOf would panic
// otherwise, for example after the file with the copy was damaged.
func validCatalog(c *command.Catalog) bool {
	missing := func(shard byte) bool { return int(shard) >= len(c.GetShards()) }
	valid := func(shardOfSlot []byte) bool {
		return len(shardOfSlot) == slotCount && !slices.ContainsFunc(shardOfSlot, missing)
	}
	if !valid(c.GetSlots()) {
		return false
	}
	return len(c.GetNext()) == 0 || valid(c.GetNext())
}

// findShard returns the catalog's entry for a shard, or nil.
func findShard(c *command.Catalog, name string) *command.Shard {
	for _, shard := range c.GetShards() {
		if shard.GetName() == name {
			return shard
		}
	}
	return nil
}

// findMember returns the node with an id and its shard, or nil and nil.
func findMember(c *command.Catalog, id string) (*command.Member, *command.Shard) {
	for _, shard := range c.GetShards() {
		for _, n := range shard.GetNodes() {
			if n.GetNodeId() == id {
				return n, shard
			}
		}
	}
	return nil, nil
}

// targetOf returns the shard to which a slot is migrating. If the slot is not migrating, it returns the same as
// shardOf.
func targetOf(c *command.Catalog, slot byte) string {
	if len(c.GetNext()) == 0 {
		return shardOf(c, slot)
	}
	return c.GetShards()[c.GetNext()[slot]].GetName()
}

// migrating reports whether any slot is migrating.
func migrating(c *command.Catalog) bool { return !bytes.Equal(c.GetSlots(), c.GetNext()) }

// liveShards returns the shards that are not drained, the default shard first. Changes of collections go to all of
// them.
func liveShards(c *command.Catalog) []string {
	out := []string{Default}
	for _, shard := range c.GetShards() {
		if shard.GetName() != Default && shard.GetState() != command.ShardState_DRAINED {
			out = append(out, shard.GetName())
		}
	}
	return out
}

// dataShards returns the shards that may hold documents, because they own or are receiving slots. The default shard is
// always first.
func dataShards(c *command.Catalog) (out []string) {
	for _, name := range liveShards(c) {
		index := slices.IndexFunc(c.GetShards(), func(s *command.Shard) bool { return s.GetName() == name })
		if name == Default || hasSlots(c, index) {
			out = append(out, name)
		}
	}
	return out
}

// slotAssignment returns the command that tells a shard which slots it owns, and which are leaving and arriving.
func slotAssignment(c *command.Catalog, name string) *command.SetSlots {
	in := &command.SetSlots{
		Shard:    name,
		Slots:    make([]byte, slotCount/8),
		Leaving:  make([]byte, slotCount/8),
		Arriving: make([]byte, slotCount/8),
		Move:     c.GetMove(),
		Version:  c.GetVersion(),
	}
	for slot := range slotCount {
		owns := shardOf(c, byte(slot)) == name
		willOwn := targetOf(c, byte(slot)) == name
		bit := byte(1) << (slot % 8)
		if owns {
			in.Slots[slot/8] |= bit
		}
		if owns && !willOwn {
			in.Leaving[slot/8] |= bit
		}
		if willOwn && !owns {
			in.Arriving[slot/8] |= bit
		}
	}
	return in
}

// hasSlots reports whether the shard with an index in Catalog.Shards owns or is receiving slots.
func hasSlots(c *command.Catalog, shard int) bool {
	return bytes.IndexByte(c.GetSlots(), byte(shard)) >= 0 || bytes.IndexByte(c.GetNext(), byte(shard)) >= 0
}

// migrationTargets returns the shards to which slots of the named shard are migrating.
func migrationTargets(c *command.Catalog, name string) (out []string) {
	for slot := range slotCount {
		next := targetOf(c, byte(slot))
		if shardOf(c, byte(slot)) == name && next != name && !slices.Contains(out, next) {
			out = append(out, next)
		}
	}
	return out
}

// sameAssignment reports whether two slot assignments differ in nothing but the catalog version. known may be nil.
func sameAssignment(known, in *command.SetSlots) bool {
	if known == nil {
		return false
	}
	next := proto.CloneOf(in)
	next.Version = known.GetVersion()
	return proto.Equal(known, next)
}

// drainedNameError rejects a new shard that has the name of a drained one. The other shards still store the log index
// of the drained shard that their states depend on, so reads would wait for an index that the new shard doesn't have.
func drainedNameError(name string) error {
	return &contract.MembershipError{
		Detail: "a shard " + name + " was drained before: choose another --shard for a new one",
	}
}

// checkNodeID returns an error if a node of a different shard, which is not drained, has the id (R6).
func checkNodeID(c *command.Catalog, shard, id string) error {
	_, other := findMember(c, id)
	if other == nil || other.GetName() == shard || other.GetState() == command.ShardState_DRAINED {
		return nil
	}
	return nodeIDTakenError(other.GetName(), id)
}

// nodeIDTakenError rejects a node whose id is in use in another shard. Operators and their commands name nodes by id
// alone.
func nodeIDTakenError(shard, id string) error {
	return &contract.MembershipError{Detail: fmt.Sprintf(
		"shard %s has a node %s already: choose a --node-id that no shard has", shard, id)}
}

// registerShard returns the next catalog, with in as the entry of its shard, or nil if nothing changes. It takes
// ownership of in. If there is no catalog yet, it creates one in which defaultShard owns all slots.
//
// A new shard starts as JOINING, without slots: it needs the collections first (see startRebalance). The error is a
// *contract.MembershipError if the shard's name or one of its node ids is taken.
func registerShard(current *command.Catalog, defaultShard, in *command.Shard) (*command.Catalog, error) {
	next := proto.CloneOf(current)
	if next == nil {
		next = &command.Catalog{
			Shards: []*command.Shard{defaultShard}, Slots: make([]byte, slotCount), Next: make([]byte, slotCount),
		}
	}
	next.Version++
	for _, shard := range next.GetShards() {
		if shard.GetState() == command.ShardState_DRAINED { // the node ids of a drained shard may be reused
			shard.Nodes = slices.DeleteFunc(shard.Nodes, func(old *command.Member) bool {
				return slices.ContainsFunc(in.GetNodes(), func(n *command.Member) bool {
					return n.GetNodeId() == old.GetNodeId()
				})
			})
		}
	}
	at := slices.IndexFunc(next.GetShards(), func(shard *command.Shard) bool { return shard.GetName() == in.GetName() })
	if at < 0 {
		for _, n := range in.GetNodes() {
			if err := checkNodeID(next, in.GetName(), n.GetNodeId()); err != nil {
				return nil, err
			}
		}
		in.State = command.ShardState_JOINING
		next.Shards = append(next.Shards, in)
		return next, nil
	}
	known := next.GetShards()[at]
	in.State = known.GetState() // a shard reports its members, but only the catalog knows its state
	switch {
	case isRemoved(known):
		return nil, removedError(in.GetName())
	case known.GetClusterId() == in.GetClusterId():
		// The usual case: a known shard reports. admitRecovered has recorded the new id of a recovered one before.
	case known.GetState() == command.ShardState_DRAINED:
		return nil, drainedNameError(in.GetName())
	default:
		return nil, shardExistsError(in.GetName())
	}
	// The nodes of a drained shard keep reporting until they are stopped. They must not put back the node ids that
	// other shards have reused.
	if proto.Equal(known, in) || known.GetState() == command.ShardState_DRAINED {
		return nil, nil
	}
	next.Shards[at] = in
	// If all nodes have new addresses, the reporting shard needs those of the default shard in the same version.
	if first := next.GetShards()[0]; first.GetClusterId() == defaultShard.GetClusterId() {
		first.Nodes = defaultShard.GetNodes()
	}
	return next, nil
}

// rebalance returns the next catalog, in which a migration starts that evens out the slots and empties the draining
// shards. It also turns JOINING shards into ACTIVE ones, and DRAINING shards without slots into DRAINED ones. It
// returns nil if nothing changes or a migration is still running.
//
// It greedily moves one slot at a time from the fullest shard to the emptiest active one, until they differ by at most
// one slot. The caller must copy the collections to joining shards before it proposes the result.
func rebalance(current *command.Catalog) *command.Catalog {
	if current == nil || migrating(current) {
		return nil
	}
	next := proto.CloneOf(current)
	count := make([]int, len(next.GetShards()))
	for _, at := range next.GetSlots() {
		count[at]++
	}
	const drainWeight = 2 * slotCount // makes a draining shard the fullest until it is empty
	for i, shard := range next.GetShards() {
		switch {
		case shard.GetState() == command.ShardState_JOINING:
			shard.State = command.ShardState_ACTIVE
		case shard.GetState() == command.ShardState_DRAINING && count[i] == 0:
			shard.State = command.ShardState_DRAINED
		case shard.GetState() == command.ShardState_DRAINING:
			count[i] += drainWeight
		}
	}
	for {
		var from, to int // both start at the default shard, which is always active
		for i, shard := range next.GetShards() {
			if count[i] > count[from] {
				from = i
			}
			if shard.GetState() == command.ShardState_ACTIVE && count[i] < count[to] {
				to = i
			}
		}
		if count[from] <= count[to]+1 {
			break
		}
		next.Next[bytes.IndexByte(next.GetNext(), byte(from))] = byte(to)
		count[from]--
		if count[from] == drainWeight {
			count[from] = 0 // the draining shard has given away its last slot
		}
		count[to]++
	}
	if proto.Equal(next, current) {
		return nil
	}
	next.Version++
	if migrating(next) {
		next.Move = next.GetVersion() // versions only rise, so no two migrations have the same number
	}
	return next
}

// completeMigration returns the next catalog, in which the slots that were leaving the named shard belong to their
// targets. It returns nil if nothing changes, or if move is not the number of the current migration.
func completeMigration(current *command.Catalog, name string, move uint64) *command.Catalog {
	if current.GetMove() != move {
		return nil
	}
	next := proto.CloneOf(current)
	for slot := range next.GetSlots() {
		if shardOf(current, byte(slot)) == name {
			next.Slots[slot] = next.GetNext()[slot]
		}
	}
	if proto.Equal(next, current) {
		return nil
	}
	next.Version++
	return next
}

// beginDrain returns the next catalog, in which a shard is DRAINING, or nil if the shard is draining or drained
// already. rebalance then migrates its slots away. The error is a *contract.MembershipError.
func beginDrain(current *command.Catalog, name string) (*command.Catalog, error) {
	next := proto.CloneOf(current)
	shard := findShard(next, name)
	switch {
	case name == Default:
		return nil, &contract.MembershipError{
			Detail: "the shard default can't be drained: it has the tokens, the limits and the list of the shards",
		}
	case shard == nil:
		return nil, &contract.MembershipError{NotFound: true, Detail: fmt.Sprintf("there is no shard %q", name)}
	case shard.GetState() == command.ShardState_DRAINING, shard.GetState() == command.ShardState_DRAINED:
		return nil, nil
	case shard.GetState() == command.ShardState_JOINING, migrating(current):
		return nil, &contract.MembershipError{
			Detail: "documents are moving between the shards: try again when snipctl shards shows that they have " +
				"arrived",
		}
	}
	shard.State = command.ShardState_DRAINING
	next.Version++
	return next, nil
}
