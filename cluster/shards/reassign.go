package shards

import (
	"cmp"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A batch may delete a document and create another one with its id, whose place is elsewhere. No signpost can be set
// for that one before, because the old one needs it. So the batch hands the id over, in steps of its joint write: it
// releases the id where the old document was, creates the new one, and gives it the signpost.

// handOver is what a plan has learned about that. Most batches need none of it: their new document has the old owner.
type handOver struct {
	// refused: a shard has refused a new document. From then on, all ids of deleted documents are handed over.
	refused bool
	// guessed are the operations before which the document may be gone, because those of some owner were deleted; false:
	// it wasn't.
	guessed map[int]bool
	// needed has the dimension that operations give to a collection that the batch has deleted and created again.
	needed map[int]*command.ResultCollection
	steps  map[step]*place
}

// step names a step of a hand-over: the client's operation that needs it, and what it does in which slot.
type step struct {
	of   int
	does action
	slot byte
}

type action int

const (
	releasing action = iota
	writing
	giving
)

// story is what the operations of a batch so far have done.
type story struct {
	lives map[string]*life
	// emptied are the owners whose documents they have deleted, and dropped says that they have deleted the collection.
	emptied map[snippet.Owner]bool
	dropped bool
	missing bool // they haven't created it again
}

// life is the document that an id has at some point of a batch.
type life struct {
	at    *place
	owner snippet.Owner // zero: it has none, or the node doesn't know
	put   bool          // by the batch
	ended bool          // the batch has deleted it
}

// note takes note of what an operation does to more than its own document.
func (s *story) note(m *command.Mutation) {
	if m.GetDeleteCollection() != nil {
		*s = story{dropped: true, missing: true}
	}
	if m.GetPutCollection() != nil || m.GetPutDocument() != nil {
		s.missing = false
	}
	owner := ownerOf(m.GetDeleteOwner().GetOwner())
	if owner.IsZero() {
		return
	}
	if s.emptied == nil {
		s.emptied = map[snippet.Owner]bool{}
	}
	s.emptied[owner] = true
	for _, l := range s.lives {
		l.ended = l.ended || l.owner == owner
	}
}

// planDocument adds a mutation of one document, with the steps that hand its id over.
func (p *plan) planDocument(before *story, i int, m *command.Mutation) {
	id, put := m.DocumentID(), m.GetPutDocument() != nil
	l := p.life(before, i, m)
	// A client that may only touch one owner's documents gives no id to another one.
	anew := put && p.c.GetScope() == nil && (l.ended && (p.refused || l.put || l.at.fresh) || p.guessed[i])
	if !anew {
		p.operations = append(p.operations, operation{mutation: m, of: i, at: l.at})
		switch {
		case put && l.ended:
			*l = life{at: l.at, owner: p.owner(m), put: true}
		case put:
			l.owner, l.put = cmp.Or(p.owner(m), l.owner), true
		case m.GetDeleteDocument() != nil:
			l.ended = true
		}
		return
	}
	old, own := l.at, l.at.own
	number := max(old.signpost, old.followed.GetVersion())
	add := func(of int, at *place, step *command.Mutation) {
		step.Collection = p.collection
		p.operations = append(p.operations, operation{mutation: step, of: of, at: at})
	}
	release := &command.Mutation_ReleaseId{
		ReleaseId: &command.ReleaseID{Id: id, IdEntryVersion: number, OwnerSlot: uint32(old.slot)},
	}
	// These are parts of the operation before: the first result of an operation is the client's.
	if l.put || !old.fresh {
		add(i-1, p.step(step{i, releasing, old.slot}, own), &command.Mutation{Op: release})
	}
	if old.slot != own && !old.fresh {
		add(i-1, p.step(step{i, releasing, own}, own), &command.Mutation{Op: release})
	}
	*l = life{owner: p.owner(m), put: true}
	l.at = p.step(step{i, writing, command.DocumentSlot(p.collection, id, l.owner)}, own)
	p.operations = append(p.operations, operation{mutation: m, of: i, at: l.at})
	give := &command.IDEntry{Id: id, Owner: m.GetPutDocument().GetOwner(), Above: number}
	add(i, p.step(step{i, giving, own}, own), &command.Mutation{Op: &command.Mutation_AssignId{AssignId: give}})
}

// life returns the document that a mutation finds.
func (p *plan) life(before *story, i int, m *command.Mutation) *life {
	id := m.DocumentID()
	if l := before.lives[id]; l != nil {
		return l
	}
	l, own := &life{}, command.Slot(p.collection, id)
	if before.dropped {
		l.at, l.ended = p.step(step{i, writing, own}, own), true
	} else {
		if l.at = p.places[id]; l.at == nil {
			l.at = &place{own: own, home: command.DocumentSlot(p.collection, id, p.owner(m))}
			l.at.begin()
			p.places[id] = l.at
		}
		l.owner = ownerOf(l.at.followed.GetOwner())
		l.ended = before.emptied[l.owner]
	}
	if before.lives == nil {
		before.lives = map[string]*life{}
	}
	before.lives[id] = l
	return l
}

// step returns the place of a step, which remembers whether its slot has moved on.
func (p *plan) step(s step, own byte) *place {
	if p.steps[s] == nil {
		if p.steps == nil {
			p.steps = map[step]*place{}
		}
		p.steps[s] = &place{own: own, home: s.slot, slot: s.slot, step: true, fresh: s.does == writing}
	}
	return p.steps[s]
}

// handsOver reports whether a batch was refused for what it does after a deletion. Then the plan has learned
// something.
func (p *plan) handsOver(r *command.Result) bool {
	if !r.GetOutcome().OfShards() || p.c.GetScope() != nil || int(r.GetFailedOperation()) >= len(p.operations) {
		return false
	}
	o := p.operations[r.GetFailedOperation()]
	var dropped, emptied, deleted bool
	for _, m := range p.mutations()[:o.of] {
		dropped = dropped || m.GetDeleteCollection() != nil
		emptied = emptied || m.GetDeleteOwner() != nil
		deleted = deleted || m.GetDeleteDocument() != nil && m.DocumentID() == o.mutation.DocumentID()
	}
	switch {
	case r.GetOutcome() == command.Outcome_COLLECTION_NEEDED && dropped:
		if p.needed == nil {
			p.needed = map[int]*command.ResultCollection{}
		}
		p.needed[o.of] = r.GetCollection()
		return true
	case o.mutation.GetPutDocument() == nil || o.at.step || !p.displaced(o, r):
		return false
	case !p.refused && (deleted || emptied):
		p.refused = true
		return true
	case emptied && r.GetMove() == 0:
		p.guess(o.of)
		return true
	}
	return false
}

// guess hands over the id of an operation, and of all others whose documents were found where no signpost names the
// owner.
func (p *plan) guess(of int) {
	if p.guessed == nil {
		p.guessed = map[int]bool{}
	}
	for _, o := range p.operations {
		_, tried := p.guessed[o.of]
		if o.of > of && !tried && o.mutation.GetPutDocument() != nil && o.at.slot == o.at.own && o.at.slot != o.at.home {
			p.guessed[o.of] = true
		}
	}
	p.guessed[of] = true
}

// displaced reports whether a shard has refused a new document because it looked for it at another place than its own.
func (p *plan) displaced(o operation, r *command.Result) bool {
	if r.GetOutcome() == command.Outcome_ID_ENTRY_NEEDED {
		return o.at.followed != nil && ownerOf(o.at.followed.GetOwner()) != p.owner(o.mutation)
	}
	return r.GetOutcome() == command.Outcome_WRONG_SHARD
}

// forgetSteps begins again with an id after a shard has refused a step of its hand-over. It reports whether the shard
// has told why.
func (p *plan) forgetSteps(o operation, r *command.Result) bool {
	p.steps, p.refused = nil, false
	at := p.places[o.mutation.GetReleaseId().GetId()]
	if at == nil {
		return false
	}
	if p.guessed[o.of+1] {
		p.guessed[o.of+1] = false
	}
	at.begin()
	if to := r.GetIdEntries(); r.GetMove() == 0 && len(to) > 0 {
		at.follow(to[0], p.collection)
		return true
	}
	return false
}
