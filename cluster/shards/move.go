package shards

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"math/bits"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

const (
	// stepBytes is how much a joint write moves, about. Meanwhile its documents are locked.
	stepBytes = 256 << 10
	// moveTimeout bounds a joint write that moves documents.
	moveTimeout = 30 * time.Second
	// moveShare is how much longer the mover rests than a step took. It is slower when the shards have much to do.
	moveShare = 1
	// pageCollections is how many collections are read at once for a new shard.
	pageCollections = 100
)

// Step is a joint write that moves documents to another shard.
type Step struct {
	Shard string // to which they move
	// Stage are commands for that shard that come first. They read the view.
	Stage iter.Seq2[*command.Command, error]
	// Here puts the documents there, and Away takes them out of this shard. nil: Stage is all.
	Here, Away *command.Mutation

	Documents, Bytes int
}

// moved says how far the moves of this node's shard are.
type moved struct {
	// gave is the number of the last move after which nothing was left.
	gave atomic.Uint64
	// documents and bytes are what this node has moved since its start, and left how many documents are still to move,
	// about.
	documents, bytes, left atomic.Uint64

	pass pass // only keepMoving uses it
}

// progress returns how many documents this node has moved to other shards, how many are left, about, and how many bytes
// it has moved.
func (s *Shards) progress() (documents, left, bytes uint64) {
	return s.moved.documents.Load(), s.moved.left.Load(), s.moved.bytes.Load()
}

// keepMoving does what takes long when slots move. It is a duty of the shard's leader.
func (s *Shards) keepMoving(ctx context.Context) {
	worked := time.Now()
	for contract.Pause(ctx, lookEvery) {
		g, err := s.own()
		if err != nil || !g.Leader().Self || s.catalog() == nil {
			continue
		}
		if err = s.move(ctx, g); err == nil && s.o.Name == Default {
			err = s.arrange(ctx, g)
		}
		if err == nil {
			worked = time.Now()
		} else if ctx.Err() == nil && time.Since(worked) >= logEvery {
			worked = time.Now()
			s.log.Warn("documents can't move between the shards now; trying again", "error", err)
		}
	}
}

// pass is one way through everything in the slots that this node's shard gives away.
type pass struct {
	move  uint64 // its number
	after []byte // where it goes on; nil: at the beginning
	moved uint64 // documents
	all   uint64 // how many documents there were to move, about
	// refused is how often in a row a client's write was in the way of a step. See smallerStep.
	refused int
	// closed: the shard is, because it was recovered. beyond is true after a step with nothing that was there already.
	closed, beyond bool
}

// smallerStep returns how many bytes the next step has. After a refusal it has fewer, and so fewer documents that
// clients write just now. After the smallest comes a large one again, because a document that is larger than a step
// takes longer.
func (p *pass) smallerStep() int { return stepBytes >> (2 * (p.refused % 4)) }

// move moves everything out of the slots that this node's shard gives away. After an error, it goes on from there. A
// new leader begins again, and finds what is left.
//
// If the shard was recovered, it has lost the end of its log, and some documents are here again that had moved away.
// They are the first ones that it finds. The shard is closed until they have gone.
func (s *Shards) move(ctx context.Context, g Group) error {
	told, c, closed := s.slots.Load(), s.catalog(), s.o.State.Closed()
	number := told.GetMove()
	if told == nil || number != c.GetMove() ||
		!closed && (number == s.moved.gave.Load() || len(receivers(c, s.o.Name)) == 0) {
		return nil
	}
	p := &s.moved.pass
	if p.move != number || closed && !p.closed {
		documents, err := countDocuments(ctx, g)
		if err != nil {
			return err
		}
		all, leaving := bitsIn(told.GetSlots()), bitsIn(told.GetLeaving())
		*p = pass{move: number, closed: closed, all: documents * leaving / max(all, 1)}
	}
	defer s.moved.left.Store(0)
	for end := false; !end; {
		if !g.Leader().Self {
			return nil
		}
		begun := time.Now()
		var err error
		if end, err = s.step(ctx, g, p); err != nil {
			return err
		}
		if p.closed && (end || p.beyond && !s.left(told)) {
			if err := s.reopen(ctx); err != nil {
				return err
			}
			p.closed = false
		}
		s.moved.left.Store(p.all - min(p.moved, p.all))
		contract.Pause(ctx, moveShare*time.Since(begun))
	}
	if len(receivers(c, s.o.Name)) == 0 {
		return nil
	}
	if find(c, s.o.Name).GetState() == command.ShardState_DRAINING && !s.quiet(ctx) {
		return nil
	}
	s.moved.gave.Store(number)
	s.log.Info("all documents of the slots that this shard gives away have moved", "documents", p.moved)
	return nil
}

