package shards

import (
	"cmp"
	"context"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Both sides of an RPC charge the rows that it carries. The serving node's memory comes from Options.MeterRead, and
// whoever holds that sends no RPC. So a coordinator may wait for it while it holds memory itself.

// meterRead runs a read for an owner's request at another node. The read must be safe to repeat. Without an owner, it
// waits as that node.
func (cr *clusterReader) meterRead(ctx context.Context, owner fair.Owner, read func(context.Context) error) error {
	if cr.o.MeterRead == nil {
		return read(ctx)
	}
	return cr.o.MeterRead(fair.WithOwner(ctx, cmp.Or(owner, fair.OwnerOf(ctx))), read)
}

// chargeResponse charges a coordinator's request for a response with rows, and for what decoding it will take.
func chargeResponse(ctx context.Context, response []byte) error {
	return snippet.MeterOf(ctx).Charge(ctx, 2*len(response))
}

// asksForRows reports whether the response may be large. Other reads must not fail for lack of memory: a probe would
// take that for a missing shard.
func (in *readRequest) asksForRows() bool {
	return in.Limit > 0 || len(in.Locate) > 0 || in.list() != nil || in.Feed != nil
}

// repeatedMetadata returns the bytes of metadata that hits share in memory, and that a response repeats for each.
func repeatedMetadata(hits []snippet.Hit) (bytes int) {
	seen := map[string]bool{}
	for i := range hits {
		d := &hits[i].Document
		if seen[d.ID] {
			bytes += len(d.Metadata)
		}
		seen[d.ID] = true
	}
	return bytes
}
