package shards

import (
	"cmp"
	"context"
	"fmt"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// plan says where the mutations of a command are applied.
type plan struct {
	cmd        *command.Command
	collection string
	operations []operation
	routes     map[string]*route // of the documents that the ids have before the command
	// named: the documents of an owner are moving, and are deleted by their names or, in a batch, in both shards.
	ownerMigrating bool
	remoteCreate   bool // see createsAway
	reassignment
}

// operation is a mutation, or one shard's part of it.
type operation struct {
	mutation *command.Mutation
	clientOp int    // the number of the mutation in the command
	route    *route // of its document
	shard    string // if there is no document
}

// route is where a write looks for a document, and what it has learned about it.
type route struct {
	idSlot, createSlot byte // the slots of the id, and of what would be created
	slot               byte // where it looks now
	entryVersion       uint64
	followed           *command.IDEntry // that led to slot
	fencedVersion      uint64           // the number of a signpost whose document is gone
	pinned             bool             // it is of a step of a hand-over, and stays in its slot
	idReleased         bool             // the step is about the new document
	redirect           *command.Result  // with which the shard that the slot leaves has refused; nil: it hasn't
}

func (r *route) reset() { r.slot, r.entryVersion, r.followed, r.redirect = r.createSlot, 0, nil, nil }

func (r *route) follow(entry *command.IDEntry, collection string) {
	r.followed, r.redirect = entry, nil
	r.slot = command.Slot(collection, command.OwnerKey(ownerOf(entry.GetOwner())))
}

func ownerOf(o *command.Owner) snippet.Owner { return snippet.Owner{Type: o.GetType(), ID: o.GetId()} }

// shard returns the shard where the write looks now, and next the one to which the slot goes.
func (r *route) shard(c *command.Catalog) string {
	if r.redirect != nil {
		return targetOf(c, r.slot)
	}
	return shardOf(c, r.slot)
}

func (r *route) target(c *command.Catalog) string { return targetOf(c, r.slot) }

// routed returns a mutation as it is sent, and the shard where it seems to belong.
func (p *plan) routed(c *command.Catalog, i int) (*command.Mutation, string) {
	o := p.operations[i]
	at := o.route
	if at == nil {
		return o.mutation, o.shard
	}
	if c == nil { // this node hasn't applied yet that there are others
		return o.mutation, Default
	}
	m := &command.Mutation{
		Collection: o.mutation.GetCollection(), Condition: o.mutation.GetCondition(), Op: o.mutation.GetOp(),
	}
	if at.slot != at.idSlot || at.fencedVersion != 0 || at.redirect != nil || at.idReleased {
		m.Place = &command.Place{
			Slot:           uint32(at.slot),
			IdEntryVersion: at.entryVersion,
			FencedVersion:  at.fencedVersion,
			Move:           at.redirect.GetMove(),
			Revision:       at.redirect.GetCurrentRevision(),
			IdReleased:     at.idReleased,
		}
	}
	return m, at.shard(c)
}

// command returns the command for a shard that has all mutations.
func (p *plan) command(mutations []*command.Mutation) *command.Command {
	c := &command.Command{Idempotency: p.cmd.GetIdempotency(), Scope: p.cmd.GetScope()}
	if p.cmd.GetMutation() != nil {
		c.Op = &command.Command_Mutation{Mutation: mutations[0]}
	} else {
		c.Op = &command.Command_Batch{Batch: &command.Batch{Mutations: mutations}}
	}
	return c
}

// newPlan finds where the documents of a command are looked for first.
func (s *Shards) newPlan(ctx context.Context, c *command.Command) (*plan, error) {
	p := &plan{cmd: c}
	return p, s.buildOperations(ctx, p)
}

// mutations returns the client's operations.
func (p *plan) mutations() []*command.Mutation {
	if m := p.cmd.GetMutation(); m != nil {
		return []*command.Mutation{m}
	}
	return p.cmd.GetBatch().GetMutations()
}

// buildOperations makes the operations of a plan, by what it has learned so far.
func (s *Shards) buildOperations(ctx context.Context, p *plan) error {
	mutations := p.mutations()
	if len(mutations) == 0 {
		return fmt.Errorf("shards: an empty batch: %w", command.ErrMalformed)
	}
	if p.routes == nil {
		p.collection, p.routes = mutations[0].GetCollection(), map[string]*route{}
	}
	p.operations = nil
	var before batchState
	for i, m := range mutations {
		if needed := p.neededCollections[i]; needed != nil || before.collectionMissing && m.GetPutDocument() != nil {
			// This is a part of the operation before: the first result of an operation is the client's.
			s.planCollection(p, i-1, implicitCollection(p.collection, needed.GetDimension()))
		}
		if m.DocumentID() != "" {
			p.planDocument(&before, i, m)
		} else if err := s.planMany(ctx, p, i, m); err != nil {
			return err
		}
		before.apply(m)
	}
	return nil
}

// planCollection adds a change of the collection in all shards.
func (s *Shards) planCollection(p *plan, i int, m *command.Mutation) {
	for n, name := range liveShards(s.catalog()) {
		part := &command.Mutation{Collection: m.GetCollection(), Place: m.GetPlace(), Op: m.GetOp()}
		if n == 0 { // the settings are the same in all shards, but not the revisions
			part.Condition = m.GetCondition()
		}
		p.operations = append(p.operations, operation{mutation: part, clientOp: i, shard: name})
	}
}

// implicitCollection returns the mutation that creates a collection, or gives it a dimension, for a document that needs it.
func implicitCollection(collection string, dimension uint32) *command.Mutation {
	put := &command.PutCollection{}
	if dimension != 0 {
		put.Dimension = &dimension
	}
	return &command.Mutation{
		Collection: collection,
		Place:      &command.Place{}, // it is no change of the settings
		Op:         &command.Mutation_PutCollection{PutCollection: put},
	}
}

// planMany adds a mutation of the collection, or of many documents.
func (s *Shards) planMany(ctx context.Context, p *plan, i int, m *command.Mutation) error {
	add := func(shard string, m *command.Mutation) {
		p.operations = append(p.operations, operation{mutation: m, clientOp: i, shard: shard})
	}
	c, owner := s.catalog(), ownerOf(m.GetDeleteOwner().GetOwner())
	ownerSlot := command.Slot(p.collection, command.OwnerKey(owner))
	switch {
	case m.GetDeleteOwner() != nil && p.ownerMigrating && p.cmd.GetBatch() != nil && shardOf(c, ownerSlot) != targetOf(c, ownerSlot):
		// Names wouldn't do, because earlier operations may create and delete documents.
		part := &command.Mutation{Collection: p.collection, Place: &command.Place{Move: c.GetMove()}, Op: m.GetOp()}
		add(targetOf(c, ownerSlot), part)
		add(shardOf(c, ownerSlot), part)
	case m.GetDeleteOwner() != nil && (!p.ownerMigrating || p.cmd.GetBatch() != nil):
		add(shardOf(c, ownerSlot), m) // that shard may have answered the request before the move
	case m.GetPutCollection() != nil, m.GetDeleteCollection() != nil:
		s.planCollection(p, i, m)
	default:
		commitShard := Default
		if !owner.IsZero() {
			var err error
			if m, err = s.deleteOwnerByIDs(ctx, m); err != nil {
				return err
			}
			// It has the idempotency key during the move and after it.
			commitShard = targetOf(s.catalog(), ownerSlot)
		}
		parts, err := s.split(ctx, m, commitShard)
		if err != nil {
			return err
		}
		add(commitShard, parts[commitShard])
		for _, name := range liveShards(s.catalog()) {
			if part := parts[name]; part != nil && name != commitShard {
				add(name, part)
			}
		}
	}
	return nil
}

// owner returns whose document a mutation names or creates, if the request says that.
func (p *plan) owner(m *command.Mutation) snippet.Owner {
	return cmp.Or(ownerOf(m.GetPutDocument().GetOwner()), ownerOf(p.cmd.GetScope()))
}

// clientResult returns the result of the client's command.
func (p *plan) clientResult(r *command.Result) *command.Result {
	if !r.GetOutcome().Kept() && int(r.GetFailedOperation()) < len(p.operations) {
		r.FailedOperation = uint32(p.operations[r.GetFailedOperation()].clientOp)
	}
	if p.cmd.GetMutation() == nil || len(r.GetItems()) == 0 {
		return r
	}
	one := r.GetItems()[0] // it was a joint write
	one.Index, one.Term, one.Replayed, one.RequestId = r.GetIndex(), r.GetTerm(), r.GetReplayed(), r.GetRequestId()
	return one
}
