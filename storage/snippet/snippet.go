package snippet

import (
	"bytes"
	"crypto/sha256"
	"errors"
)

// ErrCorrupt means that a file, row or key of the database is not what was written.
var ErrCorrupt = errors.New("the data is corrupt")

// Metric says how two vectors of a collection are compared.
type Metric string

// The metrics. Cosine is the default; vectors of a cosine collection are
// scaled to unit length before they enter the log.
const (
	Cosine    Metric = "cosine"
	Dot       Metric = "dot"
	Euclidean Metric = "euclidean"
)

// Analyzer names the text analysis of a collection.
type Analyzer string

// Analyzers lists all analyzers: standard for any language, cjk for pairs of Chinese and
// Japanese characters, none for no text index, and languages whose words are also found in
// other forms. Package storage/search/text implements them.
var Analyzers = []Analyzer{
	AnalyzerStandard, "cjk", AnalyzerNone,
	"arabic", "danish", "dutch", "english", "finnish", "french", "german", "hungarian", "irish", "italian",
	"norwegian", "portuguese", "romanian", "russian", "spanish", "swedish", "tamil", "turkish",
}

// The analyzers with a meaning beyond their language. Standard is the default.
const (
	AnalyzerStandard Analyzer = "standard"
	AnalyzerNone     Analyzer = "none"
)

// Collection is a namespace of documents with its own vector dimension,
// metric and analyzer.
type Collection struct {
	Name string
	// ID is the collection's number in storage keys. It is never reused, so a collection that
	// is deleted and created again shares no keys with the old one.
	ID uint32
	// IDsPerOwner means that each owner has its own ids: see DocumentKey. It is fixed when the collection is created.
	IDsPerOwner bool `json:",omitzero"`
	// Dimension is the length of every vector; 0 until the first one is stored.
	Dimension int
	Metric    Metric
	Analyzer  Analyzer
	// Embedder is the embedder that makes the vectors; empty if there is none.
	Embedder string
	// Approximate allows searches to miss some of the nearest vectors, unless they ask for an exact result.
	Approximate bool
	// Alpha is the weight of the vector in hybrid searches that give none; 0 for the default.
	Alpha float64
	// Rerank has searches reranked, unless they opt out.
	Rerank bool
	// Points means that the documents are points of Qdrant's API. VectorName is the name of their vector, or empty.
	Points     bool   `json:",omitzero"`
	VectorName string `json:",omitzero"`
	// PointIndexes are the indexes that Qdrant's API lists, as canonical metadata. They change no search.
	PointIndexes string `json:",omitzero"`
	// Model is the model with which the embedder made the stored vectors. It is empty if that is unknown, and has no
	// meaning while Embedded is 0. Each shard records it when its embedder stores vectors.
	Model string
	// Quota limits what each owner may store.
	Quota Quota `json:",omitzero"`
	// Metered is set with the first quota, and stays set. Only then do writes update the usage rows of their owners.
	Metered bool `json:",omitzero"`
	// Creator is the owner whose token has created the collection, if any. Shards that have joined since don't have it.
	Creator Owner `json:",omitzero"`
	// CreatedMs and UpdatedMs are Unix milliseconds, given by the leader.
	CreatedMs, UpdatedMs int64
	// Revision is the Raft index of the last change of the collection itself,
	// not of its documents.
	Revision uint64
	// Documents, Snippets and Embedded are the numbers of documents, snippets and embedded
	// snippets.
	Documents, Snippets, Embedded uint64
	// LastOrdinal is the ordinal of the newest document; 0 if there was none.
	LastOrdinal uint64
	// Expiring is the number of documents with an expiry time.
	Expiring uint64
	// NextSnippet is the number of the next new snippet.
	NextSnippet uint64
	// StaleBelow is 0, unless the collection is being embedded again. Then snippets with lower
	// numbers still have to lose their vectors.
	StaleBelow uint64
	// Generation and Space identify the vectors that serve reads and searches (see NextGeneration). Both are 0 until
	// the model has been changed. During a change, Next describes the new vectors before the switch, and Retired
	// describes the vectors that are being removed.
	Generation int64             `json:",omitzero"`
	Space      uint32            `json:",omitzero"`
	Next       NextGeneration    `json:",omitzero"`
	Retired    RetiredGeneration `json:",omitzero"`
	// CheckedBelow is where a new leader starts to look for outdated vectors: those that an embedder has made of a title
	// or a text that wasn't in composed form (Unicode NFC). Snippets with lower numbers have none.
	CheckedBelow uint64 `json:",omitzero"`
	// FeedSinceCreation says that the change feed has recorded all changes of the collection. An older collection may
	// have documents without feed rows.
	FeedSinceCreation bool
	// Tombstones is the number of deletions in the change feed, and FeedHorizon the log index of the newest one that
	// was removed from it.
	Tombstones, FeedHorizon uint64
}

