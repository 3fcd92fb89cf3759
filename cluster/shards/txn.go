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
	// finishPatience is how long an answer waits for the other shards. Until then the client's next write could meet
	// their locks.
	finishPatience = time.Second
	// leftAfter is how long a shard's leader sees a part or a decision before it asks whether its node still works at
	// it.
	leftAfter = 3 * time.Second
	// lockPatience is how long a joint write may lock a document before requests for that are refused: a shard has lost
	// its quorum, and that may last.
	lockPatience = 5 * time.Second
	// droppedKept is for how many times leftAfter a joint write is known to be dropped. One that began before, and isn't
	// decided after that, must begin again, and no client waits that long.
	droppedKept = 40
)

// jointWrite is what its node knows of one.
type jointWrite struct {
	id      string
	decider string
	others  []string // the shards with the other parts
}

// attempt applies the mutations of a plan where their documents seem to be, all or none.
func (s *Shards) attempt(ctx context.Context, w contract.Write, p *plan) (*command.Result, error) {
	catalog := s.catalog()
	mutations := make([]*command.Mutation, len(p.operations))
	in := make([]string, len(p.operations)) // the shard of each
	of := make([]int, len(p.operations))
	for i := range p.operations {
		mutations[i], in[i] = p.placed(catalog, i)
		of[i] = p.operations[i].of
	}
	// Only a joint write gives several mutations the result of one.
	if len(in) > len(p.mutations()) || slices.ContainsFunc(in, func(shard string) bool { return shard != in[0] }) {
		return s.joint(ctx, w, p.c, mutations, in, of)
	}
	return s.to(ctx, in[0], w, p.command(mutations))
}

// joint applies mutations in several shards, all or none. That of the first one decides. of has the number of the
// client's operation that each is a part of; nil: there is no client. If the client leaves, this node still ends what
// it has begun. Otherwise the others would have to, and documents would be locked until then.
func (s *Shards) joint(
	ctx context.Context, w contract.Write, c *command.Command, mutations []*command.Mutation, in []string,
	of []int,
) (*command.Result, error) {
	deadline, _ := ctx.Deadline()
	var settled atomic.Bool // whether to decide it
	type answer struct {
		result *command.Result
		err    error
	}
	answers := make(chan answer, 1)
	s.run(func(stopping context.Context) {
		ctx, cancel := context.WithDeadline(stopping, deadline.Add(stepTimeout))
		defer cancel()
		r, err := s.steps(ctx, w, c, mutations, in, of, func() bool { return settled.CompareAndSwap(false, true) })
		answers <- answer{r, err}
	})
	why := contract.ErrExpired
	select {
	case a := <-answers:
		return a.result, a.err
	case <-ctx.Done():
	case <-s.ctx.Done():
		why = contract.ErrShutdown
	}
	if settled.CompareAndSwap(false, true) {
		return nil, why
	}
	return nil, &contract.OutcomeUnknownError{Cause: why}
}

// steps does the steps of a joint write. It decides only if mayDecide says so.
func (s *Shards) steps(
	ctx context.Context, w contract.Write, c *command.Command, mutations []*command.Mutation, in []string, of []int,
	mayDecide func() bool,
) (*command.Result, error) {
	j := &jointWrite{id: uuid.NewString(), decider: in[0]}
	s.underWay.Store(j.id, true)
	decide := &command.Commit{
		Id:          j.id,
		Operations:  make([]*command.TxnOperation, len(mutations)),
		StartIndex:  s.newest(j.decider),
		Coordinator: s.o.NodeID,
	}
	for i, m := range mutations {
		decide.Operations[i] = &command.TxnOperation{SameOperation: i > 0 && of != nil && of[i] == of[i-1]}
		if in[i] == j.decider {
			decide.Operations[i].Mutation = m
		} else if !slices.Contains(j.others, in[i]) {
			j.others = append(j.others, in[i])
		}
	}
	conflict, err := s.prepare(ctx, c, j, decide, mutations, in)
	if conflict != nil || err != nil {
		s.end(ctx, j, 0)
		return conflict, err
	}
	failpoint.Hit(failpoint.TxnPrepared)
	if !mayDecide() {
		s.end(ctx, j, 0)
		return nil, contract.ErrExpired
	}
	r, err := s.to(ctx, j.decider, w, &command.Command{
		Idempotency: c.GetIdempotency(),
		Scope:       c.GetScope(),
		Op:          &command.Command_Commit{Commit: decide},
	})
	decided := uint64(0)
	switch unknown := err != nil && contract.Outcome(err) == contract.OutcomeUnknown; {
	case unknown || r.GetReplayed() && r.GetOutcome().Applied():
		// The answer was lost, or it is that to an earlier request, which may have been this joint write.
		var asked error
		if decided, asked = s.settle(ctx, j.decider, j.id); asked != nil {
			s.underWay.Delete(j.id) // the other shards ask again
			return r, err
		}
		if unknown && decided == 0 {
			err = notApplied(errors.New(err.Error())) // it never will be
		}
	case err == nil && r.GetOutcome().Applied():
		failpoint.Hit(failpoint.TxnCommitted)
		decided = r.GetIndex()
	}
	s.end(ctx, j, decided)
	return r, err
}

