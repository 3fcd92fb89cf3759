package fsm

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

// What a shard answers if a document isn't here, or its id may be taken elsewhere. A state of a cluster without shards
// refuses nothing here.

func (c *change) home(owner snippet.Owner, id string) byte {
	return command.DocumentSlot(c.name, id, owner)
}

// elsewhereFor refuses to change an owner's documents together if some may be in another shard, or a joint write makes
// one.
func (c *change) elsewhereFor(owner snippet.Owner) error {
	if c.sys.shard == nil {
		return nil
	}
	home, move := c.home(owner, ""), uint64(0)
	if c.handsOver() { // while the home moves, a joint write may have a part in both shards
		move = c.where.GetMove()
	}
	both := move != 0 && move == c.sys.shard.move() && c.sys.shard.leaving(home)
	if err := c.wrongShard(home, move); err != nil && !both {
		return err
	}
	return c.locked(target{collection: c.name, id: command.OwnerKey(owner)})
}

// asked returns the slot in which the node looks for a document.
func (c *change) asked(id string) byte {
	if c.where != nil {
		return byte(c.where.GetSlot())
	}
	return command.Slot(c.name, id)
}

// elsewhere refuses to change a document that isn't here, if it may be in another shard.
func (c *change) elsewhere(id string) error {
	if c.sys.shard == nil || c.wasHere(id, nil) || c.where.GetIdReleased() { // misplaced has looked at the slot of a fresh one
		return nil
	}
	own, asked := command.Slot(c.name, id), c.asked(id)
	wrong := c.wrongShard(asked, c.where.GetMove())
	if asked != own && wrong == nil && !c.finishing {
		return c.outdated(id)
	}
	if asked != own || wrong != nil && !c.sys.shard.leaving(own) {
		return wrong
	}
	if !c.scope.IsZero() {
		return cmp.Or(wrong, c.notMine(c.home(c.scope, id)))
	}
	s, err := c.signpost(id)
	if err != nil || s.Owner.IsZero() {
		return cmp.Or(err, wrong)
	}
	return signposted(id, s)
}

// noteRemoved remembers that a document was here when the command began. So this shard goes on answering for its id,
// also if that leaves: if the command is refused, the document is still there.
func (c *change) noteRemoved(d *snippet.Document) {
	if c.sys.shard == nil {
		return
	}
	if c.removed == nil {
		c.removed = map[target]snippet.Owner{}
	}
	c.removed[target{collection: c.name, id: d.ID}] = d.Owner
}

// wasHere reports whether the command has deleted a document while slots leave, of an owner unless that is nil.
func (c *change) wasHere(id string, owner *snippet.Owner) bool {
	of, removed := c.removed[target{collection: c.name, id: id}]
	return removed && (owner == nil || of == *owner) && !empty(c.sys.shard.row.GetLeaving())
}

// misplaced refuses a command about a document if this shard doesn't have the slot in which the node looks for it, or
// if that leaves and has nothing of the id any more. So the answer, and its idempotency key, are where they are looked
// for later.
func (c *change) misplaced(m *command.Mutation) error {
	id := m.DocumentID()
	if id == "" || c.finishing || c.wasHere(id, nil) && !c.where.GetIdReleased() {
		return nil
	}
	asked := c.asked(id)
	wrong := c.wrongShard(asked, c.where.GetMove())
	if wrong == nil || c.where.GetIdReleased() || !c.sys.shard.leaving(asked) || c.coll == nil {
		return wrong
	}
	// A joint write may be making the document. The new shard would make another one.
	if err := c.locked(target{collection: c.name, id: id}); err != nil {
		return err
	}
	own := command.Slot(c.name, id)
	d, err := c.b.Document(c.coll.ID, id)
	if err != nil || d != nil && (asked == own || asked == c.home(d.Owner, id)) {
		return err
	}
	s, err := c.signpost(id)
	if err != nil || asked == own && !s.Owner.IsZero() {
		return err
	}
	return wrong
}

// arriving refuses to change a document whose slot still arrives, unless the shard that it leaves was asked before:
// that one may have answered the command already, under its idempotency key. owner is whose document the command is
// about.
func (c *change) arriving(d *snippet.Document, owner snippet.Owner) error {
	if d == nil || c.sys.shard == nil {
		return nil
	}
	home := c.home(d.Owner, d.ID)
	if !contains(c.sys.shard.row.GetArriving(), home) || c.asked(d.ID) == home {
		return nil
	}
	s, err := c.signpost(d.ID)
	switch {
	case err != nil:
		return err
	case d.Owner.IsZero(): // the slot of the id leads to it
		return c.signpostNeeded(d.ID, owner, s)
	}
	return signposted(d.ID, &storage.IDEntry{Version: s.Version, Owner: d.Owner})
}

// notMine refuses a command that looked in another slot than that of the document's owner, unless this shard has both.
func (c *change) notMine(home byte) error {
	if c.finishing || c.sys.shard.has(home) {
		return nil
	}
	return refuse(command.Outcome_WRONG_SHARD, "another shard than %q has slot %d", c.sys.shard.row.GetShard(), home)
}

