package shards

import (
	"context"
	"slices"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
)

// nodeCall sends one RPC to one node.
type nodeCall func(ctx context.Context, n *command.Member, route string, body []byte) ([]byte, error)

// measuredCall wraps callNode for the first RPC of a read with consistency c. The read tries the candidates in order.
// The wrapper measures each node's latency, and cancels the RPC if its node fails a probe while a later candidate
// passes a probe.
func (r *remoteShard) measuredCall(candidates []*command.Member, c contract.Consistency) nodeCall {
	if len(candidates) < 2 {
		return r.callNode
	}
	return func(ctx context.Context, n *command.Member, route string, body []byte) ([]byte, error) {
		r.startProbes(r.latencies.inDoubt(candidates, n), c)
		ctx, abandon := context.WithCancel(ctx)
		defer abandon()
		// Nearly every read ends before the timer fires, so the goroutine rarely starts.
		watch := time.AfterFunc(probeDelay, func() {
			later := candidates[slices.Index(candidates, n)+1:]
			for ctx.Err() == nil {
				leave, due := r.latencies.review(n, later)
				r.startProbes(due, c)
				if leave {
					abandon()
				}
				contract.Pause(ctx, reviewInterval)
			}
		})
		defer watch.Stop()
		begun := time.Now()
		response, err := r.callNode(ctx, n, route, body)
		r.latencies.readEnded(n, candidates, begun, err == nil)
		return response, err
	}
}

// startProbes measures in the background how long the nodes take to open a view with consistency c.
func (r *remoteShard) startProbes(nodes []*command.Member, c contract.Consistency) {
	for _, n := range nodes {
		r.client.run(func(ctx context.Context) {
			ctx, cancel := context.WithTimeout(ctx, nodeProbeTimeout)
			defer cancel()
			begun := time.Now()
			var opened viewHead
			in := &readRequest{Consistency: c}
			err := r.client.conns.CallJSON(ctx, n.GetRaftAddr(), n.GetNodeId(), routeRead, in, &opened)
			r.latencies.probed(n, time.Since(begun), err == nil)
			if err == nil {
				r.release(n, opened.View)
			}
		})
	}
}
