package fsm

import (
	"cmp"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/failpoint"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file applies the steps by which a collection changes its model. cluster/embedder/DESIGN.md has the states and
// invariants. modelchange_generations.go has what writes to snippets do meanwhile.

// resumeLevel is the format level from which a COPY step updates OldModelGone in a shard that has already begun the
// same change of the model.
const resumeLevel = command.UnidentifiedServesLevel

// changeModel applies one step of a change of the collection's model.
func (c *change) changeModel(in *command.ModelChange) error {
	isPresent := c.coll.Changing() && c.coll.Next.Generation == in.GetGeneration()
	switch in.GetStep() {
	case command.ModelChange_BEGIN:
		return c.beginChange(in)
	case command.ModelChange_COPY:
		if c.coll.Embedded == 0 && !c.coll.Changing() {
			c.coll.Generation = in.GetServing()
		}
		if c.lacksChange(in) {
			return c.beginChange(in)
		}
		// The client has repeated its reembed, which has checked again whether the old model is available.
		if isPresent && c.sys.level >= resumeLevel {
			c.coll.Next.OldModelGone = in.GetOldModelGone()
		}
	case command.ModelChange_CLOSE:
		if isPresent {
			c.coll.Next.Closings++
		}
	case command.ModelChange_CONFIRM:
		if !c.coll.Changing() && !c.sharding.participant {
			return c.refuseWithoutChange("confirmed")
		}
		c.coll.Next.Confirmed = c.coll.Changing()
	case command.ModelChange_CANCEL:
		isClients := in.GetGeneration() == 0
		// Refuse if there is nothing to cancel. The switch may have happened already, and a success would make the
		// client believe that the old model still serves.
		if isClients && !c.coll.Changing() && !c.sharding.participant {
			return c.refuseWithoutChange("cancelled")
		}
		if isPresent || isClients {
			return c.cancelChange()
		}
	case command.ModelChange_SWITCH:
		if isPresent {
			c.switchGenerations(in)
		}
	default:
		return refuse(command.Outcome_INVALID, "a change of the model has no step %d", in.GetStep())
	}
	return nil
}

// refuseWithoutChange refuses a client's CONFIRM or CANCEL because the collection's model isn't changing. It isn't
// called in a participant of a cross-shard transaction, because that shard may have joined the cluster after the change
// began.
func (c *change) refuseWithoutChange(action string) error {
	return refuse(command.Outcome_COLLECTION_CONFLICT,
		"collection %q has no change of its model that could be %s; its embedder is %q",
		c.name, action, c.coll.Embedder)
}

// lacksChange reports whether a step names a generation that neither waits nor serves in this shard.
func (c *change) lacksChange(in *command.ModelChange) bool {
	generation := in.GetGeneration()
	return generation != 0 && generation != c.coll.Next.Generation && generation != c.coll.Generation
}

// repeatsEnd reports whether a step is a redundant SWITCH or CANCEL: a leader has proposed it to its own shard, where
// that change of the model has already ended.
func (c *change) repeatsEnd(in *command.ModelChange) bool {
	generation := in.GetGeneration()
	if generation == 0 || c.coll == nil || c.sharding.participant || generation == c.coll.Next.Generation {
		return false
	}
	step := in.GetStep()
	return step == command.ModelChange_CANCEL || step == command.ModelChange_SWITCH && generation == c.coll.Generation
}

// beginChange adds a waiting generation. It replaces one that waits already.
func (c *change) beginChange(in *command.ModelChange) error {
	embedder := cmp.Or(in.GetEmbedder(), c.coll.LatestEmbedder())
	if embedder == "" {
		return refuse(command.Outcome_COLLECTION_CONFLICT, "collection %q has no embedder: name one", c.name)
	}
	err := cmp.Or(snippet.ValidateName("embedder", embedder), snippet.ValidateModel("model", in.GetModel()),
		snippet.ValidateDimension("dimension", int(in.GetDimension())))
	if err != nil {
		return invalid(err)
	}
	if in.GetGeneration() == 0 {
		return refuse(command.Outcome_INVALID, "a change of the model needs a generation")
	}
	if c.coll.StaleBelow > 0 && c.coll.Embedded > 0 {
		return refuse(command.Outcome_COLLECTION_CONFLICT,
			"the vectors of collection %q are being dropped: try again", c.name)
	}
	if err := c.cancelChange(); err != nil {
		return err
	}
	space, err := c.b.NewCollectionID()
	if err != nil {
		return err
	}
	c.coll.StaleBelow = 0
	c.coll.Next = snippet.NextGeneration{
		Generation:   in.GetGeneration(),
		Space:        space,
		Embedder:     embedder,
		Model:        in.GetModel(),
		Dimension:    int(in.GetDimension()),
		LateFrom:     c.coll.NextSnippet,
		OldModelGone: in.GetOldModelGone(),
	}
	return nil
}

// cancelChange retires the waiting generation, if there is one.
func (c *change) cancelChange() error {
	next := &c.coll.Next
	if next.Embedded+next.Refused > 0 {
		// Only one generation can be retired at a time. This conflict arises only if clients have stored waiting
		// vectors, because the embedder stores none until the retired generation is gone (invariant G2).
		if c.coll.Retiring() {
			return refuse(command.Outcome_COLLECTION_CONFLICT,
				"the vectors of an earlier model are still being removed from collection %q: try again shortly", c.name)
		}
		c.retireLater(next.Space, next.Dimension)
	}
	*next = snippet.NextGeneration{}
	return nil
}

// retireLater marks a generation as retired. Later DropVectors commands remove its vectors.
func (c *change) retireLater(space uint32, dimension int) {
	if c.coll.Snippets > 0 {
		c.coll.Retired = snippet.RetiredGeneration{Space: space, Dimension: dimension, Below: c.coll.NextSnippet}
	}
}

// checkSwitch refuses a SWITCH for which this shard isn't ready.
func (c *change) checkSwitch(in *command.ModelChange) error {
	if in.GetStep() != command.ModelChange_SWITCH || c.coll == nil || c.coll.Generation == in.GetGeneration() {
		return nil
	}
	next := &c.coll.Next
	switch {
	case c.lacksChange(in):
		return refuse(command.Outcome_COLLECTION_CONFLICT, "collection %q isn't changing to that model", c.name)
	// Snippets still lack their new vectors (invariant G1), or an earlier generation is still being removed (G2).
	case c.coll.Missing() > 0 || c.coll.Retiring():
		return refuse(command.Outcome_COLLECTION_CONFLICT, "the new vectors of collection %q aren't complete", c.name)
	// All shards must switch to the same model (invariant G6).
	case next.Embedded > 0 && next.Dimension != int(in.GetDimension()):
		return refuse(command.Outcome_COLLECTION_CONFLICT, "the new vectors of collection %q have %d values, not %d",
			c.name, next.Dimension, in.GetDimension())
	}
	return nil
}

// switchGenerations makes the waiting generation serve, and retires the old one. checkSwitch must have passed.
func (c *change) switchGenerations(in *command.ModelChange) {
	next := c.coll.Next
	c.retireLater(c.coll.VectorSpace(), c.coll.Dimension)
	c.coll.Next = snippet.NextGeneration{}
	c.coll.Generation = next.Generation
	c.coll.Space = next.Space
	c.coll.Embedder = next.Embedder
	c.coll.Embedded = next.Embedded
	c.coll.Model = in.GetModel()
	c.coll.Dimension = int(in.GetDimension())
	failpoint.Hit(failpoint.ModelSwitch)
}

// setEmbedder sets a collection's embedder. While the model is changing, setting the old or the new embedder does
// nothing, because applications repeat their settings whenever they start. Setting any other embedder, or removing the
// embedder, cancels the change.
func (c *change) setEmbedder(name string) error {
	if c.coll.Changing() {
		fromRouter := c.hint != nil
		if name == c.coll.Next.Embedder || name == c.coll.Embedder && (name != "" || fromRouter) {
			return nil
		}
		if err := c.cancelChange(); err != nil {
			return err
		}
	}
	c.coll.Embedder = name
	return nil
}
