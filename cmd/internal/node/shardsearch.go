package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/shards"
	"github.com/snipdb/snipdb/fsm"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/rank"
	"github.com/snipdb/snipdb/storage/snippet"
)

// searchStep is what a node asks a node of a shard during a search: all of a search that concerns only that shard, or
// one of the calls of rank.Part. All steps of a search are in one state of the shard.
type searchStep struct {
	// ID is that of the search at the node that keeps it; 0: it begins, as the next fields say.
	ID          uint64
	Consistency contract.Consistency
	Collection  string
	Search      snippet.Search

	Call        string // "search", "count", "list" or "show"
	Match, Near int
	All         *rank.Counts
	Hits        []rank.Scored
}

// searchAnswer is the answer. Found is false if there is no result. The hits of "show" are in a result.
type searchAnswer struct {
	ID     uint64
	Moment *shards.ReadPosition // of a search that begins
	Found  bool
	Result snippet.SearchResult
	Counts *rank.Counts
	Lists  *rank.Lists
	Wrong  *searchError
}

// searchError is an error that the client may see.
type searchError struct {
	Field     *snippet.FieldError     `json:"field,omitempty"`
	Dimension *snippet.DimensionError `json:"dimension,omitempty"`
	Indexing  bool                    `json:"indexing,omitempty"`
	Slow      bool                    `json:"slow,omitempty"`
}

// searchErrorOf returns nil for an error that says nothing to clients.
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
	}
	return snippet.ErrSlow
}

// shardSearch is a search in one state of this node's shard.
type shardSearch struct {
	*fsm.Part
	collection string
}

// begin begins a search in this node's shard.
func (n shardNode) begin(ctx context.Context, in *searchStep) (*shardSearch, error) {
	stamp, err := n.ReadIndex(ctx, in.Consistency)
	if err == nil {
		err = waitError(n.fsm.WaitApplied(ctx, stamp.Index), stamp)
	}
	if err != nil {
		return nil, err
	}
	part, err := n.fsm.Part(ctx, in.Collection, &in.Search)
	if err != nil {
		return nil, err
	}
	return &shardSearch{part, in.Collection}, nil
}

// step does one step of the search.
func (s *shardSearch) step(ctx context.Context, in *searchStep) (out *searchAnswer, err error) {
	out = &searchAnswer{}
	if in.ID == 0 {
		moment := shards.ReadPositionOf(shardView{view{s.State}}, s.collection)
		out.Moment = &moment
	}
	switch in.Call {
	case "search":
		var result *snippet.SearchResult
		if result, err = s.Search(ctx); result != nil {
			out.Found, out.Result = true, *result
		}
	case "count":
		out.Counts, err = s.Count(ctx)
	case "list":
		out.Lists, err = s.List(ctx, in.All, in.Match, in.Near)
	case "show":
		out.Result.Hits, err = s.Show(ctx, in.Hits)
	default:
		err = fmt.Errorf("a search of another shard's node: %q is no call", in.Call)
	}
	return out, err
}

// Answer implements shards.Group: it takes part in a search of another shard's node.
func (n shardNode) Answer(ctx context.Context, question []byte) ([]byte, error) {
	in := new(searchStep)
	reader := &coder{b: question, reading: true}
	reader.step(in)
	if err := reader.end(); err != nil {
		return nil, fmt.Errorf("a search of another shard's node: %w", err)
	}
	out, err := n.answer(ctx, in)
	if err != nil {
		if out = (&searchAnswer{}); searchErrorOf(err) == nil {
			return nil, err
		}
		out.Wrong = searchErrorOf(err)
	}
	writer := &coder{b: make([]byte, 0, 4096)}
	writer.answer(out)
	return writer.b, writer.err
}

// answer does a step, and keeps the search for the next one.
func (n shardNode) answer(ctx context.Context, in *searchStep) (out *searchAnswer, err error) {
	search, _ := n.all.Take(in.ID).(*shardSearch)
	if in.ID == 0 {
		search, err = n.begin(ctx, in)
	} else if search == nil {
		err = fmt.Errorf("%w: the search is gone", contract.ErrNotReady)
	}
	if err != nil {
		return nil, err
	}
	if out, err = search.step(ctx, in); err == nil {
		err = ctx.Err() // nobody would say that the search isn't needed any more
	}
	if err != nil || in.Call == "search" {
		search.Close()
		return out, err
	}
	out.ID, err = n.all.Keep(in.ID, search)
	return out, err
}

// shardPart is one shard's part in a search. It implements rank.Part.
type shardPart struct {
	b     *shardedBackend
	shard string
	first searchStep // what the search is
	// moment is that of the state that is searched; nil: none yet.
	moment *shards.ReadPosition
	own    *shardSearch // in this node's shard
	// node is the one of another shard that keeps the search, and id the number that it has there.
	node *command.Member
	id   uint64
}

func (p *shardPart) ask(ctx context.Context, in searchStep) (out *searchAnswer, err error) {
	if p.moment == nil {
		in.Consistency, in.Collection, in.Search = p.first.Consistency, p.first.Collection, p.first.Search
	}
	if p.shard == p.b.name {
		if p.own == nil {
			if p.own, err = p.b.begin(ctx, &in); err != nil {
				return nil, err
			}
		} else {
			in.ID = 1 // it has begun
		}
		out, err = p.own.step(ctx, &in)
	} else {
		in.ID = p.id
		out, err = p.askFar(ctx, &in)
	}
	if err == nil && p.moment == nil {
		p.moment = out.Moment
		p.b.all.See(p.shard, out.Moment.Index)
	}
	return out, err
}

