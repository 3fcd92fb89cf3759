package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/bootstrap"
	"github.com/snipdb/snipdb/cluster/internal/poll"
	"github.com/snipdb/snipdb/storage/failpoint"
)

const (
	// checkPresence is how often a node checks that the cluster has its address, and
	// checkPresenceSoon how often while the cluster doesn't.
	checkPresence     = time.Second
	checkPresenceSoon = 200 * time.Millisecond
	// announceTimeout limits one announcement, for which the leader may write two entries.
	announceTimeout = 5 * time.Second
)

var errRemoved = fmt.Errorf("%w: to add it again, empty its data directory and restart it", contract.ErrRemoved)

// presence announces this node's address to the cluster, and notices when this node is no longer a
// member.
type presence struct {
	o        Options
	host     *Host
	log      *slog.Logger
	state    StateMachine
	identity *identity
	replica  *replica
	roster   *roster
	fencing  *fencingState
	search   *bootstrap.Search
	// kicked makes the node announce itself now.
	kicked chan struct{}
}

// onKick is called by a leader that has removed this node, and by a node whose handshake has news.
func (p *presence) onKick(context.Context, *empty) (*empty, error) {
	select {
	case p.kicked <- struct{}{}:
	default:
	}
	return &empty{}, nil
}

func (p *presence) run(ctx context.Context) {
	t := time.NewTimer(checkPresenceSoon)
	defer t.Stop()
	next := checkPresenceSoon
	ledAt := time.Now() // when this node last had a leader
	for {
		kicked := false
		select {
		case <-ctx.Done():
			return
		case <-p.kicked:
			kicked = true
		case <-t.C:
			t.Reset(next)
		}
		if !p.replica.running() || p.fencing.replaced() != nil {
			continue
		}
		p.completeBootstrap(ctx)
		p.roster.forgetMoves()
		if p.replica.leads() {
			next = checkPresence
			p.fencing.setNotMember(nil)
			if !p.identity.record().Bootstrapping {
				p.replica.waitIfAlone(ctx)
			}
			ledAt = time.Now()
			continue
		}
		if id, _ := p.replica.leader(); id != "" {
			ledAt = time.Now()
		} else if err := p.roster.checkOwnAddress(ctx); err != nil {
			p.host.o.Fatal(err)
			return
		}
		_, member := p.replica.server(p.roster.self.ID)
		known := member && p.roster.isRecorded(p.roster.ownRow())
		removed := p.fencing.removed() != nil
		next = checkPresence
		if !known && !removed {
			next = checkPresenceSoon
		}
		// A removed node asks too. It may have been added again, the removal may have been lost
		// with the leader, or its id may be free now.
		if kicked || !known || removed || time.Since(ledAt) > p.o.ElectionTimeout {
			p.announce(ctx)
		}
	}
}

// announce tells the leader this node's address, and learns whether this node is still a member.
// Without a leader it tells all members, because they may need the address for an election.
func (p *presence) announce(ctx context.Context) {
	id, addr := p.replica.otherLeader()
	if id != "" && p.announceAt(ctx, addr) {
		return
	}
	ctx, cancel := poll.WithTimeout(ctx, 2*pollTimeout) // a member may ask another node in turn
	defer cancel()
	var wg sync.WaitGroup
	for _, s := range p.replica.servers() {
		if string(s.ID) != p.roster.self.ID && string(s.ID) != id {
			wg.Go(func() { p.announceAt(ctx, s.Address) })
		}
	}
	wg.Wait()
}

// announceAt returns true if the leader answered.
func (p *presence) announceAt(ctx context.Context, to raft.ServerAddress) bool {
	id, addr := splitAddress(to)
	resp, err := p.announceTo(ctx, id, addr, false)
	var refused *contract.MembershipError
	switch {
	case err == nil && resp.Removed:
		p.fencing.setNotMember(errRemoved)
	case err == nil:
		p.fencing.setNotMember(nil)
	case errors.As(err, &refused) && refused.InUse:
		p.fencing.setNotMember(fmt.Errorf("%w: %s", contract.ErrInUse, refused.Detail))
	default:
		p.log.Debug("announcing this node", "peer", id, "error", err)
		return false
	}
	return true
}

func (p *presence) announceTo(ctx context.Context, id, addr string, fresh bool) (*announceResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, announceTimeout)
	defer cancel()
	var resp announceResponse
	_, level := p.state.Level()
	req := &announceRequest{Member: p.roster.ownRow(), Fresh: fresh, Level: level}
	if err := p.roster.endpoint.Call(ctx, addr, id, routeAnnounce, req, &resp); err != nil {
		return nil, err
	}
	return &resp, nil
}

// completeBootstrap clears the bootstrap from the identity file once the cluster's first entry is applied here. Until
// then, the node that claimed the cluster repeats its claim, because the others' agreement may expire before it is
// elected.
func (p *presence) completeBootstrap(ctx context.Context) {
	rec := p.identity.record()
	if !rec.Bootstrapping {
		return
	}
	if p.state.ClusterID() != "" {
		failpoint.Hit(failpoint.FoundingEnd)
		if err := p.identity.update(func(r *identityRecord) { r.Bootstrapping, r.Pending = false, nil }); err != nil {
			p.log.Error("could not write the identity file", "error", err)
		}
		return
	}
	if len(rec.Pending) > 1 {
		if err := p.search.SendClaims(ctx, rec.ClusterID, rec.Pending); err != nil && ctx.Err() == nil {
			p.log.Debug("repeating the bootstrap claim", "error", err)
		}
	}
}
