package fsm

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/snippet"
)

// stagedPrefix is followed by the collection, a byte 0, the document's id, a byte 0, 8 bytes with the copy, and 4 bytes
// with the number: command.StageSnippets.
const stagedPrefix = "staged/"

func stagedKey(collection, id string) string { return stagedPrefix + collection + "\x00" + id + "\x00" }

func stagedPart(key string, copied uint64, number uint32) string {
	return string(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64([]byte(key), copied), number))
}

// betweenShards refuses a command that only the nodes of another shard send.
func (x *execution) betweenShards() error {
	if x.sys.shard == nil {
		return refuse(command.Outcome_INVALID, "this shard doesn't know its slots yet")
	}
	return nil
}

// moveAway takes documents and signposts out of the shard. They must be as they were when the mover read them.
func (c *change) moveAway(in *command.MoveAway) (*command.Result, error) {
	if err := cmp.Or(c.betweenShards(), c.requireCollection()); err != nil {
		return nil, err
	}
	r := &command.Result{Outcome: command.Outcome_UPDATED}
	for _, m := range in.GetIds() {
		if err := c.claimDocument(c.name, m.GetId()); err != nil {
			return nil, err
		}
		here, err := c.signpost(m.GetId())
		if err != nil {
			return nil, err
		}
		if n := m.GetIdEntryVersion(); n != 0 {
			if here.Owner.IsZero() || here.Version != n {
				return nil, changed(m.GetId())
			}
			c.b.PutIDEntry(c.coll.ID, m.GetId(), storage.IDEntry{Version: n}) // an old one creates nothing here
			continue
		}
		d, err := c.b.Document(c.coll.ID, m.GetId())
		if err != nil {
			return nil, err
		}
		if d == nil || d.Revision != m.GetRevision() || string(d.SnippetsSum.Append(nil)) != string(m.GetSnippets()) {
			return nil, changed(m.GetId())
		}
		// Another document may have the id of one that has expired. The leader will delete it soon.
		if !c.finishing && (d.ExpiredAt(c.proposedMs) || !c.sys.shard.moves(c.name, d, m)) {
			return nil, changed(m.GetId())
		}
		if m.GetDocumentStays() {
			continue
		}
		if err := c.remove(d); err != nil {
			return nil, err
		}
		if m.GetLeaveIdEntry() {
			c.putSignpost(d.ID, d.Owner, here, 0)
		}
		r.Updated++
	}
	return r, c.b.PutCollection(c.coll)
}

func changed(id string) error {
	return refuse(command.Outcome_WRITE_CONFLICT, "%q has changed since it was to be moved", id)
}

// moves reports whether a document moves as the mover says.
func (s *shard) moves(collection string, d *snippet.Document, m *command.MovedID) bool {
	own, home := command.Slot(collection, d.ID), command.DocumentSlot(collection, d.ID, d.Owner)
	if m.GetDocumentStays() {
		return s.leaving(own)
	}
	return s.leaving(home) && m.GetLeaveIdEntry() == (own != home && s.has(own))
}

// moveHere puts documents and signposts into the shard, as they were in the old one. The result says how many weren't
// here already.
func (c *change) moveHere(in *command.MoveHere) (*command.Result, error) {
	if err := c.betweenShards(); err != nil {
		return nil, err
	}
	if c.coll == nil {
		c.needs(0)
		return nil, c.collectionNeeded()
	}
	r := &command.Result{Outcome: command.Outcome_UPDATED}
	for _, m := range in.GetDocuments() {
		isNew, err := c.moveDocument(m)
		if err != nil {
			return nil, err
		}
		if isNew {
			r.Updated++
		}
	}
	for _, m := range in.GetIdEntries() {
		if err := c.wrongShard(command.Slot(c.name, m.GetId()), c.sys.shard.move()); err != nil {
			return nil, err
		}
		if err := c.claimDocument(c.name, m.GetId()); err != nil {
			return nil, err
		}
		here, err := c.signpost(m.GetId())
		if err != nil {
			return nil, err
		}
		if here.Owner.IsZero() { // else a recovery has brought the old one back
			c.putSignpost(m.GetId(), ownerOf(m.GetOwner()), here, m.GetVersion())
			r.Updated++
		}
	}
	return r, c.b.PutCollection(c.coll)
}

