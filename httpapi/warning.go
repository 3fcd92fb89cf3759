package httpapi

import (
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// warnIfNoEmbedder is for a request that expected vectors of texts, and got none. If the collection has no embedder, it
// says so in a header. A write's body has no field for that, and programs take a search's warning for a fault.
// A collection with its clients' vectors lacks nothing, so it gets the warning only if the request has asked to wait.
func (c *call) warnIfNoEmbedder(waited bool) {
	v, _, err := c.s.backend.View(c.ctx(), contract.Consistency{Level: contract.Local})
	if err != nil {
		return // the request itself has succeeded
	}
	defer v.Close()
	coll, err := v.Collection(c.collection)
	if err != nil || coll == nil || coll.LatestEmbedder() != "" {
		return
	}
	hasClientVectors := coll.Dimension != 0
	if waited || !hasClientVectors {
		c.g.Writer.Header().Set(wire.HeaderWarning, wire.NoEmbedderWarning(c.collection, c.s.opts.DefaultEmbedder))
	}
}

// warnIfNotMetadata warns of an order_by that seems to name a field of the document itself, if no listed document has
// it in its metadata. It is no error, because metadata may have any field, and often has a created_at.
func (c *call) warnIfNotMetadata(q snippet.ListQuery, page *snippet.ListPage) {
	order := q.Order.FieldOrder()
	if order == nil || q.Cursor != "" || len(page.Documents) == 0 {
		return
	}
	top, _, _ := strings.Cut(order.Field, ".")
	ofDocument := slices.Contains([]string{"id", "title", "metadata", "created_at", "updated_at", "expires_at"}, top)
	if ofDocument && !order.HasValue(&page.Documents[0]) { // documents without a value are last
		c.g.Writer.Header().Set(wire.HeaderWarning, "order_by names a field inside the metadata, and none of these "+
			"documents has it there, so they are sorted by id. For id, created_at and updated_at, use order")
	}
}