// PointVector returns VectorName, or nil if this is no collection of points.
func (c *Collection) PointVector() *string {
	if !c.Points {
		return nil
	}
	return new(c.VectorName)
}

// Unembedded returns how many snippets need a vector. While old vectors are being removed, all do.
func (c *Collection) Unembedded() uint64 {
	if c.StaleBelow > 0 {
		return c.Snippets
	}
	return c.Snippets - c.Embedded
}

// Owner is the owner of a document, such as a user or an agent in Julep. The zero Owner means
// none. A document's owner never changes.
type Owner struct {
	Type, ID string
}

// IsZero reports whether there is no owner.
func (o Owner) IsZero() bool { return o.Type == "" && o.ID == "" }

// AppendOwner appends an owner to a key. Type and id each end with a zero byte, which they can't
// contain, so no encoded owner is a prefix of another.
func AppendOwner(key []byte, o Owner) []byte {
	key = append(append(key, o.Type...), 0)
	return append(append(key, o.ID...), 0)
}

// CutOwner decodes the owner that AppendOwner wrote at the start of key, and returns the rest of the key.
func CutOwner(key []byte) (o Owner, rest []byte, ok bool) {
	typ, key, ok1 := bytes.Cut(key, []byte{0})
	id, key, ok2 := bytes.Cut(key, []byte{0})
	return Owner{Type: string(typ), ID: string(id)}, key, ok1 && ok2
}

// Document is a document without its snippets.
type Document struct {
	// ID is the document's key, which is more than the id that clients know if the collection has ids per owner.
	ID    string
	Owner Owner
	// Ordinal is the document's number within its collection. It is never reused.
	Ordinal uint64
	// Origin is zero unless the document has migrated from another shard.
	Origin Origin `json:",omitzero"`
	Title  string
	// Metadata is a JSON object in canonical form (see CanonicalMetadata), or
	// nil, which means {}.
	Metadata []byte
	// CreatedMs and UpdatedMs are Unix milliseconds, given by the leader.
	CreatedMs, UpdatedMs int64
	// RenewedMs is when a put last replaced the text without giving a time of creation; 0: never.
	RenewedMs int64 `json:",omitzero"`
	// Backdated means that the document's last write was a copy or an undo, so SavedMs reports an earlier time than
	// that write.
	Backdated bool `json:",omitzero"`
	// OriginalSavedMs is, for a backdated document, the time at which its original was last changed. 0 means the same
	// time as WrittenMs.
	OriginalSavedMs int64 `json:",omitzero"`
	// ExpiresMs is the time at which the document expires, in Unix milliseconds; 0: never.
	ExpiresMs int64
	// Revision is the Raft index of the last mutation; it is the ETag.
	Revision     uint64
	SnippetCount int
	// EmbeddedCount is how many of the snippets have an embedding.
	EmbeddedCount int
	// Moved means that a snippet has got another index since its text was written. Otherwise the
	// text says where the snippet is.
	Moved bool
	// SnippetsSum is the sum of the snippets' meta rows. Only package storage sets it.
	SnippetsSum Sum
	// Change is the place of the last mutation in this shard's change feed; zero if that was before the feed existed.
	Change ChangeKey `json:"-"`
}

// ChangeKey orders the changes in a shard's change feed. A revision can't do that: a cross-shard transaction gets its
// revision when it is prepared, and a document that migrates keeps an old one.
type ChangeKey struct {
	Index    uint64 // of the log entry that applied the change
	Sequence uint32 // within that entry, from 1
}

// IsZero reports whether k is the key of no change.
func (k ChangeKey) IsZero() bool { return k.Index == 0 }

// Origin is the shard in which a document was created, and its ordinal there. A migration gives the document a new
// ordinal, but keeps its origin.
type Origin struct {
	Shard   string
	Ordinal uint64
}

// FirstOrdinal returns the ordinal with which the document was created. It orders documents with the same time in
// listings. Documents from different shards may have the same one.
func (d *Document) FirstOrdinal() uint64 {
	if d.Origin.Ordinal != 0 {
		return d.Origin.Ordinal
	}
	return d.Ordinal
}

// WrittenMs returns the time from which Search.RecencyMs counts the document's age.
func (d *Document) WrittenMs() int64 {
	if d.RenewedMs != 0 {
		return d.RenewedMs
	}
	return d.CreatedMs
}

// SavedMs returns the time of the document's last change, which is usually UpdatedMs. For a backdated document, it is
// the time at which the original was last changed or, if none is stored, at which the text was written. It is never
// later than UpdatedMs.
func (d *Document) SavedMs() int64 {
	switch {
	case !d.Backdated:
		return d.UpdatedMs
	case d.OriginalSavedMs != 0:
		return min(d.OriginalSavedMs, d.UpdatedMs)
	}
	return min(d.WrittenMs(), d.UpdatedMs)
}

