package textindex

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Changes are what a commit changes.
type Changes struct {
	// Collections are new, or may have another analyzer.
	Collections []Collection
	Added       []Text
	Removed     []Text
	Embedded    []Embedded
	// Retitled are the collections of documents with a new title.
	Retitled []uint32
	// SeveralSnippets are the collections of written documents with more than one snippet.
	SeveralSnippets []uint32
	// Dropped are the deleted collections.
	Dropped []uint32
	// ReindexesTitles turns on the field of Options with the same name, once this commit is written.
	ReindexesTitles bool
}

// Collection is a collection with its analyzer.
type Collection struct {
	ID       uint32
	Name     string
	Analyzer string
}

// Text is the text of a snippet.
type Text struct {
	Collection uint32
	Owner      snippet.Owner
	Number     uint64
	// Title is the document's title. Both fields may be empty in Changes.Removed.
	Title, Content string
}

// Embedded is a change in the number of an owner's vectors.
type Embedded struct {
	Collection uint32
	Owner      snippet.Owner
	By         int64
}

// commit adds changes to the indexes (W1), and the indexes' rows to the commit.
type commit struct {
	*Indexes
	*Changes
	at    uint64
	rows  Rows
	key   []byte
	owned map[ownerOfIndex]*Counts
	order []ownerOfIndex
}

type ownerOfIndex struct {
	x *Index
	o snippet.Owner
}

// Commit applies a commit's changes to the indexes, before the commit is written at Raft index at (W1). It adds the
// indexes' rows to rows, which the caller writes atomically with the commit.
func (w *Indexes) Commit(changes *Changes, at uint64, rows Rows) error {
	c := &commit{Indexes: w, Changes: changes, at: at, rows: rows, owned: map[ownerOfIndex]*Counts{}}
	if err := c.collections(); err != nil {
		return err
	}
	if err := c.addTexts(); err != nil {
		return err
	}
	if !w.reindexesTitles.Load() {
		c.keepOldTitles()
	}
	for _, coll := range c.SeveralSnippets {
		for _, x := range c.of(coll) {
			x.singles.broken.Store(true)
		}
	}
	// Removals follow the additions, because a commit may add a snippet and remove it again.
	for i := range c.Removed {
		if err := c.remove(&c.Removed[i]); err != nil {
			return err
		}
	}
	c.writeTombstones()
	for _, change := range c.Embedded {
		for _, x := range c.of(change.Collection) {
			counts, err := c.counts(x, change.Owner)
			if err != nil {
				return err
			}
			counts.Embedded += change.By
			x.total.Embedded += change.By
		}
	}
	c.write()
	return nil
}

// Committed must be called after the commit is written. It drops the indexes of deleted collections, which searches
// need until then.
func (w *Indexes) Committed(changes *Changes) {
	if changes.ReindexesTitles && !w.reindexesTitles.Swap(true) {
		w.wake()
	}
	if len(changes.Dropped) == 0 {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range changes.Dropped {
		delete(w.colls, id)
		w.smallOwners.dropCollection(id)
	}
	w.dropped = append(w.dropped, changes.Dropped...)
	trySend(w.sweepWork, struct{}{})
}

// collections creates the indexes of new collections.
func (c *commit) collections() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, seen := range c.Collections {
		had := c.colls[seen.ID]
		if had != nil {
			if had.analyzer != seen.Analyzer {
				had.analyzer = seen.Analyzer
				had.rebuildAfter = time.Time{} // the rebuild that has failed was for another analyzer
				c.wake()
			}
			continue
		}
		x, err := c.newIndex(seen.ID, 1, seen.Analyzer, 0)
		if err != nil {
			return err
		}
		c.colls[seen.ID] = &collectionIndexes{name: seen.Name, analyzer: seen.Analyzer, current: x}
		if err := x.putRecord(c.rows, x.state.Load(), true); err != nil {
			return err
		}
	}
	return nil
}

