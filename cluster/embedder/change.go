package embedder

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file takes a change of a collection's model from its beginning to its end. DESIGN.md has the states and
// invariants. The vectors of both generations are made like any others.

const (
	// settleTime is how long the work that is left must have stopped shrinking before the switch no longer waits for a
	// moment without any: under constant writes there is none.
	settleTime = 2 * time.Second
	// closableWork is how much work may be left then.
	closableWork = 5 * time.Second
	// closingTime is how long an attempt to switch lasts. It limits how long a serving vector waits for the new model.
	closingTime = 10 * time.Second
	// closingInterval is the time between two attempts, so that most texts are served even if the new model is down.
	closingInterval = 3 * closingTime
	// firstStepTimeout is how long the first attempt at a step may take. The shards that have prepared it take no
	// writes to the collection meanwhile, so it is short. It doubles after each timeout, for a cluster that is slow.
	firstStepTimeout = time.Second
	// The shards' progress is read after pauses between these.
	shortestProgressPause, longestProgressPause = 50 * time.Millisecond, time.Second
)

// shardedNode is implemented by a Node whose collections can change their model. A cluster without shards has one.
type shardedNode interface {
	// IsDefaultShard reports whether the node is in the shard that decides about collections.
	IsDefaultShard() bool
	// CollectionInShards returns a collection as each shard has it, beginning with the default shard. It is empty if
	// that one doesn't.
	CollectionInShards(ctx context.Context, name string) ([]*snippet.Collection, error)
	// ProposeInAllShards applies a change of a collection in all shards or in none.
	ProposeInAllShards(ctx context.Context, m *command.Mutation) (*command.Result, error)
}

// withWaiting adds the waiting generations to a list of collections, as if they were further ones. A generation gets
// no vectors while another is being removed (G2).
func withWaiting(all []snippet.Collection) []snippet.Collection {
	for i := range all {
		if c := &all[i]; c.Changing() && !c.Retiring() {
			all = append(all, *c.Waiting())
		}
	}
	return all
}

// superviseChanges runs a goroutine for each generation that waits or is retired, and ends those of the others.
func (t *term) superviseChanges(all []snippet.Collection) {
	wanted := map[generationTask]bool{}
	run := func(key generationTask, work func(ctx context.Context)) {
		wanted[key] = true
		if t.tasks[key] == nil {
			ctx, cancel := context.WithCancel(t.ctx)
			t.tasks[key] = cancel
			t.batches.Go(func() { work(ctx) })
		}
	}
	for _, c := range all {
		if c.Retiring() {
			run(generationTask{space: c.Retired.Space, retired: true}, func(context.Context) { t.dropRetired(&c) })
		}
		if c.Changing() && t.node.shards != nil {
			s := &switcher{term: t, name: c.Name, waiting: c.Next, least: math.MaxUint64}
			run(generationTask{space: c.Next.Space}, s.run)
		}
	}
	for key, cancel := range t.tasks {
		if !wanted[key] {
			cancel()
			delete(t.tasks, key)
		}
	}
}

// generationTask names a goroutine of superviseChanges.
type generationTask struct {
	space   uint32
	retired bool
}

// dropRetired removes the vectors of a retired generation.
func (t *term) dropRetired(c *snippet.Collection) {
	t.dropAll(c, &command.DropVectors{CollectionId: c.ID, Retired: true})
}

// noteClosing notes in a serving cursor whether a switch is being attempted.
func (t *term) noteClosing(cur *scanCursor, c *snippet.Collection) {
	if c.IsWaiting() {
		return
	}
	if c.Next.Closings > cur.closings {
		cur.closingUntil = time.Now().Add(closingTime)
	}
	cur.closings = c.Next.Closings
	cur.closing = c.Next.Closings > 0 && time.Now().Before(cur.closingUntil)
}

