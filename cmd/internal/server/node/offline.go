package node

import (
	"log/slog"

	"github.com/snipdb/snipdb/cmd/internal/server/memory"
	"github.com/snipdb/snipdb/storage"
)

// OfflineStore is a store that a command other than serve has opened.
type OfflineStore struct {
	*storage.Store
	shared   *storage.Shared
	governor *memory.Governor
}

// OfflineOptions returns the options of package storage for a command other than serve. They have the budgets of a node
// without models.
func (c *Config) OfflineOptions(log *slog.Logger) storage.Options {
	options := c.storageOptions()
	options.Logger = log
	return options
}

// OpenOffline opens a store as serve does, and keeps the process within the node's memory limit until Close.
func (c *Config) OpenOffline(dir string, log *slog.Logger) (*OfflineStore, error) {
	options := c.OfflineOptions(log)
	shared, err := storage.NewShared(options)
	if err != nil {
		return nil, err
	}
	memory.TuneMalloc(c.memoryLimit())
	store, err := storage.OpenStore(dir, options, shared)
	if err != nil {
		shared.Close()
		return nil, err
	}
	budget := memory.Budget{RocksDB: options.MemoryBytes, Vectors: options.VectorBytes, Reserved: c.reservedMemory(0)}
	governor := memory.Start(int64(c.memoryLimit()), store, budget, log)
	return &OfflineStore{Store: store, shared: shared, governor: governor}, nil
}

// Close closes the store, and frees its caches.
func (s *OfflineStore) Close() error {
	s.governor.Close()
	defer s.shared.Close()
	return s.Store.Close()
}