// tokenizeBatch is how many texts are tokenized at a time.
const tokenizeBatch = 64

// tokenizedText is a text with its tokens for one index.
type tokenizedText struct {
	*Text
	index  *Index
	tokens text.Tokens
	bytes  int // the memory of the tokens
}

// addTexts indexes the new texts. If there are many, as in an import, the work is pipelined: a goroutine tokenizes the
// next batch while this goroutine indexes the previous one. Only the tokenizing goroutine uses the analyzers until it
// ends.
func (c *commit) addTexts() error {
	texts := c.Added
	if len(texts) <= tokenizeBatch {
		return c.add(c.tokenize(texts))
	}
	ready := make(chan []tokenizedText, len(texts)/tokenizeBatch+1) // room for all, so that the goroutine always ends
	var tokenizing sync.WaitGroup
	tokenizing.Go(func() {
		defer close(ready)
		for some := range slices.Chunk(texts, tokenizeBatch) {
			ready <- c.tokenize(some)
		}
	})
	defer tokenizing.Wait()
	for list := range ready {
		if err := c.add(list); err != nil {
			return err
		}
	}
	return nil
}

func (c *commit) tokenize(texts []Text) []tokenizedText {
	list := make([]tokenizedText, 0, len(texts))
	for i := range texts {
		for _, x := range c.of(texts[i].Collection) {
			t := &texts[i]
			buf, tokens := x.analyzer.AppendTokens(nil, t.Title, t.Content)
			list = append(list, tokenizedText{Text: t, index: x, tokens: tokens, bytes: cap(buf) + len(t.Title)})
		}
	}
	return list
}

func (c *commit) add(texts []tokenizedText) error {
	for _, s := range texts {
		counts, err := c.counts(s.index, s.Owner)
		if err != nil {
			return err
		}
		c.totalDeltaBytes.Add(int64(s.index.add(queuedText{s.Number, counts.number, s.tokens, s.bytes})))
		c.smallOwners.apply(s.index.ownerID(counts.number), ownerChange{number: s.Number, tokens: s.tokens})
		counts.add(Counts{Snippets: 1, tokens: int64(s.tokens.Count)})
		s.index.total.add(Counts{Snippets: 1, tokens: int64(s.tokens.Count)})
	}
	return nil
}

// add adds a text to the newest delta, and returns by how many bytes the delta grew.
func (x *Index) add(t queuedText) int {
	// Invert the text at once if a search is likely soon. That includes an index that is being built: nobody has
	// searched it yet, but it may replace an index that is searched often.
	eager := x.queries.within(recentSearchTime) || x.building.Load()
	x.mu.Lock()
	defer x.mu.Unlock()
	deltas := x.state.Load().deltas
	return deltas[len(deltas)-1].add(t, eager)
}

// remove subtracts a text from the counts and marks it as deleted.
func (c *commit) remove(gone *Text) error {
	for _, x := range c.of(gone.Collection) {
		counts, err := c.counts(x, gone.Owner)
		if err != nil {
			return err
		}
		count, err := c.lengthOf(x, gone.Number)
		if err != nil {
			return err
		}
		counts.add(Counts{Snippets: -1, tokens: -count})
		x.total.add(Counts{Snippets: -1, tokens: -count})
		x.mu.Lock()
		state := x.state.Load()
		state.tombstones.Mark(gone.Number, c.at)
		x.mu.Unlock()
		newest := state.deltas[len(state.deltas)-1]
		c.totalDeltaBytes.Add(-int64(newest.release(gone.Number)))
		c.smallOwners.apply(x.ownerID(counts.number), ownerChange{number: gone.Number, deletedAt: c.at})
		x.deletions.note()
		// Without new texts no delta fills, and nothing else would make the goroutine rewrite segments.
		x.removed.Add(1)
		if x.removed.Load()%max(c.fewTombstones(), 1) == 0 {
			c.wake()
		}
	}
	return nil
}