func (p *shardPart) askFar(ctx context.Context, in *searchStep) (*searchAnswer, error) {
	writer := &coder{b: make([]byte, 0, 512+len(in.Search.Vector))}
	writer.step(in)
	if writer.err != nil {
		return nil, writer.err
	}
	answer, node, err := p.b.all.Ask(ctx, p.shard, p.node, writer.b)
	if err != nil {
		return nil, err
	}
	out := new(searchAnswer)
	reader := &coder{b: answer, reading: true}
	reader.answer(out)
	if err := reader.end(); err != nil {
		return nil, fmt.Errorf("an answer of shard %s: %w", p.shard, err)
	}
	if out.Wrong != nil {
		p.id = 0 // it has ended there
		return nil, out.Wrong.err()
	}
	if in.ID == 0 && out.Moment == nil {
		return nil, fmt.Errorf("an answer of shard %s doesn't say of which state it is", p.shard)
	}
	p.node, p.id = node, out.ID
	return out, nil
}

// close ends the search in the shard. The next step begins again, in a state that has at least an index.
func (p *shardPart) close(index uint64) {
	if p.own != nil {
		p.own.Close()
	}
	if p.id != 0 {
		p.b.all.Release(p.shard, p.node, p.id)
	}
	p.own, p.node, p.id, p.moment = nil, nil, 0, nil
	if p.first.Consistency.Level != contract.Local {
		p.first.Consistency = contract.Consistency{Level: contract.Session, MinIndex: index}
	}
}

// Count implements rank.Part.
func (p *shardPart) Count(ctx context.Context) (*rank.Counts, error) {
	out, err := p.ask(ctx, searchStep{Call: "count"})
	if err != nil {
		return nil, err
	}
	return out.Counts, nil
}

// List implements rank.Part.
func (p *shardPart) List(ctx context.Context, all *rank.Counts, match, near int) (*rank.Lists, error) {
	out, err := p.ask(ctx, searchStep{Call: "list", Match: match, Near: near, All: all})
	if err != nil {
		return nil, err
	}
	return out.Lists, nil
}

// Show implements rank.Part.
func (p *shardPart) Show(ctx context.Context, hits []rank.Scored) ([]snippet.Hit, error) {
	out, err := p.ask(ctx, searchStep{Call: "show", Hits: hits})
	if err != nil {
		return nil, err
	}
	if len(out.Result.Hits) != len(hits) {
		return nil, fmt.Errorf("shard %s shows %d hits, not %d", p.shard, len(out.Result.Hits), len(hits))
	}
	return out.Result.Hits, nil
}

// searchTries is how often a search begins again because a node that took part has gone.
const searchTries = 3

// Search implements httpapi.Backend. A search for owners whose documents are in one shard asks only that one.
func (b *shardedBackend) Search(
	ctx context.Context, c contract.Consistency, collection string, q *snippet.Search,
) (result *snippet.SearchResult, index, term uint64, err error) {
	if !b.all.Several() {
		result, index, term, err = b.backend.Search(ctx, c, collection, q)
		if err != nil || !b.all.Several() { // else as in View
			return result, index, term, err
		}
	}
	for gone := 0; ; {
		result, index, term, err = b.search(ctx, c, collection, q)
		if errors.Is(err, shards.ErrGone) {
			if gone++; gone < searchTries {
				continue
			}
		}
		if errors.Is(err, shards.ErrMoved) {
			if err = b.all.Newer(ctx); err == nil {
				continue
			}
		}
		if errors.Is(err, context.DeadlineExceeded) {
			err = snippet.ErrSlow
		}
		return result, index, term, err
	}
}

// search searches the shards that should have the documents.
func (b *shardedBackend) search(
	ctx context.Context, c contract.Consistency, collection string, q *snippet.Search,
) (result *snippet.SearchResult, index, term uint64, err error) {
	names := b.all.With(collection, q.Owners)
	parts := make([]*shardPart, len(names))
	for i, name := range names {
		parts[i] = &shardPart{b: b, shard: name, first: searchStep{
			Consistency: b.all.ConsistencyIn(name, c), Collection: collection, Search: *q,
		}}
		defer parts[i].close(0)
	}
	// fit has those begin again whose states don't fit together.
	fit := func() (again bool, err error) {
		moments := map[string]shards.ReadPosition{}
		for _, p := range parts {
			moments[p.shard] = *p.moment
		}
		behind, err := b.all.CatchUp(ctx, c.Level, collection, q.Owners, moments)
		for _, p := range parts {
			if index, is := behind[p.shard]; is {
				p.close(index)
			}
		}
		return len(behind) > 0, err
	}
	if len(parts) == 1 {
		var out *searchAnswer
		for again := true; again && err == nil; {
			if out, err = parts[0].ask(ctx, searchStep{Call: "search"}); err == nil {
				again, err = fit()
			}
		}
		if err == nil && out.Found {
			result = &out.Result
		}
		index, term = b.AppliedPosition()
		return result, index, term, err
	}
	v, err := b.ownView(ctx, c)
	if err != nil {
		return nil, 0, 0, err
	}
	coll, err := v.Collection(collection)
	index, term = v.AppliedPosition()
	v.Close()
	if err != nil || coll == nil {
		return nil, index, term, err
	}
	all := make([]rank.Part, len(parts))
	for i, p := range parts {
		all[i] = p
	}
	result, err = rank.Together(ctx, q, coll.Metric, all, fit)
	return result, index, term, err
}
