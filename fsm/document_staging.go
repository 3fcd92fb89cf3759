package fsm

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
	"github.com/snipdb/snipdb/storage/failpoint"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A document that is larger than a log entry is staged: its snippets arrive in chunks, which are system rows that no
// reader sees. One put then assembles them, so it is checked and applied like any other put, in one entry.
//
// The chunks belong to no collection or slot, and may be discarded at any time. The put then gets CHUNKS_NEEDED, and
// its router (package cluster/shards) stages them again.

const (
	stagingKey  = "staging" // command.StagingArea; absent if nothing is staged
	chunkPrefix = "chunk/"  // + the staging id (8 bytes) and the chunk's number (4 bytes): command.StageChunk
)

func chunkKey(id uint64, number uint32) string {
	return string(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64([]byte(chunkPrefix), id), number))
}

func chunksNeeded() error {
	return refuse(command.Outcome_CHUNKS_NEEDED, "the chunks of the document are not staged")
}

// stagedDocuments returns the documents that have chunks, oldest first.
func (x *execution) stagedDocuments() ([]*command.StagedDocument, error) {
	var area command.StagingArea
	_, err := x.get(stagingKey, &area)
	return area.GetDocuments(), err
}

func (x *execution) putStagedDocuments(list []*command.StagedDocument) error {
	if len(list) == 0 {
		x.b.DeleteSystem(stagingKey)
		return nil
	}
	return x.put(stagingKey, &command.StagingArea{Documents: list})
}

func findStaged(list []*command.StagedDocument, id uint64) *command.StagedDocument {
	if i := slices.IndexFunc(list, func(d *command.StagedDocument) bool { return d.GetId() == id }); i >= 0 {
		return list[i]
	}
	return nil
}

// stageChunk stores the next chunk of a document.
func (x *execution) stageChunk(in *command.StageChunk) (*command.Result, error) {
	list, err := x.stagedDocuments()
	if err != nil {
		return nil, err
	}
	d := findStaged(list, in.GetId())
	if d == nil && in.GetNumber() == 0 {
		if d, err = x.beginStaging(list, in); err != nil {
			return nil, err
		}
		list = append(list, d)
	}
	switch {
	case d == nil || in.GetNumber() > d.GetChunks(): // earlier chunks are missing, so the router must start over
		return nil, chunksNeeded()
	case in.GetNumber() < d.GetChunks(): // repeated, because its result was lost
		return done(), nil
	}
	for _, s := range in.GetSnippets() {
		d.Bytes += uint64(proto.Size(s))
	}
	if d.GetBytes() > d.GetTotalBytes() || len(in.GetSnippets()) == 0 {
		return nil, refuse(command.Outcome_INVALID, "chunk %d is empty, or exceeds the document's size", in.GetNumber())
	}
	d.Chunks++
	d.ExpiresMs = x.sys.clockMs + StagingRetentionMs
	if err := x.put(chunkKey(in.GetId(), in.GetNumber()), in); err != nil {
		return nil, err
	}
	failpoint.Hit(failpoint.ChunkStage)
	return done(), x.putStagedDocuments(list)
}

// beginStaging reserves room for all chunks of a document, so that documents can't block each other halfway.
func (x *execution) beginStaging(
	list []*command.StagedDocument, first *command.StageChunk,
) (*command.StagedDocument, error) {
	if first.GetId() == 0 || first.GetTotalBytes() > command.MaxStagedBytes {
		return nil, refuse(command.Outcome_INVALID, "a staged document needs an id, and has at most %d bytes",
			command.MaxStagedBytes)
	}
	// Every document counts at least as much as a log entry, which bounds their number.
	reserved := max(first.GetTotalBytes(), command.MaxEntryBytes)
	limit := uint64(MaxStagingBytes)
	for _, d := range list {
		reserved += max(d.GetTotalBytes(), command.MaxEntryBytes)
		if ownerOf(d.GetOwner()) == x.scope { // the second half is for owners that have nothing staged
			limit = MaxStagingBytes / 2
		}
	}
	if reserved > limit {
		return nil, refuse(command.Outcome_WRITE_CONFLICT, "too many large documents are being written: retry")
	}
	return &command.StagedDocument{
		Id: first.GetId(), Owner: ownerMessage(x.scope), Index: x.at.Index, TotalBytes: first.GetTotalBytes(),
	}, nil
}