// lengthOf returns the number of plain tokens in a text that the commit removes. A phrase signature has one byte per
// token, so the text is read only if its signature isn't in memory. A text that this same commit has added isn't in the
// database yet, but the delta knows its length.
func (c *commit) lengthOf(x *Index, number uint64) (int64, error) {
	if length := x.signatureLength(number); length > 0 {
		return int64(length), nil
	}
	content, err := c.db.Content(x.coll, number)
	if err != nil {
		return 0, fmt.Errorf("textindex: read a removed text: %w", err)
	}
	return int64(x.analyzer.Count(content)), nil
}

// counts returns an owner's counts, which the caller may change.
func (c *commit) counts(x *Index, o snippet.Owner) (*Counts, error) {
	at := ownerOfIndex{x, o}
	if counts := c.owned[at]; counts != nil {
		return counts, nil
	}
	c.key = x.ownerKey(c.key[:0], o)
	row, err := c.db.Get(c.key)
	if err != nil {
		return nil, fmt.Errorf("textindex: read the counts of an owner: %w", err)
	}
	counts := &Counts{}
	if row != nil {
		if *counts, err = parseCounts(row); err != nil {
			return nil, err
		}
	} else {
		x.owners++
		counts.number = x.owners
		if x.owners >= maxOwnerNumber {
			c.renumber(x)
		}
	}
	c.owned[at] = counts
	c.order = append(c.order, at)
	return counts, nil
}

// maxOwnerNumber is the number of owners that may come and go before an index is rebuilt, which numbers those that are
// left from 1 again. As many more can come during the rebuild.
const maxOwnerNumber = 1 << 31

// renumber has an index rebuilt, unless that has begun.
func (w *Indexes) renumber(x *Index) {
	if indexes := w.of(x.coll); len(indexes) == 1 {
		w.MarkDamaged(x.coll)
	}
}

// keepOldTitles marks the indexes in which snippets stay indexed with an old title.
func (c *commit) keepOldTitles() {
	for _, coll := range c.Retitled {
		for _, x := range c.of(coll) {
			if !x.oldTitles.Swap(true) {
				c.rows.Put(x.key(nil, rowOldTitles), nil, []byte{1})
			}
		}
	}
}

// write writes the changed counts to the batch.
func (c *commit) write() {
	totals := map[*Index]bool{}
	for _, at := range c.order {
		c.key = at.x.ownerKey(c.key[:0], at.o)
		// The row of an owner who has nothing left goes, and the owner gets a new number with the next snippet. During
		// a rebuild, the counts still lack the old texts.
		if counts := c.owned[at]; counts.empty() && !at.x.building.Load() {
			c.rows.Delete(c.key)
			c.smallOwners.dropOwner(at.x.ownerID(counts.number))
		} else {
			c.rows.Put(c.key, nil, counts.append(nil))
		}
		if !totals[at.x] {
			totals[at.x] = true
			total := at.x.total
			total.number = at.x.owners // a restart continues to number the owners from here
			c.key = at.x.key(c.key[:0], rowTotal)
			c.rows.Put(c.key, nil, total.append(nil))
		}
		if c.full(at.x) || c.totalDeltaBytes.Load() > c.deltaLimit.Load() {
			c.wake()
		}
	}
	for _, id := range c.Dropped { // last, so that it also deletes rows of this commit
		c.rows.DeleteRange(appendCollection(nil, id), appendCollection(nil, id+1))
	}
}

// wake makes the background goroutine call maintain. It doesn't block: one pending signal is enough.
func (w *Indexes) wake() { trySend(w.work, struct{}{}) }

// trySend sends a request to the background goroutine without blocking. It returns false if the queue is full.
func trySend[T any](queue chan<- T, request T) bool {
	select {
	case queue <- request:
		return true
	default:
		return false
	}
}
