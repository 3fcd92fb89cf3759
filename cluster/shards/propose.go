package shards

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sync/errgroup"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

const (
	// proposeTimeout bounds a write whose context has no deadline.
	proposeTimeout = 30 * time.Second
	// retryPause is the longest pause before a write looks again for its documents, or for the end of another write.
	retryPause = 50 * time.Millisecond
	// tokenPatience is how long another shard may take to learn of a new token.
	tokenPatience = 4 * lookEvery
)

// ProposeFor brings a client's command to the shards that it concerns, and returns its result. The errors are those of
// Group.ProposeFor.
func (s *Shards) ProposeFor(ctx context.Context, w contract.Write, c *command.Command) (*command.Result, error) {
	if !s.Several() {
		r, err := s.once(ctx, Default, w, c)
		if err != nil || !r.GetOutcome().OfShards() {
			return r, err
		}
		w.Operations = 0 // another shard has joined just now, and nothing was applied
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, proposeTimeout)
		defer cancel()
	}
	if c.GetMutation() == nil && c.GetBatch() == nil {
		r, err := s.to(ctx, Default, w, c)
		if err == nil {
			_ = s.Refresh(ctx) // this node knows the new token or limit at once, or else soon
		}
		return r, err
	}
	p, err := s.plan(ctx, c)
	if err != nil {
		return nil, notApplied(err)
	}
	if err := s.foresee(ctx, w, p); err != nil {
		return nil, notApplied(err)
	}
	for {
		r, err := s.attempt(ctx, w, p)
		if err != nil {
			return nil, err
		}
		again, err := s.follow(ctx, w, p, r)
		if err != nil {
			return nil, notApplied(err) // the shards have refused all attempts
		}
		if !again {
			s.learn(p, r)
			if r, err = s.remember(ctx, w, p, r); err != nil {
				return nil, notApplied(err)
			}
			return p.result(r), nil
		}
		w.Operations = 0         // it was admitted, and counts only once
		if c.GetBatch() != nil { // its steps depend on what is known of the documents
			if err := s.locate(ctx, p); err != nil {
				return nil, notApplied(err)
			}
		}
	}
}

// remember tells a refusal to the shards that a repeated request asks first, now and after a move, if nothing under
// the idempotency key leads from there to the one that has refused. Otherwise, the request could succeed later.
func (s *Shards) remember(ctx context.Context, w contract.Write, p *plan, r *command.Result) (*command.Result, error) {
	at, c := p.operations[0].at, s.catalog()
	if at == nil || p.c.GetIdempotency() == nil || r.GetOutcome().Applied() || !r.GetOutcome().Kept() {
		return r, nil
	}
	w.Operations = 0
	for _, shard := range slices.Compact([]string{shardOf(c, at.home), nextOf(c, at.home)}) {
		if shard == at.shard(c) || shard == shardOf(c, at.own) && shard == nextOf(c, at.own) {
			continue
		}
		decide := &command.Commit{Id: uuid.NewString(), StartIndex: s.newest(shard)}
		for range r.GetFailedOperation() {
			decide.Operations = append(decide.Operations, &command.TxnOperation{})
		}
		decide.Operations = append(decide.Operations, &command.TxnOperation{Result: r})
		kept, err := s.to(ctx, shard, w, &command.Command{
			Idempotency: p.c.GetIdempotency(), Scope: p.c.GetScope(), Op: &command.Command_Commit{Commit: decide},
		})
		if err != nil {
			return nil, err
		}
		if kept.GetOutcome().Kept() { // else something leads from there already
			kept.Replayed = kept.Replayed || r.GetReplayed()
			r = kept
		}
	}
	return r, nil
}

// to lets the leader of a shard propose a command. This node has authenticated the client, but that leader may not know
// a new token yet.
func (s *Shards) to(ctx context.Context, shard string, w contract.Write, c *command.Command) (*command.Result, error) {
	for begun := time.Now(); ; {
		c.ProposedMs = int64(s.newestMs.Load())
		r, err := s.once(ctx, shard, w, c)
		raise(&s.newestMs, uint64(r.GetMs()))
		if !errors.Is(err, contract.ErrToken) || time.Since(begun) > tokenPatience || !contract.Pause(ctx, retryPause) {
			return r, err
		}
	}
}

