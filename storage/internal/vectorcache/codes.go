package vectorcache

import (
	"math"
	"time"
)

// A collection that is scanned widely gets 4-bit codes (vector.Codes), with which a scan reads half as many bytes. They
// take only memory that nothing else wants. So they are not part of Cache.used, on which all other decisions rest, and
// shrink whenever that grows. The callers of the methods hold Cache.mu, unless the method locks it.

const (
	// minCodedVectors is the size from which a set gets codes. A smaller one is scanned in less than 0.4 ms anyway.
	minCodedVectors = 16_384
	// A set gets codes when its rows were scanned scansForCodes times within a codesPeriod. By then, codes would have
	// saved about what it costs to make them. It loses them after a period in which they weren't scanned once.
	scansForCodes = 16
	codesPeriod   = 10 * time.Minute
)

// codeState is the state of a cachedSet's codes.
type codeState struct {
	// codesWanted: the set is scanned widely. encoding: a goroutine is making its codes.
	codesWanted, encoding bool
}

// roomForCodes returns how much memory all codes together may take.
func (c *Cache) roomForCodes() int64 {
	if c.residentShare < 1 { // the node is short of memory
		return 0
	}
	return max(c.loadLimit()-c.used, 0)
}

// addUsed changes Cache.used. Whatever may raise it must call this, so that the codes give way.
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

// maintainCodes makes the codes that a searched set lacks, in the background, if it is scanned widely.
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
	if !set.codesWanted || c.sets[set.setKey] != set || c.ctx.Err() != nil {
		return false
	}
	chunk, bytes := set.NextUncoded()
	return chunk != nil && c.codeBytes+bytes <= c.roomForCodes()
}

// expireCodes ends a codesPeriod after another, until the cache is closed.
func (c *Cache) expireCodes() {
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-time.After(codesPeriod):
			c.endCodesPeriod()
		}
	}
}

// endCodesPeriod drops the codes of the sets that are no longer scanned widely.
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
