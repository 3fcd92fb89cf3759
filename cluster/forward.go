package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/outbox"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
)

const (
	// leaderLook is how often a node that waits for the leader's answer checks whether that node
	// still leads.
	leaderLook = 100 * time.Millisecond
	// leaderGrace is how long an old leader has for its answer once this node knows the new one. If
	// it is alive, it has lost its writes by then and says so.
	leaderGrace = 500 * time.Millisecond
)

// forwarder brings the writes of this node's clients into the log, whoever leads.
type forwarder struct {
	replica   *replica
	endpoint  *peers.Endpoint
	standing  *standing
	proposals *proposals
	outbox    outbox.Outbox // to the leader
}

func (g *Group) newForwarder() *forwarder {
	f := &forwarder{replica: g.replica, endpoint: g.endpoint, standing: g.standing, proposals: g.proposals}
	f.outbox.Ctx, f.outbox.Run, f.outbox.Deliver = g.tasks.ctx, g.tasks.run, f.deliver
	return f
}

// propose lets the leader propose a command for a client. Without a command it only asks whether
// the leader would take one now. If the leadership moves meanwhile, the command follows it. One that
// may have been applied is sent again only if it has an idempotency key.
func (f *forwarder) propose(
	ctx context.Context, w contract.Write, c *command.Command,
) (result *command.Result, err error) {
	if f.proposals.state.ClusterID() == "" { // clients couldn't tell of which cluster the answer's index is
		return nil, errNoData
	}
	var encoded []byte
	if c != nil {
		if encoded, err = f.proposals.encode(c); err != nil {
			return nil, err
		}
	}
	maybe := false // an earlier attempt may have been applied
	for {
		leader, _ := f.replica.leader()
		switch {
		case f.replica.leads():
			result, err = f.lead(ctx, w, c, encoded)
		case leader == "" || leader == f.replica.id:
			err = contract.ErrNoLeader
		default:
			result, err = f.outbox.Send(ctx, w, encoded)
		}
		next, _ := f.replica.leader()
		if err == nil || next == "" || next == leader || ctx.Err() != nil {
			break
		}
		var notLeader *contract.NotLeaderError
		refused := errors.Is(err, contract.ErrNoLeader) || errors.As(err, &notLeader)
		unknown := contract.Outcome(err) == contract.OutcomeUnknown
		if !refused && !(unknown && c.GetIdempotency() != nil) {
			break
		}
		maybe = maybe || unknown
	}
	// Only what the state machine keeps under the key says what became of the earlier attempt.
	if maybe && (err != nil || !result.GetOutcome().Kept()) {
		return nil, &contract.OutcomeUnknownError{Cause: err}
	}
	return result, err
}

// lead proposes a command here.
func (f *forwarder) lead(
	ctx context.Context, w contract.Write, c *command.Command, encoded []byte,
) (*command.Result, error) {
	pr, err := f.proposals.prepareFor(w, c, encoded)
	if pr == nil {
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
	defer f.whileLeads(ctx, cancel, leader)()
	id, addr := splitAddress(to)
	return f.endpoint.CallBytes(ctx, addr, id, routePropose, body, outbox.MaxResponseBytes)
}

// whileLeads cancels a request leaderGrace after this node has learned of another leader, until the
// returned function is called. A frozen or isolated leader closes no connection, and the node would
// wait for it until the deadline.
func (f *forwarder) whileLeads(ctx context.Context, cancel context.CancelFunc, leader string) (stop func()) {
	// Nearly every request is answered before the first look.
	watch := time.AfterFunc(leaderLook, func() {
		var since time.Time
		for contract.Pause(ctx, leaderLook) {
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

// onPropose proposes the commands of another node's clients.
func (f *forwarder) onPropose(ctx context.Context, body []byte) ([]byte, error) {
	if err := f.standing.represents(); err != nil {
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
func (f *forwarder) proposeAll(ctx context.Context, list []outbox.Received) error {
	now, last := time.Now(), time.Duration(0)
	pending := make([]*proposal, len(list)) // nil: refused, or only asked
	var queue []*proposal
	for i := range list {
		r := &list[i]
		if r.Err == nil && r.Command != nil { // nodes of other shards don't know the level of this one
			r.Err = f.proposals.check(r.Command, r.Encoded)
		}
		if r.Err == nil {
			last = max(last, r.Left)
			pending[i], r.Err = f.proposals.prepareFor(r.Write, r.Command, r.Encoded)
		}
		if pending[i] != nil {
			pending[i].deadline = now.Add(r.Left)
			queue = append(queue, pending[i])
		}
	}
	if err := f.proposals.enqueue(queue...); err != nil {
		return err
	}
	ctx, cancel := context.WithDeadline(ctx, now.Add(last))
	defer cancel()
	for i, pr := range slices.Backward(pending) { // the last one first, so that this goroutine wakes up once
		if pr != nil {
			list[i].Result, list[i].Err = f.proposals.await(ctx, pr)
		}
	}
	return nil
}
