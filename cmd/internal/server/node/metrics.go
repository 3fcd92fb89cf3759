package node

import (
	"strconv"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/snipdb/snipdb/cluster/certs"
	"github.com/snipdb/snipdb/cmd/internal/server/datadir"
	"github.com/snipdb/snipdb/cmd/internal/server/memory"
	"github.com/snipdb/snipdb/fsm/snapshot"
	"github.com/snipdb/snipdb/storage"
)

// processMetrics reads the disk, the memory and what all databases of the process share
// at each scrape. What can't be read is left out: the rest is needed most when something
// is broken.
type processMetrics struct {
	shared      *storage.Shared
	dir         *datadir.Dir
	memoryLimit uint64
	governor    *memory.Governor
	certs       *certs.Files // nil: no TLS
	clock       func() time.Time
}

// Describe sends nothing, which tells the registry that Collect names the metrics.
func (m *processMetrics) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (m *processMetrics) Collect(to chan<- prometheus.Metric) {
	send := sender(to)
	send.gauge("snipdb_process_memory_limit_bytes",
		"Memory that the process may use; near it, writes are refused. 0 if unknown.", float64(m.memoryLimit))
	send.gauge("snipdb_process_memory_needed_bytes",
		"Lowest memory limit that has room for the node's models, its settings, and what its data needs.",
		float64(m.governor.Needed()))
	send.gauge("snipdb_process_cache_share_ratio",
		"Share of their budgets that the caches may use; below 1 while memory is short.", m.governor.CacheShare())
	send.gauge("snipdb_process_held_memory_bytes",
		"Resident memory of the process without file pages, which the kernel can take back.", float64(memory.Used()))
	send.gauge("snipdb_process_clock_seconds", "Unix time by this node's clock, which dates documents and log entries.",
		float64(m.clock().UnixMilli())/1e3)
	send.gauge("snipdb_storage_native_objects", "C objects that are not freed yet.", float64(storage.LiveObjects()))
	m.collectDisk(send)
	m.collectCertificates(send)
	collectShared(send, m.shared.Stats())
}

func (m *processMetrics) collectDisk(send sender) {
	space := storage.SpaceNow()
	send.gauge("snipdb_storage_space_waiting", "Writes that wait for space on a full disk.", float64(space.Waiting))
	send.counter("snipdb_storage_space_waits_total",
		"Writes that had to wait for space on a full disk.", float64(space.Waits))
	free, total, err := m.dir.Free()
	if err != nil {
		return
	}
	send.gauge("snipdb_storage_disk_free_bytes", "Free bytes on the disk of the data directory.", float64(free))
	send.gauge("snipdb_storage_disk_total_bytes", "Size of the disk of the data directory.", float64(total))
}

func (m *processMetrics) collectCertificates(send sender) {
	if m.certs == nil {
		return
	}
	expires, caExpires := m.certs.Expires()
	for file, at := range map[string]time.Time{"node.crt": expires, "ca.crt": caExpires} {
		send.labelled(prometheus.GaugeValue, "snipdb_certificate_expiry_timestamp_seconds",
			"Unix time at which a certificate expires.", "file", file, uint64(at.Unix()))
	}
}

// groupMetrics reads the database and the newest snapshot of a Raft group at each scrape.
type groupMetrics struct {
	store     *storage.Store
	snapshots *snapshot.Store
}

// Describe sends nothing, which tells the registry that Collect names the metrics.
func (m *groupMetrics) Describe(chan<- *prometheus.Desc) {}

