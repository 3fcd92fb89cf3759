package rowcache

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
)

func newCache(t *testing.T, limitBytes int64) *Cache {
	t.Helper()
	c, err := New(limitBytes)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	return c
}

// Readers with old and new views share the cache while a writer commits. It has so few buckets that keys collide.
// Commit i changes key i%keys, whose value is the index of the commit that wrote it.
func TestConcurrentViewsGetTheirOwnVersions_Race(t *testing.T) {
	const keys, commits = 100, 20_000
	c := newCache(t, 16*bytesPerBucket)
	var committed, hits atomic.Uint64
	for committed.Load() < 2*keys { // so that the oldest view has all keys
		at := committed.Add(1)
		c.Invalidate(1, []byte{byte(at % keys)}, at)
	}
	read := func(r *rand.Rand) {
		at, key := committed.Load()-r.Uint64N(2)*r.Uint64N(keys), r.Uint64N(keys)
		want := fmt.Sprint(at - (at-key)%keys)
		if got := c.Get(1, []byte{byte(key)}, at, nil); got == nil {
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
	c := newCache(t, limit)
	for i := range 1000 {
		c.Put(1, fmt.Append(nil, i), make([]byte, 3000), 1)
	}
	cached := 0
	for i := range 1000 {
		cached += len(c.Get(1, fmt.Append(nil, i), 1, nil))
		if c.Get(2, fmt.Append(nil, i), 1, nil) != nil {
			t.Fatalf("key %d is found in another column family", i)
		}
	}
	if cached < limit/2 || cached > limit {
		t.Errorf("the cache has %d bytes, and its limit is %d", cached, limit)
	}
}

// Rows of any size go round the log many times. Each is either intact or gone.
func TestOverwrittenRowsAreGone(t *testing.T) {
	c := newCache(t, 64<<10)
	r := rand.New(rand.NewPCG(1, 1))
	hits := 0
	for range 20_000 {
		n := r.IntN(300)
		key := fmt.Append(nil, n)
		want := bytes.Repeat([]byte{byte(n)}, 1+n*n%2000)
		got := c.Get(1, key, 1, nil)
		if got == nil {
			c.Put(1, key, want, 1)
			continue
		}
		hits++
		if !bytes.Equal(got, want) {
			t.Fatalf("key %s has the value %x", key, got)
		}
	}
	if hits < 2000 {
		t.Errorf("only %d reads were served from the cache", hits)
	}
}

func TestMissesCountOnlyWhileTheirRowsWouldStayCached(t *testing.T) {
	c := newCache(t, 64<<10)
	reaches := func() bool { return c.CountMisses(1, []byte("owner"), 10, 20) }
	if got := []bool{reaches(), reaches(), reaches()}; !slices.Equal(got, []bool{false, true, false}) {
		t.Errorf("the threshold of two calls is reached: %v", got)
	}
	for i := range 100 {
		c.Put(1, fmt.Append(nil, i), make([]byte, 2000), 1)
	}
	if reaches() {
		t.Error("misses count although all rows were evicted since")
	}
}

func TestANewLimitEmptiesTheCache(t *testing.T) {
	c := newCache(t, 1<<20)
	value := make([]byte, 1000)
	cached := func() (rows int) {
		for key := range byte(200) {
			if c.Get(1, []byte{key}, 5, nil) != nil {
				rows++
			}
		}
		return rows
	}
	c.Invalidate(1, []byte{0}, 5)
	for _, row := range []struct{ limit, least, most int }{{512 << 10, 200, 200}, {0, 1, 64}, {1 << 30, 200, 200}} {
		c.SetLimit(int64(row.limit))
		if cached() > 0 || c.Put(1, []byte{0}, value, 4) {
			t.Errorf("limit %d: a row has stayed, or an outdated one was taken", row.limit)
		}
		for key := range byte(200) {
			c.Put(1, []byte{key}, value, 5)
		}
		if rows := cached(); rows < row.least || rows > row.most {
			t.Errorf("limit %d: %d rows", row.limit, rows)
		}
	}
}
