package shards

import (
	"bytes"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// slotCount is how many there are.
const slotCount = 256

// shardOf returns the shard that has a slot. Without a catalog, there is only the default one.
func shardOf(c *command.Catalog, slot byte) string {
	if c == nil {
		return Default
	}
	return c.GetShards()[c.GetSlots()[slot]].GetName()
}

// validCatalog reports whether each slot has a shard. The file of a copy may be damaged.
func validCatalog(c *command.Catalog) bool {
	missing := func(shard byte) bool { return int(shard) >= len(c.GetShards()) }
	next := len(c.GetNext())
	return len(c.GetSlots()) == slotCount && (next == 0 || next == slotCount) &&
		!slices.ContainsFunc(c.GetSlots(), missing) && !slices.ContainsFunc(c.GetNext(), missing)
}

// findShard returns a shard of the catalog; nil: there is none of that name.
func findShard(c *command.Catalog, name string) *command.Shard {
	for _, s := range c.GetShards() {
		if s.GetName() == name {
			return s
		}
	}
	return nil
}

// findMember returns a node of any shard, and that shard; nil: there is none with that id.
func findMember(c *command.Catalog, id string) (*command.Member, *command.Shard) {
	for _, s := range c.GetShards() {
		for _, n := range s.GetNodes() {
			if n.GetNodeId() == id {
				return n, s
			}
		}
	}
	return nil, nil
}

// targetOf returns the shard that a slot goes to. If the slot isn't moving, it is there already.
func targetOf(c *command.Catalog, slot byte) string {
	if len(c.GetNext()) == 0 {
		return shardOf(c, slot)
	}
	return c.GetShards()[c.GetNext()[slot]].GetName()
}

// migrating reports whether any slot is.
func migrating(c *command.Catalog) bool { return !bytes.Equal(c.GetSlots(), c.GetNext()) }

// liveShards returns the shards that have all collections, the default one first.
func liveShards(c *command.Catalog) []string {
	out := []string{Default}
	for _, s := range c.GetShards() {
		if s.GetName() != Default && s.GetState() != command.ShardState_DRAINED {
			out = append(out, s.GetName())
		}
	}
	return out
}

// dataShards returns the shards that may have documents, the default one first.
func dataShards(c *command.Catalog) (out []string) {
	for i, name := range liveShards(c) {
		n := slices.IndexFunc(c.GetShards(), func(s *command.Shard) bool { return s.GetName() == name })
		if i == 0 || bytes.IndexByte(c.GetSlots(), byte(n)) >= 0 || bytes.IndexByte(c.GetNext(), byte(n)) >= 0 {
			out = append(out, name)
		}
	}
	return out
}

// slotAssignment returns what a shard is told about its slots.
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
		owns, willOwn := shardOf(c, byte(slot)) == name, targetOf(c, byte(slot)) == name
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

// migrationTargets returns the shards to which slots of a shard are moving.
func migrationTargets(c *command.Catalog, name string) (out []string) {
	for slot := range slotCount {
		next := targetOf(c, byte(slot))
		if shardOf(c, byte(slot)) == name && next != name && !slices.Contains(out, next) {
			out = append(out, next)
		}
	}
	return out
}

// sameAssignment reports whether a shard has to learn nothing new.
func sameAssignment(known, in *command.SetSlots) bool {
	if known == nil {
		return false
	}
	next := proto.CloneOf(in)
	next.Version = known.GetVersion()
	return proto.Equal(known, next)
}

// describeShard returns this node's shard for the catalog.
func (s *Shards) describeShard(g Group) *command.Shard {
	out := &command.Shard{Name: s.o.Name, ClusterId: s.o.State.ClusterID(), EndIndex: s.o.State.LastRecovery().GetEndIndex()}
	for _, m := range g.Members() {
		out.Nodes = append(out.Nodes, &command.Member{
			NodeId: m.ID, RaftAddr: m.RaftAddr, HttpAddr: m.HTTPAddr, Learner: m.Learner,
		})
	}
	return out
}

// drainedNameError refuses a new shard with the name of a drained one. The states of the others still say up to which
// entry they know that one, so reads would wait for an entry that the new one doesn't have.
func drainedNameError(name string) error {
	return &contract.MembershipError{
		Detail: "a shard " + name + " was drained before: choose another --shard for a new one",
	}
}

// checkNodeID returns an error if another shard than this one has a node with an id.
func checkNodeID(c *command.Catalog, shard, id string) error {
	_, other := findMember(c, id)
	if other == nil || other.GetName() == shard || other.GetState() == command.ShardState_DRAINED {
		return nil
	}
	return nodeIDTakenError(other.GetName(), id)
}

// nodeIDTakenError refuses a node with the id of one in another shard. Operators and their commands name nodes by id alone.
func nodeIDTakenError(shard, id string) error {
	return &contract.MembershipError{Detail: fmt.Sprintf(
		"shard %s has a node %s already: choose a --node-id that no shard has", shard, id)}
}

// registerShard returns the next catalog, in which a shard is as described; nil: nothing changes. A new shard gets slots once
// it has the collections.
func registerShard(current *command.Catalog, defaultShard, in *command.Shard) (*command.Catalog, error) {
	next := proto.CloneOf(current)
	if next == nil {
		next = &command.Catalog{Shards: []*command.Shard{defaultShard}, Slots: make([]byte, slotCount), Next: make([]byte, slotCount)}
	}
	next.Version++
	for _, s := range next.GetShards() {
		if s.GetState() == command.ShardState_DRAINED { // its ids may be used again
			s.Nodes = slices.DeleteFunc(s.Nodes, func(old *command.Member) bool {
				return slices.ContainsFunc(in.GetNodes(), func(n *command.Member) bool {
					return n.GetNodeId() == old.GetNodeId()
				})
			})
		}
	}
	at := slices.IndexFunc(next.GetShards(), func(s *command.Shard) bool { return s.GetName() == in.GetName() })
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
	in.State = known.GetState()
	switch {
	case known.GetClusterId() == in.GetClusterId():
	case known.GetState() == command.ShardState_DRAINED:
		return nil, drainedNameError(in.GetName())
	default:
		return nil, shardExistsError(in.GetName())
	}
	if proto.Equal(known, in) || known.GetState() == command.ShardState_DRAINED {
		return nil, nil
	}
	next.Shards[at] = in
	return next, nil
}

// rebalance returns the next catalog, in which slots begin to move from the shards with the most to those with the fewest,
// and away from shards that are drained; nil: nothing changes. All shards must have the collections.
func rebalance(current *command.Catalog) *command.Catalog {
	if current == nil || migrating(current) {
		return nil
	}
	next := proto.CloneOf(current)
	count := make([]int, len(next.GetShards()))
	for _, at := range next.GetSlots() {
		count[at]++
	}
	const drainWeight = 2 * slotCount // goes before any other shard
	for i, s := range next.GetShards() {
		switch {
		case s.GetState() == command.ShardState_JOINING:
			s.State = command.ShardState_ACTIVE
		case s.GetState() == command.ShardState_DRAINING && count[i] == 0:
			s.State = command.ShardState_DRAINED
		case s.GetState() == command.ShardState_DRAINING:
			count[i] += drainWeight
		}
	}
	for {
		from, to := 0, 0 // the default shard is always active
		for i, s := range next.GetShards() {
			if count[i] > count[from] {
				from = i
			}
			if s.GetState() == command.ShardState_ACTIVE && count[i] < count[to] {
				to = i
			}
		}
		if count[from] <= count[to]+1 {
			break
		}
		next.Next[bytes.IndexByte(next.GetNext(), byte(from))] = byte(to)
		if count[from]--; count[from] == drainWeight {
			count[from] = 0
		}
		count[to]++
	}
	if proto.Equal(next, current) {
		return nil
	}
	next.Version++
	if migrating(next) {
		next.Move = next.GetVersion()
	}
	return next
}

// completeMigration returns the next catalog, in which a shard has nothing left in the slots that it gives away; nil: nothing
// changes.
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

// beginDrain returns the next catalog, in which a shard is to give all its slots away.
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
