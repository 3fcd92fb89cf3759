package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/poll"
)

// Two nodes may have the same id, because a directory was copied or an id was used twice by
// mistake. Before a node believes that a member has moved, and before the leader accepts an empty
// node as a member that lost its data, it asks the member at its last known address. Votes from
// other addresses don't count. So a copy never votes in addition to the original, and a mistake
// doesn't cost a healthy member its vote.
//
// A copy that is started while the original is down can't be noticed.
const (
	// takeoverTimeoutFactor is how long a member must be silent before another node may take over its id,
	// in election timeouts. The member may only be paused or restarting, and its vote may be needed
	// for a quorum.
	takeoverTimeoutFactor = 3
	// showDuplicate is how long the status shows a duplicate after it was last seen. It tries again
	// every second.
	showDuplicate = 10 * time.Second
)

// duplicate is another node with this one's id.
type duplicate struct {
	text string
	seen time.Time
}

// silence has the times of the first and the last unanswered request to a member whose id another
// node wants.
type silence struct{ since, asked time.Time }

// mayReplace returns nil if a node at the address by may take over the id of a member, because the
// member has moved or was wiped (fresh). It asks the member's last known address. If the response
// comes from
//
//   - a node that runs Raft, the id is in use, and both nodes are told. It may also be the same
//     node, reachable at two addresses;
//   - a new node, that is the wiped member;
//   - nobody for long enough, the member is gone.
func (r *roster) mayReplace(ctx context.Context, s raft.Server, by string, fresh bool) error {
	id, at := string(s.ID), r.addressOf(s)
	if id == r.self.ID {
		return r.foundDuplicate(by)
	}
	asked, cancel := poll.WithTimeout(ctx, pollTimeout)
	defer cancel()
	var resp progressResponse
	err := r.call(asked, s.Address, routeProgress, &progressRequest{Duplicate: by}, &resp)
	if err == nil {
		r.mu.Lock()
		delete(r.silent, id)
		r.mu.Unlock()
		if resp.Running && (fresh || resp.Addr != by) {
			return idInUse(id, at, by)
		}
		return nil
	}
	if ctx.Err() != nil {
		return fmt.Errorf("%w: %w", contract.ErrNotReady, ctx.Err())
	}
	if quiet := r.silentFor(id); quiet < r.takeoverTimeout {
		return fmt.Errorf("%w: node %s at %s has not answered for %v; a node at another address may take "+
			"over its id after %v: %w",
			contract.ErrNotReady, id, at, quiet.Round(time.Millisecond), r.takeoverTimeout, err)
	}
	return nil
}

// silentFor notes another unanswered request to a member, and returns how long it has been silent.
// After a pause without questions, it starts from 0.
func (r *roster) silentFor(id string) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	s, ok := r.silent[id]
	if !ok || now.Sub(s.asked) > r.takeoverTimeout+2*joinPollInterval {
		s.since = now
	}
	s.asked = now
	r.silent[id] = s
	return now.Sub(s.since)
}

// idInUse returns the error that both nodes show.
func idInUse(id, member, other string) error {
	text := fmt.Sprintf("node id %q is in use by the node at %s, and the one at %s has it too: stop the "+
		"second, and start it with an id and an empty data directory of its own",
		id, member, other)
	if member == other {
		text = fmt.Sprintf("two nodes have the id %q and the address %s: stop the copy, and start it "+
			"with an id, an address and an empty data directory of its own",
			id, member)
	}
	return &contract.MembershipError{InUse: true, Detail: text}
}

// foundDuplicate notes that another node has this one's id, and returns the error for the one that
// is not the member.
func (r *roster) foundDuplicate(addr string) error {
	err := idInUse(r.self.ID, r.self.RaftAddr, addr)
	if r.isCopyOf(addr) {
		err = idInUse(r.self.ID, addr, r.self.RaftAddr)
	}
	d := &duplicate{text: err.Error(), seen: time.Now()}
	before := r.duplicate.Swap(d)
	if before == nil || before.text != d.text || time.Since(before.seen) > showDuplicate {
		r.log.Error("another node has this node's id", "id", r.self.ID, "address", r.self.RaftAddr, "other",
			addr, "what to do", d.text)
	}
	return err
}

// isCopyOf reports whether the node at the address is the member, and this one a copy.
func (r *roster) isCopyOf(addr string) bool {
	s, member := r.replica.server(r.self.ID)
	return member && addr != r.self.RaftAddr && r.addressOf(s) == addr
}

// checkOwnAddress returns an error if another process with this node's id answers at this node's
// advertised address. The members can't tell the two apart, and could count both votes in an
// election. They reach the other one, so this one must end. While a leader sends heartbeats to this
// node, the address is right, so this is checked only without a leader.
func (r *roster) checkOwnAddress(ctx context.Context) error {
	ctx, cancel := poll.WithTimeout(ctx, pollTimeout)
	defer cancel()
	var resp progressResponse
	req := &progressRequest{Duplicate: r.self.RaftAddr, Process: r.process}
	err := r.endpoint.Call(ctx, r.self.RaftAddr, r.self.ID, routeProgress, req, &resp)
	if err != nil || resp.Process == r.process {
		return nil // some networks don't let a node reach its own advertised address
	}
	return fmt.Errorf("cluster: %w", idInUse(r.self.ID, r.self.RaftAddr, r.self.RaftAddr))
}
