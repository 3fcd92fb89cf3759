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
	"github.com/snipdb/snipdb/fsm/command"
	"github.com/snipdb/snipdb/storage"
)

const (
	mebibyte = 1 << 20
	// baseMemory is what a node takes besides its budgets and models: the Go runtime, Raft, and compactions.
	baseMemory = 64 * mebibyte
	// These bound the memory for request bodies. The minimum is the size of the largest ordinary body.
	minBodyMemory, maxBodyMemory = 16 * mebibyte, 256 * mebibyte
)

// These are divisors of the memory limit. For example, request bodies get 1/16 of the limit.
const (
	bodyShare       = 16
	requestShare    = 8
	minEntryShare   = 8
	maxRocksDBShare = 2
	minRocksDBShare = 8
	maxVectorShare  = 4
	minVectorShare  = 10
)

// memoryBudget says how a node's memory is divided, in bytes. If a field is 0, the package that uses it applies its own
// default.
type memoryBudget struct {
	// bodies is the memory for raw request bodies, and requests is the memory for the data that requests decode or
	// read. Both are seldom full at once. If they are, the caches shrink to make room.
	bodies, requests int64
	// entry is the most that applying one log entry may take. The caches give it up for that.
	entry int64
	// rocksDB is for the block cache and the memtables.
	rocksDB int64
	// vectors is for the vector cache. The other indexes and caches of searches are in proportion to it.
	vectors int64
}

// divideMemory divides the memory that a node may use before it refuses writes (memory.Gate). limit is 0 if the memory
// limit is unknown. Models, requests and explicit settings are served first, then the indexes and caches of searches.
// RocksDB gets the rest, because it also benefits from the kernel's page cache.
//
// The parts exceed the available memory only if the explicit settings and the minimums already do. Package memory then
// shrinks the caches when they fill.
func (c *Config) divideMemory(limit, models int64) memoryBudget {
	b := memoryBudget{bodies: maxBodyMemory, rocksDB: int64(c.Memory), vectors: int64(c.VectorMemory)}
	if limit == 0 {
		return b
	}
	b.bodies = min(max(limit/bodyShare, minBodyMemory), maxBodyMemory)
	b.requests = limit / requestShare
	caches := memory.Gate(limit) - baseMemory - models - b.bodies - b.requests
	b.entry = max(caches, limit/minEntryShare, command.StepMemory)
	profile, _ := storage.Options{Profile: storage.Profile(c.Profile)}.MemoryBudget() // Validate reports the error
	leastRocksDB := cmp.Or(b.rocksDB, max(min(wholeMiB(limit/minRocksDBShare), profile), minMemoryBudget))
	if b.vectors == 0 {
		fitting := largestFitting(limit/maxVectorShare, caches-c.rocksDBMemory(leastRocksDB), searchMemory)
		b.vectors = max(fitting, wholeMiB(limit/minVectorShare), mebibyte)
	}
	if b.rocksDB == 0 {
		fitting := largestFitting(min(limit/maxRocksDBShare, profile), caches-searchMemory(b.vectors), c.rocksDBMemory)
		budget := max(fitting, leastRocksDB)
		// If the profile's budget fits, leave the field at 0, so that the status names the profile as the budget's
		// source.
		if budget < profile {
			b.rocksDB = budget
		}
	}
	return b
}

func wholeMiB(bytes int64) int64 { return bytes / mebibyte * mebibyte }

// largestFitting returns the largest setting, a multiple of 1 MiB, such that setting <= most and cost(setting) <= room.
// It returns 0 if there is none.
func largestFitting(most, room int64, cost func(setting int64) int64) int64 {
	exceeds := func(n int) bool { return cost(int64(n+1)*mebibyte) > room }
	return int64(sort.Search(int(most/mebibyte), exceeds)) * mebibyte
}

// searchMemory returns the total memory of all search indexes and caches, given the size of the vector cache.
func searchMemory(vectors int64) int64 {
	options := storage.Options{VectorBytes: vectors}
	return options.SearchBytes() + options.RowCacheBytes()
}

// rocksDBMemory returns the memory that RocksDB uses with a budget. A budget of 0 stands for the minimum. The result
// exceeds the budget if --rocksdb-option has enlarged the block cache or the memtables beyond it.
func (c *Config) rocksDBMemory(budget int64) int64 {
	budget = max(budget, minMemoryBudget)
	effective := c.storageOptionsWith(memoryBudget{rocksDB: budget}).Effective()
	var cache, memtables settings.Bytes
	_ = cache.Set(effective["block_cache_bytes"].Value) // Effective has only valid values
	_ = memtables.Set(effective["write_buffer_manager_bytes"].Value)
	return max(budget, int64(cache+memtables))
}

// reservedMemory returns the memory that a node needs without any data: baseMemory, its models, and the budgets set by
// --memory and --vector-memory. The default budgets of searches and requests aren't included, because they shrink with
// the memory limit.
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

// reserveModelMemory subtracts a model's memory from the budget, and warns if the model doesn't fit. Call it before
// loading the model, because the kernel may kill the process during the load. The initial budget can't include the
// models, because their revisions are known only once the database is open.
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

// warnOfLowerContainerLimit logs a warning if the container's memory limit is below --memory-limit, and so overrides
// it.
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
