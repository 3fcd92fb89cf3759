package fsm

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"iter"
	"math/rand/v2"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

const (
	// pageFound is how many documents or signposts one call of View.Moves moves at most, and pageRead how many it
	// reads.
	pageFound = 256
	pageRead  = 20_000
)

// ErrPartsLeft means that joint writes which are older than the move aren't finished yet. They may still create
// documents.
var ErrPartsLeft = errors.New("fsm: joint writes from before the move are under way")

// MoveStep moves documents and signposts of one collection to another shard.
type MoveStep struct {
	Shard string
	// Stage are commands for that shard which come first: the snippets of a large document, or idempotency keys. They
	// read the view.
	Stage iter.Seq2[*command.Command, error]
	// Here, in that shard, and Away, in this one, are a joint write, which that shard decides. nil: Stage is all.
	Here, Away *command.Mutation
	// Documents and Bytes are how much moves.
	Documents, Bytes int
}

// Moves returns the next steps of one pass over everything in the leaving slots, to be done in this order. The pass
// begins after nil and ends when next is nil. Then the slots that were leaving when it began are empty. to says which
// shard gets a slot. A step takes up to maxBytes.
func (v *View) Moves(
	ctx context.Context, after []byte, maxBytes int, to func(slot byte) string,
) (steps []MoveStep, next []byte, err error) {
	if v.shard == nil || empty(v.shard.row.GetLeaving()) {
		return nil, nil, nil
	}
	for _, p := range v.shard.parts {
		if p.revision < v.shard.row.GetSince() {
			return nil, nil, ErrPartsLeft
		}
	}
	p := &pass{View: v, ctx: ctx, to: to, maxBytes: maxBytes, kind: signpostPass}
	var collection string
	if len(after) > 0 {
		name, id, _ := bytes.Cut(after[1:], []byte{0}) // the keys have another cursor
		p.kind, collection, p.after = after[0], string(name), string(id)
	}
	for ; p.kind < keyPass; p.kind++ {
		for {
			// A cursor with an id is in the middle of its collection.
			c, err := p.collection(collection)
			if err != nil {
				return nil, nil, err
			}
			if c == nil {
				break
			}
			more, err := p.one(c)
			if err != nil {
				return nil, nil, err
			}
			next := append([]byte{p.kind}, c.Name...)
			if more {
				next = append(append(next, 0), p.after...)
			}
			if steps := append(p.posts, p.moved...); more || len(steps) > 0 || p.read == pageRead {
				return steps, next, nil
			}
			collection, p.after = c.Name, ""
		}
		collection = ""
	}
	return p.keys(after)
}

// The signposts come first: taking a document away leaves some, and they stay. The keys come last: this shard answers
// about the documents until they have moved.
const (
	signpostPass = iota
	documentPass
	keyPass
)

// keys copies idempotency keys to all shards that get slots. Behind the kind, the cursor has the index of the newest
// entry whose key moves, and the place of the last one.
func (p *pass) keys(after []byte) (steps []MoveStep, next []byte, err error) {
	if len(after) < 9 || after[0] != keyPass {
		after = binary.BigEndian.AppendUint64([]byte{keyPass}, p.Position().Index)
	}
	newest := binary.BigEndian.Uint64(after[1:])
	type found struct {
		place []byte
		hash  [32]byte
		ms    int64
	}
	var list []found
	more := false
	err = p.EachIdempotency(p.ctx, after[9:], func(place []byte, hash [32]byte, expiresMs int64, index uint64) bool {
		if more = len(list) == pageFound || p.read == pageRead; more {
			return false
		}
		p.read++
		next = append(after[:9:9], place...)
		if index <= newest {
			list = append(list, found{place, hash, expiresMs})
		}
		return true
	})
	if err != nil {
		return nil, nil, err
	}
	if !more {
		next = nil
	}
	in, size := &command.MoveKeys{}, 0
	for i, f := range list {
		row, err := p.Idempotency(f.hash)
		if err != nil {
			return nil, nil, err
		}
		if size += len(row); i > 0 && size > p.maxBytes {
			next = append(after[:9:9], list[i-1].place...)
			break
		}
		if !rowIs(row, passesOn) { // that is only true of this shard
			in.Keys = append(in.Keys, &command.MovedKey{Hash: f.hash[:], ExpiresMs: f.ms, Row: row})
		}
	}
	for slot := range 256 {
		shard := p.to(byte(slot))
		known := slices.ContainsFunc(steps, func(s MoveStep) bool { return s.Shard == shard })
		if len(in.GetKeys()) > 0 && p.shard.leaving(byte(slot)) && !known {
			c := &command.Command{Op: &command.Command_MoveKeys{MoveKeys: in}}
			stage := func(yield func(*command.Command, error) bool) { yield(c, nil) }
			steps = append(steps, MoveStep{Shard: shard, Bytes: size, Stage: stage})
		}
	}
	return steps, next, nil
}

