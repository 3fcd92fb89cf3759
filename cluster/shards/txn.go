package shards

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/failpoint"
)

const (
	// stepTimeout bounds a step after a joint write was decided or dropped. What it leaves is done by endJoints.
	stepTimeout = 5 * time.Second
	// finishWait is how long an answer waits for the other shards. Until then the client's next write could meet
	// their locks.
	finishWait = time.Second
	// orphanAfter is how long a shard's leader sees a part or a decision before it asks whether its node still works at
	// it.
	orphanAfter = 3 * time.Second
	// lockTimeout is how long a joint write may lock a document before requests for that are refused: a shard has lost
	// its quorum, and that may last.
	lockTimeout = 5 * time.Second
	// abortRetention is for how many times leftAfter a joint write is known to be dropped. One that began before, and isn't
	// decided after that, must begin again, and no client waits that long.
	abortRetention = 40
)

// txn is what its node knows of one.
type txn struct {
	id           string
	commitShard  string
	participants []string // the shards with the other parts
}

// attempt applies the mutations of a plan where their documents seem to be, all or none.
func (s *Shards) attempt(ctx context.Context, w contract.Write, p *plan) (*command.Result, error) {
	catalog := s.catalog()
	mutations := make([]*command.Mutation, len(p.operations))
	shardOfOp := make([]string, len(p.operations)) // the shard of each
	clientOps := make([]int, len(p.operations))
	for i := range p.operations {
		mutations[i], shardOfOp[i] = p.routed(catalog, i)
		clientOps[i] = p.operations[i].clientOp
	}
	// Only a joint write gives several mutations the result of one.
	if len(shardOfOp) > len(p.mutations()) || slices.ContainsFunc(shardOfOp, func(shard string) bool { return shard != shardOfOp[0] }) {
		return s.runTxn(ctx, w, p.cmd, mutations, shardOfOp, clientOps)
	}
	return s.proposeTo(ctx, shardOfOp[0], w, p.command(mutations))
}

// runTxn applies mutations in several shards, all or none. That of the first one decides. of has the number of the
// client's operation that each is a part of; nil: there is no client. If the client leaves, this node still ends what
// it has begun. Otherwise the others would have to, and documents would be locked until then.
func (s *Shards) runTxn(
	ctx context.Context, w contract.Write, c *command.Command, mutations []*command.Mutation, shardOfOp []string,
	clientOps []int,
) (*command.Result, error) {
	deadline, _ := ctx.Deadline()
	var claimed atomic.Bool // whether to decide it
	type outcome struct {
		result *command.Result
		err    error
	}
	done := make(chan outcome, 1)
	s.run(func(stopping context.Context) {
		ctx, cancel := context.WithDeadline(stopping, deadline.Add(stepTimeout))
		defer cancel()
		r, err := s.coordinate(ctx, w, c, mutations, shardOfOp, clientOps, func() bool { return claimed.CompareAndSwap(false, true) })
		done <- outcome{r, err}
	})
	why := contract.ErrExpired
	select {
	case out := <-done:
		return out.result, out.err
	case <-ctx.Done():
	case <-s.ctx.Done():
		why = contract.ErrShutdown
	}
	if claimed.CompareAndSwap(false, true) {
		return nil, why
	}
	return nil, &contract.OutcomeUnknownError{Cause: why}
}

