package cluster

import (
	"context"
	"errors"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/snipdb/snipdb/cluster/internal/peers"
)

// roundCaller sends the RPCs of read rounds. It uses a multiplexed connection, which takes less CPU time than HTTP, to
// each node that has offered one.
type roundCaller struct {
	roster  *roster
	mux     *peers.Multiplexer
	offered sync.Map // the set of those nodes, by raft.ServerAddress
}

// call is roster.call. offers points to the field of the response that offers a multiplexed connection.
func (c *roundCaller) call(
	ctx context.Context, to raft.ServerAddress, route string, request, response any, offers *bool,
) error {
	if _, ok := c.offered.Load(to); !ok {
		err := c.roster.call(ctx, to, route, request, response)
		if err == nil && *offers {
			c.offered.Store(to, true)
		}
		return err
	}
	id, addr := splitAddress(to)
	err := c.mux.CallJSON(ctx, addr, id, route, request, response)
	if _, refused := errors.AsType[*peers.RemoteError](err); err != nil && !refused {
		// A NAT may have dropped the connection silently, or the node may have been downgraded.
		c.offered.Delete(to)
		c.mux.Disconnect(addr, id)
	}
	return err
}