// left reports whether a recovered shard has slots again that are another one's for good. It may have documents of
// these anywhere.
func (s *Shards) left(told *command.SetSlots) bool {
	_, has := s.o.State.Shard()
	return !bytes.Equal(has, told.GetSlots())
}

// reopen lets this node's shard serve again.
func (s *Shards) reopen(ctx context.Context) error {
	in := slotsIn(s.catalog(), s.o.Name)
	in.Open = true
	if err := s.tell(ctx, in); err != nil {
		return err
	}
	s.log.Info("the recovered shard serves again: it has no documents that are in others")
	return nil
}

func bitsIn(set []byte) (n uint64) {
	for _, b := range set {
		n += uint64(bits.OnesCount8(b))
	}
	return n
}

// step moves some documents, and says whether the pass is over.
func (s *Shards) step(ctx context.Context, g Group, p *pass) (end bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	v, err := g.ReadView(ctx, contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return false, err
	}
	defer v.Close()
	c := s.catalog()
	steps, next, err := v.Moves(ctx, p.after, p.smallerStep(), func(slot byte) string {
		if p.closed && shardOf(c, slot) != s.o.Name {
			return "" // all of it has moved before: what is here again is old
		}
		return nextOf(c, slot)
	})
	if err != nil {
		return false, err
	}
	p.beyond = false
	there := 0
	for _, step := range steps {
		known, done, err := s.moveTo(ctx, &step)
		if err != nil {
			return false, fmt.Errorf("to shard %s: %w", step.Shard, err)
		}
		if !done {
			p.refused++
			return false, nil // a document has changed: read it again
		}
		there += known
		p.moved += uint64(step.Documents)
		s.moved.documents.Add(uint64(step.Documents))
		s.moved.bytes.Add(uint64(step.Bytes))
	}
	p.after, p.refused, p.beyond = next, 0, there == 0 && len(steps) > 0
	return next == nil, nil
}

// moveTo does a step, and says how much of it was in the other shard already. done is false if something has changed.
func (s *Shards) moveTo(ctx context.Context, step *Step) (there int, done bool, err error) {
	if step.Stage != nil && step.Shard != "" {
		for c, err := range step.Stage {
			if err == nil {
				_, err = s.applied(ctx, step.Shard, c)
			}
			if err != nil {
				return 0, false, err
			}
		}
	}
	if step.Here == nil {
		return 0, true, nil
	}
	var r *command.Result
	if step.Shard == "" { // it only has to go
		r, err = s.to(ctx, s.o.Name, contract.Write{Authenticated: true},
			&command.Command{Op: &command.Command_Mutation{Mutation: step.Away}})
	} else {
		r, err = s.joint(ctx, contract.Write{Authenticated: true}, &command.Command{},
			[]*command.Mutation{step.Here, step.Away}, []string{step.Shard, s.o.Name}, nil)
	}
	if err != nil || r.GetOutcome() == command.Outcome_WRITE_CONFLICT {
		return 0, false, err
	}
	if !r.GetOutcome().Applied() {
		return 0, false, fmt.Errorf("%v: %s", r.GetOutcome(), r.GetDetail())
	}
	if len(r.GetItems()) > 0 {
		here := step.Here.GetMoveHere()
		there = len(here.GetDocuments()) + len(here.GetIdEntries()) - int(r.GetItems()[0].GetUpdated())
	}
	return there, true, nil
}

