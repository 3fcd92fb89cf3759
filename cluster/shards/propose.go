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
	// tokenTimeout is how long another shard may take to learn of a new token.
	tokenTimeout = 4 * pollInterval
)

// ProposeFor brings a client's command to the shards that it concerns, and returns its result. The errors are those of
// Group.ProposeFor.
func (s *Shards) ProposeFor(ctx context.Context, w contract.Write, c *command.Command) (*command.Result, error) {
	if !s.Several() {
		r, err := s.proposeOnce(ctx, Default, w, c)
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
		r, err := s.proposeTo(ctx, Default, w, c)
		if err == nil {
			_ = s.Refresh(ctx) // this node knows the new token or limit at once, or else soon
		}
		return r, err
	}
	p, err := s.newPlan(ctx, c)
	if err != nil {
		return nil, notApplied(err)
	}
	if err := s.prewriteIDEntry(ctx, w, p); err != nil {
		return nil, notApplied(err)
	}
	for {
		r, err := s.attempt(ctx, w, p)
		if err != nil {
			return nil, err
		}
		retry, err := s.handleResult(ctx, w, p, r)
		if err != nil {
			return nil, notApplied(err) // the shards have refused all attempts
		}
		if !retry {
			s.notePutOutcome(p, r)
			if r, err = s.storeRefusal(ctx, w, p, r); err != nil {
				return nil, notApplied(err)
			}
			return p.clientResult(r), nil
		}
		w.Operations = 0         // it was admitted, and counts only once
		if c.GetBatch() != nil { // its steps depend on what is known of the documents
			if err := s.buildOperations(ctx, p); err != nil {
				return nil, notApplied(err)
			}
		}
	}
}

// storeRefusal tells a refusal to the shards that a repeated request asks first, now and after a move, if nothing under
// the idempotency key leads from there to the one that has refused. Otherwise, the request could succeed later.
func (s *Shards) storeRefusal(ctx context.Context, w contract.Write, p *plan, r *command.Result) (*command.Result, error) {
	at, c := p.operations[0].route, s.catalog()
	if at == nil || p.cmd.GetIdempotency() == nil || r.GetOutcome().Applied() || !r.GetOutcome().Kept() {
		return r, nil
	}
	w.Operations = 0
	for _, shard := range slices.Compact([]string{shardOf(c, at.createSlot), targetOf(c, at.createSlot)}) {
		if shard == at.shard(c) || shard == shardOf(c, at.idSlot) && shard == targetOf(c, at.idSlot) {
			continue
		}
		commit := &command.Commit{Id: uuid.NewString(), StartIndex: s.knownIndex(shard)}
		for range r.GetFailedOperation() {
			commit.Operations = append(commit.Operations, &command.TxnOperation{})
		}
		commit.Operations = append(commit.Operations, &command.TxnOperation{Result: r})
		stored, err := s.proposeTo(ctx, shard, w, &command.Command{
			Idempotency: p.cmd.GetIdempotency(), Scope: p.cmd.GetScope(), Op: &command.Command_Commit{Commit: commit},
		})
		if err != nil {
			return nil, err
		}
		if stored.GetOutcome().Kept() { // else something leads from there already
			stored.Replayed = stored.Replayed || r.GetReplayed()
			r = stored
		}
	}
	return r, nil
}

// proposeTo lets the leader of a shard propose a command. This node has authenticated the client, but that leader may not know
// a new token yet.
func (s *Shards) proposeTo(ctx context.Context, shard string, w contract.Write, c *command.Command) (*command.Result, error) {
	for begun := time.Now(); ; {
		c.ProposedMs = int64(s.maxTimestampMs.Load())
		r, err := s.proposeOnce(ctx, shard, w, c)
		storeMax(&s.maxTimestampMs, uint64(r.GetMs()))
		if !errors.Is(err, contract.ErrToken) || time.Since(begun) > tokenTimeout || !contract.Pause(ctx, retryPause) {
			return r, err
		}
	}
}