func (s *Shards) once(
	ctx context.Context, shard string, w contract.Write, c *command.Command,
) (*command.Result, error) {
	if shard != s.o.Name {
		return s.shard(shard).propose(ctx, w, c)
	}
	g, err := s.own()
	if err != nil {
		return nil, err
	}
	result, err := g.ProposeFor(ctx, w, c)
	raise(&s.written, result.GetIndex())
	return result, err
}

// notApplied returns the error of a step before the client's write as one of that write.
func notApplied(err error) error {
	if contract.Outcome(err) == contract.OutcomeNotApplied {
		return err
	}
	return fmt.Errorf("%w: %v", contract.ErrNoLeader, err)
}

// follow does what the shards need before a write can be applied, and says whether to try again.
func (s *Shards) follow(ctx context.Context, w contract.Write, p *plan, r *command.Result) (again bool, err error) {
	w.Operations = 0 // what follows doesn't count for the client's limits
	if p.handsOver(r) {
		return true, nil
	}
	switch r.GetOutcome() {
	case command.Outcome_WRITE_CONFLICT:
		return contract.Pause(ctx, rand.N(retryPause)), s.stuck(r) // else the client learns of the conflict
	case command.Outcome_COLLECTION_NEEDED:
		return true, s.putCollection(ctx, w, r.GetCollection())
	case command.Outcome_REDIRECTED:
		for _, to := range r.GetIdEntries() {
			if at := p.places[to.GetId()]; at != nil {
				at.follow(to, p.collection)
			}
		}
		return true, nil
	case command.Outcome_ID_ENTRY_NEEDED:
		var all errgroup.Group // at once, so that they share commands
		for _, want := range r.GetIdEntries() {
			all.Go(func() error { return s.see(ctx, w, p, want) })
		}
		return true, all.Wait()
	case command.Outcome_WRONG_SHARD:
		return s.elsewhere(ctx, w, p, r)
	}
	return false, nil
}

// stuck returns an error if a write has met a joint write that waits for long.
func (s *Shards) stuck(r *command.Result) error {
	if time.Duration(r.GetLockedMs())*time.Millisecond < s.o.lockPatience {
		return nil
	}
	return waitsFor(r.GetDetail())
}

// elsewhere goes on after a shard has said that it hasn't got the place of a document.
func (s *Shards) elsewhere(ctx context.Context, w contract.Write, p *plan, r *command.Result) (again bool, err error) {
	o := p.operations[r.GetFailedOperation()]
	switch at := o.at; {
	case at == nil: // it is about many documents, or about all shards
		if err := s.newer(ctx); err != nil {
			return false, err
		}
		*p = plan{c: p.c, named: r.GetMove() != 0 || p.named && p.c.GetBatch() != nil}
		return true, s.locate(ctx, p)
	case r.GetMove() != 0 && at.shard(s.catalog()) != at.next(s.catalog()):
		at.gone = r
		for _, also := range r.GetIdEntries() {
			if other := p.places[also.GetId()]; other != nil {
				other.gone = r
			}
		}
		return true, nil
	case at.step:
		if p.forgetSteps(o, r) {
			return true, nil
		}
	case at.followed != nil && r.GetMove() == 0:
		return true, s.takeOver(ctx, w, p, at)
	default:
		at.begin()
	}
	return true, s.newer(ctx)
}

// newer waits a moment, and asks for a newer catalog: that of this node, or the slots of a shard, are old.
func (s *Shards) newer(ctx context.Context) error {
	if !contract.Pause(ctx, rand.N(retryPause)) {
		return fmt.Errorf("%w: no shard has the slot of the document", contract.ErrExpired)
	}
	_ = s.Refresh(ctx) // else the next attempt asks again
	return nil
}