// applied has a shard apply a command, or returns an error.
func (s *Shards) applied(ctx context.Context, shard string, c *command.Command) (*command.Result, error) {
	r, err := s.to(ctx, shard, contract.Write{Authenticated: true}, c)
	if err == nil && !r.GetOutcome().Applied() {
		err = errors.New(r.GetDetail())
	}
	return r, err
}

// arrange lets slots begin to move if a shard is new or is to be empty. It is a duty of the default shard's leader.
func (s *Shards) arrange(ctx context.Context, g Group) error {
	now := s.catalog()
	next := divide(now)
	if next == nil {
		return nil
	}
	for _, shard := range now.GetShards() {
		if shard.GetState() == command.ShardState_JOINING {
			if err := s.copyCollections(ctx, g); err != nil {
				return fmt.Errorf("make the collections in shard %s: %w", shard.GetName(), err)
			}
			break
		}
	}
	_, err := s.change(ctx, next)
	return err
}

// Drain has a shard give away all that it has. The nodes of a drained shard can be stopped. The errors are
// *contract.MembershipError and those of ProposeFor.
func (s *Shards) Drain(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
	defer cancel()
	for {
		if err := s.Refresh(ctx); err != nil {
			return notApplied(err)
		}
		now := proto.CloneOf(s.catalog())
		if now != nil {
			now.ClusterId, now.Tokens, now.RateLimits = "", nil, nil // copies have them besides
		}
		next, err := drain(now, name)
		if err != nil || next == nil {
			return err
		}
		if done, err := s.change(ctx, next); done || err != nil {
			return err
		}
		if !contract.Pause(ctx, retryPause) {
			return contract.ErrExpired
		}
	}
}

// copyCollections makes the collections in new shards. Since those are in the catalog, all changes of collections are
// made there, too.
func (s *Shards) copyCollections(ctx context.Context, g Group) error {
	for after := ""; ; {
		v, err := g.ReadView(ctx, contract.Consistency{Level: contract.Linearizable})
		if err != nil {
			return err
		}
		list, err := v.Collections(after, pageCollections)
		v.Close()
		if err != nil || len(list) == 0 {
			return err
		}
		for _, c := range list {
			if err := s.copyCollection(ctx, g, c.Name); err != nil {
				return fmt.Errorf("collection %q: %w", c.Name, err)
			}
			after = c.Name
		}
	}
}

// copyCollection gives a collection the settings in all shards that it has in this one.
func (s *Shards) copyCollection(ctx context.Context, g Group, name string) error {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	for {
		v, err := g.ReadView(ctx, contract.Consistency{Level: contract.Linearizable})
		if err != nil {
			return err
		}
		c, err := v.Collection(name)
		v.Close()
		if err != nil || c == nil {
			return err
		}
		put := &command.PutCollection{
			Metric: (*string)(&c.Metric), Analyzer: (*string)(&c.Analyzer), Embedder: &c.Embedder,
			Approximate: &c.Approximate, CreatedMs: c.CreatedMs,
		}
		if c.Dimension > 0 {
			put.Dimension = proto.Uint32(uint32(c.Dimension))
		}
		r, err := s.ProposeFor(ctx, contract.Write{Authenticated: true}, &command.Command{
			Op: &command.Command_Mutation{Mutation: &command.Mutation{
				Collection: name,
				Condition:  &command.Condition{IfRevision: c.Revision},
				Place:      &command.Place{}, // it is no change of the settings
				Op:         &command.Mutation_PutCollection{PutCollection: put},
			}},
		})
		switch {
		case err != nil || r.GetOutcome().Applied():
			return err
		case r.GetOutcome() != command.Outcome_REVISION_MISMATCH: // else it has changed: read it again
			return errors.New(r.GetDetail())
		}
	}
}
