package shards

import (
	"context"
	"errors"
	"fmt"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/cluster/shards/internal/searchrpc"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file is the RPC that runs one step of a distributed search on a node of another shard. Package searchrpc has its
// messages.

func openSearch(ctx context.Context, local Searcher, q *searchrpc.Query) (LocalSearch, error) {
	return local.OpenSearch(ctx, q.Consistency, q.Collection, &q.Search)
}

// runStep runs one step of an open search in this node's shard.
func runStep(
	ctx context.Context, search LocalSearch, request *searchrpc.Request,
) (response *searchrpc.Response, err error) {
	response = &searchrpc.Response{}
	if request.Query != nil { // the first step also tells the coordinator which state it has pinned
		response.Position = readPositionOf(search.View(), request.Query.Collection).toRPC()
		position := response.Position
		position.Model, position.Generation, err = recordedModel(search.View(), request.Query.Collection)
		if err != nil {
			return nil, err
		}
	}
	switch request.Step {
	case searchrpc.StepSearch:
		var result *snippet.SearchResult
		result, err = search.Search(ctx)
		if result != nil {
			response.Found = true
			response.Result = *result
		}
	case searchrpc.StepCount:
		response.Counts, err = search.Count(ctx, request.Corrected)
	case searchrpc.StepList:
		response.Candidates, err = search.List(ctx, request.Totals, request.Match, request.Near, request.Created)
	case searchrpc.StepFetch:
		response.Result.Hits, err = search.Fetch(ctx, request.Hits)
	default:
		err = fmt.Errorf("shards: search: unknown step %v", request.Step)
	}
	if err != nil {
		return nil, err
	}
	return response, nil
}

// runPeerStep is runStep for another node's search. It also charges for the metadata that encoding will duplicate.
func runPeerStep(ctx context.Context, search LocalSearch, request *searchrpc.Request) (*searchrpc.Response, error) {
	response, err := runStep(ctx, search, request)
	if err != nil {
		return nil, err
	}
	// The RPC would fail as if this node were down, and without advice.
	if err := snippet.CheckLargeHits(response.Result.Hits); err != nil {
		return nil, err
	}
	if err := snippet.MeterOf(ctx).Charge(ctx, repeatedMetadata(response.Result.Hits)); err != nil {
		return nil, err
	}
	return response, nil
}

// runFirstStep opens a search and runs a step. After an error nothing is open, so another attempt starts afresh.
func runFirstStep(
	ctx context.Context, local Searcher, request *searchrpc.Request,
) (LocalSearch, *searchrpc.Response, error) {
	search, err := openSearch(ctx, local, request.Query)
	if err != nil {
		return nil, nil, err
	}
	response, err := runPeerStep(ctx, search, request)
	if err != nil {
		search.Close()
		return nil, nil, err
	}
	return search, response, nil
}

// onSearch serves routeSearch: it runs a step for a coordinator in another shard. An error for the client is part of
// the response.
func (cr *clusterReader) onSearch(ctx context.Context, body []byte) ([]byte, error) {
	request, err := searchrpc.DecodeRequest(body)
	if unsupported, ok := errors.AsType[*searchrpc.UnsupportedError](err); ok {
		// The refusal is a response, so that the caller can tell it from the error of a node that lacks the route.
		return searchrpc.EncodeUnsupported(unsupported)
	}
	if err != nil {
		return nil, err
	}
	response, err := cr.serveStep(ctx, request)
	if err != nil {
		forClient := searchrpc.ErrorOf(err)
		if forClient == nil {
			return nil, err
		}
		response = &searchrpc.Response{Error: forClient}
	}
	return searchrpc.EncodeResponse(response)
}

// serveStep opens the search or takes it from the pinned states, runs the step, and pins the search for the next step.
// It closes the search after an error, and after searchrpc.StepSearch, which no step follows.
func (cr *clusterReader) serveStep(ctx context.Context, request *searchrpc.Request) (*searchrpc.Response, error) {
	g, err := cr.client.servingGroup()
	if err != nil {
		return nil, err
	}
	var search LocalSearch
	owner := fair.OwnerOf(ctx) // the coordinator, unless the search is for one owner
	first := request.ID == 0 && request.Query != nil
	if first {
		if owners := request.Query.Search.Owners; len(owners) == 1 {
			owner = fair.DocumentOwner(owners[0].Type, owners[0].ID)
		}
	} else {
		var pinned closer
		pinned, owner = cr.views.take(request.ID)
		search, _ = pinned.(LocalSearch)
		if search == nil {
			return nil, fmt.Errorf("%w: the search is no longer open", contract.ErrNotReady)
		}
	}
	var response *searchrpc.Response
	err = cr.meterRead(ctx, owner, func(ctx context.Context) (err error) {
		if first {
			search, response, err = runFirstStep(ctx, g, request)
		} else {
			response, err = runPeerStep(ctx, search, request)
		}
		return err
	})
	if search == nil { // the first step has failed
		return nil, err
	}
	if err == nil {
		err = ctx.Err() // a coordinator that has given up would never release the search
	}
	if err != nil || request.Step == searchrpc.StepSearch {
		search.Close()
		return response, err
	}
	response.ID, err = cr.views.put(ctx, request.ID, owner, search)
	return response, err
}

// searchClient sends the steps of searches to the nodes of a remote shard.
type searchClient struct {
	shard *remoteShard
	call  nodeCall
}

// open sends the first step to one node after the other until a node runs it, and returns that node. It skips nodes
// that fail, and nodes that are too old for the request.
func (c searchClient) open(
	ctx context.Context, nodes []*command.Member, request *searchrpc.Request,
) (*searchrpc.Response, *command.Member, error) {
	var tooOld, failed error
	for _, n := range nodes {
		response, err := c.send(ctx, n, request)
		if errors.Is(err, contract.ErrOldRelease) {
			tooOld = fmt.Errorf("shards: search in shard %s: %w", c.shard.name, err)
			continue
		}
		if accepted, unanswered := c.shard.classify(ctx, n, err); accepted && !unanswered {
			return response, n, err
		}
		failed = err
	}
	if tooOld != nil { // the shard is reachable, so the client should learn that it is being upgraded
		return nil, nil, tooOld
	}
	return nil, nil, c.shard.unavailable(failed)
}

// resume sends a later step to the node that holds the search. If that node has failed, the error wraps errSearchLost.
func (c searchClient) resume(
	ctx context.Context, n *command.Member, request *searchrpc.Request,
) (*searchrpc.Response, error) {
	response, err := c.send(ctx, n, request)
	if accepted, unanswered := c.shard.classify(ctx, n, err); !accepted || unanswered {
		err = fmt.Errorf("%w: %w", errSearchLost, err)
	}
	return response, err
}

// send sends a step to one node.
func (c searchClient) send(
	ctx context.Context, n *command.Member, request *searchrpc.Request,
) (*searchrpc.Response, error) {
	body, err := searchrpc.EncodeRequest(request)
	if err != nil {
		return nil, err
	}
	if body, err = c.call(ctx, n, routeSearch, body); err != nil {
		return nil, err
	}
	noMemory := chargeResponse(ctx, body)
	if noMemory == nil {
		return searchrpc.DecodeResponse(body)
	}
	// If this request has opened a search, the other node keeps it pinned. Only the response has the search's id, so
	// decode the response anyway, and release the search.
	if request.ID == 0 && request.Step != searchrpc.StepSearch {
		response, err := searchrpc.DecodeResponse(body)
		if err == nil && response.ID != 0 {
			c.shard.release(n, response.ID)
		}
	}
	return nil, noMemory
}
