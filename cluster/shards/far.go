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
	// slowAnswer is after how long a node is asked whether it is alive, and maxSilence how long it may say nothing at
	// all.
	slowAnswer = time.Second
	maxSilence = 3 * time.Second
	// avoidFor is how long a node that took no request is asked last.
	avoidFor = 5 * time.Second
	// repeatAfter is the pause before a command with an idempotency key is sent again.
	repeatAfter = 100 * time.Millisecond
)

// far is another shard, as this node sees it.
type far struct {
	s      *Shards
	name   string
	outbox outbox.Outbox
	// leader is the id of the node that led the shard when it last answered a write; nil: not known.
	leader atomic.Pointer[string]
	// silent has the nodes that took no request lately, by id, and until when others are asked first.
	silent sync.Map
	// seen is the highest index of that shard that a client of this node has got. Later reads see at least that.
	seen atomic.Uint64
	// released are the views that its nodes need not keep any more.
	released releases
	// signposts are those that its state needs. This node's own shard has them here, too.
	signposts signposts
}

// shard returns another shard.
func (s *Shards) shard(name string) *far {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.far[name]
	if f == nil {
		f = &far{s: s, name: name}
		f.outbox.Ctx, f.outbox.Run, f.outbox.Deliver = s.ctx, s.run, f.deliver
		s.far[name] = f
	}
	return f
}

// see notes an index of the shard that a client gets.
func (f *far) see(index uint64) { raise(&f.seen, index) }

func raise(highest *atomic.Uint64, index uint64) {
	for {
		before := highest.Load()
		if index <= before || highest.CompareAndSwap(before, index) {
			return
		}
	}
}

// propose lets the shard's leader propose a client's command. What may have been applied is sent again only if it has
// an idempotency key.
func (f *far) propose(ctx context.Context, w contract.Write, c *command.Command) (*command.Result, error) {
	encoded, err := proto.Marshal(c) // the other node checks it
	if err != nil {
		return nil, &contract.NotAppliedError{Cause: err}
	}
	for maybe := false; ; maybe = true {
		result, err := f.outbox.Send(ctx, w, encoded)
		if err != nil && contract.Outcome(err) == contract.OutcomeUnknown && c.GetIdempotency() != nil &&
			contract.Pause(ctx, repeatAfter) {
			continue
		}
		// Only what the state machine keeps under the key says what became of the earlier attempt.
		if maybe && (err != nil || !result.GetOutcome().Kept()) {
			return nil, &contract.OutcomeUnknownError{Cause: err}
		}
		f.see(result.GetIndex())
		return result, err
	}
}

// deliver sends commands to the shard's leader, or to a node that knows it.
func (f *far) deliver(ctx context.Context, body []byte) ([]byte, error) {
	answer, _, err := f.ask(ctx, routePropose, body, false)
	if err != nil {
		return nil, err
	}
	if len(answer) == 0 || len(answer) < 1+int(answer[0]) {
		return nil, &contract.OutcomeUnknownError{Cause: errors.New("shards: the answer to a write is cut off")}
	}
	end := 1 + int(answer[0])
	leader := string(answer[1:end])
	f.leader.Store(&leader)
	return answer[end:], nil
}

// nodes returns the nodes of the shard, the one to ask first in front: the leader for a write, else a different one for
// each node of this shard. Those that were silent lately come last.
func (f *far) nodes(route string) []*command.Member {
	catalog := f.s.catalog()
	nodes := find(catalog, f.name).GetNodes()
	if len(nodes) == 0 {
		return nil
	}
	first := position(find(catalog, f.s.o.Name).GetNodes(), f.s.o.NodeID) % len(nodes)
	if leader := f.leader.Load(); route == routePropose && leader != nil {
		first = position(nodes, *leader)
	}
	nodes = slices.Concat(nodes[first:], nodes[:first])
	slices.SortStableFunc(nodes, func(a, b *command.Member) int { return f.silence(a) - f.silence(b) })
	return nodes
}

// position returns where a node is in the list; 0: first, or not there.
func position(nodes []*command.Member, id string) int {
	return max(0, slices.IndexFunc(nodes, func(n *command.Member) bool { return n.GetNodeId() == id }))
}

// silence returns 1 for a node that took no request lately, else 0.
func (f *far) silence(n *command.Member) int {
	if until, ok := f.silent.Load(n.GetNodeId()); ok && time.Now().Before(until.(time.Time)) {
		return 1
	}
	return 0
}

// ask sends a request to a node of the shard, and to the next one as long as none has taken it. If the request changes
// nothing, it also goes on after a node that has taken it and doesn't answer.
func (f *far) ask(ctx context.Context, route string, body []byte, changesNothing bool) (
	answer []byte, by *command.Member, err error,
) {
	for _, by = range f.nodes(route) {
		answer, err = f.askNode(ctx, by, route, body)
		if took, silent := f.took(ctx, by, err); took && !(silent && changesNothing) {
			return answer, by, err
		}
	}
	down := &contract.ShardError{Shard: f.name, Why: "of which no node answers"}
	if awaited := find(f.s.catalog(), f.name).GetAwaitedMs(); awaited != 0 {
		down.Why = "which must be restored to " + moment(awaited) + " first"
	}
	if err == nil { // no node is known
		return nil, nil, down
	}
	return nil, nil, fmt.Errorf("%w: %w", down, err)
}

// took reports whether a node has taken a request, given its error, and whether it then was silent. One that hasn't
// answered is asked last for a while.
func (f *far) took(ctx context.Context, n *command.Member, err error) (took, silent bool) {
	refused := errors.Is(err, peers.ErrNotSent) || errors.Is(err, contract.ErrNotReady)
	silent = contract.Outcome(err) == contract.OutcomeUnknown
	if err == nil || !refused && !silent || ctx.Err() != nil {
		return true, false
	}
	f.silent.Store(n.GetNodeId(), time.Now().Add(avoidFor))
	return !refused, silent
}

// askNode sends a request to a node. It gives up if the node answers nothing else either: a frozen or isolated one
// closes no connection, and one that has much to do is slow.
func (f *far) askNode(ctx context.Context, n *command.Member, route string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	begun := time.Now()
	watch := time.AfterFunc(slowAnswer, func() {
		for ctx.Err() == nil {
			silence := min(time.Since(begun), time.Since(f.s.lines.Heard(n.GetRaftAddr(), n.GetNodeId())))
			if silence >= maxSilence {
				cancel()
				return
			}
			if silence >= slowAnswer {
				asked, end := context.WithTimeout(ctx, slowAnswer)
				_ = f.s.lines.CallJSON(asked, n.GetRaftAddr(), n.GetNodeId(), routeName, &empty{}, &nameResponse{})
				end()
			}
			contract.Pause(ctx, slowAnswer/4)
		}
	})
	defer watch.Stop()
	return f.s.lines.Call(ctx, n.GetRaftAddr(), n.GetNodeId(), route, body)
}