// Collect implements prometheus.Collector.
func (m *groupMetrics) Collect(to chan<- prometheus.Metric) {
	send := sender(to)
	m.collectSnapshot(send)
	stats, err := m.store.Stats()
	if err != nil {
		send.gauge("snipdb_storage_up", "1 if RocksDB answers, 0 while it is closed.", 0)
		return
	}
	send.gauge("snipdb_storage_up", "1 if RocksDB answers, 0 while it is closed.", 1)
	collectStats(send, &stats)
	if detail, err := m.store.Detail(); err == nil {
		collectFiles(send, &detail)
	}
	unheld, _ := m.store.Unheld() // fails only if the store is closed
	for collection, bytes := range unheld {
		send.labelled(prometheus.GaugeValue, "snipdb_storage_vector_unheld_bytes",
			"Bytes of a collection's vectors and approximate index for which --vector-memory has no room.",
			"collection", collection, bytes)
	}
	unspilled, _ := m.store.Unspilled()
	for collection, bytes := range unspilled {
		send.labelled(prometheus.GaugeValue, "snipdb_storage_vector_unspilled_bytes",
			"Size of the file that a collection needs in order to be cached, and that can't be written to the disk.",
			"collection", collection, bytes)
	}
	loads, _ := m.store.ExactScanLoads()
	for collection, load := range loads {
		desc := prometheus.NewDesc("snipdb_storage_vector_exact_scan_ratio",
			"Share of about the last minute spent on exact scans that the setting approximate would replace.",
			[]string{"collection"}, nil)
		send <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, load, collection)
	}
}

func (m *groupMetrics) collectSnapshot(send sender) {
	newest, found, err := m.snapshots.Newest()
	if err != nil {
		return
	}
	send.gauge("snipdb_storage_snapshot_bytes", "Size of the newest snapshot; 0 if there is none.",
		float64(newest.Size))
	if found {
		age := max(0, time.Since(newest.Taken))
		send.gauge("snipdb_storage_snapshot_age_seconds", "Age of the newest snapshot.", age.Seconds())
	}
}

// sender sends the metrics of one scrape.
type sender chan<- prometheus.Metric

func (send sender) gauge(name, help string, value float64) {
	send <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, nil), prometheus.GaugeValue, value)
}

func (send sender) counter(name, help string, value float64) {
	send <- prometheus.MustNewConstMetric(prometheus.NewDesc(name, help, nil, nil), prometheus.CounterValue, value)
}

// labelled sends one series of a metric with one label.
func (send sender) labelled(kind prometheus.ValueType, name, help, label, labelValue string, value uint64) {
	desc := prometheus.NewDesc(name, help, []string{label}, nil)
	send <- prometheus.MustNewConstMetric(desc, kind, float64(value), labelValue)
}