// newest returns the newest entry of a shard that this node knows of.
func (s *Shards) newest(shard string) uint64 {
	if shard == s.o.Name {
		return s.written.Load()
	}
	return s.shard(shard).seen.Load()
}

// prepare has the other shards run their parts, and puts their results into decide. conflict is not nil if a part has
// to wait for another write. After an error, nothing was applied.
func (s *Shards) prepare(
	ctx context.Context, c *command.Command, j *jointWrite, decide *command.Commit, mutations []*command.Mutation,
	in []string,
) (conflict *command.Result, err error) {
	results := make([]*command.Result, len(j.others))
	errs := make([]error, len(results))
	parts := make([][]int, len(results))
	var wait sync.WaitGroup
	for n, shard := range j.others {
		part := &command.Prepare{Id: j.id, CommitShard: j.decider, Coordinator: s.o.NodeID}
		for i, m := range mutations {
			if in[i] == shard {
				parts[n] = append(parts[n], i)
				part.Mutations = append(part.Mutations, m)
			}
		}
		wait.Go(func() {
			results[n], errs[n] = s.to(ctx, shard, contract.Write{Authenticated: true}, &command.Command{
				Idempotency: &command.Idempotency{Key: "joint/" + shard + "/" + j.id},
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
				decide.Operations[i].Result = r.GetItems()[k]
			}
		case failed < len(parts[n]):
			decide.Operations[parts[n][failed]].Result = r
		}
		decide.Parts = append(decide.Parts, &command.Position{Shard: j.others[n], Index: r.GetIndex()})
	}
	return nil, nil
}

// end applies the prepared parts, given an entry of the deciding shard that knows of the decision, or drops them if
// that is 0. It may go on when it returns.
func (s *Shards) end(ctx context.Context, j *jointWrite, decided uint64) {
	ctx, cancel := context.WithTimeout(ctx, finishPatience)
	s.run(func(stopping context.Context) {
		defer s.underWay.Delete(j.id)
		after, err := s.finish(stopping, j, decided)
		cancel()
		if err == nil && decided > 0 {
			failpoint.Hit(failpoint.TxnFinished)
			_ = s.forget(stopping, j, after)
		}
	}) // endJoints does what is left
	<-ctx.Done()
}

// finish ends the parts in their shards, and returns the entries that did.
func (s *Shards) finish(ctx context.Context, j *jointWrite, decided uint64) (after []*command.Position, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	after = make([]*command.Position, len(j.others))
	errs := make([]error, len(j.others))
	var wait sync.WaitGroup
	for n, shard := range j.others {
		after[n] = &command.Position{Shard: shard}
		if find(s.catalog(), shard).GetState() == command.ShardState_DRAINED {
			continue // its nodes may be gone, and nothing is there any more
		}
		wait.Go(func() {
			after[n].Index, errs[n] = s.finishIn(ctx, shard, j.id, decided)
		})
	}
	wait.Wait()
	return after, errors.Join(errs...)
}

// forget removes the decision, which all shards have followed.
func (s *Shards) forget(ctx context.Context, j *jointWrite, after []*command.Position) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	_, err := s.to(ctx, j.decider, contract.Write{Authenticated: true},
		&command.Command{Op: &command.Command_Forget{Forget: &command.Forget{Ids: []string{j.id}, After: after}}})
	return err
}

// finishIn ends a part, and returns the entry that did. It may be repeated.
func (s *Shards) finishIn(ctx context.Context, shard, id string, decided uint64) (uint64, error) {
	r, err := s.to(ctx, shard, contract.Write{Authenticated: true}, &command.Command{
		Op: &command.Command_Finish{Finish: &command.Finish{Id: id, Abort: decided == 0, CommitRecordIndex: decided}},
	})
	return r.GetIndex(), err
}

// settle asks the deciding shard about a joint write, and returns an entry that knows of the decision. If it is 0,
// there is none, and never will be.
func (s *Shards) settle(ctx context.Context, decider, id string) (decided uint64, err error) {
	if find(s.catalog(), decider).GetState() == command.ShardState_DRAINED {
		return 0, nil // it has forgotten all decisions, which the others have followed
	}
	r, err := s.to(ctx, decider, contract.Write{Authenticated: true},
		&command.Command{Op: &command.Command_Resolve{Resolve: &command.Resolve{Id: id}}})
	if err != nil || r.GetOutcome() != command.Outcome_UPDATED {
		return 0, err
	}
	return r.GetIndex(), nil
}

// waitsFor returns the error of a request for a document that a joint write has locked for long.
func waitsFor(why string) error {
	return &contract.OverloadError{Reason: contract.TxnLocked, RetryAfter: time.Second, Detail: why}
}

// PreparedPart is a part of a joint write that waits for its end.
type PreparedPart struct {
	ID          string
	CommitShard string // the shard that decides
	Coordinator string // that does the steps
	Ms          int64  // when it was proposed, in Unix milliseconds
}

// doingResponse has the joint writes that a node is doing.
type doingResponse struct {
	IDs []string `json:"ids"`
}

func (s *Shards) onDoing(context.Context, *empty) (*doingResponse, error) {
	out := &doingResponse{}
	for id := range s.underWay.Range {
		out.IDs = append(out.IDs, id.(string))
	}
	return out, nil
}

// doing asks a node what joint writes it is doing, and returns whether one is among them. A slow node may be doing any.
func (s *Shards) doing(ctx context.Context, node string) func(id string) bool {
	out := &doingResponse{}
	if node == s.o.NodeID {
		out, _ = s.onDoing(ctx, nil)
	} else if n, _ := member(s.catalog(), node); n != nil {
		ctx, cancel := context.WithTimeout(ctx, maxSilence)
		defer cancel()
		err := s.lines.CallJSON(ctx, n.GetRaftAddr(), node, routeDoing, &empty{}, out)
		if err != nil && time.Since(s.lines.Heard(n.GetRaftAddr(), node)) < maxSilence {
			return func(string) bool { return true }
		}
	}
	return func(id string) bool { return slices.Contains(out.IDs, id) }
}

// endJoints ends the joint writes that their nodes have left: all parts and decisions that are still there after a
// while. It is a duty of the shard's leader.
func (s *Shards) endJoints(ctx context.Context) {
	since := map[string]time.Time{} // when this leader has first seen each
	for contract.Pause(ctx, s.o.leftAfter/4) {
		g, err := s.own()
		if err != nil || !g.Leader().Self {
			since = nil
			s.joints.Store(nil)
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
		nodes := map[string]func(id string) bool{}
		left := func(node, id string) bool {
			if age(id) < s.o.leftAfter {
				return false
			}
			if nodes[node] == nil {
				nodes[node] = s.doing(ctx, node)
			}
			return !nodes[node](id)
		}
		silent := map[string]bool{} // shards that haven't answered this time
		for _, p := range s.o.State.PreparedParts() {
			if left(p.Coordinator, p.ID) && !silent[p.CommitShard] {
				silent[p.CommitShard] = s.endPart(ctx, p) != nil
			}
		}
		waiting := maps.Clone(seen)
		for _, d := range s.o.State.CommitRecords() {
			if d.GetAbortIndex() != 0 {
				if age(d.GetId()) >= droppedKept*s.o.leftAfter {
					_ = s.forget(ctx, &jointWrite{id: d.GetId(), decider: s.o.Name}, nil)
				}
				continue
			}
			ask := !slices.ContainsFunc(d.GetParticipants(), func(shard string) bool { return silent[shard] })
			if left(d.GetCoordinator(), d.GetId()) && ask && s.endDecision(ctx, d) != nil {
				for _, shard := range d.GetParticipants() {
					silent[shard] = true
				}
			}
			waiting[d.GetId()] = seen[d.GetId()]
		}
		since = seen
		s.joints.Store(&waiting)
	}
}

// quiet waits until this shard has decided no joint write for so long that others have asked it about theirs. After
// that, nobody needs it to end one, and its nodes can be stopped.
func (s *Shards) quiet(ctx context.Context) bool {
	done := func(d *command.CommitRecord) bool { return d.GetAbortIndex() == 0 }
	for since := time.Now(); time.Since(since) < 2*s.o.leftAfter; {
		if slices.ContainsFunc(s.o.State.CommitRecords(), done) {
			since = time.Now()
		}
		if !contract.Pause(ctx, s.o.leftAfter/4) {
			return false
		}
	}
	return true
}

func (s *Shards) endPart(ctx context.Context, p PreparedPart) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	decided, err := s.settle(ctx, p.CommitShard, p.ID)
	if err != nil {
		return err
	}
	s.log.Warn("a joint write was left behind, and ends now", "id", p.ID, "decided", decided > 0)
	_, err = s.finishIn(ctx, s.o.Name, p.ID, decided)
	return err
}

func (s *Shards) endDecision(ctx context.Context, d *command.CommitRecord) error {
	index, _ := s.o.State.Applied()
	j := &jointWrite{id: d.GetId(), decider: s.o.Name, others: d.GetParticipants()}
	after, err := s.finish(ctx, j, index)
	if err != nil {
		return err
	}
	return s.forget(ctx, j, after)
}