// assemble returns a put with the snippets of its chunks, and deletes the chunks. If the put is refused later, the
// rollback brings them back for a retry.
func (c *change) assemble(doc *snippet.Document, in *command.PutDocument) (*command.PutDocument, error) {
	// A prepared part must not depend on rows that may expire before Finish (invariant X3).
	if !c.single || len(in.GetSnippets()) > 0 {
		return nil, refuse(command.Outcome_INVALID,
			"a put with staged chunks has no other snippets, and is not in a batch")
	}
	list, err := c.stagedDocuments()
	if err != nil {
		return nil, err
	}
	d := findStaged(list, in.GetStaged().GetId())
	// This is the router's dry run, or the chunks were discarded. A quota's refusal comes first, because it spares the
	// router the staging.
	if d == nil || d.GetChunks() != in.GetStaged().GetCount() {
		return nil, cmp.Or(c.checkTextBytes(doc, in.GetStaged().GetTextBytes()), chunksNeeded())
	}
	whole := proto.CloneOf(in)
	for n := range d.GetChunks() {
		var chunk command.StageChunk
		found, err := c.get(chunkKey(d.GetId(), n), &chunk)
		if err != nil {
			return nil, err
		}
		if !found {
			return nil, fmt.Errorf("fsm: chunk %d of staged document %x is missing: %w",
				n, d.GetId(), storage.ErrCorrupt)
		}
		whole.Snippets = append(whole.Snippets, chunk.GetSnippets()...)
	}
	if err := c.validateDocument(whole); err != nil {
		return nil, err
	}
	failpoint.Hit(failpoint.ChunksAssemble)
	_, err = c.discardStaged(func(other *command.StagedDocument) bool { return other.GetId() == d.GetId() })
	return whole, err
}

// checkTextBytes refuses a put that exceeds a quota even without its vectors. checkQuotas decides all other cases, once
// the chunks are there.
func (c *change) checkTextBytes(d *snippet.Document, textBytes uint64) error {
	quota := c.coll.Quota
	if textBytes == 0 || !c.metered(d) || quota.IsZero() {
		return nil
	}
	row, err := c.b.UsageRow(c.coll.ID, d.Owner)
	if err != nil {
		return err
	}
	if !fullyCounted(row) {
		if row, err = c.countUsage(c.coll, d.Owner); err != nil {
			return err
		}
	}
	if !fullyCounted(row) {
		return nil // the usage is unknown, so the put can't be refused early
	}
	oldBytes := 0
	if c.stored != nil {
		if oldBytes, err = c.b.DocumentBytes(c.coll, c.stored); err != nil {
			return err
		}
	}
	g := &growth{collection: c.name, id: c.coll.ID, owner: d.Owner}
	if _, _, prepared := c.sys.shard.reservedUsage(g); prepared != nil {
		return nil // a cross-shard transaction may make room
	}
	newBytes := d.HeaderBytes() + int(min(textBytes, command.MaxStagedBytes))
	added := uint64(max(0, newBytes-oldBytes))
	atDocumentLimit := quota.Documents > 0 && row.Documents >= quota.Documents
	overByteLimit := quota.Bytes > 0 && row.Bytes+added > quota.Bytes
	switch {
	case c.stored == nil && atDocumentLimit:
		return quotaExceeded(g, &command.QuotaViolation{
			Resource: "documents", Limit: quota.Documents, Used: row.Documents, Requested: 1,
		})
	case added > 0 && overByteLimit:
		return quotaExceeded(g, &command.QuotaViolation{
			Resource: "bytes", Limit: quota.Bytes, Used: row.Bytes, Requested: added,
		})
	}
	return nil
}

// discardChunks applies a command.DiscardChunks.
func (x *execution) discardChunks(in *command.DiscardChunks) (r *command.Result, err error) {
	r = done()
	r.More, err = x.discardStaged(func(d *command.StagedDocument) bool {
		return d.GetId() == in.GetId() || d.GetIndex() <= in.GetUpToIndex()
	})
	return r, err
}

// expireChunks deletes the chunks that nobody has assembled or discarded. Each Tick calls it.
func (x *execution) expireChunks() error {
	_, err := x.discardStaged(func(d *command.StagedDocument) bool { return d.GetExpiresMs() <= x.sys.clockMs })
	return err
}

// discardStaged deletes the chunks of the documents that are due. Deleting a row reads it for the state hash, so one
// call stops after the bytes of the largest document. more says whether due documents are left.
func (x *execution) discardStaged(due func(*command.StagedDocument) bool) (more bool, err error) {
	list, err := x.stagedDocuments()
	if err != nil {
		return false, err
	}
	var kept []*command.StagedDocument
	var deleted uint64
	for _, d := range list {
		if !due(d) {
			kept = append(kept, d)
			continue
		}
		if deleted >= command.MaxStagedBytes {
			kept = append(kept, d)
			more = true
			continue
		}
		for n := range d.GetChunks() {
			x.b.DeleteSystem(chunkKey(d.GetId(), n))
		}
		deleted += d.GetBytes()
	}
	if len(kept) == len(list) {
		return false, nil
	}
	return more, x.putStagedDocuments(kept)
}
