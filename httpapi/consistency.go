package httpapi

import (
	"context"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// maxMaxStaleness bounds max_staleness. For an older state there is consistency=local.
const maxMaxStaleness = time.Hour

// view returns the state that this node may answer from, at the consistency
// that the client asked for. The caller closes it.
func (x *exchange) view() (View, error) {
	want, err := x.consistency()
	if err != nil {
		return nil, err
	}
	ctx := x.ctx()
	if x.route.Endless { // it has no other deadline
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, x.timeout)
		defer cancel()
	}
	v, _, err := x.s.backend.View(ctx, want)
	if err != nil {
		return nil, query.Waited(want, err)
	}
	x.index, x.term = v.AppliedPosition()
	return v, nil
}

// consistency parses the requested consistency. Each level accepts only its own parameter. Without a level, a read is
// linearizable, unless min_index asks for a session.
func (c *call) consistency() (contract.Consistency, error) {
	hasStaleness, hasIndex := c.params.Has(wire.ParamMaxStaleness), c.params.Has(wire.ParamMinIndex)
	want := contract.Consistency{Level: contract.Linearizable}
	switch {
	case c.params.Has(wire.ParamConsistency):
		want.Level = contract.Level(c.params.Get(wire.ParamConsistency))
	case hasIndex:
		want.Level = contract.Session
	}
	if hasStaleness != (want.Level == contract.Bounded) {
		return want, apierr.Param(wire.ParamMaxStaleness,
			"is for consistency=bounded, which needs it, and for no other level; for example max_staleness=500ms")
	}
	if hasIndex && want.Level != contract.Session {
		return want, apierr.Param(wire.ParamMinIndex, "works only with consistency=session, or without a level")
	}
	switch want.Level {
	case contract.Local, contract.Linearizable:
	case contract.Bounded:
		want.MaxStaleness = c.query.maxStaleness
		if want.MaxStaleness > maxMaxStaleness {
			return want, apierr.Param(wire.ParamMaxStaleness, "may be at most %v", maxMaxStaleness)
		}
	case contract.Session:
		want.MinIndex = max(c.query.minIndex, c.s.writer.LastWrite())
	default:
		return want, apierr.Param(wire.ParamConsistency,
			"must be local, bounded, session or linearizable, not %.40q", want.Level)
	}
	return want, c.checkCluster()
}

// checkCluster refuses an index of another cluster: it means nothing here.
func (c *call) checkCluster() error {
	want := c.params.Get(wire.ParamClusterID)
	own := c.s.backend.ClusterID()
	switch {
	case !c.params.Has(wire.ParamClusterID) || want == own:
		return nil
	case own == "": // not a member yet, so not of another cluster either
		return contract.ErrNotReady
	}
	return apierr.New(wire.CodeWrongCluster, wire.ParamClusterID,
		"the request is for cluster %.80q, this node belongs to %q", want, own)
}

// openCollection returns the collection of the request, or 404.
func (c *call) openCollection(v View) (*snippet.Collection, error) {
	return query.OpenCollection(v, c.collection)
}

// countedCollection is openCollection with the counts summed over all shards. Other callers need only the settings,
// which are the same in every shard.
func (c *call) countedCollection(v View) (*snippet.Collection, error) {
	coll, err := c.openCollection(v)
	if err != nil {
		return nil, err
	}
	if coll, err = query.WithShardTotals(v, coll); err == nil && coll == nil {
		err = query.NoCollection(c.collection)
	}
	return coll, err
}

// openDocument returns the document of the request and its collection, or 404.
func (c *call) openDocument(v View) (*snippet.Collection, *snippet.Document, error) {
	coll, err := c.openCollection(v)
	if err != nil {
		return nil, nil, err
	}
	doc, err := c.lookup().Document(v, coll, c.id)
	return coll, doc, err
}
