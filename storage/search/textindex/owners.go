package textindex

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/snipdb/snipdb/storage/search/text"
	"github.com/snipdb/snipdb/storage/snippet"
)

// A search looks up each word of its query, the word's other forms and the candidates for typos. In the segments, each
// of these terms takes a lookup in every segment, although a small owner has few of them. So after repeated searches
// within a small owner, the background goroutine loads a text.OwnerIndex from the owner's texts, in which a term takes
// one lookup. These indexes only save time: searches have the same results without them.
//
// A load costs as much as many searches, so the cache admits owners as LRU-K does: an owner gets an index at its K-th
// search, by which the index would have saved what its load costs. If the cache is full, the least recently used index
// makes room only if it wasn't used since the first of these searches. So owners that search in turns never evict each
// other.
//
// Invariant W4: an owner's index in the cache has the texts of the view that it was loaded from, and every later commit
// before the database has it. So it serves all views from that one on.

const (
	// A search is within small owners if they have at most so many snippets and tokens together. Loading the index of
	// such an owner takes less than a tenth of a second, for which flushes wait.
	smallOwnerSnippets = 1 << 12
	smallOwnerTokens   = 1 << 18
	// All these indexes take at most 1/ownerCacheShare of the postings cache. The share is small because each has its
	// own copy of its words. An index is loaded only if it takes at most 1/ownerIndexShare of that.
	ownerCacheShare = 8
	ownerIndexShare = 24
	// An index that was used within ownerIdleTime isn't evicted for the load of another. That bounds the work of loading
	// for any order of searches.
	ownerIdleTime = time.Minute
	// maxCandidates limits the owners without an index whose searches are counted. At the limit, all counts are reset.
	maxCandidates = 1 << 13
	// An index is dropped when it has grown to twice its size plus ownerGrowthBytes. Later searches have it loaded
	// again, without the deleted snippets, if the owner is still small.
	ownerGrowthBytes = 64 << 10
	// maxPendingTokens limits the changes that wait for the end of a load, each of which counts as one more token. If
	// there are more, the load is given up.
	maxPendingTokens = 1 << 13
)

func (c *Counts) small() bool {
	return c.Snippets <= smallOwnerSnippets && c.tokens <= smallOwnerTokens
}

// searchesBeforeLoad returns the K of a small owner, given the segments and deltas that its searches read. The index
// saves a search about 10 µs for each of them, which is also what the load takes for a snippet, and for 32 tokens.
func (s *Search) searchesBeforeLoad(parts int) int {
	const least = 3
	if s.tiny() { // each search does the work of a load
		return least
	}
	return least + int(s.Snippets+s.tokens/32)/max(parts, 1)
}

// matchesTexts reports whether the index has the terms that its analyzer finds in the stored texts and titles.
func (x *Index) matchesTexts() bool { return x.version == text.Version && !x.oldTitles.Load() }

func (s *Search) mayUseOwnerIndexes() bool {
	return !s.cachesLists() && len(s.Known) <= fewOwners && s.x.matchesTexts()
}

// ownerIndexes returns the indexes of the searched owners for the view with the Raft index at. ok is false if one of
// them has none; the search then counts toward its admission if the owners are small.
func (s *Search) ownerIndexes(at uint64, parts int) (indexes []*text.OwnerIndex, ok bool) {
	if !s.mayUseOwnerIndexes() {
		return nil, false
	}
	now := time.Now()
	cache := s.indexes.smallOwners
	for i, number := range s.numbers {
		id := s.x.ownerID(number)
		index, missing := cache.get(id, at, now)
		if index != nil {
			indexes = append(indexes, index)
			continue
		}
		if !missing { // the index is being loaded, has failed to load, or is newer than the view
			continue
		}
		// The search has only the sum of its owners' counts, so it takes their mean for the size of this one.
		likelyFits := s.small() && cache.mayHold(s.tokens/int64(len(s.numbers)))
		if likelyFits && cache.admits(id, s.searchesBeforeLoad(parts), now) {
			// If the queue is full, later searches repeat the request.
			trySend(s.indexes.ownerRequests, ownerOfIndex{s.x, s.Known[i]})
		}
	}
	return indexes, len(indexes) == len(s.numbers)
}

// loadOwner loads the index of an owner, unless it is cached, there is no room, or the owner is no longer small.
func (w *Indexes) loadOwner(ctx context.Context, r ownerOfIndex) error {
	v, e, err := w.beginOwnerLoad(r)
	if v != nil {
		defer v.Close()
	}
	if e == nil {
		return err
	}
	index, err := readOwnerIndex(ctx, v, r.x, r.o, w.smallOwners.maxIndexBytes())
	if index != nil {
		index.Compact()
	}
	w.smallOwners.finishLoad(e, index)
	return err
}

