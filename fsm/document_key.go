package fsm

import (
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file keeps the keys of a collection's documents in line with its setting for ids. With ids per owner, the key of
// each owned document has that document's owner. With global ids, no key has an owner.

// validateKey checks the key of a document.
func (x *execution) validateKey(key string) error {
	if x.sys.level < command.DocumentKeysLevel {
		return snippet.ValidateID("id", key)
	}
	return snippet.ValidateDocumentKey("id", key)
}

// checkKeys refuses a mutation that was built for the other kind of ids, by a node whose view of the collection was
// stale. The mutation itself tells what the node assumed: ids per owner if its key has an owner, and global ids if it
// names an owner that its key lacks. A mutation that names no owner at all is the same for both kinds. A missing
// collection counts as one with global ids, which is what a put would create.
func (c *change) checkKeys(m *command.Mutation) error {
	if c.sharding.finishing {
		return nil
	}
	perOwner := c.coll != nil && c.coll.IDsPerOwner
	namesOwner := !m.NamedOwner(c.scope).IsZero()
	for key := range m.ClientKeys() {
		assumedPerOwner := snippet.KeyHasOwner(*key)
		assumedGlobal := !assumedPerOwner && namesOwner
		mismatch := (assumedPerOwner && !perOwner) || (assumedGlobal && perOwner)
		// A retry can't mend an invalid key. That is left to the mutation, which refuses it for good.
		if mismatch && c.validateKey(*key) == nil {
			return refuse(command.Outcome_IDS_CONFLICT,
				"collection %q was created or deleted while the write was prepared: retry", c.name)
		}
	}
	return nil
}

// checkKeyOwner refuses to store a document under a key with another owner.
func checkKeyOwner(key string, owner snippet.Owner) error {
	if snippet.KeyHasOwner(key) && snippet.KeyOwner(key) != owner {
		return refuse(command.Outcome_INVALID, "document %s can't have another owner", snippet.QuoteDocument(key))
	}
	return nil
}

// failsOwnerCondition reports whether the mutation is only for a document of another owner.
func (c *change) failsOwnerCondition(d *snippet.Document) bool {
	want := c.condition.GetIfOwner()
	return want != nil && ownerOf(want) != d.Owner
}

// configureIDs applies a collection's setting for ids, which only its creation may choose. The exception is the
// router's copy of a collection to a joining shard, where another change may have created the collection first.
func (c *change) configureIDs(op *command.PutCollection, created bool) error {
	if op.IdsPerOwner == nil || op.GetIdsPerOwner() == c.coll.IDsPerOwner {
		return nil
	}
	copiedToEmpty := c.hint != nil && c.coll.Documents == 0
	if created || copiedToEmpty {
		c.coll.IDsPerOwner = op.GetIdsPerOwner()
		return nil
	}
	setting := "global"
	if c.coll.IDsPerOwner {
		setting = "per_owner"
	}
	return refuse(command.Outcome_COLLECTION_CONFLICT,
		"the setting ids is %q, and was fixed when the collection was created; "+
			"to change it, export the documents and import them into a new collection", setting)
}