// holdBack moves those texts of a batch to w's retry queue that must get their waiting vector first, because a switch
// is being attempted. So the work that the switch waits for runs out under constant writes, and no text waits for
// another shard.
func (k *batcher) holdBack(ctx context.Context, w *pending, b *batch) error {
	if !w.cursor.closing || len(b.texts) == 0 {
		return nil
	}
	inWaiting := group{numbers: numbersOf(b.texts), cursor: &scanCursor{coll: b.coll.Waiting()}}
	lacking, err := inWaiting.read(ctx, k.state)
	if err != nil || len(lacking) == 0 {
		return err
	}
	held := b.group
	held.numbers = numbersOf(lacking)
	held.due = k.now.Add(pollInterval)
	w.failed = append(w.failed, held)
	k.wake = earliest(k.wake, held.due)
	b.texts = slices.DeleteFunc(b.texts, func(text snippet.NumberedText) bool {
		return slices.Contains(held.numbers, text.Number)
	})
	return nil
}

// recordRefused stores that texts get no vector of a waiting generation, so that the switch doesn't wait for them.
func (t *term) recordRefused(c *snippet.Collection, numbers []uint64) {
	set := &command.SetVectors{CollectionId: c.ID, Space: c.Space}
	for _, number := range numbers {
		set.Vectors = append(set.Vectors, &command.NumberedVector{Number: number})
	}
	r, err := t.propose(&command.Mutation{Collection: c.Name, Op: &command.Mutation_SetVectors{SetVectors: set}})
	// Finding snippets that have moved within large documents is costly, as in store.
	if err == nil && r.GetOutcome() == command.Outcome_LIMIT_EXCEEDED && len(numbers) > 1 {
		for one := range slices.Chunk(numbers, 1) {
			t.recordRefused(c, one)
		}
	}
}

// recordBlank is recordRefused for the goroutine that polls, which must not wait for a write. One further goroutine
// writes all that has gathered for a cursor.
func (t *term) recordBlank(cur *scanCursor, c *snippet.Collection, numbers []uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	isRunning := len(cur.blank) > 0
	cur.blank = append(cur.blank, numbers...)
	if isRunning {
		return
	}
	t.batches.Go(func() {
		for more := true; more && t.ctx.Err() == nil; {
			t.mu.Lock()
			some := slices.Clone(cur.blank[:min(len(cur.blank), scanStep)])
			t.mu.Unlock()
			t.recordRefused(c, some)
			t.mu.Lock()
			cur.blank = cur.blank[len(some):]
			more = len(cur.blank) > 0
			t.mu.Unlock()
		}
	})
}

// switcher watches the shards until a waiting generation serves. It keeps nothing that another leader would need.
type switcher struct {
	*term
	name    string
	waiting snippet.NextGeneration // as it was at the start

	// least is the least work that was ever left, and shrankAt when.
	least    uint64
	shrankAt time.Time
	// done is how many texts the new model has had, and speed how fast that number grows.
	done  uint64
	speed rate
	// closedAt is when the last attempt to switch began.
	closedAt time.Time
	// stepTimeout is how long the next step may take; 0 for firstStepTimeout.
	stepTimeout time.Duration
}

func (s *switcher) run(ctx context.Context) {
	pause := shortestProgressPause
	for contract.Pause(ctx, pause) {
		err := s.step(ctx)
		s.note(s.waiting.Space, func(p *progress) { p.switchError = err })
		pause = min(2*pause, longestProgressPause)
		if time.Since(s.closedAt) < closingTime { // the attempt to switch must not be missed
			pause = shortestProgressPause
		}
	}
}

// step reads the shards once, and proposes what is due. Its error says why there is no switch.
func (s *switcher) step(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	shards, err := s.node.shards.CollectionInShards(ctx, s.name)
	if err != nil || len(shards) == 0 {
		return err
	}
	first := shards[0]
	switch {
	case !s.node.shards.IsDefaultShard():
		return s.follow(ctx, first)
	case first.Next.Generation != s.waiting.Generation:
		return nil // the change has just ended
	case slices.ContainsFunc(shards, s.lacksChange):
		return s.proposeStep(ctx, first, command.CopyOfChange(first))
	}
	// A shard that has switched already is complete. That happens if the default shard was recovered.
	shards = slices.DeleteFunc(shards, func(c *snippet.Collection) bool { return !c.Changing() })
	total := *first
	for _, part := range shards[1:] {
		total.Embedded += part.Embedded
		total.Next.Add(part.Next)
	}
	nearlyComplete := s.isNearlyComplete(&total)
	if slices.ContainsFunc(shards, (*snippet.Collection).Retiring) || total.NeedsConfirmation() {
		return nil
	}
	step, err := switchOf(shards)
	switch sinceClosing := time.Since(s.closedAt); {
	case err != nil:
		return err
	case sinceClosing < closingTime && total.Missing() == 0:
		return s.proposeStep(ctx, first, step)
	case nearlyComplete && sinceClosing > closingInterval:
		closing := &command.ModelChange{Step: command.ModelChange_CLOSE, Generation: step.Generation}
		err := s.proposeStep(ctx, first, closing)
		if err == nil {
			s.closedAt = time.Now()
		}
		return err
	}
	return nil
}