// beginOwnerLoad opens a view, and adds an entry that collects the changes of all later commits (W4). The entry is nil
// if there is nothing to load.
func (w *Indexes) beginOwnerLoad(r ownerOfIndex) (View, *ownerEntry, error) {
	// Commits wait until the entry exists. One that came between the view and the entry would be in neither.
	at, release := w.db.Hold()
	defer release()
	v, err := w.db.View()
	if err != nil {
		return v, nil, err
	}
	if !slices.Contains(w.of(r.x.coll), r.x) { // the index was rebuilt or deleted since the request
		return v, nil, nil
	}
	row, err := v.Get(r.x.ownerKey(nil, r.o))
	if err != nil || row == nil {
		return v, nil, err
	}
	counts, err := parseCounts(row)
	if err != nil {
		return v, nil, err
	}
	if !counts.small() {
		return v, nil, nil
	}
	return v, w.smallOwners.beginLoad(r.x.ownerID(counts.number), at, time.Now()), nil
}

// readOwnerIndex indexes the texts of an owner. It returns nil if that takes more than maxBytes.
func readOwnerIndex(
	ctx context.Context, v OwnerReader, x *Index, o snippet.Owner, maxBytes int64,
) (*text.OwnerIndex, error) {
	analyzer, err := text.New(x.name)
	if err != nil {
		return nil, err
	}
	index := text.NewOwnerIndex(x.name)
	var buf []byte
	for t := range v.OwnedTexts(ctx, x.coll, o, &err) {
		var tokens text.Tokens
		buf, tokens = analyzer.AppendTokens(buf[:0], t.Title, t.Content)
		index.Add(t.Number, tokens)
		if int64(index.Bytes()) > maxBytes {
			return nil, nil
		}
	}
	if err != nil {
		return nil, err
	}
	return index, nil
}

// ownerID identifies an owner of an index by its number.
type ownerID struct{ coll, build, number uint32 }

func (x *Index) ownerID(number uint32) ownerID { return ownerID{x.coll, x.build, number} }

// ownerChange is a new snippet with its tokens or, if deletedAt isn't 0, a deleted one.
type ownerChange struct {
	number, deletedAt uint64
	tokens            text.Tokens
}

func (c *ownerChange) applyTo(index *text.OwnerIndex) {
	if c.deletedAt != 0 {
		index.Delete(c.number, c.deletedAt)
	} else {
		index.Add(c.number, c.tokens)
	}
}

// ownerCache is an LRU cache of the indexes of small owners. It takes its memory from the postings cache.
type ownerCache struct {
	postings *postingsCache
	limit    int64 // in bytes

	// mu guards the fields below and those of all entries. It is taken after Indexes.mu, and before postingsCache.mu.
	mu      sync.Mutex
	entries map[ownerID]*ownerEntry
	byUse   list.List // of *ownerEntry, the most recently used first
	bytes   int64
	// candidates are the small owners that were searched without an entry.
	candidates map[ownerID]candidate
}

// candidate counts the searches within an owner since a time.
type candidate struct {
	searches int
	since    time.Time
}

type ownerEntry struct {
	id ownerID
	// loadedAt is the Raft index of the view that the index is loaded from.
	loadedAt uint64
	// index is nil while it is loaded, and if that has failed. The entry then prevents another load until it is idle.
	index *text.OwnerIndex
	// pending are the changes since loadedAt while loading is true, and pendingTokens is their size.
	loading       bool
	pending       []ownerChange
	pendingTokens int

	bytes, maxBytes int64
	used            time.Time
	element         *list.Element
}

// ownerEntryBytes is the memory of an entry without its index.
const ownerEntryBytes = 250

func newOwnerCache(postings *postingsCache) *ownerCache {
	return &ownerCache{postings: postings, limit: postings.limit / ownerCacheShare, entries: map[ownerID]*ownerEntry{},
		candidates: map[ownerID]candidate{}}
}

func (c *ownerCache) maxIndexBytes() int64 { return c.limit / ownerIndexShare }

// mayHold reports whether the index of so many tokens is likely to fit. A load that finds otherwise is wasted.
func (c *ownerCache) mayHold(tokens int64) bool {
	const bytesPerToken = 12 // those of a posting; repeated words take less, and the vocabulary more
	return tokens*bytesPerToken <= c.maxIndexBytes()
}

// get returns the index of an owner for the view with the Raft index at, or nil. missing says that it has no entry.
func (c *ownerCache) get(id ownerID, at uint64, now time.Time) (index *text.OwnerIndex, missing bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[id]
	if e != nil && e.index == nil && e.idle(now) {
		// The entry has been without an index for long enough that another load may be tried.
		c.drop(e)
		e = nil
	}
	if e == nil {
		return nil, true
	}
	// The index lacks the snippets that were deleted before it was loaded, which an older view still has.
	if e.index == nil || at < e.loadedAt {
		return nil, false
	}
	e.used = now
	c.byUse.MoveToFront(e.element)
	return e.index, false
}