// coordinate does the steps of a joint write. It decides only if mayDecide says so.
func (s *Shards) coordinate(
	ctx context.Context, w contract.Write, c *command.Command, mutations []*command.Mutation, shardOfOp []string, clientOps []int,
	mayCommit func() bool,
) (*command.Result, error) {
	t := &txn{id: uuid.NewString(), commitShard: shardOfOp[0]}
	s.coordinating.Store(t.id, true)
	commit := &command.Commit{
		Id:          t.id,
		Operations:  make([]*command.TxnOperation, len(mutations)),
		StartIndex:  s.knownIndex(t.commitShard),
		Coordinator: s.o.NodeID,
	}
	for i, m := range mutations {
		commit.Operations[i] = &command.TxnOperation{SameOperation: i > 0 && clientOps != nil && clientOps[i] == clientOps[i-1]}
		if shardOfOp[i] == t.commitShard {
			commit.Operations[i].Mutation = m
		} else if !slices.Contains(t.participants, shardOfOp[i]) {
			t.participants = append(t.participants, shardOfOp[i])
		}
	}
	conflict, err := s.prepare(ctx, c, t, commit, mutations, shardOfOp)
	if conflict != nil || err != nil {
		s.completeTxn(ctx, t, 0)
		return conflict, err
	}
	failpoint.Hit(failpoint.TxnPrepared)
	if !mayCommit() {
		s.completeTxn(ctx, t, 0)
		return nil, contract.ErrExpired
	}
	r, err := s.proposeTo(ctx, t.commitShard, w, &command.Command{
		Idempotency: c.GetIdempotency(),
		Scope:       c.GetScope(),
		Op:          &command.Command_Commit{Commit: commit},
	})
	commitIndex := uint64(0)
	switch unknown := err != nil && contract.Outcome(err) == contract.OutcomeUnknown; {
	case unknown || r.GetReplayed() && r.GetOutcome().Applied():
		// The answer was lost, or it is that to an earlier request, which may have been this joint write.
		var resolveErr error
		if commitIndex, resolveErr = s.resolve(ctx, t.commitShard, t.id); resolveErr != nil {
			s.coordinating.Delete(t.id) // the other shards ask again
			return r, err
		}
		if unknown && commitIndex == 0 {
			err = notApplied(errors.New(err.Error())) // it never will be
		}
	case err == nil && r.GetOutcome().Applied():
		failpoint.Hit(failpoint.TxnCommitted)
		commitIndex = r.GetIndex()
	}
	s.completeTxn(ctx, t, commitIndex)
	return r, err
}

// knownIndex returns the newest entry of a shard that this node knows of.
func (s *Shards) knownIndex(shard string) uint64 {
	if shard == s.o.Name {
		return s.lastWriteIndex.Load()
	}
	return s.remote(shard).seenIndex.Load()
}

// prepare has the other shards run their parts, and puts their results into decide. conflict is not nil if a part has
// to wait for another write. After an error, nothing was applied.
func (s *Shards) prepare(
	ctx context.Context, c *command.Command, t *txn, commit *command.Commit, mutations []*command.Mutation,
	shardOfOp []string,
) (conflict *command.Result, err error) {
	results := make([]*command.Result, len(t.participants))
	errs := make([]error, len(results))
	parts := make([][]int, len(results))
	var wait sync.WaitGroup
	for n, shard := range t.participants {
		part := &command.Prepare{Id: t.id, CommitShard: t.commitShard, Coordinator: s.o.NodeID}
		for i, m := range mutations {
			if shardOfOp[i] == shard {
				parts[n] = append(parts[n], i)
				part.Mutations = append(part.Mutations, m)
			}
		}
		wait.Go(func() {
			results[n], errs[n] = s.proposeTo(ctx, shard, contract.Write{Authenticated: true}, &command.Command{
				Idempotency: &command.Idempotency{Key: "joint/" + shard + "/" + t.id},
				Scope:       c.GetScope(),
				Op:          &command.Command_Prepare{Prepare: part},
			})
		})
	}
	wait.Wait()
	for n, r := range results {
		if errs[n] != nil {
			return nil, notApplied(errs[n])
		}
		switch failed := int(r.GetFailedOperation()); {
		case r.GetOutcome() == command.Outcome_WRITE_CONFLICT:
			return r, nil
		case r.GetOutcome().Applied():
			for k, i := range parts[n] {
				commit.Operations[i].Result = r.GetItems()[k]
			}
		case failed < len(parts[n]):
			commit.Operations[parts[n][failed]].Result = r
		}
		commit.Parts = append(commit.Parts, &command.Position{Shard: t.participants[n], Index: r.GetIndex()})
	}
	return nil, nil
}