// signpost returns the signpost of an id, with the number 0 if there is none.
func (c *change) signpost(id string) (*storage.IDEntry, error) {
	s, err := c.b.IDEntry(c.coll.ID, id)
	if s == nil {
		s = &storage.IDEntry{}
	}
	return s, err
}

// mayCreate refuses to create a document whose place is in another shard, or whose id may be taken there.
func (c *change) mayCreate(id string, owner snippet.Owner) error {
	s := c.sys.shard
	if s == nil {
		return nil
	}
	if err := c.locked(emptied(c.name, owner)); err != nil {
		return err
	}
	if c.where.GetIdReleased() {
		return c.riseAbove(c.where.GetRevision())
	}
	if c.wasHere(id, &owner) {
		return nil
	}
	own, home, asked := command.Slot(c.name, id), c.home(owner, id), c.asked(id)
	here, err := &storage.IDEntry{}, error(nil)
	if c.coll != nil {
		if here, err = c.signpost(id); err != nil {
			return err
		}
	}
	switch wrong := c.wrongShard(asked, c.where.GetMove()); {
	case wrong == nil:
	case asked != own || here.Owner.IsZero() || !s.leaving(own):
		return wrong
	case here.Version > c.where.GetFencedVersion():
		return signposted(id, here)
	default: // the signpost must go before the new shard may create the document
		return c.signpostNeeded(id, snippet.Owner{}, &storage.IDEntry{Version: here.Version})
	}
	if asked != home {
		err = c.notMine(home)
	}
	if err != nil || c.coll == nil {
		return err
	}
	if err := c.riseAbove(c.where.GetRevision()); err != nil {
		return err
	}
	number := c.where.GetIdEntryVersion()
	there := c.home(here.Owner, id)
	switch knows := s.has(own) || own == home; {
	case knows && here.Owner.IsZero():
	case knows && here.Version > c.where.GetFencedVersion() && there != asked && !s.has(there) && !c.finishing:
		return signposted(id, here)
	case knows:
		c.b.PutIDEntry(c.coll.ID, id, storage.IDEntry{Version: here.Version})
	case c.finishing || number > s.barred() && (number > here.Version || number == here.Version && here.Owner == owner):
	default:
		return c.signpostNeeded(id, owner, here)
	}
	return nil
}

// signpostNeeded refuses to create a document until the shard with the id's slot knows of it.
func (c *change) signpostNeeded(id string, owner snippet.Owner, here *storage.IDEntry) error {
	needed := &command.IDEntry{Id: id, Owner: messageOf(owner), Above: max(here.Version, c.sys.shard.barred())}
	if here.Owner.IsZero() {
		needed.Version = here.Version
	}
	return &refusal{
		outcome:   command.Outcome_ID_ENTRY_NEEDED,
		detail:    fmt.Sprintf("the shard with the id %q must know of the document first", id),
		signposts: []*command.IDEntry{needed},
	}
}

// needs notes that a document creates its collection or gives it a dimension.
func (c *change) needs(dimension int) {
	if c.sys.shard != nil && (c.needed == nil || c.needed.GetName() == c.name) {
		if c.needed == nil {
			c.neededBy = uint32(c.operation)
		}
		c.needed = &command.ResultCollection{Name: c.name, Dimension: uint32(dimension)}
	}
}

// collectionNeeded refuses a command that would otherwise be applied, because collections must be the same in all
// shards.
func (x *execution) collectionNeeded() error {
	return &refusal{
		outcome:    command.Outcome_COLLECTION_NEEDED,
		detail:     fmt.Sprintf("collection %q must be the same in all shards", x.needed.GetName()),
		collection: x.needed,
	}
}

// signposted refuses a command about a document that is, or was, at the home of its owner.
func signposted(id string, s *storage.IDEntry) error {
	return &refusal{
		outcome:   command.Outcome_REDIRECTED,
		detail:    fmt.Sprintf("document %q is in another shard", id),
		signposts: []*command.IDEntry{signpostOf(id, s)},
	}
}

func signpostOf(id string, s *storage.IDEntry) *command.IDEntry {
	return &command.IDEntry{Id: id, Owner: messageOf(s.Owner), Version: s.Version}
}

func messageOf(o snippet.Owner) *command.Owner { return &command.Owner{Type: o.Type, Id: o.ID} }

