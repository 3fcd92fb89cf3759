package embedder

import (
	"context"
	"crypto/sha256"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file keeps a model from embedding an equal input twice. It remembers the vectors of recently stored texts, and
// lets a call wait for a running one that has its input (single-flight).
//
// A cache that several owners share is a timing side channel. So searches never read these vectors, except that the
// search for a text that its owner has just stored reads that owner's. Checks of a model bypass the cache.

const (
	// reuseTime is how long a vector is reused. An import's equal texts are embedded at about the same time, and after
	// that, the time that a write waits for its vector says nothing about other owners' texts.
	reuseTime = time.Minute
	// reuseWait is how long a call waits for another one. That may be a long batch, or have a low priority.
	reuseWait = time.Second
	// reuseEntryBytes is what an entry costs besides its vector, with its two keys.
	reuseEntryBytes = 300
)

// cacheScope identifies a generation of a collection's vectors. A reembed changes one of the fields, so no node reuses
// a vector that a model server made with its former weights.
type cacheScope struct {
	Space    uint32 `json:"space"`
	Revision uint64 `json:"revision"`
}

func scopeOf(c *snippet.Collection) cacheScope { return cacheScope{c.VectorSpace(), c.Revision} }

type cacheKey struct {
	scope cacheScope
	// owner is empty in the key under which the backlog finds any owner's vector.
	owner fair.Owner
	input [sha256.Size]byte
}

func keyOf(c *snippet.Collection, owner fair.Owner, input string) cacheKey {
	return cacheKey{scopeOf(c), owner, sha256.Sum256([]byte(input))}
}

func (k cacheKey) ofAnyOwner() cacheKey { return cacheKey{scope: k.scope, input: k.input} }

type cacheEntry struct {
	// running is closed and set to nil when the call that makes the vector has ended.
	running chan struct{}
	vector  snippet.Vector // nil if the call has failed
	madeAt  time.Time
}

// storedCache has the recent vectors of stored texts, for one model. Its zero value is empty.
type storedCache struct {
	mu      sync.Mutex // guards the map and its entries
	entries map[cacheKey]*cacheEntry
	bytes   int
}

// cachedCall is a call of a model, for those of some inputs that the cache lacks.
type cachedCall struct {
	inputs []string
	keys   []cacheKey // of each input
	// ownOnly keeps the call from reading other owners' vectors.
	ownOnly bool
	// remote means that another node embeds. Nobody waits for such a call, because that node may be ill.
	remote bool
	embed  func(inputs []string) ([]snippet.Vector, error)
}

// vectors returns the vector of each input, and how many of them the call didn't have to make.
func (c *storedCache) vectors(ctx context.Context, call cachedCall) (vectors []snippet.Vector, reused int, err error) {
	keys := call.keys
	c.mu.Lock()
	c.awaitRunning(ctx, keys, call.ownOnly)
	running := make(chan struct{})
	defer close(running)
	entries := make([]*cacheEntry, len(keys))
	var missing []int // the first index of each input that has to be embedded
	var inputs []string
	ofThisCall := map[cacheKey]*cacheEntry{}
	for i, key := range keys {
		if found := c.find(key, call.ownOnly); found != nil && found.running == nil {
			entries[i] = found
			continue
		}
		if ofThisCall[key.ofAnyOwner()] == nil {
			ofThisCall[key.ofAnyOwner()] = &cacheEntry{running: running}
			missing = append(missing, i)
			inputs = append(inputs, call.inputs[i])
		}
		entries[i] = ofThisCall[key.ofAnyOwner()]
	}
	if c.entries == nil || c.bytes > cacheBytes {
		c.entries = map[cacheKey]*cacheEntry{}
		c.bytes = 0
	}
	// If the cache is emptied during the call, the call's vectors go into the map that was dropped.
	into := c.entries
	publish := func() {
		for _, i := range missing {
			into[keys[i]] = entries[i]
			into[keys[i].ofAnyOwner()] = entries[i]
		}
	}
	if !call.remote {
		publish()
	}
	c.mu.Unlock()

	var made []snippet.Vector
	if len(inputs) > 0 {
		made, err = call.embed(inputs)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	for at, i := range missing {
		entries[i].running = nil
		if err == nil {
			entries[i].vector = made[at]
			entries[i].madeAt = time.Now()
		}
		c.bytes += reuseEntryBytes + len(entries[i].vector)
	}
	if err != nil {
		return nil, 0, err
	}
	publish()
	for _, entry := range entries {
		vectors = append(vectors, entry.vector)
	}
	return vectors, len(keys) - len(missing), nil
}

// awaitRunning waits until no other call is embedding one of the inputs, but at most for reuseWait. The caller has
// published no entry yet, so two calls never wait for each other. c.mu must be held, and is released meanwhile.
func (c *storedCache) awaitRunning(ctx context.Context, keys []cacheKey, ownOnly bool) {
	ctx, cancel := context.WithTimeout(ctx, reuseWait)
	defer cancel()
	for i := 0; i < len(keys) && ctx.Err() == nil; i++ {
		found := c.find(keys[i], ownOnly)
		if found == nil || found.running == nil {
			continue
		}
		running := found.running
		c.mu.Unlock()
		select {
		case <-running:
		case <-ctx.Done():
		}
		c.mu.Lock()
		i = -1 // another call may have begun with an earlier input
	}
}

// find returns an entry whose call is running, or whose vector may be reused; otherwise nil. c.mu must be held.
func (c *storedCache) find(key cacheKey, ownOnly bool) *cacheEntry {
	if !ownOnly {
		key = key.ofAnyOwner()
	}
	found := c.entries[key]
	if found == nil || found.running == nil && (found.vector == nil || time.Since(found.madeAt) > reuseTime) {
		return nil
	}
	return found
}

// ClearCaches forgets the vectors of all searches and snippets, for a purge.
func (e *Embedders) ClearCaches() {
	for _, m := range e.models {
		for ; m != nil; m = m.former {
			m.mu.Lock()
			clear(m.cache)
			m.mu.Unlock()
			m.stored.mu.Lock()
			m.stored.entries = nil
			m.stored.mu.Unlock()
		}
	}
}
