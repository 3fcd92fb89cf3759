// Package searchrpc has the messages with which a coordinator runs the steps of a distributed search on a node of
// another shard, and their protobuf encoding. The files in testdata/search pin the format.
//
// messages.go has the messages as Go types, and proto.go converts them to and from searchpb/search.proto. A new search
// option goes into searchToProto and searchFromProto. A filter travels as its JSON source.
//
// Invariant: a node never runs a search with an option left out. The decoder refuses an option that this release
// doesn't know. That ends in contract.ErrOldRelease, which tells the client to retry after the upgrade. Only the
// user's time is then dropped, by the coordinator, for all shards alike, and with a warning.
//
// # A new field of a document
//
// Add it to search.proto, hitToProto and hitFromProto. TestProtobufCarriesEveryField fails until then.
package searchrpc

import (
	"context"
	"errors"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/shards/internal/searchpb"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/search/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Step is what a Request asks for: the whole search, or one method of rank.Shard.
type Step = searchpb.Step

// The steps.
const (
	StepSearch = searchpb.Step_STEP_SEARCH
	StepCount  = searchpb.Step_STEP_COUNT
	StepList   = searchpb.Step_STEP_LIST
	StepFetch  = searchpb.Step_STEP_FETCH
)

// Request asks a shard for one step of a search.
type Request struct {
	// ID names the search that an earlier step has left open on the node. In the first step it is 0, and Query is set.
	ID    uint64
	Query *Query
	Step  Step
	// Match, Near, Totals and Created are the arguments of StepList, and Hits is the argument of StepFetch.
	Match, Near int
	Totals      *rank.Counts
	Created     snippet.Period
	Hits        []rank.Scored
	// Corrected is the argument of StepCount.
	Corrected string
}

// Query says what to search, and how fresh the shard's state must be.
type Query struct {
	Consistency contract.Consistency
	Collection  string
	Search      snippet.Search
}

// Response is the result of a step.
type Response struct {
	// ID names the search in the next step; 0: the node has closed the search.
	ID uint64
	// Position is the read position of the pinned state. Only the response to the first step has it.
	Position *Position
	// Found and Result are the result of StepSearch. Found is false if the collection doesn't exist. StepFetch sets
	// only Result.Hits.
	Found      bool
	Result     snippet.SearchResult
	Counts     *rank.Counts     // of StepCount
	Candidates *rank.Candidates // of StepList
	Error      *Error
}

// Position is the read position of a shard's view, with which the coordinator checks that the shards' views form a
// consistent cut. The slots are bit sets.
type Position struct {
	Index                    uint64
	Txns                     *command.TxnState
	Slots, Leaving, Arriving []byte
	// Model has made the collection's vectors in that view. It is empty if there are none, or if it is unknown.
	Model string
	// Generation is snippet.Collection.Generation. It is nil if there are no vectors.
	Generation *int64 `json:",omitempty"`
}

// Error is an error of package snippet on its way to the client. The RPC layer itself preserves only the errors
// of package contract.
type Error struct {
	Field     *snippet.FieldError
	Dimension *snippet.DimensionError
	Indexing  bool
	Slow      bool
}

// ErrorOf returns nil if err is not one of those errors.
func ErrorOf(err error) *Error {
	e := &Error{
		Indexing: errors.Is(err, snippet.ErrIndexing),
		Slow:     errors.Is(err, snippet.ErrSlow) || errors.Is(err, context.DeadlineExceeded),
	}
	errors.As(err, &e.Field)
	errors.As(err, &e.Dimension)
	if *e == (Error{}) {
		return nil
	}
	return e
}

// Err returns the error that ErrorOf was given, as far as the client needs it.
func (e *Error) Err() error {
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
	return errors.New("searchrpc: another node failed with an error that this release doesn't know")
}

// UnsupportedError says that a node of an older release can't run a request. It wraps contract.ErrOldRelease.
type UnsupportedError struct{ what string }

func (e *UnsupportedError) Error() string {
	return "an upgrade is in progress: a node of an older release doesn't know " + e.what
}

func (e *UnsupportedError) Unwrap() error { return contract.ErrOldRelease }
