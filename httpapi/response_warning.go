package httpapi

import (
	"context"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// warnIfNoEmbedder sets a warning header if the collection has no embedder. Call it for a request that expected texts
// to be embedded. The warning is a header because a write's response has no field for it, and programs treat a search's
// warning field as a fault.
func (c *call) warnIfNoEmbedder(waited bool) {
	if warning := c.noEmbedderWarning(c.ctx(), waited); warning != "" {
		c.g.Writer.Header().Set(wire.HeaderWarning, warning)
	}
}

// noEmbedderWarning returns a warning if the collection has no embedder, or "". A collection whose clients send their
// own vectors needs no embedder, so it gets the warning only if the request asked to wait for vectors.
func (c *call) noEmbedderWarning(ctx context.Context, waited bool) string {
	coll, _ := query.CollectionAt(ctx, c.s.node, c.collection, contract.Local) // the request itself has succeeded
	if coll == nil || coll.LatestEmbedder() != "" {
		return ""
	}
	if hasClientVectors := coll.Dimension != 0; hasClientVectors && !waited {
		return ""
	}
	return wire.NoEmbedderWarning(c.collection, c.s.opts.DefaultEmbedder)
}

// warnOfListedFields warns if a listing is filtered or sorted by a field that no document has.
func (c *call) warnOfListedFields(v View, coll *snippet.Collection, q snippet.ListQuery, page *snippet.ListPage) {
	if q.Cursor != "" {
		return
	}
	fields := query.SuspectFields(q.Filter, len(page.Documents) > 0)
	order := q.Order.FieldOrder()
	if order != nil && len(page.Documents) > 0 && !order.HasValue(&page.Documents[0]) { // those without one are last
		fields = append(fields, order.Field)
	}
	c.warnOfFields(v, coll, q, fields)
}

// warnOfCountedFields warns if a count is filtered or grouped by a field that no document has.
func (c *call) warnOfCountedFields(v View, coll *snippet.Collection, q snippet.ListQuery, count *wire.CountResult) {
	fields := query.SuspectFields(q.Filter, count.Documents > 0)
	if c.params.Has(wire.ParamGroupBy) && len(count.Groups) == 0 {
		fields = append(fields, c.params.Get(wire.ParamGroupBy))
	}
	c.warnOfFields(v, coll, q, fields)
}

func (c *call) warnOfFields(v View, coll *snippet.Collection, q snippet.ListQuery, fields []string) {
	if warning := query.UnknownFieldWarning(c.ctx(), v, coll, q, fields); warning != "" {
		c.prependWarning(warning)
	}
}
