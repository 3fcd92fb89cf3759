package vectorcache

import (
	"math"
	"time"
)

// A collection gets 4-bit codes (vector.Codes) if searches often scan a large part of it. With codes, a scan reads half
// as many bytes. Codes use only memory that nothing else needs: they don't count in Cache.used, on which all other
// decisions rest, and they are dropped when Cache.used grows into their memory. The methods in this file need Cache.mu
// held, unless they lock it themselves.

const (
	// minCodedVectors is the size from which a set gets codes. A smaller one is scanned in less than 0.4 ms anyway.
	minCodedVectors = 16_384
	// A set gets codes once searches have scanned scansForCodes times its number of rows within one codesPeriod. By
	// then, codes would have saved about as much time as it takes to make them. The set loses its codes after a period
	// in which the scans add up to less than one pass over its rows.
	scansForCodes = 16
	codesPeriod   = 10 * time.Minute
)

// codeState is the state of a cachedSet's codes.
type codeState struct {
	// codesWanted is set while the set is scanned often enough for codes. encoding is set while a goroutine makes them.
	codesWanted, encoding bool
}

// roomForCodes returns how much memory all codes together may take.
func (c *Cache) roomForCodes() int64 {
	if c.residentShare < 1 { // the node is short of memory
		return 0
	}
	return max(c.loadLimit()-c.used, 0)
}

// addUsed adds bytes to Cache.used, and drops the codes that no longer fit. Every increase of Cache.used must go
// through addUsed.
func (c *Cache) addUsed(bytes int64) {
	c.used += bytes
	c.shrinkCodes()
}

// shrinkCodes drops the codes for which there is no room, those of the least recently searched set first.
func (c *Cache) shrinkCodes() {
	for e := c.lru.Back(); e != nil && c.codeBytes > c.roomForCodes(); e = e.Prev() {
		c.dropCodes(e.Value.(*cachedSet), c.codeBytes-c.roomForCodes())
	}
}

// dropCodes frees at least want bytes of a set's codes, or all if there are fewer.
func (c *Cache) dropCodes(set *cachedSet, want int64) {
	c.codeBytes -= set.CodeBytes()
	set.DropCodes(want)
	c.codeBytes += set.CodeBytes()
}

// maintainCodes is called for a search of a set. If the set is scanned often enough, it starts to make the missing
// codes in the background.
func (c *Cache) maintainCodes(set *cachedSet) {
	if set.Len() >= minCodedVectors && set.ScannedRows() >= scansForCodes*int64(set.Len()) {
		set.codesWanted = true
	}
	if set.encoding || !c.mayEncode(set) {
		return
	}
	set.encoding = true
	c.background.Go(func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		for c.mayEncode(set) {
			chunk, _ := set.NextUncoded()
			c.mu.Unlock() // commits and searches must not wait
			codes := chunk.Encode()
			c.mu.Lock()
			// Meanwhile, the set may have been evicted, or have lost codes or the room for them.
			if next, _ := set.NextUncoded(); next == chunk && c.mayEncode(set) {
				c.codeBytes -= set.CodeBytes()
				set.AddCodes(codes)
				c.codeBytes += set.CodeBytes()
			}
		}
		set.encoding = false
	})
}

// mayEncode reports whether a set wants the codes of another chunk, and there is room for them.
func (c *Cache) mayEncode(set *cachedSet) bool {
	if !set.codesWanted || !set.inCache() || c.ctx.Err() != nil {
		return false
	}
	chunk, bytes := set.NextUncoded()
	return chunk != nil && c.codeBytes+bytes <= c.roomForCodes()
}

// expireCodes calls endCodesPeriod once every codesPeriod, until the cache is closed.
func (c *Cache) expireCodes() {
	for c.pause(codesPeriod) == nil {
		c.endCodesPeriod()
	}
}

// endCodesPeriod drops the codes of the sets that were hardly scanned in this period, and resets the scan counters.
func (c *Cache) endCodesPeriod() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, set := range c.sets {
		if set.ScannedRows() < int64(set.Len()) {
			set.codesWanted = false
			c.dropCodes(set, math.MaxInt64)
		}
		set.ResetScannedRows()
	}
}
