package shards

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/outbox"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
)

const (
	// pingAfter is after how long a node is asked whether it is alive, and maxSilence how long it may say nothing at
	// all.
	pingAfter  = time.Second
	maxSilence = 3 * time.Second
	// suspectFor is how long a node that took no request is asked last.
	suspectFor = 5 * time.Second
	// resendPause is the pause before a command with an idempotency key is sent again.
	resendPause = 100 * time.Millisecond
)

// remoteShard is another shard, as this node sees it.
type remoteShard struct {
	s      *Shards
	name   string
	outbox outbox.Outbox
	// leader is the id of the node that led the shard when it last answered a write; nil: not known.
	leader atomic.Pointer[string]
	// suspects has the nodes that took no request lately, by id, and until when others are asked first.
	suspects sync.Map
	// seenIndex is the highest index of that shard that a client of this node has got. Later reads see at least that.
	seenIndex atomic.Uint64
	// released are the views that its nodes need not keep any more.
	released releases
	// idEntries are those that its state needs. This node's own shard has them here, too.
	idEntries idEntryBatcher
}

// remote returns another shard.
func (s *Shards) remote(name string) *remoteShard {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.remotes[name]
	if r == nil {
		r = &remoteShard{s: s, name: name}
		r.outbox.Ctx, r.outbox.Run, r.outbox.Deliver = s.ctx, s.run, r.deliver
		s.remotes[name] = r
	}
	return r
}

// observe notes an index of the shard that a client gets.
func (r *remoteShard) observe(index uint64) { storeMax(&r.seenIndex, index) }

func storeMax(highest *atomic.Uint64, value uint64) {
	for {
		before := highest.Load()
		if value <= before || highest.CompareAndSwap(before, value) {
			return
		}
	}
}

// propose lets the shard's leader propose a client's command. What may have been applied is sent again only if it has
// an idempotency key.
func (r *remoteShard) propose(ctx context.Context, w contract.Write, c *command.Command) (*command.Result, error) {
	encoded, err := proto.Marshal(c) // the other node checks it
	if err != nil {
		return nil, &contract.NotAppliedError{Cause: err}
	}
	for resent := false; ; resent = true {
		result, err := r.outbox.Send(ctx, w, encoded)
		if err != nil && contract.Outcome(err) == contract.OutcomeUnknown && c.GetIdempotency() != nil &&
			contract.Pause(ctx, resendPause) {
			continue
		}
		// Only what the state machine keeps under the key says what became of the earlier attempt.
		if resent && (err != nil || !result.GetOutcome().Kept()) {
			return nil, &contract.OutcomeUnknownError{Cause: err}
		}
		r.observe(result.GetIndex())
		return result, err
	}
}

// deliver sends commands to the shard's leader, or to a node that knows it.
func (r *remoteShard) deliver(ctx context.Context, body []byte) ([]byte, error) {
	response, _, err := r.call(ctx, routePropose, body, false)
	if err != nil {
		return nil, err
	}
	if len(response) == 0 || len(response) < 1+int(response[0]) {
		return nil, &contract.OutcomeUnknownError{Cause: errors.New("shards: the answer to a write is cut off")}
	}
	end := 1 + int(response[0])
	leader := string(response[1:end])
	r.leader.Store(&leader)
	return response[end:], nil
}

// candidates returns the nodes of the shard, the one to ask first in front: the leader for a write, else a different one for
// each node of this shard. Those that were silent lately come last.
func (r *remoteShard) candidates(route string) []*command.Member {
	catalog := r.s.catalog()
	nodes := findShard(catalog, r.name).GetNodes()
	if len(nodes) == 0 {
		return nil
	}
	first := indexOfNode(findShard(catalog, r.s.o.Name).GetNodes(), r.s.o.NodeID) % len(nodes)
	if leader := r.leader.Load(); route == routePropose && leader != nil {
		first = indexOfNode(nodes, *leader)
	}
	nodes = slices.Concat(nodes[first:], nodes[:first])
	slices.SortStableFunc(nodes, func(a, b *command.Member) int { return r.penalty(a) - r.penalty(b) })
	return nodes
}

// indexOfNode returns where a node is in the list; 0: first, or not there.
func indexOfNode(nodes []*command.Member, id string) int {
	return max(0, slices.IndexFunc(nodes, func(n *command.Member) bool { return n.GetNodeId() == id }))
}

// penalty returns 1 for a node that took no request lately, else 0.
func (r *remoteShard) penalty(n *command.Member) int {
	if until, ok := r.suspects.Load(n.GetNodeId()); ok && time.Now().Before(until.(time.Time)) {
		return 1
	}
	return 0
}

// call sends a request to a node of the shard, and to the next one as long as none has taken it. If the request changes
// nothing, it also goes on after a node that has taken it and doesn't answer.
func (r *remoteShard) call(ctx context.Context, route string, body []byte, readOnly bool) (
	response []byte, node *command.Member, err error,
) {
	for _, node = range r.candidates(route) {
		response, err = r.callNode(ctx, node, route, body)
		if accepted, unanswered := r.classify(ctx, node, err); accepted && !(unanswered && readOnly) {
			return response, node, err
		}
	}
	down := &contract.ShardError{Shard: r.name, Why: "of which no node answers"}
	if awaited := findShard(r.s.catalog(), r.name).GetAwaitedMs(); awaited != 0 {
		down.Why = "which must be restored to " + formatTime(awaited) + " first"
	}
	if err == nil { // no node is known
		return nil, nil, down
	}
	return nil, nil, fmt.Errorf("%w: %w", down, err)
}

// classify reports whether a node has taken a request, given its error, and whether it then was silent. One that hasn't
// answered is asked last for a while.
func (r *remoteShard) classify(ctx context.Context, n *command.Member, err error) (accepted, unanswered bool) {
	refused := errors.Is(err, peers.ErrNotSent) || errors.Is(err, contract.ErrNotReady)
	unanswered = contract.Outcome(err) == contract.OutcomeUnknown
	if err == nil || !refused && !unanswered || ctx.Err() != nil {
		return true, false
	}
	r.suspects.Store(n.GetNodeId(), time.Now().Add(suspectFor))
	return !refused, unanswered
}

// callNode sends a request to a node. It gives up if the node answers nothing else either: a frozen or isolated one
// closes no connection, and one that has much to do is slow.
func (r *remoteShard) callNode(ctx context.Context, n *command.Member, route string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	begun := time.Now()
	watchdog := time.AfterFunc(pingAfter, func() {
		for ctx.Err() == nil {
			silence := min(time.Since(begun), time.Since(r.s.lines.Heard(n.GetRaftAddr(), n.GetNodeId())))
			if silence >= maxSilence {
				cancel()
				return
			}
			if silence >= pingAfter {
				pingCtx, cancelPing := context.WithTimeout(ctx, pingAfter)
				_ = r.s.lines.CallJSON(pingCtx, n.GetRaftAddr(), n.GetNodeId(), routeName, &empty{}, &nameResponse{})
				cancelPing()
			}
			contract.Pause(ctx, pingAfter/4)
		}
	})
	defer watchdog.Stop()
	return r.s.lines.Call(ctx, n.GetRaftAddr(), n.GetNodeId(), route, body)
}
