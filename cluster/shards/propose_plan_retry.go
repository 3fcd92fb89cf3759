package shards

import "github.com/snipdb/snipdb/fsm/command"

// A client may repeat a command under its idempotency key, and must then get the stored result. Usually that needs
// nothing from this file. A shard that redirects the command's first operation stores the redirect under the key, so
// the retry follows the same redirects to the shard that has the result.
//
// The exception is a batch with several operations on one id, because these operations share a route:
//
//  1. Shard A accepts the first operation, but redirects a later one to another slot of A. The first operation's route
//     changes too, but A stores no redirect, because shards store redirects only for the first operation.
//  2. The document moves to shard B, and the batch commits there.
//  3. A retry begins at A, and finds no redirect that leads to B.
//
// To prevent that, the plan starts the route over before it sends the batch to B. This time A redirects the first
// operation itself, and so stores the redirect that a retry needs.

// firstOperation is what a plan remembers of its first operation.
type firstOperation struct {
	// slot and shard are where the last attempt sent the operation. accepted is true if that attempt was refused for a
	// later operation.
	slot     byte
	shard    string
	accepted bool
	// redirectedIn is the shard that had accepted the operation when a later one changed its route, or "".
	redirectedIn string
	// restartedFor is the version of the last id index entry for which the route has started over. A route starts
	// over only once for each entry, because the plan must follow a stale entry before it can fence that entry.
	restartedFor uint64
}

// restartFirstRoute is called before each attempt. Usually it only notes where the first operation goes, and returns
// false. If that operation would leave its shard without a stored redirect, restartFirstRoute resets the route and
// returns true. The caller must then build the operations again.
func (p *plan) restartFirstRoute(c *command.Catalog) (restarted bool) {
	at := p.operations[0].route
	if at == nil || c == nil || p.cmd.GetIdempotency() == nil {
		return false // only a routed operation with an idempotency key, in a sharded cluster, needs stored redirects
	}
	if at.slot != p.first.slot {
		// The route has changed since the last attempt. If the shard had accepted the first operation, a later one was
		// redirected, and the shard has stored nothing.
		p.first.redirectedIn = ""
		if p.first.accepted && at.followed != nil {
			p.first.redirectedIn = p.first.shard
		}
	}
	version := at.followed.GetVersion()
	leavesWithoutRedirect := p.first.redirectedIn != "" && at.shard(c) != p.first.redirectedIn
	restarted = leavesWithoutRedirect && version != p.first.restartedFor
	if restarted {
		p.first.redirectedIn = ""
		p.first.restartedFor = version
		at.reset()
	}
	p.first.slot = at.slot
	p.first.shard = at.shard(c)
	return restarted
}
