package shards

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/contract"
	"github.com/snipdb/snipdb/cluster/internal/peers"
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage/snippet"
)

// View is the state of a shard at one position.
type View interface {
	AppliedPosition() (index, term uint64)
	Collection(name string) (*snippet.Collection, error)
	Collections(after string, limit int) ([]snippet.Collection, error)
	Indexing(c *snippet.Collection) *snippet.Indexing
	Gather(ctx context.Context, ids []string) error
	Document(coll uint32, id string) (*snippet.Document, error)
	Snippets(ctx context.Context, coll uint32, d *snippet.Document, from, limit int, withVectors bool) (
		[]snippet.Snippet, error)
	Documents(ctx context.Context, coll uint32, q snippet.ListQuery) (*snippet.ListPage, error)
	// IDEntry returns the owner at whose home a document is, or was; zero: there is no signpost.
	IDEntry(coll uint32, id string) (snippet.Owner, error)
	// Locked returns the part of a joint write that changes a document and isn't finished here; nil: there is none. It
	// may be done already.
	Locked(collection, id string) *PreparedPart
	// TxnState returns what the state knows of joint writes that change a collection.
	TxnState(collection string) *command.TxnState
	// CursorAt returns the cursor of a page that ends with a document, and CursorPlace the document of a query's cursor,
	// with no more than its place.
	CursorAt(coll uint32, q snippet.ListQuery, d *snippet.Document) string
	CursorPlace(coll uint32, q snippet.ListQuery) (*snippet.Document, error)
	// Slot returns what the shard has of a slot.
	Slot(slot byte) Slot
	// Moves returns the next steps of a pass over all slots that are leaving, and where the pass goes on; nil: it is
	// over. A step has at least one document or signpost, and about so many bytes.
	Moves(ctx context.Context, after []byte, bytes int, to func(slot byte) string) (
		steps []Step, next []byte, err error)
	Close()
}

// readRequest asks a node for something in a state of its shard. The node keeps the state for more questions.
type readRequest struct {
	View        uint64               `json:"view,omitempty"` // 0: a new one
	Consistency contract.Consistency `json:"consistency,omitzero"`

	// Collection is what all questions are about. Without a Document and the others below, it is the question.
	Collection string `json:"collection,omitempty"`
	Document   string `json:"document,omitempty"`
	Slot       byte   `json:"slot,omitempty"` // where the document is looked for
	// These are for the document's snippets. With a Limit of 0, the answer has the document and its first snippets.
	From    int  `json:"from,omitempty"`
	Limit   int  `json:"limit,omitempty"`
	Vectors bool `json:"vectors,omitempty"`
	// Locate are documents to look for, and Slots where.
	Locate []string     `json:"locate,omitempty"`
	Slots  []byte       `json:"slots,omitempty"`
	List   *listRequest `json:"list,omitempty"`
}

type readResponse struct {
	View uint64 `json:"view,omitempty"`
	ReadPosition
	Collection *snippet.Collection `json:"collection,omitempty"`
	Found      *lookupResult       `json:"found,omitempty"`
	Snippets   []snippet.Snippet   `json:"snippets,omitempty"`
	Located    []*lookupResult     `json:"located,omitempty"`
	List       *listResponse       `json:"list,omitempty"`
}

// firstSnippets is how many come with a document. Most documents have no more.
const firstSnippets = 16

// view is the state of all shards. That of another shard is opened when something of it is needed.
type view struct {
	View // of this node's shard
	s    *Shards
	want contract.Consistency
	// deadline is until when the reader waits. Its context may end earlier: it is for the first part only.
	deadline time.Time
	// collection is the name of the last one that was opened.
	collection string

	mu      sync.Mutex // guards far
	remotes map[string]*remoteView

	// locations has the documents that were found, by id, since the last page of a list.
	locations map[string]location
	// gathered has the documents of the last Gather, by id; nil: it doesn't exist.
	gathered map[string]*snippet.Document
	// extra are the states that were taken besides the first one of each shard.
	extra []shardReader
}

