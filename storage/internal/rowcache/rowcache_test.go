package rowcache

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
)

// Readers with old and new views share the cache while a writer commits. The cache has so few slots that keys collide.
// Commit i changes key i%keys, whose value is the index of the commit that wrote it.
func TestConcurrentViewsGetTheirOwnVersions(t *testing.T) {
	const keys, commits = 100, 20_000
	c := New(64 * bytesPerSlot)
	var committed, hits atomic.Uint64
	for committed.Load() < 2*keys { // so that the oldest view has all keys
		at := committed.Add(1)
		c.Invalidate(1, []byte{byte(at % keys)}, at)
	}
	read := func(r *rand.Rand) {
		at, key := committed.Load()-r.Uint64N(2)*r.Uint64N(keys), r.Uint64N(keys)
		want := fmt.Sprint(at - (at-key)%keys)
		if got := c.Get(1, []byte{byte(key)}, at); got == nil {
			c.Put(1, []byte{byte(key)}, []byte(want), at)
		} else if hits.Add(1); string(got) != want {
			t.Errorf("key %d at %d is %s, want %s", key, at, got, want)
		}
	}
	var readers sync.WaitGroup
	for seed := range uint64(2) {
		readers.Go(func() {
			r := rand.New(rand.NewPCG(seed, 1))
			for range commits {
				read(r)
			}
		})
	}
	r := rand.New(rand.NewPCG(2, 1))
	for at := committed.Load() + 1; at < commits; at++ {
		c.Invalidate(1, []byte{byte(at % keys)}, at)
		read(r)
		committed.Store(at)
		read(r)
	}
	readers.Wait()
	if hits.Load() < commits/10 {
		t.Errorf("only %d reads were served from the cache", hits.Load())
	}
}

func TestTheCacheStaysWithinItsLimit(t *testing.T) {
	const limit = 100 << 10
	c := New(limit)
	for i := range 1000 {
		c.Put(1, fmt.Append(nil, i), make([]byte, 3000), 1)
	}
	cached := 0
	for i := range 1000 {
		cached += len(c.Get(1, fmt.Append(nil, i), 1))
		if c.Get(2, fmt.Append(nil, i), 1) != nil {
			t.Fatalf("key %d is found in another column family", i)
		}
	}
	if cached < limit/2 || cached > limit {
		t.Errorf("the cache has %d bytes, and its limit is %d", cached, limit)
	}
}
