package fsm

import (
	"bytes"
	"cmp"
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
	// maxMovedPerCall limits the documents, id index entries or idempotency keys that one call of View.Moves moves, and
	// maxScannedPerCall limits the rows that it scans.
	maxMovedPerCall   = 256
	maxScannedPerCall = 20_000
)

// ErrPartsLeft means that transactions that were prepared before the move began are not finished yet. They may still
// create documents in the leaving slots, which a scan could miss.
var ErrPartsLeft = errors.New("fsm: cross-shard transactions from before the move are not finished")

// MoveStep moves some documents and id index entries of one collection to another shard.
type MoveStep command.MigrationStep

// Moves returns the next steps of a scan over all data in the leaving slots. The caller must run them in order. after
// is the cursor: nil to begin, then the value of next. When next is nil, the slots that were leaving at the start of
// the scan are empty. to returns the destination of a slot. A step moves up to maxBytes.
func (v *View) Moves(
	ctx context.Context, after []byte, maxBytes int, to func(slot byte) string,
) (steps []MoveStep, next []byte, err error) {
	if v.shard == nil || empty(v.shard.row.GetLeaving()) {
		return nil, nil, nil
	}
	for _, p := range v.shard.parts {
		if p.revision <= v.shard.row.GetSince() { // Prepare and SetSlots may share a log entry
			return nil, nil, ErrPartsLeft
		}
	}
	level, err := v.Level()
	if err != nil {
		return nil, nil, err
	}
	p := &pass{View: v, ctx: ctx, to: to, maxBytes: maxBytes, level: level, kind: idEntryPass}
	var collection string
	if len(after) > 0 {
		name, id, _ := bytes.Cut(after[1:], []byte{0}) // the cursor of keyPass has another format: see keys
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
			more, err := p.scanCollection(c)
			if err != nil {
				return nil, nil, err
			}
			next := append([]byte{p.kind}, c.Name...)
			if more {
				next = append(append(next, 0), p.after...)
			}
			if steps := append(p.entrySteps, p.documentSteps...); more || len(steps) > 0 || p.read == maxScannedPerCall {
				return steps, next, nil
			}
			collection, p.after = c.Name, ""
		}
		collection = ""
	}
	return p.keys(after)
}

// The phases of a scan. Id index entries move first, because moving a document away can leave an entry behind that must
// stay. Idempotency keys move last, because this shard stores results until its documents have moved.
const (
	idEntryPass = iota
	documentPass
	keyPass
)