func collectStats(send sender, s *storage.Stats) {
	for _, condition := range []string{"none", "slowdown", "stop"} {
		current := uint64(0)
		if s.Stall == condition {
			current = 1
		}
		send.labelled(prometheus.GaugeValue, "snipdb_storage_stall",
			"1 for the current state of RocksDB's writes, 0 for the others.", "condition", condition, current)
	}
	send.gauge("snipdb_storage_pressure_ratio", "How close RocksDB is to slowing writes down; 1 means that it does.",
		s.Pressure)
	send.gauge("snipdb_storage_delayed_write_bytes_per_second", "Rate to which RocksDB slows writes; 0 if it doesn't.",
		float64(s.DelayedWriteRate))
	send.gauge("snipdb_storage_l0_files", "Level-0 files of the column family with the most.", float64(s.L0Files))
	send.gauge("snipdb_storage_pending_compaction_bytes", "Estimated bytes that compaction has to rewrite.",
		float64(s.PendingBytes))
	send.gauge("snipdb_storage_memtable_bytes", "Bytes in memtables.", float64(s.MemtableBytes))
	send.gauge("snipdb_storage_immutable_memtables",
		"Memtables waiting for a flush in the column family with the most.",
		float64(s.ImmutableMemtables))
	send.gauge("snipdb_storage_live_sst_bytes", "Bytes of live SST files.", float64(s.LiveSSTBytes))
	send.gauge("snipdb_storage_blob_bytes", "Bytes of blob files, which hold the embeddings.", float64(s.BlobBytes))
	send.gauge("snipdb_storage_blob_garbage_bytes", "Bytes of blob files that are no longer used.",
		float64(s.BlobGarbageBytes))
	send.gauge("snipdb_storage_running_compactions", "Running compactions.", float64(s.RunningCompactions))
	send.gauge("snipdb_storage_running_flushes", "Running flushes.", float64(s.RunningFlushes))
	send.gauge("snipdb_storage_background_errors",
		"Errors of RocksDB's background work since the start, plus 1 while a read keeps failing.",
		float64(s.BackgroundErrors))
	send.gauge("snipdb_storage_compaction_missing_bytes",
		"Free disk space that the node lacks to compact its files; 0 unless a compaction has found no room.",
		float64(s.MissingBytes))
	jammed := 0.0
	if s.Jammed {
		jammed = 1
	}
	send.gauge("snipdb_storage_jammed", "1 while compactions that lack disk space hold up writes.", jammed)
	send.gauge("snipdb_storage_open_views", "Open read views.", float64(s.Snapshots))
	send.gauge("snipdb_storage_oldest_view_timestamp_seconds",
		"Unix time at which the oldest open view was made; 0 for none.",
		float64(s.OldestSnapshotUnixS))
	send.gauge("snipdb_storage_filter_memory_bytes", "Bytes of the filter indexes.", float64(s.Filters.Bytes))
	send.gauge("snipdb_storage_filter_memory_limit_bytes", "Limit of the filter indexes (half of --vector-memory).",
		float64(s.Filters.LimitBytes))
	send.counter("snipdb_storage_filter_misses_total",
		"Filters that were evaluated by reading documents, because the filter index was being loaded or doesn't fit.",
		float64(s.Filters.Misses))
	send.gauge("snipdb_storage_filter_unindexed_collections",
		"Collections that are being filtered without an index, because it doesn't fit.", float64(s.Filters.Lost))
	send.gauge("snipdb_storage_vector_memory_bytes", "Bytes of cached vectors.", float64(s.VectorBytes))
	send.gauge("snipdb_storage_vector_memory_limit_bytes", "Limit of cached vectors (--vector-memory).",
		float64(s.VectorLimitBytes))
	send.counter("snipdb_storage_vector_loads_total", "Searches that had to load vectors into the cache.",
		float64(s.VectorLoads))
	send.gauge("snipdb_storage_vector_loading_collections",
		"Collections whose vectors are still to be loaded into the cache after the start.", float64(s.VectorsLoading))
	send.counter("snipdb_storage_vector_misfits_total",
		"Searches that read vectors from disk, because the cache has no room for those of the searched owners.",
		float64(s.VectorMisfits))
	send.gauge("snipdb_storage_word_segments", "Segments of all text indexes.", float64(s.WordSegments))
	send.gauge("snipdb_storage_word_delta_bytes", "Bytes of the text indexes that are only in memory.",
		float64(s.WordDeltaBytes))
	send.gauge("snipdb_storage_word_cache_bytes", "Bytes of cached postings of the text indexes.",
		float64(s.WordCacheBytes))
	send.gauge("snipdb_storage_vocabulary_bytes", "Bytes of the words in which searches look up word forms and typos.",
		float64(s.VocabularyBytes))
	send.gauge("snipdb_storage_reindexing_collections", "Collections whose text index is being rebuilt.",
		float64(s.Reindexing))
	for name, f := range s.Families {
		family := func(metric, help string, value uint64) {
			send.labelled(prometheus.GaugeValue, "snipdb_storage_family_"+metric, help, "family", name, value)
		}
		family("l0_files", "Level-0 files of a column family.", f.L0Files)
		family("live_sst_bytes", "Bytes of live SST files of a column family.", f.LiveSSTBytes)
		family("blob_bytes", "Bytes of blob files of a column family.", f.BlobBytes)
		family("keys", "Estimated keys of a column family.", f.EstimatedKeys)
	}
}

func collectFiles(send sender, d *storage.Detail) {
	for level := range storage.Levels {
		send.labelled(prometheus.GaugeValue, "snipdb_storage_level_files", "Data files of a level.",
			"level", strconv.Itoa(level), d.LevelFiles[level])
		send.labelled(prometheus.GaugeValue, "snipdb_storage_level_bytes", "Bytes of data files of a level.",
			"level", strconv.Itoa(level), d.LevelBytes[level])
	}
	send.gauge("snipdb_storage_table_reader_bytes", "Estimated memory of open data files outside the block cache.",
		float64(d.TableReaderBytes))
	send.gauge("snipdb_storage_wal_bytes", "Bytes of the write-ahead log, which a restart reads.", float64(d.WALBytes))
	stalls := func(cause string, value uint64) {
		send.labelled(prometheus.CounterValue, "snipdb_storage_stalls_total",
			"Times that a column family exceeded a limit at which RocksDB slows or stops writes.", "cause", cause, value)
	}
	stalls("l0_slowdown", d.Stalls.L0Slowdowns)
	stalls("l0_stop", d.Stalls.L0Stops)
	stalls("memtables_slowdown", d.Stalls.MemtableSlowdowns)
	stalls("memtables_stop", d.Stalls.MemtableStops)
	stalls("debt_slowdown", d.Stalls.PendingSlowdowns)
	stalls("debt_stop", d.Stalls.PendingStops)
}

