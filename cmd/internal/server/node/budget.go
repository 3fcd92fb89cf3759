package node

import (
	"cmp"
	"context"
	"fmt"

	"github.com/snipdb/snipdb/cluster/embedder/bert"
	"github.com/snipdb/snipdb/cluster/embedder/hub"
	"github.com/snipdb/snipdb/cmd/internal/settings"
	"github.com/snipdb/snipdb/storage"
)

const (
	// rocksDBShare divides the memory limit to give the most that RocksDB's budget may be if --memory is not set.
	// The rest is for vectors, indexes, models and requests.
	rocksDBShare = 2
	// baseMemory is what a node takes besides its budgets and models: the Go runtime, Raft, and a few requests.
	baseMemory = 64 << 20
	mebibyte   = 1 << 20
)

// rocksDBMemory returns RocksDB's budget under a memory limit, or 0 if the profile's applies.
func (c *Config) rocksDBMemory(limit uint64) int64 {
	if c.Memory != 0 || limit == 0 {
		return int64(c.Memory)
	}
	most := max(int64(limit/rocksDBShare/mebibyte*mebibyte), minMemoryBudget)
	profile, err := storage.Options{Profile: storage.Profile(c.Profile)}.MemoryBudget()
	if err != nil || profile <= most { // Validate reports a wrong profile
		return 0
	}
	return most
}

// reservedMemory returns the memory that the settings promise to RocksDB and to vectors under a limit. The default for
// vectors doesn't count: it is a share of any limit, and only a node with that many vectors uses it.
func (c *Config) reservedMemory(limit uint64) int64 {
	options := c.storageOptions()
	options.MemoryBytes = c.rocksDBMemory(limit)
	budget, _ := options.MemoryBudget() // opening the database reports wrong options
	// --rocksdb-option can make the parts of the budget larger than the whole.
	effective := options.Effective()
	var cache, memtables settings.Bytes
	_ = cache.Set(effective["block_cache_bytes"].Value)
	_ = memtables.Set(effective["write_buffer_manager_bytes"].Value)
	return max(budget, int64(cache+memtables)) + int64(c.VectorMemory)
}

// neededMemory returns the lowest memory limit that has room for the settings and for models of the given size.
// RocksDB's default budget grows with the limit, up to the profile's, so this is a fixed-point iteration.
func (c *Config) neededMemory(models int64) uint64 {
	limit := uint64(baseMemory)
	for {
		used := baseMemory + models + c.reservedMemory(limit)
		needed := (uint64(float64(used)/memoryShare)/mebibyte + 1) * mebibyte
		if needed <= limit {
			return limit
		}
		limit = needed
	}
}

// reserveModelMemory counts a model that is about to be loaded, and warns if it doesn't fit. The warning comes first,
// because the kernel may kill the process while the model loads.
func (s *server) reserveModelMemory(ctx context.Context, source *hub.Source) error {
	size, err := bert.MemoryBytes(ctx, source)
	if err != nil {
		return err
	}
	s.modelMemory += size
	s.warnOfLowMemory()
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
	available := min(limit, cmp.Or(machineMemory(), limit))
	reserved := s.config.reservedMemory(limit)
	fits := float64(baseMemory+s.modelMemory+reserved) <= memoryShare*float64(available)
	if limit == 0 || fits {
		return
	}
	inMiB := func(bytes int64) string { return fmt.Sprintf("%dMiB", bytes/mebibyte) }
	s.log.Warn("the node needs more memory than it may use, and may refuse writes or be killed: "+
		"raise --memory-limit and the container's limit, lower --memory or --vector-memory, or take a smaller model",
		"needed", inMiB(int64(s.config.neededMemory(s.modelMemory))), "limit", inMiB(int64(available)),
		"models", inMiB(s.modelMemory), "rocksdb_and_vectors", inMiB(reserved))
}