func (s *Shards) proposeOnce(
	ctx context.Context, shard string, w contract.Write, c *command.Command,
) (*command.Result, error) {
	if shard != s.o.Name {
		return s.remote(shard).propose(ctx, w, c)
	}
	g, err := s.servingGroup()
	if err != nil {
		return nil, err
	}
	result, err := g.ProposeFor(ctx, w, c)
	storeMax(&s.lastWriteIndex, result.GetIndex())
	return result, err
}

// notApplied returns the error of a step before the client's write as one of that write.
func notApplied(err error) error {
	if contract.Outcome(err) == contract.OutcomeNotApplied {
		return err
	}
	return fmt.Errorf("%w: %v", contract.ErrNoLeader, err)
}

// handleResult does what the shards need before a write can be applied, and says whether to try again.
func (s *Shards) handleResult(ctx context.Context, w contract.Write, p *plan, r *command.Result) (retry bool, err error) {
	w.Operations = 0 // what follows doesn't count for the client's limits
	if p.learnReassignment(r) {
		return true, nil
	}
	switch r.GetOutcome() {
	case command.Outcome_WRITE_CONFLICT:
		return contract.Pause(ctx, rand.N(retryPause)), s.checkLockAge(r) // else the client learns of the conflict
	case command.Outcome_COLLECTION_NEEDED:
		return true, s.putCollection(ctx, w, r.GetCollection())
	case command.Outcome_REDIRECTED:
		for _, entry := range r.GetIdEntries() {
			if at := p.routes[entry.GetId()]; at != nil {
				at.follow(entry, p.collection)
			}
		}
		return true, nil
	case command.Outcome_ID_ENTRY_NEEDED:
		var all errgroup.Group // at once, so that they share commands
		for _, want := range r.GetIdEntries() {
			all.Go(func() error { return s.ensureIDEntry(ctx, w, p, want) })
		}
		return true, all.Wait()
	case command.Outcome_WRONG_SHARD:
		return s.handleWrongShard(ctx, w, p, r)
	}
	return false, nil
}

// checkLockAge returns an error if a write has met a joint write that waits for long.
func (s *Shards) checkLockAge(r *command.Result) error {
	if time.Duration(r.GetLockedMs())*time.Millisecond < s.o.lockTimeout {
		return nil
	}
	return lockedError(r.GetDetail())
}

// handleWrongShard goes on after a shard has said that it hasn't got the place of a document.
func (s *Shards) handleWrongShard(ctx context.Context, w contract.Write, p *plan, r *command.Result) (retry bool, err error) {
	o := p.operations[r.GetFailedOperation()]
	switch at := o.route; {
	case at == nil: // it is about many documents, or about all shards
		if err := s.refreshAfterPause(ctx); err != nil {
			return false, err
		}
		*p = plan{cmd: p.cmd, ownerMigrating: r.GetMove() != 0 || p.ownerMigrating && p.cmd.GetBatch() != nil}
		return true, s.buildOperations(ctx, p)
	case r.GetMove() != 0 && at.shard(s.catalog()) != at.target(s.catalog()):
		at.redirect = r
		for _, also := range r.GetIdEntries() {
			if other := p.routes[also.GetId()]; other != nil {
				other.redirect = r
			}
		}
		return true, nil
	case at.pinned:
		if p.resetSteps(o, r) {
			return true, nil
		}
	case at.followed != nil && r.GetMove() == 0:
		return true, s.fenceStaleEntry(ctx, w, p, at)
	default:
		at.reset()
	}
	return true, s.refreshAfterPause(ctx)
}

// refreshAfterPause waits a moment, and asks for a newer catalog: that of this node, or the slots of a shard, are old.
func (s *Shards) refreshAfterPause(ctx context.Context) error {
	if !contract.Pause(ctx, rand.N(retryPause)) {
		return fmt.Errorf("%w: no shard has the slot of the document", contract.ErrExpired)
	}
	_ = s.Refresh(ctx) // else the next attempt asks again
	return nil
}