// collectShared sends the block cache's size and RocksDB's own counters.
func collectShared(send sender, s storage.SharedStats) {
	send.gauge("snipdb_storage_block_cache_bytes", "Bytes in the block cache.", float64(s.BlockCacheBytes))
	send.gauge("snipdb_storage_block_cache_pinned_bytes", "Bytes of the block cache that are in use.",
		float64(s.BlockCachePinnedBytes))
	send.gauge("snipdb_storage_block_cache_capacity_bytes", "Size limit of the block cache.",
		float64(s.BlockCacheCapacityBytes))
	collectCounters(send, &s.Counters)
}

func collectCounters(send sender, c *storage.Counters) {
	cache := func(kind string, hits, misses uint64) {
		send.labelled(prometheus.CounterValue, "snipdb_storage_block_cache_hits_total",
			"Blocks found in the block cache.", "kind", kind, hits)
		send.labelled(prometheus.CounterValue, "snipdb_storage_block_cache_misses_total",
			"Blocks read from a file because they weren't in the block cache.", "kind", kind, misses)
	}
	cache("data", c.DataHits, c.DataMisses)
	cache("index", c.IndexHits, c.IndexMisses)
	cache("filter", c.FilterHits, c.FilterMisses)

	counter := func(name, help string, value uint64) {
		send.counter("snipdb_storage_"+name, help, float64(value))
	}
	counter("block_cache_add_failures_total", "Blocks that didn't fit into a full block cache.", c.BlockAddFailures)
	counter("bloom_useful_total", "File lookups that a Bloom filter avoided.", c.BloomUseful)
	counter("bloom_positives_total", "File lookups that a Bloom filter didn't avoid.", c.BloomPositives)
	counter("bloom_true_positives_total", "File lookups that a Bloom filter didn't avoid and that found the key.",
		c.BloomTruePositives)
	counter("blob_read_bytes_total", "Bytes read from blob files.", c.BlobReadBytes)
	counter("rows_read_total", "Rows looked up or scanned, in memory or on the disk.", c.RowsRead())
	counter("file_opens_total", "Data files opened.", c.FileOpens)

	counter("user_written_bytes_total", "Bytes written by the state machine, before write amplification.", c.UserBytes)
	counter("wal_written_bytes_total", "Bytes written to the write-ahead log.", c.WALBytes)
	counter("flush_written_bytes_total", "Bytes written by flushes, including blob files.", c.FlushBytes)
	counter("compaction_read_bytes_total", "Bytes read by compactions.", c.CompactionReadBytes)
	counter("compaction_written_bytes_total", "Bytes written by compactions, including blob files.",
		c.CompactionWrittenBytes)
	counter("blob_written_bytes_total", "Bytes written to blob files.", c.BlobWrittenBytes)
	counter("blob_relocated_bytes_total", "Bytes that compactions moved out of old blob files.", c.BlobRelocatedBytes)
	send.counter("snipdb_storage_stall_seconds_total",
		"Time that writes waited because RocksDB slowed or stopped them.",
		float64(c.StallMicros)/1e6)
	counter("rate_limiter_drains_total", "Tenths of a second in which background work used its whole rate limit.",
		c.RateLimiterDrains)
}

// registerReady adds the gauge that says what /readyz says.
func registerReady(registerer prometheus.Registerer, ready func() error) {
	o := prometheus.GaugeOpts{Name: "snipdb_cluster_ready", Help: "1 if this node is ready."}
	promauto.With(registerer).NewGaugeFunc(o, func() float64 {
		if ready() != nil {
			return 0
		}
		return 1
	})
}