// lacksChange reports whether a shard has missed the beginning, because it has joined or was recovered since.
func (s *switcher) lacksChange(c *snippet.Collection) bool {
	return c.Next.Generation != s.waiting.Generation && c.Generation != s.waiting.Generation
}

// isNearlyComplete notes the progress of all shards, and reports whether only the texts of the last moments are left.
func (s *switcher) isNearlyComplete(total *snippet.Collection) bool {
	done := total.Next.Embedded + total.Next.Refused
	if !s.shrankAt.IsZero() && done > s.done {
		s.speed.add(float64(done - s.done))
	}
	s.done = done
	left := total.Missing() + total.Next.Late
	if left < s.least {
		s.least = left
		s.shrankAt = time.Now()
	}
	settled := time.Since(s.shrankAt) > settleTime
	return left == 0 || settled && float64(left) <= s.speed.perSecond()*closableWork.Seconds()
}

// switchOf returns the SWITCH for the shards of a changing collection, unless they have used different models (G6).
func switchOf(shards []*snippet.Collection) (*command.ModelChange, error) {
	chosen := shards[0].Next
	for _, c := range shards[1:] {
		switch next := c.Next; {
		case next.Embedded == 0: // it has no vectors that could differ
		case chosen.Embedded == 0:
			chosen = next
		case next.Dimension != chosen.Dimension || !SameModel(next.Model, chosen.Model):
			return nil, fmt.Errorf("one shard has used the model %q and another %q: "+
				"give all nodes the same embedder, and then reembed again", chosen.Model, next.Model)
		}
	}
	return &command.ModelChange{
		Step:       command.ModelChange_SWITCH,
		Generation: chosen.Generation,
		Model:      chosen.Model,
		Dimension:  uint32(chosen.Dimension),
	}, nil
}

// proposeStep applies a step in all shards. first is the collection in the default shard.
func (s *switcher) proposeStep(ctx context.Context, first *snippet.Collection, step *command.ModelChange) error {
	m := s.mutation(step)
	if step.GetStep() == command.ModelChange_COPY { // it must not bring back a change that was just cancelled
		m.Condition = &command.Condition{IfRevision: first.Revision}
	}
	timeout := max(s.stepTimeout, firstStepTimeout)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	r, err := s.node.shards.ProposeInAllShards(ctx, m)
	if ctx.Err() != nil {
		s.stepTimeout = min(2*timeout, proposeTimeout)
	}
	if err == nil && !r.GetOutcome().Applied() {
		return errors.New(r.GetDetail())
	}
	return err
}

// follow ends the change in this shard if it has ended in the default shard. Every step reaches all shards, so only a
// recovery, which loses the end of a log, causes that.
func (s *switcher) follow(ctx context.Context, first *snippet.Collection) error {
	step := &command.ModelChange{Generation: s.waiting.Generation}
	switch {
	case first.Generation == s.waiting.Generation:
		step.Step = command.ModelChange_SWITCH
		step.Model = first.Model
		step.Dimension = uint32(first.Dimension)
	case !first.Changing():
		step.Step = command.ModelChange_CANCEL
	default:
		return nil
	}
	// A refusal needs no report: the step is tried again while this shard has the waiting generation.
	_, err := s.node.Propose(ctx, &command.Command{Op: &command.Command_Mutation{Mutation: s.mutation(step)}})
	return err
}

func (s *switcher) mutation(step *command.ModelChange) *command.Mutation {
	m := &command.Mutation{
		Collection: s.name,
		Op:         &command.Mutation_PutCollection{PutCollection: &command.PutCollection{ModelChange: step}},
	}
	if step.GetStep() != command.ModelChange_SWITCH {
		m.Place = &command.Place{} // no setting changes, so the collection keeps its revision
	}
	return m
}