// Consistency returns what a read means in this node's shard. An index of a client doesn't say of which shard it is,
// but a linearizable read has all that it may mean.
func (s *Shards) Consistency(c contract.Consistency) contract.Consistency {
	switch {
	case c.Level != contract.Session:
	case c.MinIndex > 0:
		c = contract.Consistency{Level: contract.Linearizable}
	default:
		c.MinIndex = s.lastWriteIndex.Load()
	}
	return c
}

// View returns the state of all shards with the consistency that a client wants, given that of this node's shard.
func (s *Shards) View(ctx context.Context, c contract.Consistency, own View) View {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(readTimeout)
	}
	return &view{View: own, s: s, want: c, deadline: deadline, remotes: map[string]*remoteView{}}
}

const (
	// readTimeout bounds a read whose context has no deadline.
	readTimeout = 10 * time.Second
	// minLockWait is how long a read waits at least for the end of a joint write, because the clocks of nodes differ.
	minLockWait = 100 * time.Millisecond
	// lockPollInterval is how long a read waits before it looks again whether a joint write is finished.
	lockPollInterval = 2 * time.Millisecond
)

func (v *view) Collection(name string) (*snippet.Collection, error) {
	v.collection = name
	return v.View.Collection(name)
}

// reader returns the state of a shard.
func (v *view) reader(name string) shardReader {
	if f := v.remote(name); f != nil {
		return f
	}
	return localReader{&v.View, v.s, v.want}
}

// remote returns the state of a shard; nil: it is this node's.
func (v *view) remote(name string) *remoteView {
	if name == v.s.o.Name {
		return nil
	}
	v.mu.Lock()
	defer v.mu.Unlock()
	f := v.remotes[name]
	if f == nil {
		f = &remoteView{shard: v.s.remote(name), want: v.s.ConsistencyIn(name, v.want)}
		v.remotes[name] = f
	}
	return f
}

func (v *view) Document(_ uint32, id string) (*snippet.Document, error) {
	if d, gathered := v.gathered[id]; gathered {
		return d, nil
	}
	ctx, cancel := context.WithDeadline(v.s.ctx, v.deadline)
	defer cancel()
	f, err := v.lookup(ctx, command.Slot(v.collection, id), id)
	if err == nil && !f.IDEntry.IsZero() {
		f, err = v.lookup(ctx, command.Slot(v.collection, command.OwnerKey(f.IDEntry)), id)
		if err == nil && f.Document == nil && v.want.Level != contract.Local {
			return v.rereadConsistently(ctx, id)
		}
	}
	if err != nil {
		return nil, err
	}
	return f.Document, nil
}

// awaitUnlocked waits until no joint write changes a document, and returns the state then. Otherwise a reader could see the
// write in one shard and not yet in another. After an error, the state is as it was.
func (s *Shards) awaitUnlocked(ctx context.Context, v View, c contract.Consistency, collection, id string) (View, error) {
	for begun := time.Now(); c.Level != contract.Local; {
		p := v.Locked(collection, id)
		if p == nil {
			break
		}
		if age := time.Since(time.UnixMilli(p.Ms)); age >= s.o.lockTimeout && time.Since(begun) >= minLockWait {
			return v, lockedError(fmt.Sprintf(
				"a write in several shards changes document %q, and waits for shard %q", id, p.CommitShard))
		}
		g, err := s.servingGroup()
		if err == nil && !contract.Pause(ctx, lockPollInterval) {
			err = fmt.Errorf("%w: a joint write changes the document", contract.ErrBehind)
		}
		if err != nil {
			return v, err
		}
		next, err := g.ReadView(ctx, contract.Consistency{Level: contract.Local})
		if err != nil {
			return v, err
		}
		v.Close()
		v = next
	}
	return v, nil
}

func (v *view) Snippets(
	ctx context.Context, _ uint32, d *snippet.Document, from, limit int, withVectors bool,
) ([]snippet.Snippet, error) {
	in, ok := v.locations[d.ID]
	if !ok {
		in.shardReader = v.reader(shardOf(v.s.catalog(), command.DocumentSlot(v.collection, d.ID, d.Owner)))
	}
	return in.snippets(ctx, v.collection, d, from, limit, withVectors)
}

