package embedder

import (
	"context"
	"crypto/sha256"
	"math"
	"sync"
	"time"

	"github.com/snipdb/snipdb/cluster/fair"
	"github.com/snipdb/snipdb/storage/snippet"
)

// This file keeps a model from embedding an equal input twice. It remembers the vectors of recently stored texts, and
// lets a call wait for a running one that has its input (single-flight).
//
// A cache that several owners share is a timing side channel. So a text gets another owner's vector only if it was
// already waiting when that owner's text went into a batch, as the texts of one import are. A later write takes as long
// as for an unknown text. A search reads only its owner's vectors, and checks of a model bypass the cache.

const (
	// reuseTime is how long a vector is reused. An import's equal texts are embedded at about the same time.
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
	// forQuery means that the model embeds the input as a query, and differently than as a snippet.
	forQuery bool
}

func keyOf(c *snippet.Collection, owner fair.Owner, input string) cacheKey {
	return cacheKey{scope: scopeOf(c), owner: owner, input: sha256.Sum256([]byte(input))}
}

func (k cacheKey) ofAnyOwner() cacheKey {
	k.owner = ""
	return k
}

type cacheEntry struct {
	// running is closed and set to nil when the call that makes the vector has ended.
	running chan struct{}
	vector  snippet.Vector // nil if the call has failed
	madeAt  time.Time
	// sharedBelow is the highest cachedCall.nextSnippet among the calls that made or reused the vector.
	sharedBelow uint64
}

// isUsable reports whether an entry's call is running, or its vector may be reused. e may be nil.
func (e *cacheEntry) isUsable() bool {
	return e != nil && (e.running != nil || e.vector != nil && time.Since(e.madeAt) <= reuseTime)
}

// storedCache has the recent vectors of stored texts, for one model. Its zero value is empty.
type storedCache struct {
	mu      sync.Mutex // guards the map and its entries
	entries map[cacheKey]*cacheEntry
	bytes   int
}

// cachedCall is a call of a model, for those of some inputs that the cache lacks.
type cachedCall struct {
	inputs []cachedInput
	// nextSnippet is the collection's NextSnippet when the batch was formed. It is 0 for a search.
	nextSnippet uint64
	// remote means that another node embeds. Nobody waits for such a call, because that node may be ill.
	remote bool
	embed  func(inputs []string) ([]snippet.Vector, error)
}

type cachedInput struct {
	text string
	key  cacheKey
	// number is that of the snippet. For a search it is notWaiting.
	number uint64
}

// notWaiting is below no cacheEntry.sharedBelow.
const notWaiting = math.MaxUint64

// vectors returns the vector of each input, and how many of them the call didn't have to make.
func (c *storedCache) vectors(ctx context.Context, call cachedCall) (vectors []snippet.Vector, reused int, err error) {
	c.mu.Lock()
	c.awaitRunning(ctx, call.inputs)
	running := make(chan struct{})
	defer close(running)
	entries := make([]*cacheEntry, len(call.inputs))
	var missing []int // the first index of each input that has to be embedded
	var inputs []string
	ofThisCall := map[cacheKey]*cacheEntry{}
	for i, input := range call.inputs {
		entry := c.find(input)
		if entry == nil || entry.running != nil {
			entry = ofThisCall[input.key.ofAnyOwner()]
		}
		if entry == nil {
			entry = &cacheEntry{running: running}
			ofThisCall[input.key.ofAnyOwner()] = entry
			missing = append(missing, i)
			inputs = append(inputs, input.text)
		}
		entry.sharedBelow = max(entry.sharedBelow, call.nextSnippet)
		entries[i] = entry
	}
	if c.entries == nil || c.bytes > cacheBytes {
		c.entries = map[cacheKey]*cacheEntry{}
		c.bytes = 0
	}
	// If the cache is emptied during the call, the call's vectors go into the map that was dropped.
	into := c.entries
	publish := func() {
		for _, i := range missing {
			into[call.inputs[i].key] = entries[i]
			into[call.inputs[i].key.ofAnyOwner()] = entries[i]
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
	return vectors, len(entries) - len(missing), nil
}

// awaitRunning waits until no other call is embedding one of the inputs, but at most for reuseWait. The caller has
// published no entry yet, so two calls never wait for each other. c.mu must be held, and is released meanwhile.
func (c *storedCache) awaitRunning(ctx context.Context, inputs []cachedInput) {
	ctx, cancel := context.WithTimeout(ctx, reuseWait)
	defer cancel()
	for i := 0; i < len(inputs) && ctx.Err() == nil; i++ {
		found := c.find(inputs[i])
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

// find returns a usable entry that an input may read, or nil. c.mu must be held.
func (c *storedCache) find(input cachedInput) *cacheEntry {
	if own := c.entries[input.key]; own.isUsable() {
		return own
	}
	if shared := c.entries[input.key.ofAnyOwner()]; shared.isUsable() && input.number < shared.sharedBelow {
		return shared
	}
	return nil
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
