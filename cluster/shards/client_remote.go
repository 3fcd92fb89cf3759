package shards

import (
	"context"
	"encoding/json"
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
	// pingAfter is how long a node may be silent during an RPC before it is pinged.
	pingAfter = time.Second
	// maxSilence is how long a node may send nothing at all before an RPC to it is abandoned.
	maxSilence = 3 * time.Second
	// askSuccessorAfter is how long a leader may send nothing, not even the response to a ping, before the other nodes
	// of its shard are asked whether it has been replaced.
	askSuccessorAfter = pingAfter + pingAfter/4
	// resendPause is the pause before a command with an idempotency key is sent again.
	resendPause = 100 * time.Millisecond
)

// remoteShard is shardClient's handle for another shard. It picks the node for each RPC, and fails over to the next.
type remoteShard struct {
	client *shardClient
	name   string
	outbox outbox.Outbox
	// leader is the id of the leader that the last response to a write named; nil before the first response.
	leader atomic.Pointer[string]
	// latencies ranks the nodes.
	latencies latencies
	// seenIndex is the highest log index of the shard that any response to this node has carried. Session reads wait
	// for that index.
	seenIndex atomic.Uint64
	// missingUntil is the time, in Unix nanoseconds, until which probes of the shard are quick: see probe.
	missingUntil atomic.Int64
	// hasBaseLevel is set once a node of the shard has reported command.BaseLevel or more.
	hasBaseLevel atomic.Bool
	// released queues the views that the shard's nodes no longer need to keep for this node.
	released releases
	// watch wakes the consumers on this node that wait for changes in the shard.
	watch watch
}

// observe notes a log index of the shard that a client of this node is about to see.
func (r *remoteShard) observe(index uint64) { storeMax(&r.seenIndex, index) }

// storeMax atomically raises highest to value, if it is lower.
func storeMax(highest *atomic.Uint64, value uint64) {
	for {
		before := highest.Load()
		if value <= before || highest.CompareAndSwap(before, value) {
			return
		}
	}
}

// propose proposes a command through the shard's leader. After an unknown outcome it sends the command again only if
// the command has an idempotency key (R1).
func (r *remoteShard) propose(ctx context.Context, w contract.Write, c *command.Command) (*command.Result, error) {
	encoded, err := proto.Marshal(c) // the receiving node validates the command
	if err != nil {
		return nil, &contract.NotAppliedError{Cause: err}
	}
	resent := false
	for {
		result, err := r.outbox.Send(ctx, w, encoded, c.ConflictKey())
		// An older release reports a field that it doesn't know as an internal error, which would mean "unknown".
		if remoteSays(err, command.ErrLevel, command.ErrUnknown) {
			err = fmt.Errorf("shards: shard %s: %w: %w", r.name, contract.ErrNotReady, command.ErrLevel)
		}
		unknown := err != nil && contract.Outcome(err) == contract.OutcomeUnknown
		if unknown && c.GetIdempotency() != nil && contract.Pause(ctx, resendPause) {
			resent = true
			continue
		}
		// An earlier attempt may have been applied. Only a result that the state machine stores under the idempotency
		// key settles that; an error or a redirect says nothing about the earlier attempt.
		settled := err == nil && result.GetOutcome().Kept()
		if resent && !settled {
			return nil, &contract.OutcomeUnknownError{Cause: err}
		}
		r.observe(result.GetIndex())
		return result, err
	}
}

// deliver sends one request of the outbox and remembers the leader that the response names. See onPropose for the
// format.
func (r *remoteShard) deliver(ctx context.Context, body []byte) ([]byte, error) {
	response, node, err := r.call(ctx, routePropose, body, false)
	if err != nil {
		return nil, err
	}
	leader, results, err := splitLeader(response)
	if err != nil {
		return nil, err
	}
	r.noteLeader(node, leader)
	return results, nil
}

