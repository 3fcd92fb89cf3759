package node

import (
	"cmp"
	"context"
	"fmt"
	"sort"

	"github.com/snipdb/snipdb/cluster/embedder/bert"
	"github.com/snipdb/snipdb/cluster/embedder/hub"
	"github.com/snipdb/snipdb/cmd/internal/server/memory"
	"github.com/snipdb/snipdb/cmd/internal/settings"
	"github.com/snipdb/snipdb/storage"
)

const (
	mebibyte = 1 << 20
	// baseMemory is what a node takes besides its budgets and models: the Go runtime, Raft, and compactions.
	baseMemory = 64 * mebibyte
	// The bounds of the memory for request bodies. The lower one is the largest ordinary body.
	minBodyMemory, maxBodyMemory = 16 * mebibyte, 256 * mebibyte
)

// These divide the memory limit.
const (
	bodyShare       = 16
	requestShare    = 8
	maxRocksDBShare = 2
	minRocksDBShare = 8
	maxVectorShare  = 4
	minVectorShare  = 10
)

// memoryBudget is the division of a node's memory, in bytes. 0 means the default of the package that gets the part.
type memoryBudget struct {
	// bodies is for the bodies of requests, and requests for what they decode or read. They seldom fill it with both
	// at once, and then the caches give way.
	bodies, requests int64
	// rocksDB is for the block cache and the memtables.
	rocksDB int64
	// vectors is for the vector cache. The other indexes and caches of searches are in proportion to it.
	vectors int64
}

// divideMemory divides what lies below the gate of a memory limit, which is 0 if it is unknown. Models, requests and
// explicit settings come first, then searches. RocksDB gets the rest, because the kernel caches its files too.
//
// The parts add up to more only if the explicit settings and the minimums do. Package memory then shrinks the caches
// when they fill.
func (c *Config) divideMemory(limit, models int64) memoryBudget {
	b := memoryBudget{bodies: maxBodyMemory, rocksDB: int64(c.Memory), vectors: int64(c.VectorMemory)}
	if limit == 0 {
		return b
	}
	b.bodies = min(max(limit/bodyShare, minBodyMemory), maxBodyMemory)
	b.requests = limit / requestShare
	caches := memory.Gate(limit) - baseMemory - models - b.bodies - b.requests
	profile, _ := storage.Options{Profile: storage.Profile(c.Profile)}.MemoryBudget() // Validate reports the error
	leastRocksDB := cmp.Or(b.rocksDB, max(min(wholeMiB(limit/minRocksDBShare), profile), minMemoryBudget))
	if b.vectors == 0 {
		fitting := largestFitting(limit/maxVectorShare, caches-c.rocksDBMemory(leastRocksDB), searchMemory)
		b.vectors = max(fitting, wholeMiB(limit/minVectorShare), mebibyte)
	}
	if b.rocksDB == 0 {
		fitting := largestFitting(min(limit/maxRocksDBShare, profile), caches-searchMemory(b.vectors), c.rocksDBMemory)
		budget := max(fitting, leastRocksDB)
		if budget < profile { // otherwise the status names the profile as the source
			b.rocksDB = budget
		}
	}
	return b
}

func wholeMiB(bytes int64) int64 { return bytes / mebibyte * mebibyte }

// largestFitting returns the largest setting up to most, in whole MiB, whose cost is within room; 0 if there is none.
func largestFitting(most, room int64, cost func(setting int64) int64) int64 {
	exceeds := func(n int) bool { return cost(int64(n+1)*mebibyte) > room }
	return int64(sort.Search(int(most/mebibyte), exceeds)) * mebibyte
}

// searchMemory returns the memory of all indexes and caches of searches, given that of the vector cache.
func searchMemory(vectors int64) int64 {
	options := storage.Options{VectorBytes: vectors}
	return options.SearchBytes() + options.RowCacheBytes()
}

// rocksDBMemory returns the memory that RocksDB takes with a budget, where 0 means the smallest. --rocksdb-option can
// make the parts of the budget larger than the whole.
func (c *Config) rocksDBMemory(budget int64) int64 {
	budget = max(budget, minMemoryBudget)
	effective := c.storageOptionsWith(memoryBudget{rocksDB: budget}).Effective()
	var cache, memtables settings.Bytes
	_ = cache.Set(effective["block_cache_bytes"].Value) // Effective has only valid values
	_ = memtables.Set(effective["write_buffer_manager_bytes"].Value)
	return max(budget, int64(cache+memtables))
}

// reservedMemory returns the memory that a node needs without any data: for itself, its models, and the budgets that
// its settings promise. The default budgets of searches and requests don't count, because they follow the limit.
func (c *Config) reservedMemory(models int64) int64 {
	return baseMemory + models + c.rocksDBMemory(int64(c.Memory)) + int64(c.VectorMemory)
}

// neededMemory returns the lowest memory limit that has room for reservedMemory.
func (c *Config) neededMemory(models int64) uint64 {
	return uint64(memory.LimitFor(c.reservedMemory(models)))
}

// budget returns the node's budget with the models that it has counted so far.
func (s *server) budget() memoryBudget {
	return s.config.divideMemory(int64(s.config.memoryLimit()), s.modelMemory)
}

// cacheBudget returns the part of the budget that the memory governor needs.
func (s *server) cacheBudget() memory.Budget {
	b := s.budget()
	return memory.Budget{RocksDB: b.rocksDB, Vectors: b.vectors, Reserved: s.config.reservedMemory(s.modelMemory)}
}

// reserveModelMemory takes a model that is about to be loaded out of the budget, and warns if it doesn't fit. The
// warning comes first, because the kernel may kill the process while the model loads. The budget can't count the models
// from the start, because the open database says which revisions they have.
func (s *server) reserveModelMemory(ctx context.Context, source *hub.Source) error {
	size, err := bert.MemoryBytes(ctx, source)
	if err != nil {
		return err
	}
	s.modelMemory += size
	s.warnOfLowMemory()
	s.governor.SetBudget(s.cacheBudget())
	return nil
}

// warnOfLowerContainerLimit says so if --memory-limit doesn't apply.
func (s *server) warnOfLowerContainerLimit() {
	if limit := s.config.memoryLimit(); limit < uint64(s.config.MemoryLimit) {
		s.log.Warn("the container or service has a lower memory limit than --memory-limit, so the node uses that one",
			"limit", fmt.Sprintf("%dMiB", limit/mebibyte))
	}
}

// warnOfLowMemory says what the node needs if its settings and models don't fit into its memory. The node starts
// anyway: with little data, it never fills its budgets.
func (s *server) warnOfLowMemory() {
	limit := s.config.memoryLimit()
	// --memory-limit may be more than the machine has.
	available := min(limit, cmp.Or(memory.OfMachine(), limit))
	needed := s.config.neededMemory(s.modelMemory)
	if limit == 0 || needed <= available {
		return
	}
	inMiB := func(bytes int64) string { return fmt.Sprintf("%dMiB", bytes/mebibyte) }
	s.log.Warn("the node needs more memory than it may use, and may refuse writes or be killed: "+
		"raise --memory-limit and the container's limit, lower --memory or --vector-memory, or take a smaller model",
		"needed", inMiB(int64(needed)), "limit", inMiB(int64(available)),
		"models", inMiB(s.modelMemory), "rocksdb_and_vectors", inMiB(s.config.reservedMemory(0)-baseMemory))
}
