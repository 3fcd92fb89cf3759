package shards

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// viewKept is how long a node keeps a state for another node that asks nothing. The client of an export may read
	// slowly.
	viewKept = 3 * time.Minute
	// maxViews bounds the states that a node keeps. Requests that are served at once need one each.
	maxViews = 4096
	// releaseEvery is how often a node says which states it doesn't need any more.
	releaseEvery = 100 * time.Millisecond
)

// Kept is something that a node keeps for another one.
type Kept interface{ Close() }

// views are the states of this node's shard that other nodes read from, or search.
type views struct {
	mu   sync.Mutex // guards what follows
	last uint64
	kept map[uint64]keptView
}

type keptView struct {
	Kept
	until time.Time
}

// take returns a state, which nobody else has until it is put back; nil: it is gone.
func (vs *views) take(id uint64) Kept {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	v, ok := vs.kept[id]
	if !ok {
		return nil
	}
	delete(vs.kept, id)
	return v.Kept
}

// put keeps a state, under a new id if that is 0.
func (vs *views) put(id uint64, v Kept) (uint64, error) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	if len(vs.kept) >= maxViews {
		v.Close()
		return 0, &contract.OverloadError{
			Reason:     contract.Concurrency,
			RetryAfter: time.Second,
			Detail:     "too many reads of other shards' nodes",
		}
	}
	if id == 0 {
		vs.last++
		id = vs.last
	}
	vs.kept[id] = keptView{v, time.Now().Add(viewKept)}
	return id, nil
}

// drop closes the states that nobody has asked for lately; all: every one.
func (vs *views) drop(all bool) {
	vs.mu.Lock()
	defer vs.mu.Unlock()
	for id, v := range vs.kept {
		if all || time.Now().After(v.until) {
			v.Close()
			delete(vs.kept, id)
		}
	}
}

func (vs *views) dropOld(ctx context.Context) {
	for contract.Pause(ctx, viewKept/4) {
		vs.drop(false)
	}
}

// onRead answers a read of another shard's node.
func (s *Shards) onRead(ctx context.Context, body []byte) ([]byte, error) {
	g, err := s.servingGroup()
	if err != nil {
		return nil, err
	}
	in := new(readRequest)
	if err := json.Unmarshal(body, in); err != nil {
		return nil, fmt.Errorf("shards: a read: %w", err)
	}
	var v View
	if in.View == 0 {
		v, err = g.ReadView(ctx, in.Consistency)
	} else if v, _ = s.views.take(in.View).(View); v == nil {
		err = fmt.Errorf("%w: the state of an earlier read is gone", contract.ErrNotReady)
	}
	if err != nil {
		return nil, err
	}
	if in.View == 0 && in.Document != "" {
		if v, err = s.awaitUnlocked(ctx, v, in.Consistency, in.Collection, in.Document); err != nil {
			v.Close()
			return nil, err
		}
	}
	out := &readResponse{}
	if in.Document == "" {
		out.ReadPosition = ReadPositionOf(v, in.Collection)
	} else {
		out.Index, _ = v.AppliedPosition()
	}
	if err := out.read(ctx, v, s.o.Name, in); err != nil {
		v.Close()
		return nil, err
	}
	if ctx.Err() != nil { // nobody would say that the state isn't needed any more
		v.Close()
		return nil, ctx.Err()
	}
	if out.View, err = s.views.put(in.View, v); err != nil {
		return nil, err
	}
	return json.Marshal(out)
}

func (out *readResponse) read(ctx context.Context, v View, shard string, in *readRequest) (err error) {
	switch {
	case len(in.Locate) > 0:
		out.Located, err = locate(v, in.Collection, in.Locate, in.Slots)
		return err
	case in.List != nil:
		out.List, err = listShard(ctx, v, shard, in.Collection, in.List)
		return err
	}
	if in.Document != "" && in.Limit == 0 {
		out.Found, err = lookup(v, in.Collection, in.Slot, in.Document)
	}
	coll, err1 := v.Collection(in.Collection)
	if err = cmp.Or(err, err1); err != nil || coll == nil {
		return err
	}
	var doc *snippet.Document
	switch {
	case in.Document == "":
		out.Collection = coll
	case in.Limit > 0:
		doc, err = v.Document(coll.ID, in.Document)
	case out.Found.Document != nil:
		doc = out.Found.Document
		in.Limit = min(doc.SnippetCount, firstSnippets)
	}
	if err == nil && doc != nil && in.Limit > 0 {
		out.Snippets, err = v.Snippets(ctx, coll.ID, doc, in.From, in.Limit, in.Vectors)
	}
	return err
}

type closeRequest struct {
	Views []uint64 `json:"views"`
}

func (s *Shards) onClose(_ context.Context, in *closeRequest) (*empty, error) {
	for _, id := range in.Views {
		if v := s.views.take(id); v != nil {
			v.Close()
		}
	}
	return &empty{}, nil
}

// releases are the states that other nodes need not keep any more.
type releases struct {
	mu      sync.Mutex // guards what follows
	waiting map[*command.Member][]uint64
}

// release tells a node, soon and together with others, that it need not keep a state any more.
func (f *remoteShard) release(n *command.Member, id uint64) {
	r := &f.released
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.waiting == nil {
		r.waiting = map[*command.Member][]uint64{}
		f.s.run(f.sendReleases)
	}
	r.waiting[n] = append(r.waiting[n], id)
}

func (f *remoteShard) sendReleases(ctx context.Context) {
	contract.Pause(ctx, releaseEvery)
	f.released.mu.Lock()
	waiting := f.released.waiting
	f.released.waiting = nil
	f.released.mu.Unlock()
	for n, ids := range waiting {
		ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
		// Without an answer, the node drops them after viewKept.
		_ = f.s.o.Endpoint.Call(ctx, n.GetRaftAddr(), n.GetNodeId(), routeClose, &closeRequest{slices.Clip(ids)}, &empty{})
		cancel()
	}
}
