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
	// retryPause is the longest pause before a write is retried after a lock conflict or with a refreshed catalog.
	retryPause = 50 * time.Millisecond
	// tokenTimeout is how long a write waits for another shard to learn of a new token.
	tokenTimeout = 4 * pollInterval
)

// ProposeFor routes a client's command to the shards that it concerns, and returns its result. The errors are those of
// Group.ProposeFor: contract.Outcome says whether the command may have been applied.
//
// Routing is optimistic. Each attempt sends the mutations to the shards where the plan expects the documents, as a
// cross-shard transaction if these are several. A shard that can't decide the write applies nothing and says what is
// missing. handleResult supplies that, and the loop tries again until the result is final.
//
// A single put may be larger than a log entry: see staging.go.
func (s *Shards) ProposeFor(ctx context.Context, w contract.Write, c *command.Command) (*command.Result, error) {
	st, c, err := newStaging(c)
	if err != nil {
		return nil, err
	}
	defer s.discardChunks(st)
	if !s.Several() {
		r, err := s.proposeStaged(ctx, s.proposeOnce, Default, w, c, st)
		if err != nil || !r.GetOutcome().OfShards() {
			return r, err
		}
		// A second shard has just joined and nothing was applied. Route the command, without charging the rate limit
		// again.
		w.Operations = 0
	}
	if err := s.Excluded(); err != nil {
		return nil, err
	}
	if _, ok := ctx.Deadline(); !ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, proposeTimeout)
		defer cancel()
	}
	// Every shard must know the field that carries the default quota into a new collection.
	if c.GetSetLimits().GetDefaultQuota() != nil {
		if err := s.requireLevel(ctx, command.DefaultQuotaLevel); err != nil {
			return nil, notApplied(err)
		}
	}
	// Tokens and limits are stored in the default shard.
	if c.GetMutation() == nil && c.GetBatch() == nil {
		r, err := s.proposeTo(ctx, Default, w, c)
		if err == nil {
			_ = s.Refresh(ctx) // let the change take effect here at once; otherwise the next poll does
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
		r, err := s.attempt(ctx, w, p, st)
		if err != nil {
			return nil, err
		}
		p.first.accepted = r.GetFailedOperation() > 0
		retry, err := s.handleResult(ctx, w, p, r)
		if err != nil {
			return nil, notApplied(err) // every attempt so far was refused
		}
		if !retry {
			s.notePutOutcome(p, r)
			if r, err = s.storeRefusal(ctx, w, p, r); err != nil {
				return nil, notApplied(err)
			}
			return p.clientResult(r), nil
		}
		w.Operations = 0         // the rate limit is charged only for the first attempt
		if c.GetBatch() != nil { // which ids are reassigned depends on what the plan has learned
			if err := s.buildOperations(ctx, p); err != nil {
				return nil, notApplied(err)
			}
		}
	}
}

// storeRefusal makes a final refusal idempotent, and returns the result for the client. A repeated request starts at
// the shard of its first document's createSlot. If another shard has refused the request, and the first shard has no
// redirect to it under the idempotency key, the repeated request could succeed.
//
// So storeRefusal stores the refusal under the key in the first shard too, and in its migration target, by a Commit
// without mutations. It does nothing for an applied result or a command without a key.
func (s *Shards) storeRefusal(
	ctx context.Context, w contract.Write, p *plan, r *command.Result,
) (*command.Result, error) {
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
		if stored.GetOutcome().Kept() { // otherwise the shard has a redirect under the key already
			stored.Replayed = stored.Replayed || r.GetReplayed()
			r = stored
		}
	}
	return r, nil
}

// proposeTo proposes a command in a shard, which may be this node's own. It sets c.ProposedMs to the lower bound for
// the command's timestamp (R4). It retries for tokenTimeout if the leader doesn't know the client's token: this node
// has authenticated the client, so the token is probably new.
func (s *Shards) proposeTo(
	ctx context.Context, shard string, w contract.Write, c *command.Command,
) (*command.Result, error) {
	for begun := time.Now(); ; {
		c.ProposedMs = int64(s.maxTimestampMs.Load())
		r, err := s.proposeOnce(ctx, shard, w, c)
		storeMax(&s.maxTimestampMs, uint64(r.GetMs()))
		if !errors.Is(err, contract.ErrToken) || time.Since(begun) > tokenTimeout || !contract.Pause(ctx, retryPause) {
			return r, err
		}
	}
}

// proposeOnce is proposeTo without the timestamp and the retries.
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

// handleResult reacts to the result of an attempt. If retry is false, the result is final. If it is true, nothing was
// applied, and handleResult has updated the plan or written what the shard asked for. After an error, the client's
// write was not applied.
func (s *Shards) handleResult(
	ctx context.Context, w contract.Write, p *plan, r *command.Result,
) (retry bool, err error) {
	w.Operations = 0 // auxiliary commands don't count against the client's rate limit
	if p.learnReassignment(r) {
		return true, nil
	}
	switch r.GetOutcome() {
	case command.Outcome_WRITE_CONFLICT:
		if m := p.cmd.GetMutation(); m.GetPutCollection() != nil && m.GetCondition().GetIfAbsent() {
			p.contended = true
			if err := s.buildOperations(ctx, p); err != nil {
				return false, err
			}
		}
		// Back off with jitter. If ctx ends first, the conflict is the client's result.
		return contract.Pause(ctx, rand.N(retryPause)), s.checkLockAge(r)
	case command.Outcome_COLLECTION_NEEDED:
		refused, err := s.putCollection(ctx, w, p, r.GetCollection())
		if refused != nil { // that is the client's result
			r.FailedOperation = uint32(p.operations[r.GetFailedOperation()].clientOp)
			r.Outcome, r.Detail, r.Collection = refused.GetOutcome(), refused.GetDetail(), nil
		}
		return refused == nil, err
	case command.Outcome_REDIRECTED:
		for _, entry := range r.GetIdEntries() {
			if at := p.routes[entry.GetId()]; at != nil {
				at.follow(entry, p.collection)
			}
		}
		return true, nil
	case command.Outcome_ID_ENTRY_NEEDED:
		var all errgroup.Group // concurrently, so that the entries are batched
		for _, want := range r.GetIdEntries() {
			all.Go(func() error { return s.ensureIDEntry(ctx, w, p, want) })
		}
		return true, all.Wait()
	case command.Outcome_WRONG_SHARD:
		return s.handleWrongShard(ctx, w, p, r)
	}
	return false, nil
}