// ChangedMs returns SavedMs if bySaved is set (see ListQuery.BySaved), and otherwise UpdatedMs.
func (d *Document) ChangedMs(bySaved bool) int64 {
	if bySaved {
		return d.SavedMs()
	}
	return d.UpdatedMs
}

// ExpiredAt reports whether the document has expired by a time in Unix milliseconds. It may still be stored.
func (d *Document) ExpiredAt(ms int64) bool { return d.ExpiresMs != 0 && d.ExpiresMs <= ms }

// Snippet is one piece of a document.
type Snippet struct {
	// Index runs from 0 to SnippetCount-1.
	Index int
	// Number identifies the snippet's text within its collection. It changes with the text and with the
	// title of the document, stays when the snippet moves, and is never reused.
	Number      uint64
	Content     string
	ContentHash [32]byte
	// Embedded is true if the snippet has a vector. Changing the content removes it.
	Embedded bool
	// Waiting means that the snippet has a vector in a generation other than the serving one. The other fields describe
	// only the serving vector.
	Waiting bool `json:",omitzero"`
	// ByEmbedder means that the collection's embedder made the vector, and not a client.
	ByEmbedder bool
	// Composed means that the title or the text isn't in composed form (Unicode NFC), and that this shard's embedder
	// made the vector of that form.
	Composed bool `json:",omitzero"`
	Model    string
	// Vector is nil if the snippet has none or it wasn't requested.
	Vector Vector
	// Revision is the Raft index of the last mutation of this snippet.
	Revision uint64
}

// NumberedText is the text of a snippet with its number.
type NumberedText struct {
	Number   uint64
	Document string // the key
	Owner    Owner  // the document's
	Title    string // the document's
	Content  string
}

// HashContent returns the content hash of a text: its SHA-256.
func HashContent(content string) [32]byte { return sha256.Sum256([]byte(content)) }

// Order is the order of a listing.
type Order string

// The orders in which documents can be listed. A leading "-" means descending. ByField builds the orders by a metadata
// field.
const (
	ByID          Order = "id"
	ByIDDesc      Order = "-id"
	ByCreated     Order = "created_at"
	ByCreatedDesc Order = "-created_at"
	ByUpdated     Order = "updated_at"
	ByUpdatedDesc Order = "-updated_at"
)

// ListQuery selects a page of documents of one collection.
type ListQuery struct {
	// Owner, when not zero, keeps the documents of that owner only.
	Owner Owner
	// Owners, if not empty, restricts the listing to these owners' documents. It must be sorted by CompareOwners and
	// have no duplicates, and Owner must then be zero.
	Owners []Owner `json:",omitempty"`
	// Filter, when not nil, keeps documents by their metadata.
	Filter *Filter
	// UpdatedSince and UpdatedBefore keep documents whose last change was at
	// that time or later, and before it: Unix milliseconds, nil for no bound.
	UpdatedSince, UpdatedBefore *int64
	// BySaved uses Document.SavedMs instead of UpdatedMs, both for UpdatedSince and UpdatedBefore and for sorting.
	// A cursor isn't bound to BySaved, nor to the times of creation beside it. That can't change, because a cursor
	// must stay valid across an upgrade.
	BySaved bool `json:",omitempty"`
	// CreatedSince and CreatedBefore bound the time of creation.
	CreatedSince, CreatedBefore *int64 `json:",omitempty"`
	Order                       Order
	// NowMs leaves out documents that have expired by that time; 0 keeps them.
	NowMs int64
	// Limit is the largest number of documents in the page, 1 to MaxPage.
	Limit int
	// Cursor is the NextCursor of the page before, or empty.
	Cursor string
	// After begins a listing by id behind that document key, whether it exists or not. It
	// is for a listing without a cursor.
	After string
	// IDs, if not empty, restricts the listing to documents with these ids. It must be sorted and have no duplicates.
	// Order must then be ByID, and Owner must be zero, but Owners may be set.
	IDs []string `json:",omitempty"`
	// Partition restricts a count by a field to a share of the field's values (see Count). Listings ignore it.
	Partition *Partition `json:",omitempty"`
	// Largest, if positive, says that a count by owner needs only so many of the largest groups. A shard may then leave
	// out the others, because it has all documents of its owners unless a slot is migrating. Listings ignore it.
	Largest int `json:",omitempty"`
}

// ListPage is a page of documents.
type ListPage struct {
	Documents []Document
	// NextCursor is empty on the last page. With a filter a page may hold fewer than Limit documents, even none, and
	// still have a next page: a page ends when it has spent half of its time on documents that don't match. A page also
	// ends early if it has much metadata.
	NextCursor string
}
