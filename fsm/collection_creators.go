package fsm

import (
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A command that is limited to one owner may create a collection, by a write or by PutCollection. The collection
// records that owner as its creator, and a system row counts the collections of each creator. With several shards, the
// shard "default" takes part in every creation and deletion, so its counts are complete. A shard that has joined later
// counts fewer collections, and so never refuses one that "default" accepts.
//
// Such a collection gets the cluster's default quota, which only the shard "default" stores. So the router puts it into
// the PutCollection for all shards, and "default" checks that the router's copy is current.

// creatorPrefix begins the key of a creator's row. The owner follows as in storage's keys, and the value is the number
// of its collections, 8 bytes big-endian.
const creatorPrefix = "creator/"

// checkCollectionScope refuses a PutCollection that the command's scope doesn't allow. A command for one owner may
// create a collection, but not choose its quota, and change none. The router's own PutCollection is exempt: it does
// what a write of the owner would have done in a single shard.
func (c *change) checkCollectionScope(in *command.PutCollection) error {
	switch {
	case c.scope.IsZero() || c.sys.level < command.QuotaLevel: // below that level, any scope is refused
		return c.checkScope(snippet.Owner{})
	case c.hint != nil: // the command comes from the router, not from a client
		return nil
	case in.GetQuota().GetDocuments() > 0 || in.GetQuota().GetBytes() > 0:
		return refuse(command.Outcome_OUT_OF_SCOPE, "a token for one owner may not set a quota")
	case c.coll == nil:
		return nil
	}
	// The condition comes first, so that a creation with If-None-Match learns that the collection exists already.
	if err := c.checkCondition("collection", c.name, c.coll.Revision); err != nil {
		return err
	}
	return refuse(command.Outcome_OUT_OF_SCOPE,
		"collection %q exists already, and a token for one owner may not change it", c.name)
}

// recordCreator makes the command's owner, if it has one, the creator of the new collection, which gets the default
// quota. It refuses an owner that has created too many.
func (c *change) recordCreator() error {
	if c.scope.IsZero() || c.sys.level < command.QuotaLevel {
		return nil
	}
	c.coll.Creator = c.scope
	c.setQuota(c.sys.defaultQuota)
	n, err := c.countCreated(1)
	if err != nil {
		return err
	}
	if n > uint64(c.f.rules.maxOwnerColls) && !c.sharding.finishing {
		return refuse(command.Outcome_LIMIT_EXCEEDED,
			"one owner may create %d collections, and %s %q has created %d: use one of them, or have an administrator "+
				"create collection %q or delete another",
			c.f.rules.maxOwnerColls, c.scope.Type, c.scope.ID, n-1, c.name)
	}
	return nil
}

// applyDefaultQuota sets the quota of a collection that an owner's PutCollection has just created. Call it after
// configure, in which an empty quota would lift the default.
func (c *change) applyDefaultQuota(in *command.PutCollection) error {
	if c.scope.IsZero() {
		return nil
	}
	if c.sys.shard == nil {
		c.setQuota(c.sys.defaultQuota)
		return nil
	}
	// The shard "default" has no catalog yet while the second shard joins. Finish must do what Prepare has promised,
	// even if the default has changed in between.
	isDefaultShard := c.sys.catalog != nil || c.sys.defaultQuota != nil
	routerIsStale := isDefaultShard && quotaOf(in.GetDefaultQuota()) != quotaOf(c.sys.defaultQuota)
	if routerIsStale && !c.sharding.finishing {
		return refuse(command.Outcome_WRONG_SHARD, "the default quota has changed")
	}
	c.setQuota(in.GetDefaultQuota())
	return nil
}

// countCreated changes the number of collections of this collection's creator, if it has one, and returns the number.
func (c *change) countCreated(by int) (uint64, error) {
	if c.coll.Creator.IsZero() {
		return 0, nil
	}
	key := string(snippet.AppendOwner([]byte(creatorPrefix), c.coll.Creator))
	row, err := c.b.System(key)
	if err != nil {
		return 0, err
	}
	n, err := decodeNumber(key, row)
	if err != nil {
		return 0, err
	}
	n += uint64(by) // a negative number wraps around, which subtracts it
	if n == 0 {
		c.b.DeleteSystem(key)
	} else {
		c.b.PutSystem(key, encodeNumber(n))
	}
	return n, nil
}