// splitLeader splits the response to a write into the id of the shard's leader and the results.
func splitLeader(response []byte) (leader string, results []byte, err error) {
	if len(response) == 0 || len(response) < 1+int(response[0]) {
		return "", nil, &contract.OutcomeUnknownError{Cause: errors.New("shards: the response to a write is truncated")}
	}
	end := 1 + int(response[0])
	return string(response[1:end]), response[end:], nil
}

// awaitSuccessor returns true once a silent leader has been replaced, and false if ctx ends first. Its shard elects a
// successor well before maxSilence, and the writes for that shard needn't wait any longer.
//
// It asks the shard's other nodes independently, because one of them may be as silent as the leader.
func (r *remoteShard) awaitSuccessor(ctx context.Context, leader *command.Member) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var replaced atomic.Bool
	var asking sync.WaitGroup
	for _, n := range findShard(r.client.catalog.current(), r.name).GetNodes() {
		if n.GetNodeId() == leader.GetNodeId() {
			continue
		}
		asking.Go(func() {
			if next := r.awaitSuccessorAt(ctx, n, leader); next != "" {
				r.leader.Store(&next)
				replaced.Store(true)
				cancel()
			}
		})
	}
	asking.Wait()
	return replaced.Load()
}

// awaitSuccessorAt asks one node while the leader is silent, until that node names another leader. It returns "" if ctx
// ends first.
func (r *remoteShard) awaitSuccessorAt(ctx context.Context, n, leader *command.Member) string {
	conns := r.client.conns
	noCommands := peers.Pack([]struct{}{}, nil) // the response names the leader all the same
	for ctx.Err() == nil {
		if time.Since(conns.Heard(leader.GetRaftAddr(), leader.GetNodeId())) >= askSuccessorAfter {
			askCtx, cancel := context.WithTimeout(ctx, pingAfter)
			response, _ := conns.Call(askCtx, n.GetRaftAddr(), n.GetNodeId(), routePropose, noCommands)
			cancel()
			if next, _, _ := splitLeader(response); next != "" && next != leader.GetNodeId() {
				return next
			}
		}
		contract.Pause(ctx, resendPause)
	}
	return ""
}

// noteLeader remembers the leader that the node from has named. A node that knows no leader is marked as failing, so
// that the next write goes to another node. It may be cut off, or its disk may hang, while the others have a leader.
func (r *remoteShard) noteLeader(from *command.Member, leader string) {
	r.leader.Store(&leader)
	if leader == "" {
		r.latencies.failed(from)
	}
}

// candidates returns the shard's nodes in the order in which an RPC tries them. A write starts at the leader. Any other
// RPC starts at the node with the same position in its shard as this node has in its own, which spreads the load
// evenly. Slow and failing nodes come last.
func (r *remoteShard) candidates(route string) []*command.Member {
	catalog := r.client.catalog.current()
	nodes := findShard(catalog, r.name).GetNodes()
	if len(nodes) < 2 {
		return slices.Clone(nodes)
	}
	first := indexOfNode(findShard(catalog, r.client.o.Name).GetNodes(), r.client.o.NodeID) % len(nodes)
	if leader := r.leader.Load(); route == routePropose && leader != nil {
		first = indexOfNode(nodes, *leader)
	}
	nodes = slices.Concat(nodes[first:], nodes[:first])
	r.latencies.sort(nodes, route == routePropose)
	// measuredCall starts the probes for a read, with the read's consistency level. Other RPCs have no such level, so
	// their probes are linearizable.
	if route != routeRead && route != routeSearch {
		r.startProbes(r.latencies.inDoubt(nodes, nil), linearizable)
	}
	return nodes
}

// indexOfNode returns the position of a node in the list, or 0 if the node is not in it.
func indexOfNode(nodes []*command.Member, id string) int {
	return max(0, slices.IndexFunc(nodes, func(n *command.Member) bool { return n.GetNodeId() == id }))
}

