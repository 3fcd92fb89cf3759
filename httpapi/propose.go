package httpapi

import (
	"context"
	"errors"
	"fmt"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// proposal is a checked command. Its vectors are still as the client sent them.
type proposal struct {
	collection string
	command    *command.Command
	vectors    vectors
}

func newProposal(b *builder, m *command.Mutation) *proposal {
	return &proposal{
		collection: b.collection,
		vectors:    b.vectors,
		command:    &command.Command{Op: &command.Command_Mutation{Mutation: m}},
	}
}

// limitTo makes the command see only the documents of an owner, unless that is zero.
func (p *proposal) limitTo(owner snippet.Owner) {
	if !owner.IsZero() {
		p.command.Scope = &command.Owner{Type: owner.Type, Id: owner.ID}
	}
}

// propose sends a mutation through the log, with the request's condition. It takes what a method of c.build
// returns: an error there is the request's. The error may also be a refusal of the state machine.
func (c *call) propose(m *command.Mutation, err error) (*command.Result, error) {
	if err != nil {
		return nil, err
	}
	m.Condition = c.condition
	p := newProposal(c.build, m)
	if m.GetPutDocument() == nil { // a put has the owner in its document
		p.limitTo(c.documentOwner)
	}
	return c.proposeCommand(p)
}

// proposeCommand sends the command of a request through the log. With an idempotency
// key it is applied once.
func (c *call) proposeCommand(p *proposal) (*command.Result, error) {
	p.command.Idempotency = c.idempotency()
	c.begun = true
	result, err := c.submit(c.ctx(), p)
	c.s.countRate(err)
	if err != nil {
		return nil, err
	}
	c.index, c.term = result.GetIndex(), result.GetTerm()
	if c.query.wait {
		c.texts = textsOf(p.command, result)
	}
	if result.GetReplayed() {
		c.g.Writer.Header().Set(wire.HeaderReplayed, "true")
	}
	if err := refusal(result, p.command.GetBatch() != nil); err != nil {
		return nil, err
	}
	return result, nil
}

// submit sends a command through the log, limited to the documents that the request may
// touch. If the collection's metric changes while the vectors are prepared, it prepares and
// proposes them once more. Likewise, it makes the documents' keys again if the collection
// has the other kind of ids than this node assumed.
func (c *call) submit(ctx context.Context, p *proposal) (*command.Result, error) {
	s := c.s
	p.limitTo(c.scope)
	for _, m := range mutationsOf(p.command) {
		m.ExistingCollection = c.query.existingCollection
	}
	if err := c.applyDefaultEmbedder(ctx, p); err != nil {
		return nil, &contract.NotAppliedError{Cause: err}
	}
	if err := c.checkEmbedderChange(ctx, p); err != nil {
		return nil, &contract.NotAppliedError{Cause: err}
	}
	perOwner, err := s.assumeIDs(ctx, p)
	if err != nil {
		return nil, &contract.NotAppliedError{Cause: err}
	}
	state := contract.Consistency{Level: contract.Local}
	for metricRetried, idsRetried := false, false; ; {
		setKeys(p.command, perOwner)
		if err := s.prepareVectors(ctx, p, state); err != nil {
			return nil, &contract.NotAppliedError{Cause: err}
		}
		if ctx.Err() != nil { // nobody waits for the response any more
			s.metrics.refused.WithLabelValues("deadline", reasonDeadline).Inc()
			return nil, contract.ErrExpired
		}
		result, err := c.proposeUntilCounted(ctx, p.command)
		s.noteWritten(result.GetIndex())
		restorePurged(result, p.command)
		if _, forwards := s.forwardsTo(); forwards {
			s.metrics.forward(err)
		}
		switch outcome := result.GetOutcome(); {
		case err == nil && outcome == command.Outcome_METRIC_CONFLICT && !metricRetried:
			metricRetried, state = true, contract.Consistency{Level: contract.Session, MinIndex: result.GetIndex()}
		case err == nil && outcome == command.Outcome_IDS_CONFLICT && !idsRetried:
			idsRetried, perOwner = true, !perOwner
		default:
			return result, err
		}
	}
}

// forwardsTo returns the leader to which this node forwards all writes, if there is such a node. The leader's fields
// are empty during an election. forwards is false on the leader itself, and on every node of a cluster with several
// shards: there each write has its own leader, or several, and any node is as good for a client as any other.
func (s *service) forwardsTo() (leader contract.LeaderInfo, forwards bool) {
	if s.sharded() {
		return contract.LeaderInfo{}, false
	}
	leader = s.backend.Leader()
	return leader, !leader.Self
}

// sharded reports whether the cluster has several shards.
func (s *service) sharded() bool { return s.opts.Shards != nil && s.opts.Shards() }

// mutationsOf returns what a command changes, in order.
func mutationsOf(c *command.Command) []*command.Mutation {
	if m := c.GetMutation(); m != nil {
		return []*command.Mutation{m}
	}
	return c.GetBatch().GetMutations()
}

// prepareVectors scales the vectors for the collection's metric. The local state
// is enough for that: if it is behind, the state machine answers METRIC_CONFLICT.
// But before a vector is refused, a linearizable read must confirm it: this node
// may not have applied everything that was acknowledged before.
func (s *service) prepareVectors(ctx context.Context, p *proposal, state contract.Consistency) error {
	if len(p.vectors.slots) == 0 {
		return nil
	}
	err := s.prepareAt(ctx, p, state)
	var misfit *requestError
	if errors.As(err, &misfit) {
		return s.prepareAt(ctx, p, contract.Consistency{Level: contract.Linearizable})
	}
	return err
}

func (s *service) prepareAt(ctx context.Context, p *proposal, state contract.Consistency) error {
	v, _, err := s.backend.View(ctx, state)
	if errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("%w: %w", contract.ErrExpired, err)
	}
	if err != nil {
		return err
	}
	defer v.Close()
	coll, err := v.Collection(p.collection)
	if err != nil {
		return err
	}
	// A write with a key may be a replay, whose response doesn't depend on what the
	// collection is now. Only the state machine can tell, so only it may refuse.
	mayRefuse := p.command.GetIdempotency() == nil
	return p.vectors.prepare(coll, mayRefuse)
}