// moveDocument stores a document that comes from another shard, with its revisions. Its snippets and its ordinal get
// numbers of this one. isNew is false if it was here: then the other shard was recovered, and has an old one.
func (c *change) moveDocument(m *command.MovedDocument) (isNew bool, err error) {
	in := m.GetDocument()
	owner := ownerOf(in.GetOwner())
	if err := c.validateDocument(in); err != nil {
		return false, err
	}
	if err := c.wrongShard(c.home(owner, in.GetId()), c.sys.shard.move()); err != nil {
		return false, err
	}
	if err := cmp.Or(c.claimDocument(c.name, in.GetId()), c.locked(emptied(c.name, owner))); err != nil {
		return false, err
	}
	there, err := c.b.Document(c.coll.ID, in.GetId())
	switch {
	case err != nil:
		return false, err
	case there != nil && there.Revision > m.GetRevision():
		return false, nil
	case there != nil:
		if err := c.remove(there); err != nil {
			return false, err
		}
	}
	if err := c.riseAbove(m.GetRevision()); err != nil {
		return false, err
	}
	d := c.newDocument(in.GetId(), owner)
	d.CreatedMs, d.UpdatedMs, d.ExpiresMs = in.GetCreatedMs(), m.GetUpdatedMs(), in.GetExpiresMs()
	d.Title, d.Metadata, d.Revision = in.GetTitle(), in.GetMetadata(), m.GetRevision()
	if d.ExpiresMs != 0 {
		c.coll.Expiring++
	}
	if err := c.moveSnippets(d, m.GetSnippets()); err != nil {
		return false, err
	}
	key := stagedKey(c.name, d.ID)
	for n := range m.GetStaged() {
		name := stagedPart(key, m.GetCopy(), n)
		row, err := c.b.System(name)
		if err != nil {
			return false, err
		}
		if row == nil {
			return false, refuse(command.Outcome_WRITE_CONFLICT,
				"part %d of document %q is missing: send all again", n, d.ID)
		}
		var part command.StageSnippets
		if err := proto.Unmarshal(row, &part); err != nil {
			return false, fmt.Errorf("fsm: decode row %q: %w: %v", name, storage.ErrCorrupt, err)
		}
		if err := c.moveSnippets(d, part.GetSnippets()); err != nil {
			return false, err
		}
	}
	if m.GetStaged() > 0 {
		if err := c.b.DeleteSystemPrefix(key); err != nil {
			return false, err
		}
	}
	return there == nil, c.b.PutDocument(c.coll.ID, d, nil)
}

// moveSnippets adds snippets that come from another shard to the end of a new document.
func (c *change) moveSnippets(d *snippet.Document, list []*command.MovedSnippet) error {
	for _, m := range list {
		in := m.GetSnippet()
		if err := c.validateSnippet(in); err != nil {
			return err
		}
		s := &snippet.Snippet{
			Index:       d.SnippetCount,
			Number:      c.coll.NextSnippet,
			Revision:    m.GetRevision(),
			Content:     in.GetContent(),
			ContentHash: [32]byte(in.GetContentHash()),
		}
		c.coll.NextSnippet++
		if v := snippet.Vector(in.GetVector()); len(v) > 0 {
			if c.coll.Dimension == 0 {
				c.needs(v.Dimension())
				return c.collectionNeeded()
			}
			// Vectors of another dimension are to be made anew: see DropVectors.
			if v.Dimension() == c.coll.Dimension {
				s.Model, s.Vector, s.ByEmbedder = in.GetModel(), v, m.GetByEmbedder()
				c.countEmbedding(d, false, true)
			}
		}
		if err := c.b.PutSnippet(c.coll.ID, d, s, true); err != nil {
			return err
		}
		c.resize(d, d.SnippetCount+1)
	}
	return nil
}

// stageSnippets stores snippets of a large document until moveHere takes them.
func (x *execution) stageSnippets(in *command.StageSnippets) (*command.Result, error) {
	if err := cmp.Or(x.betweenShards(), invalid(snippet.ValidateID("id", in.GetId()))); err != nil {
		return nil, err
	}
	if empty(x.sys.shard.row.GetArriving()) { // nobody would remove them
		return nil, refuse(command.Outcome_WRONG_SHARD, "no slots are moving to shard %q", x.sys.shard.row.GetShard())
	}
	key := stagedKey(in.GetCollection(), in.GetId())
	if in.GetNumber() == 0 {
		if err := x.b.DeleteSystemPrefix(key); err != nil {
			return nil, err
		}
	}
	return done(), x.put(stagedPart(key, in.GetCopy(), in.GetNumber()), in)
}

// moveKeys stores the answers that another shard has given under idempotency keys, unless this one has given one.
func (x *execution) moveKeys(in *command.MoveKeys) (*command.Result, error) {
	if err := x.betweenShards(); err != nil {
		return nil, err
	}
	for _, k := range in.GetKeys() {
		request, r, err := decodeRow(k.GetRow())
		if err != nil || len(k.GetHash()) != sha256.Size {
			return nil, refuse(command.Outcome_INVALID, "the row of an idempotency key can't be read")
		}
		hash := [sha256.Size]byte(k.GetHash())
		here, err := x.b.Idempotency(hash)
		if err != nil {
			return nil, err
		}
		if here != nil && !rowIs(here, leads) && !rowIs(here, passesOn) || k.GetExpiresMs() <= x.sys.clockMs {
			continue
		}
		// The client reads on from this shard's log.
		for _, r := range append(r.GetItems(), r) {
			r.Index, r.Term = x.at.Index, x.at.Term
		}
		row, err := encodeRow(request, r)
		if err != nil {
			return nil, err
		}
		x.keys++ // the entry's own keys have low numbers
		if err := x.b.PutIdempotency(hash, k.GetExpiresMs(), x.at.Index, math.MaxUint32-x.keys, row); err != nil {
			return nil, err
		}
	}
	return done(), nil
}