// call sends an RPC to one node of the shard after the other, until a node accepts it, and returns the response and
// that node. If a node accepts the RPC but doesn't respond, only a readOnly RPC goes on to the next node, because a
// write may have been applied. If no node is left, the error is that of unavailable.
func (r *remoteShard) call(ctx context.Context, route string, body []byte, readOnly bool) (
	response []byte, node *command.Member, err error,
) {
	return r.callInOrder(ctx, r.candidates(route), r.callNode, route, body, readOnly)
}

// callInOrder is like call, but tries the given nodes in order, and uses send for each attempt.
func (r *remoteShard) callInOrder(
	ctx context.Context, nodes []*command.Member, send nodeCall, route string, body []byte, readOnly bool,
) (response []byte, node *command.Member, err error) {
	for _, node = range nodes {
		if err = r.checkBaseLevel(ctx, node); err == nil {
			response, err = send(ctx, node, route, body)
		}
		accepted, unanswered := r.classify(ctx, node, err)
		mayRepeat := unanswered && readOnly
		if accepted && !mayRepeat {
			return response, node, err
		}
	}
	return nil, nil, r.unavailable(err)
}

// classify interprets the error of an RPC to node n. accepted is false if the node certainly did not run the RPC.
// unanswered is true if the node may have run it, but the outcome is unknown. Either marks the node failing, unless the
// caller's own context has ended.
func (r *remoteShard) classify(ctx context.Context, n *command.Member, err error) (accepted, unanswered bool) {
	refused := wasRefused(err)
	unanswered = contract.Outcome(err) == contract.OutcomeUnknown
	nodeFailed := err != nil && (refused || unanswered)
	if !nodeFailed || ctx.Err() != nil {
		return true, false
	}
	r.latencies.failed(n)
	return !refused, unanswered
}

// callNode sends an RPC to one node, with a failure detector. A frozen or partitioned node closes no connection, and a
// fixed timeout could not tell it from a busy node. So while the RPC is outstanding, a silent node is pinged, and the
// RPC is abandoned only after maxSilence without any message from the node.
func (r *remoteShard) callNode(ctx context.Context, n *command.Member, route string, body []byte) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	conns := r.client.conns
	begun := time.Now()
	watchdog := time.AfterFunc(pingAfter, func() {
		for ctx.Err() == nil {
			silence := min(time.Since(begun), time.Since(conns.Heard(n.GetRaftAddr(), n.GetNodeId())))
			if silence >= r.client.o.maxSilence {
				// A NAT may have forgotten the connection, so the retry needs a new one.
				conns.Disconnect(n.GetRaftAddr(), n.GetNodeId())
				cancel()
				return
			}
			if silence >= pingAfter {
				// The result doesn't matter: any response updates Heard.
				pingCtx, cancelPing := context.WithTimeout(ctx, pingAfter)
				_ = conns.CallJSON(pingCtx, n.GetRaftAddr(), n.GetNodeId(), routeName, &empty{}, &nameResponse{})
				cancelPing()
			}
			contract.Pause(ctx, pingAfter/4)
		}
	})
	defer watchdog.Stop()
	if leader := r.leader.Load(); route == routePropose && leader != nil && *leader == n.GetNodeId() {
		successor := time.AfterFunc(askSuccessorAfter, func() {
			if r.awaitSuccessor(ctx, n) {
				cancel()
			}
		})
		defer successor.Stop()
	}
	if route == routePropose {
		return conns.CallWrite(ctx, n.GetRaftAddr(), n.GetNodeId(), route, body)
	}
	return conns.Call(ctx, n.GetRaftAddr(), n.GetNodeId(), route, body)
}

// callJSON is call for a read-only RPC with JSON bodies.
func (r *remoteShard) callJSON(ctx context.Context, route string, in, out any) error {
	body, err := json.Marshal(in)
	if err == nil {
		body, _, err = r.call(ctx, route, body, true)
	}
	if err != nil {
		return err
	}
	return json.Unmarshal(body, out)
}
