package storage

import (
	"cmp"
	"log/slog"
	"time"

	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/search/searchqueue"
)

// defaultCloseTimeout is how long Close waits for pinned views.
const defaultCloseTimeout = 30 * time.Second

// Options configure a database. They are fixed once it is open, except for those that Store.SetMemoryLimits changes.
type Options struct {
	// Profile chooses the defaults; empty means Default.
	Profile Profile
	// MemoryBytes is RocksDB's memory budget in this process: 50 % for the block cache, 45 %
	// for memtables. 0 means the profile's; the minimum is 64 MiB.
	MemoryBytes int64
	// VectorBytes limits the vectors that searches cache. They are in Go's memory, in addition
	// to MemoryBytes. 0 means a quarter of the profile's memory. The text index caches an eighth
	// as much in addition, but at least 16 MiB.
	VectorBytes int64
	// SegmentSnippets is how many new snippets the text index keeps in memory before it writes a segment. 0 means
	// 16,384, and up to 65,536 in a burst of writes. A higher value makes writes cheaper but a restart slower, because
	// a restart reads the texts that aren't in a segment yet.
	SegmentSnippets int
	// LargeOwnerSnippets is textindex.Options.LargeOwnerSnippets.
	LargeOwnerSnippets int64
	// Overrides sets single options by name ("block_size"), or for one
	// column family ("embeddings.min_blob_size"). OptionDefaults lists the names.
	Overrides map[string]string
	// NoStateHash writes rows without counting them in the state hash. Tests simulate a
	// damaged disk with it: the database then fails its verification.
	NoStateHash bool
	// OverrideSource says where each override came from ("flag", "environment", "file"). It
	// is shown with the effective options.
	OverrideSource map[string]string
	// ProfileSource, MemorySource and VectorSource say the same for Profile, MemoryBytes and
	// VectorBytes.
	ProfileSource, MemorySource, VectorSource string
	// DiskLowBytes is the free disk space below which writes are refused. Cache files are written only while
	// twice as much is free.
	DiskLowBytes int64
	// Logger gets slow and rare events; nil discards them.
	Logger *slog.Logger
	// ReadOnly opens without a lock and without any change on disk.
	ReadOnly bool
	// CloseTimeout bounds how long Close waits for pinned views; 0 is 30 s.
	CloseTimeout time.Duration
	// NewSearchQueue makes a queue that lets permits searches run at once, and up to reserve more for owners who
	// hold few permits. NewShared calls it for the queues of searches, lists and counts, and Open for those of the
	// searches that scan many vectors. With nil, searches wait in the order of their arrival, without a reserve, and
	// lists and counts don't wait.
	NewSearchQueue func(permits, reserve int) SearchQueue
}

// SearchQueue is a semaphore that decides which of the waiting searches runs next.
type SearchQueue = searchqueue.Queue

// DefaultOptions returns the options of the profile "default".
func DefaultOptions() Options { return Options{Profile: Default} }

// Validate returns all problems of the options, joined.
func (o Options) Validate() error {
	_, err := o.resolve()
	return err
}

func (o Options) vectorBytes() int64 {
	if o.VectorBytes > 0 {
		return o.VectorBytes
	}
	return rocks.ProfileMemory[cmp.Or(o.Profile, Default)] / 4
}

func (o Options) closeTimeout() time.Duration { return cmp.Or(o.CloseTimeout, defaultCloseTimeout) }

func (o Options) logger() *slog.Logger { return cmp.Or(o.Logger, slog.New(slog.DiscardHandler)) }

// resolve parses and checks RocksDB's options. With an error, the result has the valid ones.
func (o Options) resolve() (*rocks.Config, error) {
	return rocks.Options{
		Profile: o.Profile, MemoryBytes: o.MemoryBytes, Overrides: o.Overrides,
		ProfileSource: o.ProfileSource, MemorySource: o.MemorySource, OverrideSource: o.OverrideSource,
	}.Resolve()
}

// Effective returns the options of a database opened with o, by name. A column family that
// differs has its own entry ("embeddings.write_buffer_size"). Invalid options are left out.
func (o Options) Effective() map[string]OptionValue {
	r, _ := o.resolve()
	return r.Effective(o.vectorBytes(), o.VectorSource)
}

// MemoryBudget returns RocksDB's memory budget in this process.
func (o Options) MemoryBudget() (int64, error) {
	r, err := o.resolve()
	if err != nil {
		return 0, err
	}
	return r.Memory, nil
}

// MemtableBudget returns the limit for all memtables of the state.
func (o Options) MemtableBudget() (int64, error) {
	r, err := o.resolve()
	if err != nil {
		return 0, err
	}
	return int64(r.Number("write_buffer_manager_bytes", -1)), nil
}