// keys returns steps that copy idempotency keys to every shard that receives slots. After the phase byte, the cursor
// has the applied index at the start of this phase (8 bytes; newer keys are not copied) and the position of the last
// key in the expiry queue.
func (p *pass) keys(after []byte) (steps []MoveStep, next []byte, err error) {
	if len(after) < 9 || after[0] != keyPass {
		after = binary.BigEndian.AppendUint64([]byte{keyPass}, p.Position().Index)
	}
	newest := binary.BigEndian.Uint64(after[1:])
	type found struct {
		cursor []byte
		hash   [32]byte
		ms     int64
	}
	var list []found
	more := false
	err = p.EachIdempotency(p.ctx, after[9:], func(cursor []byte, hash [32]byte, expiresMs int64, index uint64) bool {
		if more = len(list) == maxMovedPerCall || p.read == maxScannedPerCall; more {
			return false
		}
		p.read++
		next = append(after[:9:9], cursor...)
		if index <= newest {
			list = append(list, found{cursor, hash, expiresMs})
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
			next = append(after[:9:9], list[i-1].cursor...)
			break
		}
		if !storedResultIs(row, isMovedOn) { // "moved on" holds only for this shard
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

// pass is the state of one call of Moves.
type pass struct {
	*View
	ctx      context.Context
	to       func(slot byte) string
	maxBytes int
	level    uint32 // the format level
	kind     byte
	after    string // the last id that was looked at
	read     int
	// entrySteps move id index entries and documentSteps move documents. Each has at most one step for a destination,
	// and entrySteps run first.
	entrySteps, documentSteps []MoveStep
}

// collection returns the collection to scan next, or nil after the last one.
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

// scanCollection continues the scan in a collection, and reports whether the collection may have more to move.
func (p *pass) scanCollection(c *snippet.Collection) (more bool, err error) {
	if p.kind == idEntryPass {
		return p.idEntries(c)
	}
	return p.documents(c)
}

// stepTo returns the step for a destination shard, which it adds to steps if necessary.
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

func (s *MoveStep) addIDEntry(id string, idEntry *storage.IDEntry) {
	here := s.Here.GetMoveHere()
	here.IdEntries = append(here.IdEntries, idEntryMessage(id, idEntry))
}

// idEntries adds steps for the id index entries in the leaving slots. Fences stay behind.
func (p *pass) idEntries(c *snippet.Collection) (more bool, err error) {
	type leavingEntry struct {
		id string
		storage.IDEntry
	}
	var found []leavingEntry
	err = p.EachIDEntry(p.ctx, c.ID, p.after, func(id string, s *storage.IDEntry) bool {
		if more = len(found) == maxMovedPerCall || p.read == maxScannedPerCall; more {
			return false
		}
		p.read++
		p.after = id
		if !s.Owner.IsZero() && p.shard.leaving(command.Slot(c.Name, id)) {
			found = append(found, leavingEntry{id, *s})
		}
		return true
	})
	if err != nil {
		return false, err
	}
	for _, entry := range found {
		// A creation clears a stale entry only while the shard owns the id's slot. If the slot began to leave between
		// Prepare and Finish, the entry still names a former owner. That is harmless here, where the document is found
		// first, but the new shard must get the document's owner.
		d, err := p.Document(c.ID, entry.id)
		if err != nil {
			return false, err
		}
		if d != nil {
			entry.Owner = d.Owner
		}
		step := stepTo(&p.entrySteps, c, p.to(command.Slot(c.Name, entry.id)))
		step.addIDEntry(entry.id, &entry.IDEntry)
		step.add(&command.MovedID{Id: entry.id, IdEntryVersion: entry.Version})
	}
	return more, nil
}

// documents adds steps for the documents in the leaving slots. If an id's slot leaves and its document stays, or goes
// to another shard than the id's slot, it also adds a step that gives the slot's new shard an id index entry.
func (p *pass) documents(c *snippet.Collection) (more bool, err error) {
	var found []*snippet.Document
	last := p.after
	err = p.EachDocument(p.ctx, c.ID, p.after, func(d *snippet.Document) bool {
		if more = len(found) == maxMovedPerCall || p.read == maxScannedPerCall; more {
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
		idSlot, docSlot := command.Slot(c.Name, d.ID), command.DocumentSlot(c.Name, d.ID, d.Owner)
		large := false
		if p.shard.leaving(docSlot) {
			var in *command.MovedDocument
			if in, large, err = p.document(c, d); err != nil {
				return false, err
			}
			n := proto.Size(in)
			if size > 0 && (large || size+n > p.maxBytes) {
				return true, nil // p.after is still the previous document
			}
			size += n
			step := stepTo(&p.documentSteps, c, p.to(docSlot))
			here := step.Here.GetMoveHere()
			here.Documents = append(here.Documents, in)
			step.add(movedID(d, false, idSlot != docSlot && p.shard.owns(idSlot)))
			step.Documents++
			step.Bytes += n
			if large {
				step.Stage = p.stage(c, d, in)
			}
		}
		if p.shard.leaving(idSlot) && !(p.shard.leaving(docSlot) && p.to(docSlot) == p.to(idSlot)) {
			step := stepTo(&p.entrySteps, c, p.to(idSlot))
			step.addIDEntry(d.ID, &storage.IDEntry{Owner: d.Owner})
			step.add(movedID(d, true, false))
		}
		if p.after = d.ID; large {
			return true, nil
		}
	}
	p.after = last
	return more, nil
}

func movedID(d *snippet.Document, documentStays, leaveIDEntry bool) *command.MovedID {
	return &command.MovedID{
		Id: d.ID, Revision: d.Revision, Snippets: d.SnippetsSum.Append(nil),
		DocumentStays: documentStays, LeaveIdEntry: leaveIDEntry,
	}
}

// document returns a document in the form that moves. A document with more than maxBytes of snippets is large, and is
// returned without them: see stage.
func (p *pass) document(c *snippet.Collection, d *snippet.Document) (m *command.MovedDocument, large bool, err error) {
	m = &command.MovedDocument{
		Document: &command.PutDocument{
			Id: d.ID, Title: d.Title, Metadata: d.Metadata, CreatedMs: &d.CreatedMs, ExpiresMs: d.ExpiresMs,
			RenewedMs: d.RenewedMs,
		},
		UpdatedMs: d.UpdatedMs,
		Revision:  d.Revision,
	}
	if p.level >= command.OriginLevel {
		m.OriginShard, m.OriginOrdinal = cmp.Or(d.Origin.Shard, p.shard.row.GetShard()), d.FirstOrdinal()
	}
	if !d.Owner.IsZero() {
		m.Document.Owner = ownerMessage(d.Owner)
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

// snippets yields the snippets of a document. It omits stale vectors, which the embedder will replace.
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

// stage yields the chunks of a large document, and counts them in m. The chunks share a random copy id, because a
// former leader may still be sending chunks of an older version of the document.
func (p *pass) stage(
	c *snippet.Collection, d *snippet.Document, m *command.MovedDocument,
) iter.Seq2[*command.Command, error] {
	return func(yield func(*command.Command, error) bool) {
		m.Staged, m.Copy = 0, rand.Uint64()
		chunk, size := &command.StageSnippets{Collection: c.Name, Id: d.ID, Copy: m.Copy}, 0
		send := func() bool {
			out := &command.Command{Op: &command.Command_StageSnippets{StageSnippets: chunk}}
			m.Staged++
			chunk, size = &command.StageSnippets{Collection: c.Name, Id: d.ID, Number: m.Staged, Copy: m.Copy}, 0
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
			chunk.Snippets, size = append(chunk.Snippets, s), size+n
		}
		send()
	}
}
