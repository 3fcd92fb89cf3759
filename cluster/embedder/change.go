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

// This file changes a collection's model. The old model's vectors, the serving generation, answer searches while the
// new model's vectors, the waiting generation, are made. The usual scan and batches make the vectors of both. When the
// waiting generation is complete, all shards switch to it, and the old generation is retired and removed. DESIGN.md has
// the states and the invariants.

const (
	// An attempt to switch usually begins when no text is left to embed. Under constant writes that never happens, so
	// an attempt may also begin once the backlog has not shrunk for settleTime.
	settleTime = 2 * time.Second
	// closableWork is the largest backlog with which an attempt to switch begins, as the time to embed it.
	closableWork = 5 * time.Second
	// closingTime is how long an attempt to switch lasts. During an attempt, a text gets the old model's vector only
	// after the new model's vector, so closingTime also limits that delay.
	closingTime = 10 * time.Second
	// closingInterval is the least time between the starts of two attempts to switch. Between attempts, texts get the
	// old model's vector without delay, even if the new model is down.
	closingInterval = 3 * closingTime
	// firstStepTimeout is the initial timeout of the transaction that applies a step of the change in all shards. It is
	// short, because a shard that has prepared the step blocks writes to the collection. The timeout doubles each time
	// it expires, so that a slow cluster still succeeds.
	firstStepTimeout = time.Second
	// The pause between two reads of the shards' progress doubles from the first of these values up to the second.
	shortestProgressPause, longestProgressPause = 50 * time.Millisecond, time.Second
)

// withWaiting appends each waiting generation to a list of collections, as if it were a collection of its own. It skips
// a collection whose retired generation is still being removed, so that no snippet has three vectors (G2).
func withWaiting(all []snippet.Collection) []snippet.Collection {
	for i := range all {
		if c := &all[i]; c.Changing() && !c.Retiring() {
			all = append(all, *c.Waiting())
		}
	}
	return all
}

// superviseChanges keeps one goroutine running for each waiting or retired generation. It cancels the goroutine when
// its generation has left that state.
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
		if c.Changing() {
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

// noteClosing records in the cursor of a serving generation whether an attempt to switch is in progress.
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

// holdBack acts only during an attempt to switch. It takes the texts that lack the new model's vector out of a batch
// for the old model, and puts them in w's retry queue. The switch waits for the texts that have only an old vector, and
// this way no more of those arise, even under constant writes. A text is held only until it has its new vector, not
// until the switch, so it never waits for another shard.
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

// recordRefused records that some texts will get no vector from the new model, so that the switch doesn't wait for
// them.
func (t *term) recordRefused(c *snippet.Collection, numbers []uint64) {
	set := &command.SetVectors{CollectionId: c.ID, Space: c.Space}
	for _, number := range numbers {
		set.Vectors = append(set.Vectors, &command.NumberedVector{Number: number})
	}
	r, err := t.propose(&command.Mutation{Collection: c.Name, Op: &command.Mutation_SetVectors{SetVectors: set}})
	// A command can exceed its work limit when it has to find snippets that have moved within large documents. Retry
	// with one snippet for each command, as store does.
	if err == nil && r.GetOutcome() == command.Outcome_LIMIT_EXCEEDED && len(numbers) > 1 {
		for one := range slices.Chunk(numbers, 1) {
			t.recordRefused(c, one)
		}
	}
}

// recordBlank calls recordRefused for blank texts in the background, because the polling goroutine must not wait for a
// write. The numbers gather in cur.blank, and at most one goroutine for each cursor writes them.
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
			some := slices.Clone(cur.blank[:min(len(cur.blank), scanBatch)])
			t.mu.Unlock()
			t.recordRefused(c, some)
			t.mu.Lock()
			cur.blank = cur.blank[len(some):]
			more = len(cur.blank) > 0
			t.mu.Unlock()
		}
	})
}

// switcher watches the shards' progress, and switches a collection to its waiting generation when that is complete. A
// new leader simply starts a new switcher: none of this state has to be handed over.
type switcher struct {
	*term
	name    string
	waiting snippet.NextGeneration // as it was at the start

	// least is the smallest number of texts left to embed so far. shrankAt is when least last fell.
	least    uint64
	shrankAt time.Time
	// done is how many texts the new model has embedded or refused. speed is how fast that number grows.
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
		err := s.advance(ctx)
		s.note(s.waiting.Space, func(p *progress) { p.switchError = err })
		pause = min(2*pause, longestProgressPause)
		if time.Since(s.closedAt) < closingTime { // poll often, to switch before the attempt ends
			pause = shortestProgressPause
		}
	}
}

// advance reads the shards' progress once, and proposes the next step of the change if one is due. If it fails,
// Embedders.Progress reports the error as the reason why the switch waits.
func (s *switcher) advance(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	shards, err := s.node.CollectionInShards(ctx, s.name)
	if err != nil || len(shards) == 0 {
		return err
	}
	first := shards[0]
	switch {
	case !s.node.IsDefaultShard():
		return s.follow(ctx, first)
	case first.Next.Generation != s.waiting.Generation:
		return nil // the change has just ended
	case slices.ContainsFunc(shards, s.lacksChange):
		return s.proposeStep(ctx, first, command.CopyOfChange(first))
	}
	// Ignore the shards that have switched already. There can be such shards if a recovery of the default shard has
	// lost the switch.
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

// lacksChange reports whether a shard knows nothing of this change of the model. That happens if the shard has joined
// or was recovered after the change began.
func (s *switcher) lacksChange(c *snippet.Collection) bool {
	return c.Next.Generation != s.waiting.Generation && c.Generation != s.waiting.Generation
}

// isNearlyComplete records the progress of all shards, and reports whether an attempt to switch may begin: either no
// text is left to embed, or the backlog is small and has stopped shrinking.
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

// switchOf returns the SWITCH step for a changing collection. It fails if the shards have made their new vectors with
// different models (G6).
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
	r, err := s.node.ProposeInAllShards(ctx, m)
	if ctx.Err() != nil {
		s.stepTimeout = min(2*timeout, proposeTimeout)
	}
	if err == nil && !r.GetOutcome().Applied() {
		return errors.New(r.GetDetail())
	}
	return err
}

// follow runs outside the default shard. If the default shard has switched or cancelled the change, follow does the
// same in this shard. Usually there is nothing to do, because every step is applied in all shards. They differ only
// after a recovery, which can lose the end of a shard's log.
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
