package shards

import "github.com/snipdb/snipdb/fsm/command"

// A retry under an idempotency key finds its result by way of the redirects that the shards have stored under the key.
// They store only those of the first operation. But the operations on one id share a route, so the refusal of a later
// operation can redirect the first one too. That is harmless while the route stays in the shard that has accepted the
// first operation. If the document then moves, no stored redirect leads to the shard that commits.

// firstOperation is what a plan remembers of its first operation.
type firstOperation struct {
	// slot and shard are where the last attempt sent the operation. accepted is true if that attempt was refused for a
	// later operation.
	slot     byte
	shard    string
	accepted bool
	// redirectedIn is the shard that had accepted the operation when a later one changed its route, or "".
	redirectedIn string
	// restartedFor is the version of the last id index entry for which the route has started over. It does so only once
	// for an entry, because a stale entry must be followed before it can be fenced.
	restartedFor uint64
}

// restartFirstRoute is called before each attempt. If the first operation would go to another shard without a stored
// redirect, it resets the operation's route, so that the first shard redirects the operation itself. It then returns
// true, and the caller must build the operations again.
func (p *plan) restartFirstRoute(c *command.Catalog) (restarted bool) {
	at := p.operations[0].route
	first := &p.first
	if at == nil || c == nil || p.cmd.GetIdempotency() == nil {
		return false
	}
	if at.slot != first.slot {
		// The route has changed since the last attempt. If the shard had accepted the first operation, a later one was
		// redirected, and the shard has stored nothing.
		first.redirectedIn = ""
		if first.accepted && at.followed != nil {
			first.redirectedIn = first.shard
		}
	}
	version := at.followed.GetVersion()
	leavesWithoutRedirect := first.redirectedIn != "" && at.shard(c) != first.redirectedIn
	if leavesWithoutRedirect && version != first.restartedFor {
		first.redirectedIn = ""
		first.restartedFor = version
		restarted = true
		at.reset()
	}
	first.slot = at.slot
	first.shard = at.shard(c)
	return restarted
}