// completeTxn applies the prepared parts, given an entry of the deciding shard that knows of the decision, or drops them if
// that is 0. It may go on when it returns.
func (s *Shards) completeTxn(ctx context.Context, t *txn, commitIndex uint64) {
	ctx, cancel := context.WithTimeout(ctx, finishWait)
	s.run(func(stopping context.Context) {
		defer s.coordinating.Delete(t.id)
		after, err := s.finishParts(stopping, t, commitIndex)
		cancel()
		if err == nil && commitIndex > 0 {
			failpoint.Hit(failpoint.TxnFinished)
			_ = s.forget(stopping, t, after)
		}
	}) // endJoints does what is left
	<-ctx.Done()
}

// finishParts ends the parts in their shards, and returns the entries that did.
func (s *Shards) finishParts(ctx context.Context, t *txn, commitIndex uint64) (after []*command.Position, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	after = make([]*command.Position, len(t.participants))
	errs := make([]error, len(t.participants))
	var wait sync.WaitGroup
	for n, shard := range t.participants {
		after[n] = &command.Position{Shard: shard}
		if findShard(s.catalog(), shard).GetState() == command.ShardState_DRAINED {
			continue // its nodes may be gone, and nothing is there any more
		}
		wait.Go(func() {
			after[n].Index, errs[n] = s.finishPart(ctx, shard, t.id, commitIndex)
		})
	}
	wait.Wait()
	return after, errors.Join(errs...)
}

// forget removes the decision, which all shards have followed.
func (s *Shards) forget(ctx context.Context, t *txn, after []*command.Position) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	_, err := s.proposeTo(ctx, t.commitShard, contract.Write{Authenticated: true},
		&command.Command{Op: &command.Command_Forget{Forget: &command.Forget{Ids: []string{t.id}, After: after}}})
	return err
}

// finishPart ends a part, and returns the entry that did. It may be repeated.
func (s *Shards) finishPart(ctx context.Context, shard, id string, commitIndex uint64) (uint64, error) {
	r, err := s.proposeTo(ctx, shard, contract.Write{Authenticated: true}, &command.Command{
		Op: &command.Command_Finish{Finish: &command.Finish{Id: id, Abort: commitIndex == 0, CommitRecordIndex: commitIndex}},
	})
	return r.GetIndex(), err
}

// resolve asks the deciding shard about a joint write, and returns an entry that knows of the decision. If it is 0,
// there is none, and never will be.
func (s *Shards) resolve(ctx context.Context, commitShard, id string) (commitIndex uint64, err error) {
	if findShard(s.catalog(), commitShard).GetState() == command.ShardState_DRAINED {
		return 0, nil // it has forgotten all decisions, which the others have followed
	}
	r, err := s.proposeTo(ctx, commitShard, contract.Write{Authenticated: true},
		&command.Command{Op: &command.Command_Resolve{Resolve: &command.Resolve{Id: id}}})
	if err != nil || r.GetOutcome() != command.Outcome_UPDATED {
		return 0, err
	}
	return r.GetIndex(), nil
}

// lockedError returns the error of a request for a document that a joint write has locked for long.
func lockedError(why string) error {
	return &contract.OverloadError{Reason: contract.TxnLocked, RetryAfter: time.Second, Detail: why}
}

// PreparedPart is a part of a joint write that waits for its end.
type PreparedPart struct {
	ID          string
	CommitShard string // the shard that decides
	Coordinator string // that does the steps
	Ms          int64  // when it was proposed, in Unix milliseconds
}

// activeTxnsResponse has the joint writes that a node is doing.
type activeTxnsResponse struct {
	IDs []string `json:"ids"`
}

func (s *Shards) onActiveTxns(context.Context, *empty) (*activeTxnsResponse, error) {
	out := &activeTxnsResponse{}
	for id := range s.coordinating.Range {
		out.IDs = append(out.IDs, id.(string))
	}
	return out, nil
}

