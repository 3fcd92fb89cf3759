package storage

import (
	"bytes"
	"encoding/binary"
	"fmt"

	"github.com/cespare/xxhash/v2"
	"google.golang.org/protobuf/proto"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Position is a position in the Raft log. Every commit has the position of its last entry.
type Position struct{ Index, Term uint64 }

// String formats the position for logs and errors.
func (p Position) String() string { return fmt.Sprintf("index %d term %d", p.Index, p.Term) }

// positionBytes is the length of a position row.
const positionBytes = 16

func appendPosition(dst []byte, p Position) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(dst, p.Index), p.Term)
}

func parsePosition(b []byte) (Position, error) {
	switch len(b) {
	case 0: // a database without a commit
		return Position{}, nil
	case positionBytes:
		return Position{Index: binary.BigEndian.Uint64(b), Term: binary.BigEndian.Uint64(b[8:])}, nil
	}
	return Position{}, fmt.Errorf("storage: read position: %d bytes: %w", len(b), ErrCorrupt)
}

// parseCounter parses a row with one number. A missing row is 0.
func parseCounter(what string, b []byte) (uint64, error) {
	switch len(b) {
	case 0:
		return 0, nil
	case 8:
		return binary.BigEndian.Uint64(b), nil
	}
	return 0, fmt.Errorf("storage: read %s: %d bytes: %w", what, len(b), ErrCorrupt)
}

// marshalOptions make the encoding the same on all nodes with the same release.
var marshalOptions = proto.MarshalOptions{Deterministic: true}

func marshalRecord(dst []byte, what string, m proto.Message) ([]byte, error) {
	b, err := marshalOptions.MarshalAppend(dst, m)
	if err != nil {
		return nil, fmt.Errorf("storage: encode %s: %w", what, err)
	}
	return b, nil
}

func unmarshalRecord(what string, b []byte, m proto.Message) error {
	if err := proto.Unmarshal(b, m); err != nil {
		return fmt.Errorf("storage: decode %s: %w: %v", what, ErrCorrupt, err)
	}
	return nil
}

func (r *CollectionRecord) set(c *snippet.Collection) {
	r.Id = c.ID
	r.Dimension = uint32(c.Dimension)
	r.IdsPerOwner = c.IDsPerOwner
	r.Metric = string(c.Metric)
	r.Analyzer = string(c.Analyzer)
	r.CreatedMs = c.CreatedMs
	r.UpdatedMs = c.UpdatedMs
	r.Revision = c.Revision
	r.Documents = c.Documents
	r.Snippets = c.Snippets
	r.Embedded = c.Embedded
	r.NextSnippet = c.NextSnippet
	r.Embedder = c.Embedder
	r.StaleBelow = c.StaleBelow
	r.CheckedBelow = c.CheckedBelow
	r.FeedSinceCreation = c.FeedSinceCreation
	r.Tombstones = c.Tombstones
	r.FeedHorizon = c.FeedHorizon
	r.LastOrdinal = c.LastOrdinal
	r.Expiring = c.Expiring
	r.Approximate = c.Approximate
	r.Alpha = c.Alpha
	r.Rerank = c.Rerank
	r.PointVector = c.PointVector()
	r.PointIndexes = c.PointIndexes
	r.Model = c.Model
	r.QuotaDocuments = c.Quota.Documents
	r.QuotaBytes = c.Quota.Bytes
	r.Metered = c.Metered
	r.CreatorType = c.Creator.Type
	r.CreatorId = c.Creator.ID
	r.Generation = c.Generation
	r.Space = c.Space
	r.Next = nextRecord(c)
	r.Retired = retiredRecord(c)
}

func decodeCollection(name string, b []byte) (*snippet.Collection, error) {
	var r CollectionRecord
	if err := unmarshalRecord("collection", b, &r); err != nil {
		return nil, err
	}
	return &snippet.Collection{
		Name:        name,
		ID:          r.Id,
		IDsPerOwner: r.IdsPerOwner,
		Dimension:   int(r.Dimension),
		Metric:      snippet.Metric(r.Metric),
		Analyzer:    snippet.Analyzer(r.Analyzer),
		CreatedMs:   r.CreatedMs,
		UpdatedMs:   r.UpdatedMs,
		Revision:    r.Revision,
		Documents:   r.Documents,
		Snippets:    r.Snippets,
		Embedded:    r.Embedded,
		NextSnippet: r.NextSnippet,
		Embedder:    r.Embedder,
		StaleBelow:  r.StaleBelow,
		LastOrdinal: r.LastOrdinal,
		Expiring:    r.Expiring,
		Approximate: r.Approximate,
		Alpha:       r.Alpha,
		Rerank:      r.Rerank,
		Points:      r.PointVector != nil,
		VectorName:  r.GetPointVector(),
		Model:       r.Model,
		Quota:       snippet.Quota{Documents: r.QuotaDocuments, Bytes: r.QuotaBytes},
		Metered:     r.Metered,
		Creator:     snippet.Owner{Type: r.CreatorType, ID: r.CreatorId},

		PointIndexes:      r.PointIndexes,
		CheckedBelow:      r.CheckedBelow,
		FeedSinceCreation: r.FeedSinceCreation,
		Tombstones:        r.Tombstones,
		FeedHorizon:       r.FeedHorizon,

		Generation: r.Generation,
		Space:      r.Space,
		Next:       r.Next.decode(),
		Retired:    r.Retired.decode(),
	}, nil
}