// otherSignposts adds to a refusal the signposts that the rest of the batch would be refused for, so that the node can
// see to all of them at once. If the document is in the shard to which its slot moves, it adds the ids of others there.
func (x *execution) otherSignposts(refused error, rest []*command.Mutation) error {
	var r *refusal
	if !errors.As(refused, &r) || r.signposts == nil && r.move == 0 {
		return refused
	}
	if x.needed != nil && r.signposts != nil { // signposts are for a collection that exists
		return x.collectionNeeded()
	}
	for _, m := range rest {
		c, err := x.change(m)
		if err != nil {
			return err
		}
		id := m.DocumentID()
		named := slices.ContainsFunc(r.signposts, func(s *command.IDEntry) bool { return s.GetId() == id })
		if id == "" || c.coll == nil || named || c.where.GetIdReleased() {
			continue
		}
		d, err := c.b.Document(c.coll.ID, id)
		if err != nil {
			return err
		}
		if d != nil {
			continue
		}
		if put := m.GetPutDocument(); put != nil {
			err = c.mayCreate(id, c.ownerFor(put))
		} else {
			err = c.elsewhere(id)
		}
		var also *refusal
		switch {
		case err == nil:
		case !errors.As(err, &also):
			return err
		case also.outcome == r.outcome && also.move != 0:
			r.signposts = append(r.signposts, &command.IDEntry{Id: id})
		case also.outcome == r.outcome:
			r.signposts = append(r.signposts, also.signposts...)
		}
	}
	return r
}

// signposts checks a command about signposts and calls each for those whose id has no document here. Each signpost
// has a result of its own.
func (x *execution) signposts(
	in *command.IDEntries,
	each func(c *change, want *command.IDEntry, here *storage.IDEntry) (*command.Result, error),
) (*command.Result, error) {
	if n := len(in.GetIdEntries()); x.sys.shard == nil || n == 0 || n > snippet.MaxBatch {
		return nil, refuse(command.Outcome_INVALID, "a shard takes 1 to %d signposts at once, these are %d",
			snippet.MaxBatch, n)
	}
	c, err := x.change(&command.Mutation{
		Collection: in.GetCollection(), Place: &command.Place{Move: in.GetMove()},
	})
	if err != nil {
		return nil, err
	}
	if err := c.requireCollection(); err != nil {
		return nil, err
	}
	r := &command.Result{Outcome: command.Outcome_DONE}
	for _, want := range in.GetIdEntries() {
		id, owner := want.GetId(), ownerOf(want.GetOwner())
		if err := cmp.Or(snippet.ValidateID("id", id), snippet.ValidateOwner("owner", owner)); err != nil {
			return nil, invalid(err)
		}
		if err := x.locked(target{collection: c.name, id: id}); err != nil {
			return nil, err
		}
		d, err := c.read(id)
		if err != nil {
			return nil, err
		}
		if d != nil {
			r.Items = append(r.Items, &command.Result{Outcome: command.Outcome_ALREADY_EXISTS})
			continue
		}
		here, err := c.signpost(id)
		if err != nil {
			return nil, err
		}
		item, err := each(c, want, here)
		if err != nil {
			return nil, err
		}
		r.Items = append(r.Items, item)
	}
	return r, c.b.PutCollection(c.coll) // a document that had expired is gone
}

// setSignpost sets a signpost in the shard with the id's slot. It replaces one that leads to another owner only up to
// the number that the sender has barred there. Without an owner, nothing is left but the number.
func (x *execution) setSignpost(
	c *change, want *command.IDEntry, here *storage.IDEntry,
) (*command.Result, error) {
	own, owner := command.Slot(c.name, want.GetId()), ownerOf(want.GetOwner())
	wrong := x.wrongShard(own, c.where.GetMove())
	if wrong != nil && (here.Owner.IsZero() || !x.sys.shard.leaving(own)) {
		return nil, wrong
	}
	r := &command.Result{Outcome: command.Outcome_DONE}
	switch {
	case here.Owner.IsZero() || here.Version <= want.GetVersion(), here.Owner == owner && here.Version <= want.GetAbove():
		here = c.putSignpost(want.GetId(), owner, here, max(want.GetVersion(), want.GetAbove()))
	case here.Owner != owner:
		r.Outcome = command.Outcome_REDIRECTED
	}
	r.IdEntries = []*command.IDEntry{signpostOf(want.GetId(), here)}
	return r, nil
}

// putSignpost writes a signpost with a higher number than the id ever had.
func (c *change) putSignpost(id string, owner snippet.Owner, here *storage.IDEntry, above uint64) *storage.IDEntry {
	next := &storage.IDEntry{Version: 1 + max(here.Version, above, c.sys.shard.barred()), Owner: owner}
	c.b.PutIDEntry(c.coll.ID, id, *next)
	return next
}

// barSignpost makes sure that no signpost up to a number creates a document here any more.
func (x *execution) barSignpost(
	c *change, want *command.IDEntry, here *storage.IDEntry,
) (*command.Result, error) {
	if err := x.wrongShard(c.home(ownerOf(want.GetOwner()), want.GetId()), c.where.GetMove()); err != nil {
		return nil, err
	}
	c.bar(want.GetId(), here, want.GetVersion())
	return done(), nil
}

// bar writes that. In the shard with the id's slot, a creation looks at the signpost itself.
func (c *change) bar(id string, here *storage.IDEntry, number uint64) {
	if here.Version < number && !c.sys.shard.has(command.Slot(c.name, id)) {
		c.b.PutIDEntry(c.coll.ID, id, storage.IDEntry{Version: number})
	}
}