// Total returns a collection with the numbers of all shards' documents, and with the revision and the times that the
// default shard has; nil: it was deleted just now.
func (v *view) Total(c *snippet.Collection) (*snippet.Collection, error) {
	ctx, cancel := context.WithDeadline(v.s.ctx, v.deadline)
	defer cancel()
	for {
		names := dataShards(v.s.catalog())
		all, err := v.sumCounts(ctx, c, names)
		if err != nil {
			return nil, err
		}
		if consistent, err := v.ensureConsistent(ctx, names, nil); consistent || err != nil {
			return all, err
		}
		if c, err = v.View.Collection(c.Name); c == nil || err != nil {
			return nil, err
		}
	}
}

func (v *view) sumCounts(ctx context.Context, c *snippet.Collection, names []string) (*snippet.Collection, error) {
	all := *c
	for _, name := range names {
		f := v.remote(name)
		if f == nil {
			continue // c is this node's
		}
		part, err := f.collection(ctx, c.Name)
		if err != nil {
			return nil, err
		}
		if part == nil && name == Default { // which decides
			return nil, nil
		}
		if part == nil {
			continue // it is being made or deleted
		}
		all.Documents += part.Documents
		all.Snippets += part.Snippets
		all.Embedded += part.Embedded
		all.Expiring += part.Expiring
		if name == Default {
			all.Revision, all.CreatedMs, all.UpdatedMs = part.Revision, part.CreatedMs, part.UpdatedMs
		}
	}
	return &all, nil
}

func (f *remoteView) collection(ctx context.Context, name string) (*snippet.Collection, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	out, err := f.call(ctx, &readRequest{Collection: name})
	if err != nil {
		return nil, err
	}
	return out.Collection, nil
}

func (v *view) Close() {
	v.View.Close()
	for _, f := range v.remotes {
		f.close()
	}
	for _, in := range v.extra {
		in.close()
	}
}

// remoteView is the state of another shard, which one of its nodes keeps.
type remoteView struct {
	shard *remoteShard
	want  contract.Consistency

	mu       sync.Mutex      // held during a question, so that there is one state
	node     *command.Member // that keeps it; nil: none yet
	id       uint64
	position ReadPosition // after a question about the collection
	// first has the first snippets of the last document that was read.
	first struct {
		document string
		snippets []snippet.Snippet
	}
}

func (f *remoteView) call(ctx context.Context, in *readRequest) (*readResponse, error) {
	in.View, in.Consistency = f.id, f.want
	body, err := json.Marshal(in)
	if err != nil {
		return nil, err
	}
	var response []byte
	node := f.node
	if node == nil {
		response, node, err = f.shard.call(ctx, routeRead, body, true)
	} else {
		response, err = f.shard.callNode(ctx, node, routeRead, body)
		if errors.Is(err, peers.ErrNotSent) {
			err = fmt.Errorf("%w: %w", contract.ErrNoLeader, err)
		}
	}
	if err != nil {
		return nil, err
	}
	out := new(readResponse)
	if err := json.Unmarshal(response, out); err != nil {
		return nil, fmt.Errorf("shards: a node's answer: %w", err)
	}
	f.node, f.id, f.position = node, out.View, out.ReadPosition
	f.shard.observe(out.Index)
	return out, nil
}

func (f *remoteView) lookup(ctx context.Context, collection string, slot byte, id string) (*lookupResult, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	out, err := f.call(ctx, &readRequest{Collection: collection, Document: id, Slot: slot})
	if err == nil && out.Found == nil {
		err = errors.New("shards: a node has not answered a question about a document")
	}
	if err != nil {
		return nil, err
	}
	f.first.document, f.first.snippets = id, out.Snippets
	return out.Found, nil
}

func (f *remoteView) snippets(
	ctx context.Context, collection string, d *snippet.Document, from, limit int, withVectors bool,
) ([]snippet.Snippet, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	limit = min(limit, d.SnippetCount-from)
	if first := f.first.snippets; f.first.document == d.ID && !withVectors && from+limit <= len(first) {
		return first[from : from+limit], nil
	}
	out, err := f.call(ctx, &readRequest{
		Collection: collection, Document: d.ID, From: from, Limit: limit, Vectors: withVectors,
	})
	if err != nil {
		return nil, err
	}
	return out.Snippets, nil
}

func (f *remoteView) close() {
	if f.id != 0 {
		f.shard.release(f.node, f.id)
	}
}
