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
	// pauseFactor is how much longer the mover rests than a step took. It is slower when the shards have much to do.
	pauseFactor = 1
	// copyPageSize is how many collections are read at once for a new shard.
	copyPageSize = 100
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

// migrationState says how far the moves of this node's shard are.
type migrationState struct {
	// completed is the number of the last move after which nothing was left.
	completed atomic.Uint64
	// documents and bytes are what this node has moved since its start, and left how many documents are still to move,
	// about.
	documents, bytes, remaining atomic.Uint64

	scan scan // only keepMoving uses it
}

// progress returns how many documents this node has moved to other shards, how many are left, about, and how many bytes
// it has moved.
func (s *Shards) progress() (documents, remaining, bytes uint64) {
	return s.migration.documents.Load(), s.migration.remaining.Load(), s.migration.bytes.Load()
}

// migrateLoop does what takes long when slots move. It is a duty of the shard's leader.
func (s *Shards) migrateLoop(ctx context.Context) {
	quietSince := time.Now()
	for contract.Pause(ctx, pollInterval) {
		g, err := s.servingGroup()
		if err != nil || !g.Leader().Self || s.catalog() == nil {
			continue
		}
		if err = s.migrate(ctx, g); err == nil && s.o.Name == Default {
			err = s.startRebalance(ctx, g)
		}
		if err == nil {
			quietSince = time.Now()
		} else if ctx.Err() == nil && time.Since(quietSince) >= logInterval {
			quietSince = time.Now()
			s.log.Warn("documents can't move between the shards now; trying again", "error", err)
		}
	}
}

// scan is one way through everything in the slots that this node's shard gives away.
type scan struct {
	move  uint64 // its number
	after []byte // where it goes on; nil: at the beginning
	moved uint64 // documents
	total uint64 // how many documents there were to move, about
	// conflicts is how often in a row a client's write was in the way of a step. See smallerStep.
	conflicts int
	// closed: the shard is, because it was recovered. beyond is true after a step with nothing that was there already.
	closed, pastDuplicates bool
}

// stepSize returns how many bytes the next step has. After a refusal it has fewer, and so fewer documents that
// clients write just now. After the smallest comes a large one again, because a document that is larger than a step
// takes longer.
func (p *scan) stepSize() int { return stepBytes >> (2 * (p.conflicts % 4)) }

// migrate moves everything out of the slots that this node's shard gives away. After an error, it goes on from there. A
// new leader begins again, and finds what is left.
//
// If the shard was recovered, it has lost the end of its log, and some documents are here again that had moved away.
// They are the first ones that it finds. The shard is closed until they have gone.
func (s *Shards) migrate(ctx context.Context, g Group) error {
	assigned, c, closed := s.assignedSlots.Load(), s.catalog(), s.o.State.Closed()
	number := assigned.GetMove()
	if assigned == nil || number != c.GetMove() ||
		!closed && (number == s.migration.completed.Load() || len(migrationTargets(c, s.o.Name)) == 0) {
		return nil
	}
	p := &s.migration.scan
	if p.move != number || closed && !p.closed {
		documents, err := countDocuments(ctx, g)
		if err != nil {
			return err
		}
		all, leaving := countBits(assigned.GetSlots()), countBits(assigned.GetLeaving())
		*p = scan{move: number, closed: closed, total: documents * leaving / max(all, 1)}
	}
	defer s.migration.remaining.Store(0)
	for end := false; !end; {
		if !g.Leader().Self {
			return nil
		}
		begun := time.Now()
		var err error
		if end, err = s.migrateStep(ctx, g, p); err != nil {
			return err
		}
		if p.closed && (end || p.pastDuplicates && !s.holdsForeignSlots(assigned)) {
			if err := s.reopen(ctx); err != nil {
				return err
			}
			p.closed = false
		}
		s.migration.remaining.Store(p.total - min(p.moved, p.total))
		contract.Pause(ctx, pauseFactor*time.Since(begun))
	}
	if len(migrationTargets(c, s.o.Name)) == 0 {
		return nil
	}
	if findShard(c, s.o.Name).GetState() == command.ShardState_DRAINING && !s.awaitNoCommitRecords(ctx) {
		return nil
	}
	s.migration.completed.Store(number)
	s.log.Info("all documents of the slots that this shard gives away have moved", "documents", p.moved)
	return nil
}

