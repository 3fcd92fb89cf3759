package httpapi

import (
	"context"

	"github.com/snipdb/snipdb/httpapi/internal/budget"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
)

// MeterPeerReads returns the function that bounds the memory of the reads which a node serves for other shards. It
// calls read with a snippet.Meter, again if that had to wait, and keeps the memory until ctx ends. The options are
// those of the node's Server, of which only Registerer and those about memory matter.
//
// These reads have a pool of their own. With that of the node's clients, two nodes could each hold the memory for which
// the other's read waits.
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