// pass is one call of Moves.
type pass struct {
	*View
	ctx      context.Context
	to       func(slot byte) string
	maxBytes int
	kind     byte
	after    string // the last id that was looked at
	read     int
	// posts are the steps with signposts, one a shard. They come before those with documents.
	posts, moved []MoveStep
}

// collection returns the collection in which the pass goes on, or nil.
func (p *pass) collection(last string) (*snippet.Collection, error) {
	if p.after != "" {
		if c, err := p.View.Collection(last); c != nil || err != nil {
			return c, err
		}
		p.after = ""
	}
	list, err := p.Collections(last, 1)
	if err != nil || len(list) == 0 {
		return nil, err
	}
	return &list[0], nil
}

// one goes on in a collection, and says whether something may be left there.
func (p *pass) one(c *snippet.Collection) (more bool, err error) {
	if p.kind == signpostPass {
		return p.signposts(c)
	}
	return p.documents(c)
}

// stepTo returns the step for a shard. It adds one if there is none.
func stepTo(steps *[]MoveStep, c *snippet.Collection, shard string) *MoveStep {
	i := slices.IndexFunc(*steps, func(s MoveStep) bool { return s.Shard == shard })
	if i < 0 {
		i = len(*steps)
		here := &command.Mutation_MoveHere{MoveHere: &command.MoveHere{}}
		away := &command.Mutation_MoveAway{MoveAway: &command.MoveAway{}}
		*steps = append(*steps, MoveStep{
			Shard: shard,
			Here:  &command.Mutation{Collection: c.Name, Op: here},
			Away:  &command.Mutation{Collection: c.Name, Op: away},
		})
	}
	return &(*steps)[i]
}

func (s *MoveStep) add(m *command.MovedID) {
	away := s.Away.GetMoveAway()
	away.Ids = append(away.Ids, m)
}

func (s *MoveStep) addSignpost(id string, post *storage.IDEntry) {
	here := s.Here.GetMoveHere()
	here.IdEntries = append(here.IdEntries, signpostOf(id, post))
}

func (p *pass) signposts(c *snippet.Collection) (more bool, err error) {
	found := 0
	err = p.EachIDEntry(p.ctx, c.ID, p.after, func(id string, s *storage.IDEntry) bool {
		if more = found == pageFound || p.read == pageRead; more {
			return false
		}
		p.read++
		p.after = id
		if slot := command.Slot(c.Name, id); !s.Owner.IsZero() && p.shard.leaving(slot) {
			found++
			step := stepTo(&p.posts, c, p.to(slot))
			step.addSignpost(id, s)
			step.add(&command.MovedID{Id: id, IdEntryVersion: s.Version})
		}
		return true
	})
	return more, err
}

// documents moves documents, and the signposts of those that stay or go elsewhere than the slots of their ids.
func (p *pass) documents(c *snippet.Collection) (more bool, err error) {
	var found []*snippet.Document
	last := p.after
	err = p.EachDocument(p.ctx, c.ID, p.after, func(d *snippet.Document) bool {
		if more = len(found) == pageFound || p.read == pageRead; more {
			return false
		}
		p.read++
		last = d.ID
		if p.shard.leaving(command.Slot(c.Name, d.ID)) || p.shard.leaving(command.DocumentSlot(c.Name, d.ID, d.Owner)) {
			found = append(found, d)
		}
		return true
	})
	if err != nil {
		return false, err
	}
	size := 0
	for _, d := range found {
		own, home := command.Slot(c.Name, d.ID), command.DocumentSlot(c.Name, d.ID, d.Owner)
		large := false
		if p.shard.leaving(home) {
			var in *command.MovedDocument
			if in, large, err = p.document(c, d); err != nil {
				return false, err
			}
			n := proto.Size(in)
			if size > 0 && (large || size+n > p.maxBytes) {
				return true, nil // p.after is the document before
			}
			size += n
			step := stepTo(&p.moved, c, p.to(home))
			here := step.Here.GetMoveHere()
			here.Documents = append(here.Documents, in)
			step.add(movedID(d, false, own != home && p.shard.has(own)))
			step.Documents++
			step.Bytes += n
			if large {
				step.Stage = p.stage(c, d, in)
			}
		}
		if p.shard.leaving(own) && !(p.shard.leaving(home) && p.to(home) == p.to(own)) {
			step := stepTo(&p.posts, c, p.to(own))
			step.addSignpost(d.ID, &storage.IDEntry{Owner: d.Owner})
			step.add(movedID(d, true, false))
		}
		if p.after = d.ID; large {
			return true, nil
		}
	}
	p.after = last
	return more, nil
}