// activeTxnsOf asks a node what joint writes it is doing, and returns whether one is among them. A slow node may be doing any.
func (s *Shards) activeTxnsOf(ctx context.Context, node string) func(id string) bool {
	out := &activeTxnsResponse{}
	if node == s.o.NodeID {
		out, _ = s.onActiveTxns(ctx, nil)
	} else if n, _ := findMember(s.catalog(), node); n != nil {
		ctx, cancel := context.WithTimeout(ctx, maxSilence)
		defer cancel()
		err := s.lines.CallJSON(ctx, n.GetRaftAddr(), node, routeActiveTxns, &empty{}, out)
		if err != nil && time.Since(s.lines.Heard(n.GetRaftAddr(), node)) < maxSilence {
			return func(string) bool { return true }
		}
	}
	return func(id string) bool { return slices.Contains(out.IDs, id) }
}

// resolveOrphansLoop ends the joint writes that their nodes have left: all parts and decisions that are still there after a
// while. It is a duty of the shard's leader.
func (s *Shards) resolveOrphansLoop(ctx context.Context) {
	since := map[string]time.Time{} // when this leader has first seen each
	for contract.Pause(ctx, s.o.orphanAfter/4) {
		g, err := s.servingGroup()
		if err != nil || !g.Leader().Self {
			since = nil
			s.pendingTxns.Store(nil)
			continue
		}
		now := time.Now()
		seen := map[string]time.Time{}
		age := func(id string) time.Duration {
			seen[id] = now
			if first, ok := since[id]; ok {
				seen[id] = first
			}
			return now.Sub(seen[id])
		}
		coordinators := map[string]func(id string) bool{}
		orphaned := func(node, id string) bool {
			if age(id) < s.o.orphanAfter {
				return false
			}
			if coordinators[node] == nil {
				coordinators[node] = s.activeTxnsOf(ctx, node)
			}
			return !coordinators[node](id)
		}
		unreachable := map[string]bool{} // shards that haven't answered this time
		for _, p := range s.o.State.PreparedParts() {
			if orphaned(p.Coordinator, p.ID) && !unreachable[p.CommitShard] {
				unreachable[p.CommitShard] = s.resolvePart(ctx, p) != nil
			}
		}
		pending := maps.Clone(seen)
		for _, record := range s.o.State.CommitRecords() {
			if record.GetAbortIndex() != 0 {
				if age(record.GetId()) >= abortRetention*s.o.orphanAfter {
					_ = s.forget(ctx, &txn{id: record.GetId(), commitShard: s.o.Name}, nil)
				}
				continue
			}
			reachable := !slices.ContainsFunc(record.GetParticipants(), func(shard string) bool { return unreachable[shard] })
			if orphaned(record.GetCoordinator(), record.GetId()) && reachable && s.finishCommitted(ctx, record) != nil {
				for _, shard := range record.GetParticipants() {
					unreachable[shard] = true
				}
			}
			pending[record.GetId()] = seen[record.GetId()]
		}
		since = seen
		s.pendingTxns.Store(&pending)
	}
}

// awaitNoCommitRecords waits until this shard has decided no joint write for so long that others have asked it about theirs. After
// that, nobody needs it to end one, and its nodes can be stopped.
func (s *Shards) awaitNoCommitRecords(ctx context.Context) bool {
	committed := func(record *command.CommitRecord) bool { return record.GetAbortIndex() == 0 }
	for since := time.Now(); time.Since(since) < 2*s.o.orphanAfter; {
		if slices.ContainsFunc(s.o.State.CommitRecords(), committed) {
			since = time.Now()
		}
		if !contract.Pause(ctx, s.o.orphanAfter/4) {
			return false
		}
	}
	return true
}

func (s *Shards) resolvePart(ctx context.Context, p PreparedPart) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	commitIndex, err := s.resolve(ctx, p.CommitShard, p.ID)
	if err != nil {
		return err
	}
	s.log.Warn("a joint write was left behind, and ends now", "id", p.ID, "decided", commitIndex > 0)
	_, err = s.finishPart(ctx, s.o.Name, p.ID, commitIndex)
	return err
}

func (s *Shards) finishCommitted(ctx context.Context, record *command.CommitRecord) error {
	index, _ := s.o.State.Applied()
	t := &txn{id: record.GetId(), commitShard: s.o.Name, participants: record.GetParticipants()}
	after, err := s.finishParts(ctx, t, index)
	if err != nil {
		return err
	}
	return s.forget(ctx, t, after)
}
