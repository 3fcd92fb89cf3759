package shards

import (
	"context"
	"errors"
	"fmt"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/cluster/internal/searchpb"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file is the RPC that runs one step of a distributed search on a node of another shard. Its wire format is
// protobuf (search_proto.go).
//
// Invariant: a node never runs a search with an option left out. The decoder refuses an option that this release
// doesn't know. That ends in contract.ErrOldRelease, which tells the client to retry after the upgrade.

// searchStep is what a searchRequest asks for: the whole search, or one method of rank.Shard.
type searchStep = searchpb.Step

const (
	stepSearch = searchpb.Step_STEP_SEARCH
	stepCount  = searchpb.Step_STEP_COUNT
	stepList   = searchpb.Step_STEP_LIST
	stepFetch  = searchpb.Step_STEP_FETCH
)

// searchRequest asks a shard for one step of a search.
type searchRequest struct {
	// ID names the search that an earlier step has left open on the node. In the first step it is 0, and Query is set.
	ID    uint64
	Query *searchQuery
	Step  searchStep
	// Match, Near, Totals and Created are the arguments of stepList, and Hits is the argument of stepFetch.
	Match, Near int
	Totals      *rank.Counts
	Created     snippet.Period
	Hits        []rank.Scored
	// Corrected is the argument of stepCount.
	Corrected string
}

// searchQuery says what to search, and how fresh the shard's state must be.
type searchQuery struct {
	Consistency contract.Consistency
	Collection  string
	Search      snippet.Search
}

func (q *searchQuery) open(ctx context.Context, local Searcher) (LocalSearch, error) {
	return local.OpenSearch(ctx, q.Consistency, q.Collection, &q.Search)
}

// searchResponse is the result of a step.
type searchResponse struct {
	// ID names the search in the next step; 0: the node has closed the search.
	ID uint64
	// Position is that of the pinned state. Only the response to the first step has it.
	Position *readPosition
	// Found and Result are the result of stepSearch. Found is false if the collection doesn't exist. stepFetch sets
	// only Result.Hits.
	Found      bool
	Result     snippet.SearchResult
	Counts     *rank.Counts     // of stepCount
	Candidates *rank.Candidates // of stepList
	Error      *searchError
}

// searchError is an error of package snippet on its way to the client. The RPC layer itself preserves only the errors
// of package contract.
type searchError struct {
	Field     *snippet.FieldError
	Dimension *snippet.DimensionError
	Indexing  bool
	Slow      bool
}

// searchErrorOf returns nil if err is not one of those errors.
func searchErrorOf(err error) *searchError {
	e := &searchError{
		Indexing: errors.Is(err, snippet.ErrIndexing),
		Slow:     errors.Is(err, snippet.ErrSlow) || errors.Is(err, context.DeadlineExceeded),
	}
	errors.As(err, &e.Field)
	errors.As(err, &e.Dimension)
	if *e == (searchError{}) {
		return nil
	}
	return e
}

func (e *searchError) err() error {
	switch {
	case e.Field != nil:
		return e.Field
	case e.Dimension != nil:
		return e.Dimension
	case e.Indexing:
		return snippet.ErrIndexing
	case e.Slow:
		return snippet.ErrSlow
	}
	return errors.New("shards: search: another node failed with an error that this release doesn't know")
}

// unsupportedError says that a node of an older release can't run a request. It wraps contract.ErrOldRelease.
type unsupportedError struct{ what string }

func (e *unsupportedError) Error() string {
	return "an upgrade is in progress: a node of an older release doesn't know " + e.what
}

func (e *unsupportedError) Unwrap() error { return contract.ErrOldRelease }

// runStep runs one step of an open search in this node's shard.
func runStep(ctx context.Context, search LocalSearch, request *searchRequest) (response *searchResponse, err error) {
	response = &searchResponse{}
	if request.Query != nil {
		response.Position = new(readPositionOf(search.View(), request.Query.Collection))
	}
	switch request.Step {
	case stepSearch:
		var result *snippet.SearchResult
		if result, err = search.Search(ctx); result != nil {
			response.Found, response.Result = true, *result
		}
	case stepCount:
		response.Counts, err = search.Count(ctx, request.Corrected)
	case stepList:
		response.Candidates, err = search.List(ctx, request.Totals, request.Match, request.Near, request.Created)
	case stepFetch:
		response.Result.Hits, err = search.Fetch(ctx, request.Hits)
	default:
		err = fmt.Errorf("shards: search: unknown step %v", request.Step)
	}
	return response, err
}

// onSearch serves routeSearch: it runs a step for a coordinator in another shard. An error for the client is part of
// the response.
func (s *Shards) onSearch(ctx context.Context, body []byte) ([]byte, error) {
	request, err := decodeSearchRequest(body)
	if unsupported, ok := errors.AsType[*unsupportedError](err); ok {
		// The refusal is a response, so that the caller can tell it from the error of a node that lacks the route.
		return encodeUnsupported(unsupported)
	}
	if err != nil {
		return nil, err
	}
	response, err := s.serveStep(ctx, request)
	if err != nil {
		forClient := searchErrorOf(err)
		if forClient == nil {
			return nil, err
		}
		response = &searchResponse{Error: forClient}
	}
	return encodeSearchResponse(response)
}

// serveStep opens the search or takes it from the pinned states, runs the step, and pins the search for the next step.
// It closes the search after an error, and after stepSearch, which no step follows.
func (s *Shards) serveStep(ctx context.Context, request *searchRequest) (*searchResponse, error) {
	g, err := s.servingGroup()
	if err != nil {
		return nil, err
	}
	var search LocalSearch
	owner := fair.OwnerOf(ctx) // the coordinator, unless the search is for one owner
	if request.ID == 0 && request.Query != nil {
		if owners := request.Query.Search.Owners; len(owners) == 1 {
			owner = fair.DocumentOwner(owners[0].Type, owners[0].ID)
		}
		search, err = request.Query.open(ctx, g)
	} else {
		var pinned closer
		pinned, owner = s.views.take(request.ID)
		if search, _ = pinned.(LocalSearch); search == nil {
			err = fmt.Errorf("%w: the search is no longer open", contract.ErrNotReady)
		}
	}
	if err != nil {
		return nil, err
	}
	response, err := runStep(ctx, search, request)
	if err == nil {
		err = ctx.Err() // a coordinator that has given up would never release the search
	}
	if err != nil || request.Step == stepSearch {
		search.Close()
		return response, err
	}
	response.ID, err = s.views.put(ctx, request.ID, owner, search)
	return response, err
}

// searchClient sends the steps of searches to the nodes of a remote shard.
type searchClient struct {
	shard *remoteShard
	// call sends one RPC to one node.
	call func(ctx context.Context, n *command.Member, route string, body []byte) ([]byte, error)
}

// open sends the first step to one node after the other until a node runs it, and returns that node. It skips nodes
// that fail, and nodes that are too old for the request.
func (c searchClient) open(
	ctx context.Context, nodes []*command.Member, request *searchRequest,
) (*searchResponse, *command.Member, error) {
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
	if tooOld != nil {
		return nil, nil, tooOld
	}
	return nil, nil, c.shard.unavailable(failed)
}

// resume sends a later step to the node that holds the search. If that node has failed, the error wraps errSearchLost.
func (c searchClient) resume(ctx context.Context, n *command.Member, request *searchRequest) (*searchResponse, error) {
	response, err := c.send(ctx, n, request)
	if accepted, unanswered := c.shard.classify(ctx, n, err); !accepted || unanswered {
		err = fmt.Errorf("%w: %w", errSearchLost, err)
	}
	return response, err
}

// send sends a step to one node.
func (c searchClient) send(ctx context.Context, n *command.Member, request *searchRequest) (*searchResponse, error) {
	body, err := encodeSearchRequest(request)
	if err != nil {
		return nil, err
	}
	if body, err = c.call(ctx, n, routeSearch, body); err != nil {
		return nil, err
	}
	return decodeSearchResponse(body)
}
