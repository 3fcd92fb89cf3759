package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/cluster/internal/outbox"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
)

const (
	// leaderPollInterval is how often a node that waits for the leader's response checks whether that leader still
	// leads.
	leaderPollInterval = 100 * time.Millisecond
	// leaderGrace is how long a follower still waits for the old leader's response after it has learned of a new
	// leader. An old leader that is alive has failed its pending writes by then, and has reported that.
	leaderGrace = 500 * time.Millisecond
)

// forwarder gets the writes of this node's clients into the log: it proposes them if this node leads, and forwards
// them to the leader otherwise.
type forwarder struct {
	replica   *replica
	endpoint  *peers.Endpoint
	fencing   *fencingState
	proposals *proposals
	outbox    outbox.Outbox // to the leader
}

func (g *Group) newForwarder() *forwarder {
	f := &forwarder{replica: g.replica, endpoint: g.endpoint, fencing: g.fencing, proposals: g.proposals}
	f.outbox.Ctx = g.tasks.ctx
	f.outbox.Run = g.tasks.run
	f.outbox.Deliver = f.deliver
	return f
}

// propose has the leader propose a client's command. With a nil command, it only checks whether the leader would
// admit a write now.
//
// If the leader changes meanwhile, the command is sent to the new leader. A command whose outcome is unknown is sent
// again only if it has an idempotency key (invariant G4).
func (f *forwarder) propose(
	ctx context.Context, w contract.Write, c *command.Command,
) (result *command.Result, err error) {
	if f.proposals.state.ClusterID() == "" { // the response would have an index, but no cluster id for it
		return nil, errNoData
	}
	var encoded []byte
	if c != nil {
		if encoded, err = f.proposals.encode(c); err != nil {
			return nil, err
		}
	}
	maybeApplied := false // an earlier attempt may have been applied
	for {
		leader, _ := f.replica.leader()
		switch {
		case f.replica.leads():
			result, err = f.proposeLocally(ctx, w, c, encoded)
		case leader == "" || leader == f.replica.id:
			err = contract.ErrNoLeader
		default:
			result, err = f.outbox.Send(ctx, w, encoded, c.ConflictKey())
		}
		if err == nil || ctx.Err() != nil {
			break
		}
		// Try again only if this node has learned of another leader meanwhile.
		next, _ := f.replica.leader()
		if next == "" || next == leader {
			break
		}
		var notLeader *contract.NotLeaderError
		refused := errors.Is(err, contract.ErrNoLeader) || errors.As(err, &notLeader)
		unknown := contract.Outcome(err) == contract.OutcomeUnknown
		safeToRepeat := refused || (unknown && c.GetIdempotency() != nil)
		if !safeToRepeat {
			break
		}
		maybeApplied = maybeApplied || unknown
	}
	// After an attempt with an unknown outcome, only a result that the state machine stores under the idempotency key
	// is conclusive. Any other result says nothing about the earlier attempt.
	conclusive := err == nil && result.GetOutcome().Kept()
	if maybeApplied && !conclusive {
		return nil, &contract.OutcomeUnknownError{Cause: err}
	}
	return result, err
}

// proposeLocally admits and proposes a command on this node, which is the leader.
func (f *forwarder) proposeLocally(
	ctx context.Context, w contract.Write, c *command.Command, encoded []byte,
) (*command.Result, error) {
	pr, err := f.proposals.prepareFor(fair.OwnerOf(ctx), w, c, encoded)
	if pr == nil { // refused, or only an admission check
		return nil, err
	}
	if err := f.proposals.enqueue(pr); err != nil {
		return nil, err
	}
	return f.proposals.await(ctx, pr)
}

// deliver sends commands to the leader.
func (f *forwarder) deliver(ctx context.Context, body []byte) ([]byte, error) {
	leader, to := f.replica.otherLeader()
	if leader == "" {
		return nil, contract.ErrNoLeader
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer f.cancelOnNewLeader(ctx, cancel, leader)()
	id, addr := splitAddress(to)
	return f.endpoint.CallBytes(ctx, addr, id, routePropose, body, outbox.MaxResponseBytes)
}

// cancelOnNewLeader cancels a request leaderGrace after this node has learned of another leader. A frozen or
// partitioned leader doesn't close its connections, so the request would otherwise wait until its deadline. Call stop
// when the request has ended.
func (f *forwarder) cancelOnNewLeader(ctx context.Context, cancel context.CancelFunc, leader string) (stop func()) {
	// Nearly every request ends before the first poll, so the polling goroutine rarely starts.
	watch := time.AfterFunc(leaderPollInterval, func() {
		var since time.Time // when this node first saw another leader; zero while it sees none
		for contract.Pause(ctx, leaderPollInterval) {
			switch now, _ := f.replica.leader(); {
			case now == "" || now == leader:
				since = time.Time{}
			case since.IsZero():
				since = time.Now()
			case time.Since(since) >= leaderGrace:
				cancel()
			}
		}
	})
	return func() { watch.Stop() }
}

// onPropose serves routePropose: it proposes the commands that another node has forwarded.
func (f *forwarder) onPropose(ctx context.Context, body []byte) ([]byte, error) {
	if err := f.fencing.checkMember(); err != nil {
		return nil, err
	}
	list, err := outbox.DecodeRequest(body)
	if err == nil {
		err = f.proposeAll(ctx, list)
	}
	if err != nil {
		return nil, err
	}
	return outbox.EncodeResponse(list), nil
}

// proposeAll proposes the commands of other nodes' clients here, and sets their results.
//
// They are queued for the node that sent them, and not for their owners. The response waits for all of them, so one
// command behind its owner's long queue would hold up the other owners' commands. For the same reason, the costly
// commands that come alone have a queue of their own.
func (f *forwarder) proposeAll(ctx context.Context, list []outbox.Received) error {
	sender := fair.OwnerOf(ctx)
	if len(list) == 1 && !list[0].Shared {
		sender += " alone"
	}
	now := time.Now()
	var longestWait time.Duration
	pending := make([]*proposal, len(list)) // nil: refused, or only an admission check
	var queue []*proposal
	for i := range list {
		r := &list[i]
		if r.Err == nil && r.Command != nil { // nodes of other shards don't know this group's format level
			r.Err = f.proposals.check(r.Command, r.Encoded)
		}
		if r.Err == nil {
			longestWait = max(longestWait, r.Left)
			pending[i], r.Err = f.proposals.prepareFor(sender, r.Write, r.Command, r.Encoded)
		}
		if pending[i] != nil {
			pending[i].deadline = now.Add(r.Left)
			pending[i].shared = r.Shared
			queue = append(queue, pending[i])
		}
	}
	if err := f.proposals.enqueue(queue...); err != nil {
		return err
	}
	ctx, cancel := context.WithDeadline(ctx, now.Add(longestWait))
	defer cancel()
	for i, pr := range slices.Backward(pending) { // in reverse, so that this goroutine wakes up only once
		if pr != nil {
			list[i].Result, list[i].Err = f.proposals.await(ctx, pr)
		}
	}
	return nil
}