func (r *DocumentRecord) set(d *snippet.Document) {
	r.OwnerType = d.Owner.Type
	r.OwnerId = d.Owner.ID
	r.Ordinal = d.Ordinal
	r.OriginShard = d.Origin.Shard
	r.OriginOrdinal = d.Origin.Ordinal
	r.ChangeIndex = d.Change.Index
	r.ChangeSequence = d.Change.Sequence
	r.Title = d.Title
	r.Metadata = d.Metadata
	r.CreatedMs = d.CreatedMs
	r.UpdatedMs = d.UpdatedMs
	r.Revision = d.Revision
	r.SnippetCount = uint32(d.SnippetCount)
	r.EmbeddedCount = uint32(d.EmbeddedCount)
	r.Moved = d.Moved
	r.ExpiresMs = d.ExpiresMs
	r.RenewedMs = d.RenewedMs
	r.Backdated = d.Backdated
	r.OriginalSavedMs = d.OriginalSavedMs
	r.SnippetsSum = r.SnippetsSum[:0]
	if !d.SnippetsSum.IsZero() {
		r.SnippetsSum = d.SnippetsSum.Append(r.SnippetsSum)
	}
}

func decodeDocument(id string, b []byte) (*snippet.Document, error) {
	d := &snippet.Document{}
	if err := new(DocumentRecord).decode(d, id, b); err != nil {
		return nil, err
	}
	return d, nil
}

// decode is decodeDocument for a scan, which uses one record and one document for all its rows.
func (r *DocumentRecord) decode(d *snippet.Document, id string, b []byte) error {
	if err := unmarshalRecord("document", b, r); err != nil {
		return err
	}
	*d = snippet.Document{
		ID:              id,
		Owner:           snippet.Owner{Type: r.OwnerType, ID: r.OwnerId},
		Ordinal:         r.Ordinal,
		Origin:          snippet.Origin{Shard: r.OriginShard, Ordinal: r.OriginOrdinal},
		Change:          snippet.ChangeKey{Index: r.ChangeIndex, Sequence: r.ChangeSequence},
		Title:           r.Title,
		CreatedMs:       r.CreatedMs,
		UpdatedMs:       r.UpdatedMs,
		Revision:        r.Revision,
		SnippetCount:    int(r.SnippetCount),
		EmbeddedCount:   int(r.EmbeddedCount),
		Moved:           r.Moved,
		ExpiresMs:       r.ExpiresMs,
		RenewedMs:       r.RenewedMs,
		Backdated:       r.Backdated,
		OriginalSavedMs: r.OriginalSavedMs,
	}
	if len(r.Metadata) > 0 {
		d.Metadata = r.Metadata // proto.Unmarshal has copied it
	}
	var err error
	if d.SnippetsSum, err = snippet.ParseSum(r.SnippetsSum); err != nil {
		return fmt.Errorf("storage: decode document: %w: %v", ErrCorrupt, err)
	}
	return nil
}

// SnippetMeta is a snippet without its text and its vector.
type SnippetMeta struct {
	// Number is the number under which the text and the vector are stored.
	Number      uint64
	ContentHash [32]byte
	// ContentLength is the length of the text in bytes.
	ContentLength int
	Model         string
	Embedded      bool
	// ByEmbedder means that the collection's embedder made the vector, and not a client. It is false for vectors that
	// were stored below format level 2.
	ByEmbedder bool
	// Composed is as in snippet.Snippet.
	Composed bool
	Revision uint64
	// TextDigest and VectorDigest are digests of the text and the vector. VectorDigest is 0
	// without a vector.
	TextDigest, VectorDigest uint64
	// Space is the space of the first vector (see generations.go). 0 means that the space is the collection's id.
	Space uint32
	// Second is a further vector while the collection has two generations. The fields above describe the first.
	Second SecondVector
}