func movedID(d *snippet.Document, stays, signposted bool) *command.MovedID {
	return &command.MovedID{
		Id: d.ID, Revision: d.Revision, Snippets: d.SnippetsSum.Append(nil), DocumentStays: stays, LeaveIdEntry: signposted,
	}
}

// document returns a document for the new shard. If it is large, its snippets are missing.
func (p *pass) document(c *snippet.Collection, d *snippet.Document) (m *command.MovedDocument, large bool, err error) {
	m = &command.MovedDocument{
		Document: &command.PutDocument{
			Id: d.ID, Title: d.Title, Metadata: d.Metadata, CreatedMs: &d.CreatedMs, ExpiresMs: d.ExpiresMs,
		},
		UpdatedMs: d.UpdatedMs,
		Revision:  d.Revision,
	}
	if !d.Owner.IsZero() {
		m.Document.Owner = messageOf(d.Owner)
	}
	size := 0
	for s, err := range p.snippets(c, d) {
		if err != nil {
			return nil, false, err
		}
		if size += proto.Size(s); size > p.maxBytes {
			m.Snippets = nil
			return m, true, nil
		}
		m.Snippets = append(m.Snippets, s)
	}
	return m, false, nil
}

// snippets yields the snippets of a document, without vectors that are to be made anew.
func (p *pass) snippets(c *snippet.Collection, d *snippet.Document) iter.Seq2[*command.MovedSnippet, error] {
	const page = 16
	return func(yield func(*command.MovedSnippet, error) bool) {
		for from := 0; from < d.SnippetCount; from += page {
			list, err := p.Snippets(p.ctx, c.ID, d, from, page, true)
			if err != nil {
				yield(nil, err)
				return
			}
			for i := range list {
				s := &list[i]
				m := &command.MovedSnippet{
					Snippet:  &command.SnippetInput{Content: s.Content, ContentHash: s.ContentHash[:]},
					Revision: s.Revision,
				}
				if s.Vector != nil && s.Number >= c.StaleBelow {
					m.Snippet.Vector, m.Snippet.Model, m.ByEmbedder = s.Vector, s.Model, s.ByEmbedder
				}
				if !yield(m, nil) {
					return
				}
			}
		}
	}
}

// stage yields the parts of a large document, and counts them in m. They have a number of their own, because the leader
// before this one may still send others, of an older state.
func (p *pass) stage(
	c *snippet.Collection, d *snippet.Document, m *command.MovedDocument,
) iter.Seq2[*command.Command, error] {
	return func(yield func(*command.Command, error) bool) {
		m.Staged, m.Copy = 0, rand.Uint64()
		part, size := &command.StageSnippets{Collection: c.Name, Id: d.ID, Copy: m.Copy}, 0
		send := func() bool {
			out := &command.Command{Op: &command.Command_StageSnippets{StageSnippets: part}}
			m.Staged++
			part, size = &command.StageSnippets{Collection: c.Name, Id: d.ID, Number: m.Staged, Copy: m.Copy}, 0
			return yield(out, nil)
		}
		for s, err := range p.snippets(c, d) {
			if err != nil {
				yield(nil, err)
				return
			}
			n := proto.Size(s)
			if size > 0 && size+n > p.maxBytes && !send() {
				return
			}
			part.Snippets, size = append(part.Snippets, s), size+n
		}
		send()
	}
}
