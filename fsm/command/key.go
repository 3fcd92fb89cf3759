package command

import (
	"cmp"
	"hash/maphash"

	"github.com/snipdb/snipdb/storage/snippet"
)

// ConflictKey identifies what a command changes. Two commands of one entry must not change the
// same document, because its revision is the entry's index, so both changes would have the same
// revision. Zero means that the command changes no revision, and Whole that it may change
// anything.
type ConflictKey uint64

// Whole is the key of commands that must be alone in an entry: batches, and changes of a
// collection or of an owner's documents.
const Whole ConflictKey = 1

var keySeed = maphash.MakeSeed()

// ConflictKey returns the command's key. Keys differ between processes.
func (c *Command) ConflictKey() ConflictKey {
	switch op := c.GetOp().(type) {
	case *Command_Tick, *Command_SetIdEntries, *Command_FenceIdEntries, *Command_Resolve, *Command_Forget,
		*Command_StageChunk, *Command_DiscardChunks, *Command_ClearUnsettled:
		return 0
	case *Command_Mutation:
		if op.Mutation.GetSetVectors() != nil || op.Mutation.GetDropVectors() != nil {
			return 0 // it changes no revision
		}
		if op.Mutation.GetPutDocument().GetStaged().GetId() != 0 {
			return Whole // it is small, but an entry with many of them would take too much memory
		}
		if id := op.Mutation.DocumentID(); id != "" {
			return keyOf(op.Mutation.GetCollection(), id)
		}
	}
	return Whole
}

// DocumentID returns the id of the mutation's document, or "" if it changes a collection or an
// owner's documents.
func (m *Mutation) DocumentID() string {
	return cmp.Or(m.GetPutDocument().GetId(), m.GetPatchDocument().GetId(), m.GetDeleteDocument().GetId(),
		m.GetPutSnippet().GetId(), m.GetPatchSnippet().GetId(), m.GetDeleteSnippet().GetId(),
		m.GetPutEmbeddings().GetId(), m.GetAppendSnippets().GetId())
}

func keyOf(collection, id string) ConflictKey {
	var h maphash.Hash
	h.SetSeed(keySeed)
	_, _ = h.WriteString(collection)
	_ = h.WriteByte(0)
	_, _ = h.WriteString(id)
	return ConflictKey(h.Sum64() | 2) // never 0 nor Whole
}

// DocumentKey is DocumentID with the type of a key.
func (m *Mutation) DocumentKey() snippet.Key { return snippet.Key(m.DocumentID()) }

// Key returns the document's key, which the field Id holds.
func (d *ResultDocument) Key() snippet.Key { return snippet.Key(d.GetId()) }

// Key returns the document's key, which the field Id holds.
func (d *FoundDocument) Key() snippet.Key { return snippet.Key(d.GetId()) }

// Found returns a document at its present revision, for a change by filter.
func Found(d *snippet.Document) *FoundDocument { return &FoundDocument{Id: d.ID, Revision: d.Revision} }
