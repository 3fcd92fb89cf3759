package httpapi

import (
	"encoding/json"
	"net/http"
	"net/url"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/query"
	"github.com/snipdb/snipdb/httpapi/internal/transport"
	"github.com/snipdb/snipdb/httpapi/internal/write"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/snippet"
)

// putCollection creates a collection, or changes its settings.
func putCollection(c *call) (*reply, error) {
	var in wire.CollectionInput
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	// The state machine lets a token for one owner create a collection, but not change one. It also checks conditions.
	if c.scope.IsZero() || c.condition != nil {
		return c.proposeCollection(&in)
	}
	if rep, err := c.confirmCollection(&in); rep != nil || err != nil {
		return rep, err
	}
	rep, err := c.proposeCollection(&in)
	if err != nil && apierr.Translate(err).Code == wire.CodeForbidden { // another request may just have created it
		if rep, err := c.confirmCollection(&in); rep != nil || err != nil {
			return rep, err
		}
	}
	return rep, err
}

func (c *call) proposeCollection(in *wire.CollectionInput) (*reply, error) {
	result, err := c.propose(c.write.Build.PutCollection(in))
	if err != nil {
		return nil, err
	}
	rep := collectionReply(result)
	if rep.status == http.StatusCreated {
		rep.location = "/v1/collections/" + url.PathEscape(c.collection)
	}
	return rep, nil
}

// confirmCollection serves a PUT of an existing collection for a token that is limited to one owner. Such a token may
// not change a collection, but programs commonly PUT a collection before they use it. So the request succeeds if the
// collection has the requested settings. The response has no counts. It returns nil, nil if there is no collection.
func (c *call) confirmCollection(in *wire.CollectionInput) (*reply, error) {
	v, _, err := c.s.backend.View(c.ctx(), contract.Consistency{Level: contract.Linearizable})
	if err != nil {
		return nil, &contract.NotAppliedError{Cause: err}
	}
	defer v.Close()
	coll, err := v.Collection(c.collection)
	if err != nil {
		return nil, &contract.NotAppliedError{Cause: err}
	}
	if coll == nil {
		return nil, nil
	}
	out := c.s.renderCollection(v, coll)
	out.Documents, out.Snippets, out.Embedded, out.Embedding, out.SuggestApproximate = 0, 0, 0, nil, false
	hasModel := func(c *snippet.Collection) bool {
		return isOrAbsent(in.Embedder, c.Embedder) && isOrAbsent(in.Dimension, c.Dimension)
	}
	same := (hasModel(coll) || coll.Changing() && hasModel(coll.Waiting())) &&
		isOrAbsent(in.Metric, out.Metric) && isOrAbsent(in.Analyzer, out.Analyzer) &&
		isOrAbsent(in.Approximate, out.Approximate) && isOrAbsent(in.Alpha, out.Alpha) &&
		isOrAbsent(in.Rerank, out.Rerank) && isOrAbsent(in.IDs, out.IDs) &&
		isOrAbsent(in.Quota, wire.Quota(coll.Quota)) &&
		(in.PointVector == nil || coll.Points && *in.PointVector == coll.VectorName) &&
		hasPointIndexes(coll, in.PointIndexes)
	if !same {
		return nil, apierr.New(wire.CodeForbidden, "",
			"the collection %q has other settings, and the token may not change them", c.collection)
	}
	return &reply{status: http.StatusOK, body: out, etag: coll.Revision}, nil
}

func isOrAbsent[T comparable](wanted *T, is T) bool { return wanted == nil || *wanted == is }

// hasPointIndexes reports whether a merge patch, which may be nil, would leave the collection's indexes as they are.
func hasPointIndexes(coll *snippet.Collection, patch *json.RawMessage) bool {
	if patch == nil {
		return true
	}
	// This limits the patch's depth. Merging parses a value again for each level above it.
	canonical, err := write.CanonicalPointIndexes("point_indexes", *patch)
	if err != nil {
		return false
	}
	merged, err := snippet.MergeMetadata([]byte(coll.PointIndexes), canonical)
	return err == nil && string(merged) == coll.PointIndexes
}

// reindexCollection changes the analyzer of a collection that has documents. Each
// node rebuilds its index in the background.
func reindexCollection(c *call) (*reply, error) {
	var in wire.ReindexInput
	if err := c.decode(&in); err != nil {
		return nil, err
	}
	m, err := c.write.Build.PutCollection(&wire.CollectionInput{Analyzer: &in.Analyzer})
	if err != nil {
		return nil, err
	}
	m.GetPutCollection().Reindex = true
	return c.proposeRebuild(m)
}

// proposeRebuild proposes a change that the nodes carry out in the background.
func (c *call) proposeRebuild(m *command.Mutation) (*reply, error) {
	result, err := c.propose(m, nil)
	if err != nil {
		return nil, err
	}
	rep := collectionReply(result)
	rep.status = http.StatusAccepted
	return rep, nil
}

func deleteCollection(c *call) (*reply, error) {
	_, err := c.propose(c.write.Build.DeleteCollection(), nil)
	return &reply{status: http.StatusNoContent}, err
}

// collectionReply answers with the collection as a write left it.
func collectionReply(r *command.Result) *reply {
	coll := r.GetCollection()
	return &reply{
		status: transport.AppliedStatus[r.GetOutcome()], body: renderResultCollection(coll), etag: coll.GetRevision(),
	}
}

func getCollection(c *call, v View) (*reply, error) {
	coll, err := c.countedCollection(v)
	if err != nil {
		return nil, err
	}
	standIn, err := c.standIn(v)
	if err != nil {
		return nil, err
	}
	rendered := c.s.renderCollection(v, coll)
	if rendered.Embedding != nil && standIn != "" {
		rendered.Embedding.ServedBy = standIn
	}
	switch {
	case rendered.Indexing != nil: // the progress changes without a new revision
		return &reply{status: http.StatusOK, body: rendered}, nil
	// An embedder's progress does too, so there is no 304 with one. The ETag stays, because If-Match needs it.
	case rendered.Embedding == nil && c.notModified(coll.Revision):
		return &reply{status: http.StatusNotModified, etag: coll.Revision}, nil
	}
	return &reply{status: http.StatusOK, body: rendered, etag: coll.Revision}, nil
}

// standIn returns the embedder that serves the request's collection in place of its own, or "". Embedders.Progress
// reports only one that the node has found already, but operators decide by this whether an old model is still needed.
func (c *call) standIn(v View) (string, error) {
	own, err := c.openCollection(v) // WithStandIn needs this shard's own counts
	if err != nil {
		return "", err
	}
	if served := query.WithStandIn(c.ctx(), c.s.embedders, own); served.Embedder != own.Embedder {
		return served.Embedder, nil
	}
	return "", nil
}

func listCollections(c *call, v View) (*reply, error) {
	after, err := parseCursor(collectionCursor, c.params.Get(wire.ParamCursor))
	if err != nil {
		return nil, err
	}
	limit := c.query.limit
	found, err := v.Collections(after, limit+1) // one more, to know whether there is a next page
	if err != nil {
		return nil, err
	}
	page := wire.CollectionList{Items: []wire.Collection{}}
	for i := range found[:min(limit, len(found))] {
		coll, err := query.WithShardTotals(v, &found[i])
		if err != nil {
			return nil, err
		}
		if coll != nil {
			page.Items = append(page.Items, c.s.renderCollection(v, coll))
		}
	}
	if len(found) > limit {
		page.NextCursor = cursorOf(collectionCursor, found[limit-1].Name)
	}
	return &reply{status: http.StatusOK, body: page}, nil
}
