package cluster

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"
)

// A recovery or restore makes a cluster of one node, which needs nobody to acknowledge a write. If that node starts at
// the address of an old member, clients of the old cluster reach it at once. Should the old cluster still be in use,
// it fences the node at its next poll (fencing.go), and the writes until then are lost. So the node asks the old
// members first, before it serves anything, even if --join doesn't name them.
//
// At any other address it asks nobody. It is then a separate copy, which no client of the old cluster knows.

// formerMembersTimeout is how long a starting node waits for old members that neither respond nor refuse the
// connection.
const formerMembersTimeout = 3 * time.Second

// formerMember has the addresses of a member of the cluster that this node's was recovered from.
type formerMember struct {
	RaftAddr string `json:"raft_addr"`
	HTTPAddr string `json:"http_addr"`
}

func formerMembersOf(state StateMachine) (all []formerMember) {
	for _, m := range state.Members() {
		all = append(all, formerMember{RaftAddr: m.GetRaftAddr(), HTTPAddr: strings.TrimRight(m.GetHttpAddr(), "/")})
	}
	return all
}

// askFormerMembers fetches the identities of the old members if this node has the address of one. If their cluster is
// in use, this node is fenced when it returns.
func (g *Group) askFormerMembers(ctx context.Context) {
	self := g.roster.self
	members := g.identity.record().FormerMembers
	url := strings.TrimRight(self.HTTPAddr, "/")
	hasAddress := func(m formerMember) bool { return m.RaftAddr == self.RaftAddr || m.HTTPAddr == url }
	if g.parts.Discover == nil || g.fencing.replaced() != nil || !slices.ContainsFunc(members, hasAddress) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, formerMembersTimeout)
	defer cancel()
	var wait sync.WaitGroup
	for _, m := range members {
		if m.HTTPAddr == "" || m.HTTPAddr == url {
			continue
		}
		wait.Go(func() {
			_, _ = g.identify(ctx, m.HTTPAddr) // after a disaster, most of them are gone
			if g.fencing.replaced() != nil {   // one response has decided it, so don't wait for the others
				cancel()
			}
		})
	}
	wait.Wait()
}
