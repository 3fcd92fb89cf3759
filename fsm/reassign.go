package fsm

import (
	"cmp"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A batch may delete a document and give its id to a new one in another shard. Then the joint write itself does what
// otherwise comes before a creation: it bars the old signpost and sets the new one. The new document is "fresh": no
// signpost is looked at for it.

// stepsOfAnOperation is how many mutations of a joint write one operation of a batch may need: two releases, one for
// the collection, the operation itself, and the signpost.
const stepsOfAnOperation = 5

// handsOver reports whether the format level has that.
func (e *entry) handsOver() bool { return e.sys.level >= storage.IDReassignmentLevel }

// signpostFor claims an id for a step of a hand-over, and returns its signpost.
func (c *change) signpostFor(id string) (*storage.IDEntry, error) {
	if err := cmp.Or(c.betweenShards(), invalid(snippet.ValidateID("id", id))); err != nil {
		return nil, err
	}
	if err := c.claimDocument(c.name, id); err != nil || c.coll == nil {
		return &storage.IDEntry{}, err
	}
	return c.signpost(id)
}

// notForSignpost refuses a step of a hand-over in a slot that another shard answers for. A signpost that is still to
// move is changed where it is.
func (c *change) notForSignpost(id string, here *storage.IDEntry) error {
	asked := c.asked(id)
	if asked == command.Slot(c.name, id) && !here.Owner.IsZero() && c.sys.shard.leaving(asked) {
		return nil
	}
	return c.wrongShard(asked, c.where.GetMove())
}

// releaseID makes sure that a slot has no document with an id, and that no signpost from before can create one.
func (c *change) releaseID(in *command.ReleaseID) (*command.Result, error) {
	id := in.GetId()
	here, err := c.signpostFor(id)
	if err != nil {
		return nil, err
	}
	if c.coll != nil {
		d, err := c.b.Document(c.coll.ID, id)
		if err != nil {
			return nil, err
		}
		if d != nil {
			return nil, refuse(command.Outcome_WRONG_SHARD, "the id %q is still taken here", id)
		}
	}
	if err := c.notForSignpost(id, here); err != nil || c.coll == nil {
		return done(), err
	}
	own := command.Slot(c.name, id)
	switch {
	case c.asked(id) != own:
		if here.Owner.IsZero() { // else this shard has the slot of the id, too, and the signpost is replaced
			c.bar(id, here, in.GetIdEntryVersion())
		}
	case c.finishing: // slots may have begun to move since Prepare
	case here.Owner.IsZero() || c.sys.shard.has(c.home(here.Owner, id)): // it leads to no other shard
	case here.Version != in.GetIdEntryVersion() || uint32(c.home(here.Owner, id)) != in.GetOwnerSlot():
		return nil, &refusal{
			outcome:   command.Outcome_WRONG_SHARD,
			detail:    "the signpost is another one",
			signposts: []*command.IDEntry{signpostOf(id, here)},
		}
	}
	return done(), nil
}

// giveID lets the signpost of a released id lead to its new document.
func (c *change) giveID(in *command.IDEntry) (*command.Result, error) {
	id, owner := in.GetId(), ownerOf(in.GetOwner())
	here, err := c.signpostFor(id)
	if err == nil {
		err = cmp.Or(invalid(snippet.ValidateOwner("owner", owner)), c.notForSignpost(id, here), c.requireCollection())
	}
	if err != nil {
		return nil, err
	}
	if c.home(owner, id) == command.Slot(c.name, id) {
		owner = snippet.Owner{}
	}
	if !owner.IsZero() || !here.Owner.IsZero() {
		c.putSignpost(id, owner, here, in.GetAbove())
	}
	return done(), nil
}

// outdated refuses a command that a signpost has led to a home without the document, if the id may have been handed
// over since. The node then reads the signpost again.
func (c *change) outdated(id string) error {
	if _, removed := c.removed[target{collection: c.name, id: id}]; removed || !c.handsOver() || !c.scope.IsZero() {
		return nil
	}
	here, err := c.signpost(id)
	if err != nil || here.Version <= c.where.GetFencedVersion() || !here.Owner.IsZero() && c.home(here.Owner, id) == c.asked(id) {
		return err
	}
	return refuse(command.Outcome_WRONG_SHARD, "another document may have got the id %q", id)
}
