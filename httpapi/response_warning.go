package httpapi

import (
	"context"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// setWarning replaces the warning in the response's headers, unless the new one is zero.
func (c *call) setWarning(w apierr.Warning) {
	if w.Text != "" {
		c.g.Writer.Header().Set(wire.HeaderWarning, w.Text)
		c.g.Writer.Header().Set(wire.HeaderWarningCodes, w.Code)
	}
}

// prependWarning joins a warning with any earlier one, because clients read only one header of a name.
func (c *call) prependWarning(code, text string) {
	header := c.g.Writer.Header()
	if earlier := header.Get(wire.HeaderWarning); earlier != "" {
		text += "; " + earlier
		code += "," + header.Get(wire.HeaderWarningCodes)
	}
	c.setWarning(apierr.Warn(code, text))
}

// warnIfNoEmbedder sets a warning header if the collection has no embedder. Call it for a request that expected texts
// to be embedded. The warning is a header because a write's response has no field for it, and programs treat a search's
// warning field as a fault.
func (c *call) warnIfNoEmbedder(waited bool) {
	c.setWarning(c.noEmbedderWarning(c.ctx(), waited))
}

// noEmbedderWarning returns a warning if the collection has no embedder. A collection whose clients send their
// own vectors needs no embedder, so it gets the warning only if the request asked to wait for vectors.
func (c *call) noEmbedderWarning(ctx context.Context, waited bool) apierr.Warning {
	coll, _ := query.CollectionAt(ctx, c.s.node, c.collection, contract.Local) // the request itself has succeeded
	if coll == nil || coll.LatestEmbedder() != "" {
		return apierr.Warning{}
	}
	if hasClientVectors := coll.Dimension != 0; hasClientVectors && !waited {
		return apierr.Warning{}
	}
	return apierr.Warn(wire.WarningNoEmbedder, wire.NoEmbedderWarning(c.collection, c.s.opts.DefaultEmbedder))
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
		c.prependWarning(wire.WarningUnknownField, warning)
	}
}
