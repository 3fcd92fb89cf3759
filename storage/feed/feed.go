// Package feed has the types of the change feed: a consumer's position in each shard, the cursor that carries these
// positions, and the notifications on which consumers wait. Package storage keeps the feed's rows, package fsm serves
// one shard's feed, and package cluster/shards joins the feeds of all shards.
//
// The feed is compacted, like CouchDB's: it has each document once, at its last change, and a tombstone for each recent
// deletion.
//
//	feed.go      positions, changes, and the requests and pages of a shard and of the cluster
//	cursor.go    the cursor and its text
//	notifier.go  topics, and waiting for their events
package feed

import (
	"context"
	"errors"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/snipdb/snipdb/storage/snippet"
)

var (
	// ErrExpired means that the feed can't continue at a cursor without a gap. The consumer must start over.
	ErrExpired = errors.New("the cursor has expired")
	// ErrNoCollection means that the collection doesn't exist.
	ErrNoCollection = errors.New("the collection does not exist")
)

// EndOf returns the key that sorts after all changes of a log entry.
func EndOf(index uint64) snippet.ChangeKey {
	return snippet.ChangeKey{Index: index, Sequence: math.MaxUint32}
}

// GroupID abbreviates the id of a Raft group for a cursor. A restore or a recovery gives the group a new id.
func GroupID(clusterID string) uint64 { return xxhash.Sum64String(clusterID) }

// Position is how far a consumer has read the feed of one shard.
type Position struct {
	Shard string `json:"shard"`
	// Group and Collection are the ids of the shard's Raft group and of the collection in that shard. Both are 0 until
	// the shard is first read.
	Group      uint64 `json:"group,omitempty"`
	Collection uint32 `json:"collection,omitempty"`
	// Start is the log index at which the consumer began. It has never seen the documents that were deleted by then, so
	// it needs no tombstones for them. Start is 0 in a shard that was added to the cursor later.
	Start uint64 `json:"start,omitempty"`
	// Scanning is set while the consumer lists the documents from before the feed existed, which have no feed rows.
	// They come first, by id. ScanAfter is the last id that was scanned.
	Scanning  bool   `json:"scanning,omitempty"`
	ScanAfter string `json:"scan_after,omitempty"`
	// After is the last feed row that was read.
	After snippet.ChangeKey `json:"after,omitzero"`
}

// Needs returns the log index that a node must have applied to continue at p. An older state could take the consumer
// back in time.
func (p Position) Needs() uint64 { return max(p.Start, p.After.Index) }

// Complete returns the log index up to which the consumer has all the tombstones that it needs.
func (p Position) Complete() uint64 {
	if p.After.Index > 0 && p.After != EndOf(p.After.Index) {
		// The position is within a log entry, whose remaining changes may include deletions.
		return max(p.Start, p.After.Index-1)
	}
	return p.Needs()
}

// Past returns the position right after a change that follows p.
func (p Position) Past(c *Change) Position {
	p.Scanning = c.Key.IsZero() // only the scan yields changes without a key
	if p.Scanning {
		p.ScanAfter = c.ID
	} else {
		p.ScanAfter = ""
		p.After = c.Key
	}
	return p
}

// Change is the state of a document after its last change.
type Change struct {
	// Key is the change's place in the shard's feed. It is zero for a document from before the feed existed.
	Key   snippet.ChangeKey `json:"key,omitzero"`
	ID    string            `json:"id"`
	Owner snippet.Owner     `json:"owner,omitzero"`
	// Document is nil if the document was deleted.
	Document *snippet.Document `json:"document,omitempty"`
	// MaybeElsewhere marks a deletion in a slot that is moving or has moved. The document may have been created again
	// in another shard.
	MaybeElsewhere bool `json:"maybe_elsewhere,omitempty"`
}

// DocumentKey returns the key of the changed document, which the field ID holds.
func (c *Change) DocumentKey() snippet.Key { return snippet.Key(c.ID) }

// Query reads the feed of one shard.
type Query struct {
	Collection string `json:"collection"`
	// Owner selects one owner's feed; zero: the whole collection's.
	Owner snippet.Owner `json:"owner,omitzero"`
	From  Position      `json:"from"`
	// Begin starts a new consumer at the shard's current state.
	Begin bool `json:"begin,omitempty"`
	// Limit bounds the changes. With 0, the batch only has the position.
	Limit int `json:"limit,omitempty"`
}

// Batch is one shard's response to a Query.
type Batch struct {
	// From and End are the positions before and after Changes.
	From    Position `json:"from"`
	End     Position `json:"end"`
	Changes []Change `json:"changes,omitempty"`
	// More is false if End is the end of the shard's feed.
	More bool `json:"more,omitempty"`

	// The remaining fields are set only with several shards.

	// Move is the number of the latest slot migration that the shard knows of.
	Move uint64 `json:"move,omitempty"`
	// SlotLeft says that the owner's slot began to leave the shard after From.
	SlotLeft bool `json:"slot_left,omitempty"`
	// Locked is the id of the document before which the batch ends, because it is on its way to another shard.
	Locked string `json:"locked,omitempty"`
}

// Truncate ends the batch after n changes.
func (b *Batch) Truncate(n int) {
	b.Changes = b.Changes[:n]
	b.More = true
	b.End = b.From
	if n > 0 {
		b.End = b.From.Past(&b.Changes[n-1])
	}
}

// Request reads the feed of the whole cluster.
type Request struct {
	Collection string
	Owner      snippet.Owner // as in Query
	Limit      int
	// Cursor is nil for a new consumer.
	Cursor *Cursor
	// AwaitsVectors makes a wait end with new vectors of the collection, instead of with a change.
	AwaitsVectors bool
}

// Topics returns the topics that end a wait.
func (r *Request) Topics() []Topic {
	if r.AwaitsVectors {
		return []Topic{Embedded(r.Collection), Deleted(r.Collection)}
	}
	return Topics(r.Collection, r.Owner)
}

// SnippetReader reads the snippets of a document from the state in which the document was read.
type SnippetReader interface {
	Snippets(ctx context.Context, coll uint32, d *snippet.Document, from, limit int, withVectors bool) (
		[]snippet.Snippet, error)
}

// ShardPage is one shard's share of a Page.
type ShardPage struct {
	*Batch
	Reader SnippetReader
}

// Page is the response to a Request. The consumer must get its changes in order, part by part.
type Page struct {
	Parts []ShardPage
	// From and End are the cursors before and after all changes.
	From, End Cursor
	// More is false if End is the end of the feed.
	More bool
	// Close releases the views of the parts. It must be called once.
	Close func()
}

// Empty reports whether the page has no changes.
func (p *Page) Empty() bool {
	return !slices.ContainsFunc(p.Parts, func(part ShardPage) bool { return len(part.Changes) > 0 })
}

// CursorPast returns the cursor for a consumer that gets the page only up to and including one change of one part.
func (p *Page) CursorPast(part, change int) Cursor {
	c := p.From
	c.Positions = slices.Clone(c.Positions)
	for _, earlier := range p.Parts[:part] {
		c.Set(earlier.End)
	}
	last := p.Parts[part]
	c.Set(last.From.Past(&last.Changes[change]))
	return c
}