// see sets a signpost to a new document, unless another document may have its id.
func (s *Shards) see(ctx context.Context, w contract.Write, p *plan, want *command.IDEntry) error {
	at := p.places[want.GetId()]
	if at == nil {
		return fmt.Errorf("shards: a signpost for %q, which nobody has asked for", want.GetId())
	}
	if at.followed != nil && ownerOf(at.followed.GetOwner()) != ownerOf(want.GetOwner()) {
		return s.takeOver(ctx, w, p, at)
	}
	item, err := s.signpost(ctx, w, p.collection, at.own, false, &command.IDEntry{
		Id: want.GetId(), Owner: want.GetOwner(), Version: at.barred, Above: want.GetAbove(),
	})
	if err != nil {
		return err
	}
	switch item.GetOutcome() {
	case command.Outcome_DONE:
		at.signpost = item.GetIdEntries()[0].GetVersion()
	case command.Outcome_ALREADY_EXISTS: // in the shard of the id, which knows the answer
		at.slot, at.gone = at.own, nil
	case command.Outcome_REDIRECTED:
		at.follow(item.GetIdEntries()[0], p.collection)
	}
	return nil
}

// takeOver makes sure that a signpost whose document is gone creates none any more, so that another document can have
// the id.
func (s *Shards) takeOver(ctx context.Context, w contract.Write, p *plan, at *place) error {
	item, err := s.signpost(ctx, w, p.collection, at.slot, true, at.followed)
	if err != nil {
		return err
	}
	if item.GetOutcome() == command.Outcome_DONE {
		at.barred = at.followed.GetVersion()
	}
	at.begin()
	return nil
}

// signpost sets or bars a signpost in the shard that has a slot. Both may be repeated.
func (s *Shards) signpost(
	ctx context.Context, w contract.Write, collection string, slot byte, bar bool, one *command.IDEntry,
) (*command.Result, error) {
	if !bar {
		if r, err := s.setSignpost(ctx, shardOf(s.catalog(), slot), collection, one); r != nil || err != nil {
			return r, err
		}
	}
	in := &command.IDEntries{Collection: collection, IdEntries: []*command.IDEntry{one}}
	for {
		shard := shardOf(s.catalog(), slot)
		if in.GetMove() != 0 {
			shard = nextOf(s.catalog(), slot)
		}
		c := &command.Command{Op: &command.Command_SetIdEntries{SetIdEntries: in}}
		if bar {
			c.Op = &command.Command_FenceIdEntries{FenceIdEntries: in}
		}
		r, err := s.to(ctx, shard, w, c)
		if err != nil {
			return nil, err
		}
		if r.GetOutcome() == command.Outcome_DONE && len(r.GetItems()) == 1 {
			return r.GetItems()[0], nil
		}
		switch r.GetOutcome() {
		case command.Outcome_WRITE_CONFLICT:
			if err := s.stuck(r); err != nil {
				return nil, err
			}
		case command.Outcome_WRONG_SHARD:
			if in.Move = r.GetMove(); in.Move != 0 && shard != nextOf(s.catalog(), slot) {
				continue
			}
			in.Move = 0
			if err := s.newer(ctx); err != nil {
				return nil, err
			}
		case command.Outcome_COLLECTION_NOT_FOUND: // an earlier operation of the batch creates it
			if err := s.putCollection(ctx, w, &command.ResultCollection{Name: collection}); err != nil {
				return nil, err
			}
		default:
			return nil, fmt.Errorf("shards: set a signpost: %v: %s", r.GetOutcome(), r.GetDetail())
		}
		if !contract.Pause(ctx, rand.N(retryPause)) {
			return nil, contract.ErrExpired
		}
	}
}

// putCollection creates a collection in all shards, or gives it a dimension, for a document that needs it.
func (s *Shards) putCollection(ctx context.Context, w contract.Write, needed *command.ResultCollection) error {
	put := forDocument(needed.GetName(), needed.GetDimension())
	r, err := s.ProposeFor(ctx, w, &command.Command{Op: &command.Command_Mutation{Mutation: put}})
	if err == nil && !r.GetOutcome().Applied() {
		err = fmt.Errorf("shards: collection %q can't be created in all shards: %v: %s",
			needed.GetName(), r.GetOutcome(), r.GetDetail())
	}
	return err
}
