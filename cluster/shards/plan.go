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
	c          *command.Command
	collection string
	operations []operation
	places     map[string]*place // of the documents that the ids have before the command
	// named: the documents of an owner are moving, and are deleted by their names or, in a batch, in both shards.
	named bool
	away  bool // see createsAway
	handOver
}

// operation is a mutation, or one shard's part of it.
type operation struct {
	mutation *command.Mutation
	of       int    // the number of the mutation in the command
	at       *place // of its document
	shard    string // if there is no document
}

// place is where a write looks for a document, and what it has learned about it.
type place struct {
	own, home byte // the slots of the id, and of what would be created
	slot      byte // where it looks now
	signpost  uint64
	followed  *command.IDEntry // that led to slot
	barred    uint64           // the number of a signpost whose document is gone
	step      bool             // it is of a step of a hand-over, and stays in its slot
	fresh     bool             // the step is about the new document
	gone      *command.Result  // with which the shard that the slot leaves has refused; nil: it hasn't
}

func (p *place) begin() { p.slot, p.signpost, p.followed, p.gone = p.home, 0, nil, nil }

func (p *place) follow(to *command.IDEntry, collection string) {
	p.followed, p.gone = to, nil
	p.slot = command.Slot(collection, command.OwnerKey(ownerOf(to.GetOwner())))
}

func ownerOf(o *command.Owner) snippet.Owner { return snippet.Owner{Type: o.GetType(), ID: o.GetId()} }

// shard returns the shard where the write looks now, and next the one to which the slot goes.
func (p *place) shard(c *command.Catalog) string {
	if p.gone != nil {
		return nextOf(c, p.slot)
	}
	return shardOf(c, p.slot)
}

func (p *place) next(c *command.Catalog) string { return nextOf(c, p.slot) }

// placed returns a mutation as it is sent, and the shard where it seems to belong.
func (p *plan) placed(c *command.Catalog, i int) (*command.Mutation, string) {
	o := p.operations[i]
	at := o.at
	if at == nil {
		return o.mutation, o.shard
	}
	if c == nil { // this node hasn't applied yet that there are others
		return o.mutation, Default
	}
	m := &command.Mutation{
		Collection: o.mutation.GetCollection(), Condition: o.mutation.GetCondition(), Op: o.mutation.GetOp(),
	}
	if at.slot != at.own || at.barred != 0 || at.gone != nil || at.fresh {
		m.Place = &command.Place{
			Slot:           uint32(at.slot),
			IdEntryVersion: at.signpost,
			FencedVersion:  at.barred,
			Move:           at.gone.GetMove(),
			Revision:       at.gone.GetCurrentRevision(),
			IdReleased:     at.fresh,
		}
	}
	return m, at.shard(c)
}

// command returns the command for a shard that has all mutations.
func (p *plan) command(mutations []*command.Mutation) *command.Command {
	c := &command.Command{Idempotency: p.c.GetIdempotency(), Scope: p.c.GetScope()}
	if p.c.GetMutation() != nil {
		c.Op = &command.Command_Mutation{Mutation: mutations[0]}
	} else {
		c.Op = &command.Command_Batch{Batch: &command.Batch{Mutations: mutations}}
	}
	return c
}

// plan finds where the documents of a command are looked for first.
func (s *Shards) plan(ctx context.Context, c *command.Command) (*plan, error) {
	p := &plan{c: c}
	return p, s.locate(ctx, p)
}

// mutations returns the client's operations.
func (p *plan) mutations() []*command.Mutation {
	if m := p.c.GetMutation(); m != nil {
		return []*command.Mutation{m}
	}
	return p.c.GetBatch().GetMutations()
}

// locate makes the operations of a plan, by what it has learned so far.
func (s *Shards) locate(ctx context.Context, p *plan) error {
	mutations := p.mutations()
	if len(mutations) == 0 {
		return fmt.Errorf("shards: an empty batch: %w", command.ErrMalformed)
	}
	if p.places == nil {
		p.collection, p.places = mutations[0].GetCollection(), map[string]*place{}
	}
	p.operations = nil
	var before story
	for i, m := range mutations {
		if needed := p.needed[i]; needed != nil || before.missing && m.GetPutDocument() != nil {
			// This is a part of the operation before: the first result of an operation is the client's.
			s.planCollection(p, i-1, forDocument(p.collection, needed.GetDimension()))
		}
		if m.DocumentID() != "" {
			p.planDocument(&before, i, m)
		} else if err := s.planMany(ctx, p, i, m); err != nil {
			return err
		}
		before.note(m)
	}
	return nil
}

// planCollection adds a change of the collection in all shards.
func (s *Shards) planCollection(p *plan, i int, m *command.Mutation) {
	for n, name := range names(s.catalog()) {
		part := &command.Mutation{Collection: m.GetCollection(), Place: m.GetPlace(), Op: m.GetOp()}
		if n == 0 { // the settings are the same in all shards, but not the revisions
			part.Condition = m.GetCondition()
		}
		p.operations = append(p.operations, operation{mutation: part, of: i, shard: name})
	}
}

// forDocument returns the mutation that creates a collection, or gives it a dimension, for a document that needs it.
func forDocument(collection string, dimension uint32) *command.Mutation {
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
		p.operations = append(p.operations, operation{mutation: m, of: i, shard: shard})
	}
	c, owner := s.catalog(), ownerOf(m.GetDeleteOwner().GetOwner())
	home := command.Slot(p.collection, command.OwnerKey(owner))
	switch {
	case m.GetDeleteOwner() != nil && p.named && p.c.GetBatch() != nil && shardOf(c, home) != nextOf(c, home):
		// Names wouldn't do, because earlier operations may create and delete documents.
		part := &command.Mutation{Collection: p.collection, Place: &command.Place{Move: c.GetMove()}, Op: m.GetOp()}
		add(nextOf(c, home), part)
		add(shardOf(c, home), part)
	case m.GetDeleteOwner() != nil && (!p.named || p.c.GetBatch() != nil):
		add(shardOf(c, home), m) // that shard may have answered the request before the move
	case m.GetPutCollection() != nil, m.GetDeleteCollection() != nil:
		s.planCollection(p, i, m)
	default:
		decider := Default
		if !owner.IsZero() {
			var err error
			if m, err = s.byName(ctx, m); err != nil {
				return err
			}
			// It has the idempotency key during the move and after it.
			decider = nextOf(s.catalog(), home)
		}
		parts, err := s.split(ctx, m, decider)
		if err != nil {
			return err
		}
		add(decider, parts[decider])
		for _, name := range names(s.catalog()) {
			if part := parts[name]; part != nil && name != decider {
				add(name, part)
			}
		}
	}
	return nil
}

// owner returns whose document a mutation names or creates, if the request says that.
func (p *plan) owner(m *command.Mutation) snippet.Owner {
	return cmp.Or(ownerOf(m.GetPutDocument().GetOwner()), ownerOf(p.c.GetScope()))
}

// result returns the result of the client's command.
func (p *plan) result(r *command.Result) *command.Result {
	if !r.GetOutcome().Kept() && int(r.GetFailedOperation()) < len(p.operations) {
		r.FailedOperation = uint32(p.operations[r.GetFailedOperation()].of)
	}
	if p.c.GetMutation() == nil || len(r.GetItems()) == 0 {
		return r
	}
	one := r.GetItems()[0] // it was a joint write
	one.Index, one.Term, one.Replayed, one.RequestId = r.GetIndex(), r.GetTerm(), r.GetReplayed(), r.GetRequestId()
	return one
}