// holdsForeignSlots reports whether a recovered shard has slots again that are another one's for good. It may have documents of
// these anywhere.
func (s *Shards) holdsForeignSlots(assigned *command.SetSlots) bool {
	_, has := s.o.State.Shard()
	return !bytes.Equal(has, assigned.GetSlots())
}

// reopen lets this node's shard serve again.
func (s *Shards) reopen(ctx context.Context) error {
	in := slotAssignment(s.catalog(), s.o.Name)
	in.Open = true
	if err := s.assignSlots(ctx, in); err != nil {
		return err
	}
	s.log.Info("the recovered shard serves again: it has no documents that are in others")
	return nil
}

func countBits(set []byte) (n uint64) {
	for _, b := range set {
		n += uint64(bits.OnesCount8(b))
	}
	return n
}

// migrateStep moves some documents, and says whether the pass is over.
func (s *Shards) migrateStep(ctx context.Context, g Group, p *scan) (end bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, moveTimeout)
	defer cancel()
	v, err := g.ReadView(ctx, contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return false, err
	}
	defer v.Close()
	c := s.catalog()
	steps, next, err := v.Moves(ctx, p.after, p.stepSize(), func(slot byte) string {
		if p.closed && shardOf(c, slot) != s.o.Name {
			return "" // all of it has moved before: what is here again is old
		}
		return targetOf(c, slot)
	})
	if err != nil {
		return false, err
	}
	p.pastDuplicates = false
	duplicates := 0
	for _, step := range steps {
		present, done, err := s.transfer(ctx, &step)
		if err != nil {
			return false, fmt.Errorf("to shard %s: %w", step.Shard, err)
		}
		if !done {
			p.conflicts++
			return false, nil // a document has changed: read it again
		}
		duplicates += present
		p.moved += uint64(step.Documents)
		s.migration.documents.Add(uint64(step.Documents))
		s.migration.bytes.Add(uint64(step.Bytes))
	}
	p.after, p.conflicts, p.pastDuplicates = next, 0, duplicates == 0 && len(steps) > 0
	return next == nil, nil
}

// transfer does a step, and says how much of it was in the other shard already. done is false if something has changed.
func (s *Shards) transfer(ctx context.Context, step *Step) (present int, done bool, err error) {
	if step.Stage != nil && step.Shard != "" {
		for c, err := range step.Stage {
			if err == nil {
				_, err = s.proposeApplied(ctx, step.Shard, c)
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
		r, err = s.proposeTo(ctx, s.o.Name, contract.Write{Authenticated: true},
			&command.Command{Op: &command.Command_Mutation{Mutation: step.Away}})
	} else {
		r, err = s.runTxn(ctx, contract.Write{Authenticated: true}, &command.Command{},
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
		present = len(here.GetDocuments()) + len(here.GetIdEntries()) - int(r.GetItems()[0].GetUpdated())
	}
	return present, true, nil
}

// proposeApplied has a shard apply a command, or returns an error.
func (s *Shards) proposeApplied(ctx context.Context, shard string, c *command.Command) (*command.Result, error) {
	r, err := s.proposeTo(ctx, shard, contract.Write{Authenticated: true}, c)
	if err == nil && !r.GetOutcome().Applied() {
		err = errors.New(r.GetDetail())
	}
	return r, err
}

// startRebalance lets slots begin to move if a shard is new or is to be empty. It is a duty of the default shard's leader.
func (s *Shards) startRebalance(ctx context.Context, g Group) error {
	current := s.catalog()
	next := rebalance(current)
	if next == nil {
		return nil
	}
	for _, shard := range current.GetShards() {
		if shard.GetState() == command.ShardState_JOINING {
			if err := s.copyCollections(ctx, g); err != nil {
				return fmt.Errorf("make the collections in shard %s: %w", shard.GetName(), err)
			}
			break
		}
	}
	_, err := s.updateCatalog(ctx, next)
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
		current := proto.CloneOf(s.catalog())
		if current != nil {
			current.ClusterId, current.Tokens, current.RateLimits = "", nil, nil // copies have them besides
		}
		next, err := beginDrain(current, name)
		if err != nil || next == nil {
			return err
		}
		if done, err := s.updateCatalog(ctx, next); done || err != nil {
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
		list, err := v.Collections(after, copyPageSize)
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