// checkLockAge returns an error if a WRITE_CONFLICT comes from a lock that is older than lockTimeout.
func (s *Shards) checkLockAge(r *command.Result) error {
	if time.Duration(r.GetLockedMs())*time.Millisecond < s.o.lockTimeout {
		return nil
	}
	return lockedError(r.GetDetail())
}

// handleWrongShard corrects the plan after a WRONG_SHARD result. The results are those of handleResult.
func (s *Shards) handleWrongShard(
	ctx context.Context, w contract.Write, p *plan, r *command.Result,
) (retry bool, err error) {
	o := p.operations[r.GetFailedOperation()]
	switch at := o.route; {
	case at == nil:
		// The operation concerns many documents or all shards. Plan from scratch, with a newer catalog.
		if err := s.refreshAfterPause(ctx); err != nil {
			return false, err
		}
		*p = plan{cmd: p.cmd, ownerMigrating: r.GetMove() != 0 || p.ownerMigrating && p.cmd.GetBatch() != nil}
		return true, s.buildOperations(ctx, p)
	case r.GetMove() != 0 && at.shard(s.catalog()) != at.target(s.catalog()):
		// The slot is migrating and its source shard doesn't have the document: go to the target shard. The result also
		// lists the other ids of the batch to which that applies.
		at.redirect = r
		for _, also := range r.GetIdEntries() {
			if other := p.routes[also.GetId()]; other != nil {
				other.redirect = r
			}
		}
		return true, nil
	case at.pinned:
		// A step of an id reassignment was refused.
		if p.resetSteps(o, r) {
			return true, nil
		}
	case at.followed != nil && r.GetMove() == 0:
		// An id index entry led here, but the document is gone.
		return true, s.fenceStaleEntry(ctx, w, p, at)
	default:
		at.reset()
	}
	return true, s.refreshAfterPause(ctx)
}

// refreshAfterPause backs off briefly and then refreshes the catalog. It is called when this node's catalog and a
// shard's slot assignment disagree; either may be the stale one. It fails only if ctx ends.
func (s *Shards) refreshAfterPause(ctx context.Context) error {
	if !contract.Pause(ctx, rand.N(retryPause)) {
		return fmt.Errorf("%w: no shard has the slot of the document", contract.ErrExpired)
	}
	_ = s.Refresh(ctx) // after a failure, the next attempt ends up here again
	return nil
}

// putCollection creates a collection in all shards, or sets its dimension, because the write of a plan needs that. This
// is a transaction of its own, so the collection stays even if the write is refused later. If a limit on collections
// forbids the creation, putCollection returns the refusal. Otherwise the caller must try its write again, and may then
// still need the collection.
//
// A node runs one such transaction per collection at a time, and other callers only wait for it. Otherwise the first
// thousand lines of an import would each start one, and all would conflict with each other until their deadlines.
func (s *Shards) putCollection(
	ctx context.Context, w contract.Write, p *plan, needed *command.ResultCollection,
) (refused *command.Result, err error) {
	done := make(chan struct{})
	if other, running := s.creating.LoadOrStore(needed.GetName(), done); running {
		select {
		case <-other.(chan struct{}):
			return nil, nil
		case <-ctx.Done():
			return nil, contract.ErrExpired
		}
	}
	defer close(done)
	defer s.creating.Delete(needed.GetName())
	put := implicitCollection(needed.GetName(), needed.GetDimension())
	put.ExistingCollection = p.mutations()[0].GetExistingCollection()
	// With the scope, a new collection counts against the owner's limit. Shards below command.QuotaLevel have no such
	// limit, and refuse the scope.
	op := &command.Command_Mutation{Mutation: put}
	r, err := s.ProposeFor(ctx, w, &command.Command{Scope: p.cmd.GetScope(), Op: op})
	if r.GetOutcome() == command.Outcome_OUT_OF_SCOPE {
		r, err = s.ProposeFor(ctx, w, &command.Command{Op: op})
	}
	if err != nil || r.GetOutcome().Applied() {
		return nil, err
	}
	err = fmt.Errorf("shards: collection %q can't be created in all shards: %v: %s",
		needed.GetName(), r.GetOutcome(), r.GetDetail())
	switch r.GetOutcome() {
	case command.Outcome_LIMIT_EXCEEDED:
		return r, nil
	case command.Outcome_WRITE_CONFLICT, command.Outcome_COLLECTION_CONFLICT, command.Outcome_COLLECTION_NOT_FOUND:
		// Another write was first. The caller's next attempt finds out what that means for its own write.
		if contract.Pause(ctx, rand.N(retryPause)) {
			return nil, nil
		}
		return nil, fmt.Errorf("%w: %v", contract.ErrExpired, err)
	}
	return nil, err
}
