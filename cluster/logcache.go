package cluster

import (
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// The newest entries stay in memory, for the state machine and for followers that are nearly up to date.
const (
	logCacheEntries = 64
	logCacheBytes   = 16 << 20
)

// logCache is a write-through cache of a log's newest entries. raft.LogCache bounds only their number, so after large
// writes it would hold 128 MiB until further writes came.
type logCache struct {
	raft.LogStore

	mu      sync.RWMutex
	entries []*raft.Log // with consecutive indexes
	bytes   int
}

func (c *logCache) GetLog(index uint64, entry *raft.Log) error {
	cached := c.find(index)
	if cached == nil {
		return c.LogStore.GetLog(index, entry)
	}
	*entry = *cached
	return nil
}

func (c *logCache) find(index uint64) *raft.Log {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if len(c.entries) == 0 || index < c.entries[0].Index || index > c.entries[len(c.entries)-1].Index {
		return nil
	}
	return c.entries[index-c.entries[0].Index]
}

func (c *logCache) StoreLog(entry *raft.Log) error { return c.StoreLogs([]*raft.Log{entry}) }

func (c *logCache) StoreLogs(entries []*raft.Log) error {
	if err := c.LogStore.StoreLogs(entries); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, entry := range entries {
		if n := len(c.entries); n > 0 && c.entries[n-1].Index+1 != entry.Index {
			c.evict(n)
		}
		// Keep a copy. A leader's entry is a field of Raft's future, which also has the entry's results, and those of a
		// short command may be megabytes.
		c.entries = append(c.entries, new(*entry))
		c.bytes += len(entry.Data)
		for len(c.entries) > logCacheEntries || c.bytes > logCacheBytes {
			c.evict(1)
		}
	}
	return nil
}

func (c *logCache) DeleteRange(first, last uint64) error {
	c.mu.Lock()
	c.evict(len(c.entries))
	c.mu.Unlock()
	return c.LogStore.DeleteRange(first, last)
}

// evict drops the n oldest entries. The caller holds mu.
func (c *logCache) evict(n int) {
	for _, entry := range c.entries[:n] {
		c.bytes -= len(entry.Data)
	}
	c.entries = slices.Delete(c.entries, 0, n)
}
