package textindex

import (
	"math/rand/v2"
	"runtime"
	"sync"

	"github.com/snipdb/snipdb/storage/text"
)

// postingsCache has decoded postings for searches in whole collections, by segment and word. They stay valid, because
// segments never change.
type postingsCache struct {
	limit int64 // in bytes

	mu    sync.Mutex
	lists map[segmentID]map[string]*cachedList
	bytes int64
}

type cachedList struct {
	text.PostingList
	// used: a search needed it since it was cached, or since it was last spared.
	used bool
}

// segmentOf is a segment of a collection's index. The numbers are not used again while the database is open.
type segmentID struct{ coll, build, segment uint32 }

func newPostingsCache(limit int64) *postingsCache {
	return &postingsCache{limit: limit, lists: map[segmentID]map[string]*cachedList{}}
}

// memory is the approximate memory of a list.
func (l *cachedList) memory() int64 {
	const place = 200 // in the map, with the word and the list's header
	return int64(place + l.Bytes())
}

func (c *postingsCache) get(segment segmentID, word string) (list text.PostingList, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	found := c.lists[segment][word]
	if found == nil {
		return text.PostingList{}, false
	}
	found.used = true
	return found.PostingList, true
}

// put caches a copy of a list until the segment's record is garbage: then no search can need it. If the memory is
// full, one list in four is cached, and others chosen at random go, but for those that were used lately. So frequent
// words stay longer than rare ones.
func (c *postingsCache) put(segment segmentID, record *SegmentRecord, word string, list text.PostingList) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.bytes > c.limit/10*9 && rand.IntN(4) > 0 {
		return
	}
	words := c.lists[segment]
	if words == nil {
		words = map[string]*cachedList{}
		c.lists[segment] = words
		runtime.AddCleanup(record, c.drop, segment)
	}
	if words[word] != nil { // another search was faster
		return
	}
	added := &cachedList{PostingList: list.Clone()}
	words[word] = added
	c.bytes += added.memory()
	for c.bytes > c.limit {
		c.evict()
	}
}

// evict drops lists that weren't used lately until there is room.
func (c *postingsCache) evict() {
	for _, words := range c.lists { // Go's order is random
		for word, list := range words {
			if c.bytes <= c.limit {
				return
			}
			if list.used {
				list.used = false
				continue
			}
			delete(words, word)
			c.bytes -= list.memory()
		}
	}
}

func (c *postingsCache) drop(segment segmentID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, list := range c.lists[segment] {
		c.bytes -= list.memory()
	}
	delete(c.lists, segment)
}

func (c *postingsCache) size() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return uint64(c.bytes)
}
