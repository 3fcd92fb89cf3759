package shards

import (
	"context"
	"errors"
	"fmt"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/searchrpc"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file is the coordinator of a distributed search: the node that got the client's request. It chooses the shards,
// keeps a search open on one node of each, and checks that their states are consistent with each other.
// rank.ScatterGather runs the steps and merges the hits. search_rpc.go has the RPC and the remote node's side.

// Searcher searches this node's shard.
type Searcher interface {
	// Search waits for consistency c and searches the newest state, whose position it returns. It is the whole search
	// in a cluster of one shard. The result is nil if the collection doesn't exist.
	Search(ctx context.Context, c contract.Consistency, collection string, q *snippet.Search) (
		result *snippet.SearchResult, index, term uint64, err error)
	// OpenSearch waits for consistency c and pins the newest state for the steps of a distributed search. The caller
	// closes the search.
	OpenSearch(ctx context.Context, c contract.Consistency, collection string, q *snippet.Search) (LocalSearch, error)
}

// LocalSearch is an open search in one pinned state of this node's shard. It is not safe for concurrent use.
type LocalSearch interface {
	rank.Shard
	// Search runs the whole search in this shard alone. The result is nil if the collection doesn't exist.
	Search(ctx context.Context) (*snippet.SearchResult, error)
	// View returns the pinned state, which is closed with the search.
	View() View
	Close()
}

// searchAttempts bounds how often a search is started when nodes that hold its state keep failing.
const searchAttempts = 3

// errSearchLost means that the node which held an open search has failed or has dropped the search.
var errSearchLost = errors.New("the node that ran the search's earlier steps no longer has it")

// distributedSearch is Search in a cluster of several shards. It starts over if a node loses its part of the search, or
// if documents have migrated to a shard that was not searched.
func (cr *clusterReader) distributedSearch(
	ctx context.Context, g Group, c contract.Consistency, collection string, q *snippet.Search,
) (result *snippet.SearchResult, index, term uint64, err error) {
	var partial *partialRead
	if q.Partial {
		partial = newPartialRead()
	}
	for lost := 0; ; {
		result, index, term, err = cr.searchOnce(ctx, g, c, collection, q, partial)
		if missing := partial.missing(); result != nil && len(missing) > 0 {
			result.MissingShards, result.Exact = missing, false
		}
		c.Reached = 0 // another attempt may need a newer state of this node's shard
		if errors.Is(err, errSearchLost) {
			if lost++; lost < searchAttempts {
				continue
			}
		}
		if errors.Is(err, errMoved) {
			if err = cr.syncer.awaitNewerCatalog(ctx); err == nil {
				continue
			}
		}
		if errors.Is(err, context.DeadlineExceeded) {
			err = snippet.ErrSlow
		}
		return result, index, term, err
	}
}

// searchOnce searches the shards that hold the documents according to this node's catalog.
func (cr *clusterReader) searchOnce(
	ctx context.Context, g Group, c contract.Consistency, collection string, q *snippet.Search, partial *partialRead,
) (result *snippet.SearchResult, index, term uint64, err error) {
	names := cr.availableShards(ctx, partial, c, cr.catalog.shardsOfOwners(collection, q.Owners))
	searches := make([]*shardSearch, len(names))
	for i, name := range names {
		searches[i] = &shardSearch{reads: cr, local: g, shard: name, query: searchrpc.Query{
			Consistency: cr.client.consistencyIn(name, c), Collection: collection, Search: *q,
		}}
		defer searches[i].close()
	}
	// validate compares the states that the first step has pinned, and resets the searches whose state lacks a
	// cross-shard transaction that another state has.
	validate := func() (retry bool, err error) {
		positions := make(map[string]readPosition, len(searches))
		for _, search := range searches {
			positions[search.shard] = *search.position
		}
		behind, err := cr.validatePositions(ctx, c.Level, collection, q.Owners, positions, partial)
		for _, search := range searches {
			if minIndex, isBehind := behind[search.shard]; isBehind {
				search.reset(minIndex)
			}
		}
		return len(behind) > 0, err
	}
	if len(searches) == 1 {
		result, err = searches[0].searchAlone(ctx, validate)
		cr.warnOfOtherModels(ctx, collection, q, searches, result)
		index, term = cr.o.State.Applied()
		return result, index, term, err
	}

	own, err := cr.servingView(ctx, g, c)
	if err != nil {
		return nil, 0, 0, err
	}
	coll, err := own.Collection(collection)
	index, term = own.AppliedPosition()
	own.Close()
	if err != nil || coll == nil {
		return nil, index, term, err
	}
	if len(searches) == 0 { // all are missing
		return &snippet.SearchResult{}, index, term, nil
	}
	all := make([]rank.Shard, len(searches))
	for i, search := range searches {
		if all[i] = search; search.shard == cr.o.Name {
			search.query.Consistency.Reached = index
		}
	}
	result, err = rank.ScatterGather(ctx, q, coll.Metric, all, validate)
	cr.warnOfOtherModels(ctx, collection, q, searches, result)
	return result, index, term, err
}

// shardSearch is the coordinator's handle for the search in one shard, local or remote. Its first step opens the search
// and pins a state of the shard, and all later steps use that state. It implements rank.Shard.
type shardSearch struct {
	reads *clusterReader
	local Searcher
	shard string
	query searchrpc.Query
	// position is that of the pinned state; nil until the first step has succeeded.
	position *readPosition
	// model has made the vectors of that state; empty if it is unknown.
	model string

	// own is the open search if the shard is this node's.
	own LocalSearch
	// For a remote shard, node holds the open search under this id. The id is 0 if no search is open.
	node *command.Member
	id   uint64
}

// run runs one step.
func (h *shardSearch) run(ctx context.Context, request *searchrpc.Request) (response *searchrpc.Response, err error) {
	first := h.position == nil
	if first {
		request.Query = &h.query
	}
	if h.shard == h.reads.o.Name {
		response, err = h.runLocal(ctx, request)
	} else {
		response, err = h.runRemote(ctx, request)
	}
	if err != nil || !first {
		return response, err
	}
	if response.Position == nil {
		return nil, fmt.Errorf("shards: search: the response of shard %s has no read position", h.shard)
	}
	h.position, h.model = new(readPositionFromRPC(response.Position)), response.Position.Model
	h.reads.client.observeIndex(h.shard, h.position.Index)
	return response, nil
}

func (h *shardSearch) runLocal(ctx context.Context, request *searchrpc.Request) (_ *searchrpc.Response, err error) {
	if h.own == nil {
		if h.own, err = openSearch(ctx, h.local, &h.query); err != nil {
			return nil, err
		}
	}
	return runStep(ctx, h.own, request)
}

func (h *shardSearch) runRemote(
	ctx context.Context, request *searchrpc.Request,
) (response *searchrpc.Response, err error) {
	remote := h.reads.client.remote(h.shard)
	client := searchClient{remote, remote.callNode}
	node := h.node
	if request.ID = h.id; node == nil {
		response, node, err = client.open(ctx, remote.candidates(routeSearch), request)
	} else {
		response, err = client.resume(ctx, node, request)
	}
	if err != nil {
		return nil, remote.readError(err)
	}
	if response.Error != nil {
		h.id = 0 // the node has closed the search
		return nil, response.Error.Err()
	}
	h.node, h.id = node, response.ID
	return response, nil
}

// close releases the pinned state.
func (h *shardSearch) close() {
	if h.own != nil {
		h.own.Close()
	}
	if h.id != 0 {
		h.reads.client.remote(h.shard).release(h.node, h.id)
	}
	h.own, h.node, h.id, h.position = nil, nil, 0, nil
}

// reset closes the search. The next step opens it again, in a state that has applied minIndex.
func (h *shardSearch) reset(minIndex uint64) {
	h.close()
	if h.query.Consistency.Level != contract.Local {
		h.query.Consistency = contract.Consistency{Level: contract.Session, MinIndex: minIndex}
	}
}

// searchAlone runs a search that concerns no other shard. That takes a single step, unless validate asks for a retry.
func (h *shardSearch) searchAlone(ctx context.Context, validate func() (bool, error)) (*snippet.SearchResult, error) {
	for {
		response, err := h.run(ctx, &searchrpc.Request{Step: searchrpc.StepSearch})
		if err != nil {
			return nil, err
		}
		switch retry, err := validate(); {
		case err != nil:
			return nil, err
		case retry:
			continue
		case !response.Found:
			return nil, nil
		}
		return &response.Result, nil
	}
}

// Count implements rank.Shard.
func (h *shardSearch) Count(ctx context.Context, corrected string) (*rank.Counts, error) {
	response, err := h.run(ctx, &searchrpc.Request{Step: searchrpc.StepCount, Corrected: corrected})
	if err != nil {
		return nil, err
	}
	return response.Counts, nil
}

// List implements rank.Shard.
func (h *shardSearch) List(
	ctx context.Context, totals *rank.Counts, match, near int, created snippet.Period,
) (*rank.Candidates, error) {
	response, err := h.run(ctx, &searchrpc.Request{
		Step: searchrpc.StepList, Match: match, Near: near, Totals: totals, Created: created,
	})
	if err != nil {
		return nil, err
	}
	return response.Candidates, nil
}

// Fetch implements rank.Shard.
func (h *shardSearch) Fetch(ctx context.Context, hits []rank.Scored) ([]snippet.Hit, error) {
	response, err := h.run(ctx, &searchrpc.Request{Step: searchrpc.StepFetch, Hits: hits})
	if err != nil {
		return nil, err
	}
	if got := len(response.Result.Hits); got != len(hits) {
		return nil, fmt.Errorf("shards: search: shard %s returned %d hits instead of %d", h.shard, got, len(hits))
	}
	return response.Result.Hits, nil
}
