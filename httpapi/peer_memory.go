package httpapi

import (
	"context"

	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
)

// MeterPeerReads returns a function that bounds the memory of the reads which a node serves for other shards. The
// function calls read with a snippet.Meter in its context. If memory is short, it waits and calls read again. The
// memory stays reserved until ctx ends. Pass the options of the node's Server; only Registerer, MaxTimeout and the
// memory options are used.
//
// These reads have their own pool. If they shared the pool of the node's clients, two nodes could deadlock, each
// holding the memory that the other's read waits for.
func MeterPeerReads(o Options) func(ctx context.Context, read func(context.Context) error) error {
	s := newSettings(o)
	return budget.NewRowPool(budget.RowOptions{
		MemoryLimit: s.MemoryLimit,
		Shared:      s.requestMemory() / 2,
		Copies:      2, // the response, and the connection's buffer
		MaxWait:     s.MaxTimeout,
		HasRoom:     s.HasMemory,
		Observe:     transport.MemoryGauge(withPrefix(s.Registerer)).Add,
	}).Serve
}
