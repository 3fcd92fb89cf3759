package httpapi

import (
	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// warnIfNoEmbedder is for a request that expected vectors of texts, and got none. If the collection has no embedder, it
// says so in a header. A write's body has no place for that, and programs take a search's warning for a fault.
// A collection with its clients' vectors lacks nothing, so it gets the warning only if the request has asked to wait.
func (c *call) warnIfNoEmbedder(waited bool) {
	v, _, err := c.s.backend.View(c.ctx(), contract.Consistency{Level: contract.Local})
	if err != nil {
		return // the request itself has succeeded
	}
	defer v.Close()
	coll, err := v.Collection(c.collection)
	if err != nil || coll == nil || coll.Embedder != "" {
		return
	}
	hasClientVectors := coll.Dimension != 0
	if waited || !hasClientVectors {
		c.g.Writer.Header().Set(wire.HeaderWarning, wire.NoEmbedderWarning(c.collection, c.s.opts.DefaultEmbedder))
	}
}