// ensureIDEntry sets a signpost to a new document, unless another document may have its id.
func (s *Shards) ensureIDEntry(ctx context.Context, w contract.Write, p *plan, want *command.IDEntry) error {
	at := p.routes[want.GetId()]
	if at == nil {
		return fmt.Errorf("shards: a signpost for %q, which nobody has asked for", want.GetId())
	}
	if at.followed != nil && ownerOf(at.followed.GetOwner()) != ownerOf(want.GetOwner()) {
		return s.fenceStaleEntry(ctx, w, p, at)
	}
	item, err := s.writeIDEntry(ctx, w, p.collection, at.idSlot, false, &command.IDEntry{
		Id: want.GetId(), Owner: want.GetOwner(), Version: at.fencedVersion, Above: want.GetAbove(),
	})
	if err != nil {
		return err
	}
	switch item.GetOutcome() {
	case command.Outcome_DONE:
		at.entryVersion = item.GetIdEntries()[0].GetVersion()
	case command.Outcome_ALREADY_EXISTS: // in the shard of the id, which knows the answer
		at.slot, at.redirect = at.idSlot, nil
	case command.Outcome_REDIRECTED:
		at.follow(item.GetIdEntries()[0], p.collection)
	}
	return nil
}

// fenceStaleEntry makes sure that a signpost whose document is gone creates none any more, so that another document can have
// the id.
func (s *Shards) fenceStaleEntry(ctx context.Context, w contract.Write, p *plan, at *route) error {
	item, err := s.writeIDEntry(ctx, w, p.collection, at.slot, true, at.followed)
	if err != nil {
		return err
	}
	if item.GetOutcome() == command.Outcome_DONE {
		at.fencedVersion = at.followed.GetVersion()
	}
	at.reset()
	return nil
}

// writeIDEntry sets or bars a signpost in the shard that has a slot. Both may be repeated.
func (s *Shards) writeIDEntry(
	ctx context.Context, w contract.Write, collection string, slot byte, fence bool, entry *command.IDEntry,
) (*command.Result, error) {
	if !fence {
		if r, err := s.setIDEntryBatched(ctx, shardOf(s.catalog(), slot), collection, entry); r != nil || err != nil {
			return r, err
		}
	}
	in := &command.IDEntries{Collection: collection, IdEntries: []*command.IDEntry{entry}}
	for {
		shard := shardOf(s.catalog(), slot)
		if in.GetMove() != 0 {
			shard = targetOf(s.catalog(), slot)
		}
		c := &command.Command{Op: &command.Command_SetIdEntries{SetIdEntries: in}}
		if fence {
			c.Op = &command.Command_FenceIdEntries{FenceIdEntries: in}
		}
		r, err := s.proposeTo(ctx, shard, w, c)
		if err != nil {
			return nil, err
		}
		if r.GetOutcome() == command.Outcome_DONE && len(r.GetItems()) == 1 {
			return r.GetItems()[0], nil
		}
		switch r.GetOutcome() {
		case command.Outcome_WRITE_CONFLICT:
			if err := s.checkLockAge(r); err != nil {
				return nil, err
			}
		case command.Outcome_WRONG_SHARD:
			if in.Move = r.GetMove(); in.Move != 0 && shard != targetOf(s.catalog(), slot) {
				continue
			}
			in.Move = 0
			if err := s.refreshAfterPause(ctx); err != nil {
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
	put := implicitCollection(needed.GetName(), needed.GetDimension())
	r, err := s.ProposeFor(ctx, w, &command.Command{Op: &command.Command_Mutation{Mutation: put}})
	if err == nil && !r.GetOutcome().Applied() {
		err = fmt.Errorf("shards: collection %q can't be created in all shards: %v: %s",
			needed.GetName(), r.GetOutcome(), r.GetDetail())
	}
	return err
}
