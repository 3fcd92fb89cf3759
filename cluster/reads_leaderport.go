package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/peers"
)

const (
	// unreachableAfter is how long a follower may fail to reach its leader and still be ready.
	unreachableAfter = 10 * time.Second
	// pingTimeout limits one attempt to connect to the leader. It allows for a lost SYN.
	pingTimeout = 3 * time.Second
	// pingInterval is the pause between two attempts.
	pingInterval = time.Second
)

// leaderPort detects that this node can't connect to its leader. Raft doesn't notice that, because replication uses
// connections that the leader opens. So no election starts, although every forwarded write fails.
//
// An unanswered read round is no proof, because the leader may only be overloaded. So leaderPort then tries a handshake
// on a new connection, which the leader answers without waiting for its log or for a queue.
type leaderPort struct {
	tuning tuning
	roster *roster
	log    *slog.Logger
	outage atomic.Pointer[outage] // nil while the leader responds
}

// outage is a time in which one leader hasn't responded.
type outage struct {
	leader raft.ServerAddress
	since  time.Time
	cause  atomic.Pointer[error] // why the last handshake failed; nil before the first
}

// called notes the result of a read round's request to the leader.
func (p *leaderPort) called(leader raft.ServerAddress, sent time.Time, err error) {
	_, refused := errors.AsType[*peers.RemoteError](err)
	switch {
	case err == nil || refused:
		p.outage.Store(nil)
	case p.current() == nil:
		p.outage.Store(&outage{leader: leader, since: sent})
	}
}

// current returns the outage of the current leader, or nil. It discards an outage of a former leader.
func (p *leaderPort) current() *outage {
	o := p.outage.Load()
	if o == nil {
		return nil
	}
	if _, leader := p.roster.replica.otherLeader(); leader != o.leader {
		p.outage.CompareAndSwap(o, nil)
		return nil
	}
	return o
}

// failingFor returns an error with the leader's address if the leader has been unreachable for at least d.
func (p *leaderPort) failingFor(d time.Duration) error {
	o := p.current()
	if o == nil || o.cause.Load() == nil || time.Since(o.since) < d {
		return nil
	}
	id, addr := splitAddress(o.leader)
	return fmt.Errorf("the Raft port of leader %s, %s, can't be reached: %w",
		id, p.roster.currentAddress(id, addr), *o.cause.Load())
}

// run tries to connect to the leader during an outage.
func (p *leaderPort) run(ctx context.Context) {
	var logged *outage
	for contract.Pause(ctx, pingInterval) {
		o := p.current()
		if o == nil {
			continue
		}
		id, addr := splitAddress(o.leader)
		attempt, cancel := context.WithTimeout(ctx, pingTimeout)
		err := p.roster.endpoint.Ping(attempt, addr, id)
		cancel()
		if err == nil {
			p.outage.CompareAndSwap(o, nil)
			continue
		}
		o.cause.Store(&err)
		if reason := p.failingFor(p.tuning.unreachableAfter); reason != nil && logged != o {
			logged = o
			p.log.Error("writes at this node fail; check the firewall and the leader's --raft-advertise", "error", reason)
		}
	}
}
