package httpapi

import (
	"slices"
	"strings"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// warnIfNoEmbedder sets a warning header if the collection has no embedder. Call it for a request that expected texts
// to be embedded. The warning is a header because a write's response has no field for it, and programs treat a search's
// warning field as a fault. A collection whose clients send their own vectors needs no embedder, so it gets the warning
// only if the request asked to wait for vectors.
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

// warnIfNotMetadata warns if order_by, which sorts by metadata, names a built-in field such as created_at, and no
// listed document has that field in its metadata. This isn't an error, because metadata may have any field, and often
// has a created_at.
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