// admits counts a search within an owner without an entry, and reports whether to load its index. It decides at every
// k-th search.
func (c *ownerCache) admits(id ownerID, k int, now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	seen, found := c.candidates[id]
	if !found {
		seen.since = now
		if len(c.candidates) == maxCandidates {
			clear(c.candidates)
		}
	}
	seen.searches++
	if seen.searches < k {
		c.candidates[id] = seen
		return false
	}
	delete(c.candidates, id)
	if c.hasRoom() {
		return true
	}
	// Replace only an index that wasn't used during this owner's k searches. Otherwise owners that search in turns
	// would evict each other.
	victim := c.oldest()
	return victim.idle(now) && victim.used.Before(seen.since)
}

func (e *ownerEntry) idle(now time.Time) bool { return now.Sub(e.used) > ownerIdleTime }

// hasRoom reports whether the largest index fits, which it does if there are no entries. The caller holds mu.
func (c *ownerCache) hasRoom() bool { return c.bytes+c.maxIndexBytes() <= c.limit }

// oldest returns the least recently used entry, of which there must be one. The caller holds mu.
func (c *ownerCache) oldest() *ownerEntry { return c.byUse.Back().Value.(*ownerEntry) }

// beginLoad adds the entry of an owner, or returns nil if there is one already or there is no room.
func (c *ownerCache) beginLoad(id ownerID, at uint64, now time.Time) *ownerEntry {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries[id] != nil {
		return nil
	}
	for !c.hasRoom() {
		if !c.oldest().idle(now) {
			return nil
		}
		c.drop(c.oldest())
	}
	e := &ownerEntry{id: id, loadedAt: at, loading: true, used: now}
	e.element = c.byUse.PushFront(e)
	c.entries[id] = e
	c.resize(e, ownerEntryBytes)
	return e
}

// finishLoad sets the index of an entry. index is nil if the load has failed.
func (c *ownerCache) finishLoad(e *ownerEntry, index *text.OwnerIndex) {
	c.mu.Lock()
	defer c.mu.Unlock()
	pending := e.pending
	e.loading = false
	e.pending = nil
	if index == nil { // the entry stays, so that the next searches don't repeat the load
		return
	}
	if c.entries[e.id] != e { // it was dropped during the load, and may have missed commits since
		return
	}
	for i := range pending {
		pending[i].applyTo(index)
	}
	bytes := ownerEntryBytes + int64(index.Bytes())
	e.index = index
	e.maxBytes = 2*bytes + ownerGrowthBytes
	c.resize(e, bytes)
}

// apply applies a change of a commit to the index of an owner, if there is one (W4).
func (c *ownerCache) apply(id ownerID, change ownerChange) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[id]
	if e != nil && e.loading {
		e.pending = append(e.pending, change)
		e.pendingTokens += 1 + change.tokens.Count
		if e.pendingTokens > maxPendingTokens {
			c.drop(e)
		}
	}
	if e == nil || e.index == nil {
		return
	}
	index := e.index
	c.mu.Unlock() // a long text must not hold up the searches of other owners
	change.applyTo(index)
	bytes := ownerEntryBytes + int64(index.Bytes())
	c.mu.Lock()
	switch {
	case c.entries[id] != e: // it was dropped while mu was released
	case bytes > e.maxBytes:
		c.drop(e)
	case bytes != e.bytes:
		c.resize(e, bytes)
	}
}

// resize sets the size of an entry, and evicts entries, perhaps that one, until the cache fits. The caller holds mu.
func (c *ownerCache) resize(e *ownerEntry, bytes int64) {
	c.bytes += bytes - e.bytes
	e.bytes = bytes
	for c.bytes > c.limit {
		c.drop(c.oldest())
	}
	c.postings.setOwnerIndexBytes(c.bytes)
}

// drop removes an entry. The searches that have its index may go on, because their views are open. The caller holds mu.
func (c *ownerCache) drop(e *ownerEntry) {
	delete(c.entries, e.id)
	c.byUse.Remove(e.element)
	c.bytes -= e.bytes
	// While resize evicts, bytes may still be above the limit, and the postings cache relies on that limit.
	c.postings.setOwnerIndexBytes(min(c.bytes, c.limit))
}

// dropOwner removes the entry of an owner, if there is one.
func (c *ownerCache) dropOwner(id ownerID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.candidates, id)
	if e := c.entries[id]; e != nil {
		c.drop(e)
	}
}

// dropCollection removes the entries of a collection.
func (c *ownerCache) dropCollection(coll uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id, e := range c.entries {
		if id.coll == coll {
			c.drop(e)
		}
	}
}