func (r *SnippetRecord) set(m *SnippetMeta) {
	r.ContentHash = m.ContentHash[:]
	r.ContentLength = uint32(m.ContentLength)
	r.Model = m.Model
	r.Embedded = m.Embedded
	r.ByEmbedder = m.ByEmbedder
	r.Composed = m.Composed
	r.Revision = m.Revision
	r.TextDigest = m.TextDigest
	r.VectorDigest = m.VectorDigest
	r.Number = m.Number
	r.Space = m.Space
	r.Second = m.Second.record()
}

func decodeSnippetMeta(b []byte) (*SnippetMeta, error) {
	var r SnippetRecord
	if err := unmarshalRecord("snippet", b, &r); err != nil {
		return nil, err
	}
	m := &SnippetMeta{
		ContentLength: int(r.ContentLength),
		Model:         r.Model,
		Embedded:      r.Embedded,
		ByEmbedder:    r.ByEmbedder,
		Composed:      r.Composed,
		Revision:      r.Revision,
		TextDigest:    r.TextDigest,
		VectorDigest:  r.VectorDigest,
		Number:        r.Number,
		Space:         r.Space,
		Second:        r.Second.decode(),
	}
	if len(r.ContentHash) != len(m.ContentHash) {
		return nil, fmt.Errorf("storage: decode snippet: hash of %d bytes: %w", len(r.ContentHash), ErrCorrupt)
	}
	copy(m.ContentHash[:], r.ContentHash)
	return m, nil
}

// metaOf returns the meta row for a snippet.
func metaOf(s *snippet.Snippet) *SnippetMeta {
	m := &SnippetMeta{
		Number:        s.Number,
		ContentHash:   s.ContentHash,
		ContentLength: len(s.Content),
		Revision:      s.Revision,
		TextDigest:    xxhash.Sum64String(s.Content),
	}
	if s.Vector != nil {
		m.setVector(s.Model, s.Vector)
		m.ByEmbedder = s.ByEmbedder
		m.Composed = s.Composed
	}
	return m
}

func (m *SnippetMeta) setVector(model string, v snippet.Vector) {
	m.Embedded = true
	m.ByEmbedder = false
	m.Composed = false
	m.Model = model
	m.VectorDigest = xxhash.Sum64(v)
}

func (m *SnippetMeta) clearVector() {
	m.Embedded = false
	m.ByEmbedder = false
	m.Composed = false
	m.Model = ""
	m.VectorDigest = 0
	m.Space = 0
}

// storedText is the row of a text. The document's id leads from the text's number to its
// document. index is the snippet's index when it was written, which finds it with one read
// unless it has moved.
type storedText struct {
	number  uint64 // set by session.texts
	id      []byte
	index   int
	content []byte // nil if the row is invalid
}

// appendText appends the row of a text: the length of the document's id, the id,
// the index, and the text.
func appendText(dst []byte, id string, index int, content string) []byte {
	dst = append(binary.AppendUvarint(dst, uint64(len(id))), id...)
	return append(binary.AppendUvarint(dst, uint64(index)), content...)
}

// cutText parses the row of a text. The parts share its memory.
func cutText(row []byte) storedText {
	size, n := binary.Uvarint(row)
	if n <= 0 || size > uint64(len(row)-n) {
		return storedText{}
	}
	id, rest := row[n:n+int(size)], row[n+int(size):]
	index, n := binary.Uvarint(rest)
	if n <= 0 || index >= snippet.MaxSnippets {
		return storedText{}
	}
	return storedText{id: id, index: int(index), content: rest[n:]}
}

// joinSnippet combines the rows of a snippet and checks that they match. text is the complete
// row. It copies text and vector.
func joinSnippet(index int, m *SnippetMeta, text, vector []byte, withVector bool) (*snippet.Snippet, error) {
	content := cutText(text).content
	if content == nil || len(content) != m.ContentLength {
		return nil, fmt.Errorf("storage: read snippet %d: the text has %d bytes, not %d: %w",
			index, len(content), m.ContentLength, ErrCorrupt)
	}
	s := &snippet.Snippet{
		Index:       index,
		Number:      m.Number,
		Content:     string(content),
		ContentHash: m.ContentHash,
		Embedded:    m.Embedded,
		Waiting:     m.Second.isStored(),
		ByEmbedder:  m.ByEmbedder,
		Composed:    m.Composed,
		Model:       m.Model,
		Revision:    m.Revision,
	}
	if withVector && m.Embedded {
		if vector == nil {
			return nil, fmt.Errorf("storage: read snippet %d: it has no vector row: %w", index, ErrCorrupt)
		}
		s.Vector = bytes.Clone(vector)
	}
	return s, nil
}

// KV is a system row.
type KV struct {
	Key   string
	Value []byte
}
