# What each option in storage/internal/rocks/options_table.go means, and how to recognize a bad value.
block_cache_bytes:
  meaning: "cache for uncompressed data, index and filter blocks"
  symptoms: >-
    too small: `snipdb_storage_block_cache_misses_total{kind="data"}` grows nearly as fast as the hits
write_buffer_manager_bytes:
  meaning: "total size of all memtables; at this limit, the oldest memtable is flushed"
  symptoms: >-
    too small: many small flushes raise `snipdb_storage_l0_files`; too large: `snipdb_process_held_memory_bytes` nears
    its limit
rate_limiter_bytes_per_sec:
  meaning: "I/O limit of flushes and compactions, so that they don't delay the Raft log; 0 means no limit"
  symptoms: >-
    too low: `snipdb_storage_rate_limiter_drains_total` and `snipdb_storage_pending_compaction_bytes` grow; too high:
    `snipdb_cluster_log_write_seconds` peaks during compactions
max_background_jobs:
  meaning: "threads for flushes and compactions"
  symptoms: >-
    too few: `snipdb_storage_pending_compaction_bytes` grows with CPU to spare; too many: requests lack CPU
    (`process_cpu_seconds_total`)
max_subcompactions:
  meaning: "threads per compaction of level 0"
  symptoms: >-
    too few: `snipdb_storage_l0_files` stays high while only one of `snipdb_storage_running_compactions` works
max_total_wal_size:
  meaning: "size of the write-ahead log that triggers a flush"
  symptoms: >-
    too large: slow restarts, because `snipdb_storage_wal_bytes` is read again; too small: many small files in
    `snipdb_storage_l0_files`
max_open_files:
  meaning: "how many data files stay open; -1 means all. Must be below the process's limit of open files"
  symptoms: >-
    too small: `snipdb_storage_file_opens_total` grows with reads; too large: `process_open_fds` nears `process_max_fds`
compaction_readahead_size:
  meaning: "read size of compactions"
  symptoms: >-
    too small for a spinning or network disk: `snipdb_storage_compaction_read_bytes_total` grows slowly
use_direct_io_for_flush_and_compaction:
  meaning: "keep flushes and compactions out of the page cache"
  symptoms: >-
    false: reads get slower during compactions (`snipdb_httpapi_request_duration_seconds`); true on a slow disk:
    `snipdb_storage_immutable_memtables` grows
write_buffer_size:
  meaning: "size of a memtable; the default is at most a third of write_buffer_manager_bytes"
  symptoms: >-
    too small: `snipdb_storage_l0_files` and write amplification grow; too large: slow restarts, because
    `snipdb_storage_wal_bytes` grows
max_write_buffer_number:
  meaning: "memtables per column family; writes stop when all are full"
  symptoms: >-
    too few: `snipdb_storage_stalls_total` grows with cause memtables_slowdown or memtables_stop
level0_file_num_compaction_trigger:
  meaning: "files in level 0 that start a compaction"
  symptoms: >-
    too low: write amplification, `snipdb_storage_compaction_written_bytes_total` against
    `snipdb_storage_user_written_bytes_total`; too high: slow reads
level0_slowdown_writes_trigger:
  meaning: "files in level 0 at which RocksDB slows down writes"
  symptoms: >-
    too low: short bursts of `snipdb_storage_stalls_total{cause="l0_slowdown"}`; too high: slow reads with that many
    `snipdb_storage_l0_files`
level0_stop_writes_trigger:
  meaning: "files in level 0 at which RocksDB stops writes"
  symptoms: >-
    too low: `snipdb_storage_stalls_total{cause="l0_stop"}` grows
soft_pending_compaction_bytes_limit:
  meaning: "compaction debt at which RocksDB slows down writes"
  symptoms: >-
    too low: `snipdb_storage_stalls_total{cause="debt_slowdown"}` grows during imports; too high:
    `snipdb_storage_pending_compaction_bytes` fills the disk
hard_pending_compaction_bytes_limit:
  meaning: "compaction debt at which RocksDB stops writes"
  symptoms: >-
    too low: `snipdb_storage_stalls_total{cause="debt_stop"}` grows
target_file_size_base:
  meaning: "size of a data file"
  symptoms: >-
    too small: thousands of `snipdb_storage_level_files`; too large: single compactions take long
max_bytes_for_level_base:
  meaning: "size of the first level below level 0, which each compaction of level 0 rewrites"
  symptoms: >-
    too small: many levels in `snipdb_storage_level_bytes`; too large: `snipdb_storage_l0_files` stays high
compression:
  meaning: "compression of all levels but the last"
  symptoms: >-
    useless: `snipdb_storage_level_bytes` is hardly smaller than without compression; too strong: compactions use much
    CPU
bottommost_compression:
  meaning: "compression of the last level, which holds most of the data"
  symptoms: >-
    too weak: the last level in `snipdb_storage_level_bytes` is too large for the disk; too strong: reads and
    compactions use much CPU
min_blob_size:
  meaning: "smallest value stored in a blob file; a vector has 4 bytes per dimension"
  symptoms: >-
    too large: vectors are in `snipdb_storage_family_live_sst_bytes{family="embeddings"}` instead of
    `snipdb_storage_blob_bytes`
blob_file_size:
  meaning: "size of a blob file"
  symptoms: >-
    too large: `snipdb_storage_blob_garbage_bytes` stays high; too small: thousands of .blob files
blob_garbage_collection_age_cutoff:
  meaning: >-
    share of the blob files, oldest first, that compactions rewrite even if they hold no garbage; with 0, the node
    rewrites blob files only when a fifth of its files is garbage
  symptoms: >-
    too low: `snipdb_storage_blob_garbage_bytes` stays above half of `snipdb_storage_blob_bytes`; too high:
    `snipdb_storage_blob_relocated_bytes_total` grows as fast as `snipdb_storage_blob_written_bytes_total`
blob_garbage_collection_force_threshold:
  meaning: "share of garbage in the oldest blob files that forces a compaction; if set, the age cutoff defaults to 0.25"
  symptoms: >-
    too high: `snipdb_storage_blob_garbage_bytes` stays high; too low: `snipdb_storage_blob_relocated_bytes_total` keeps
    growing
block_size:
  meaning: "size of a block before compression, the smallest unit read from disk"
  symptoms: >-
    too large: `snipdb_storage_block_cache_misses_total{kind="data"}` grows with a full cache; too small: the misses of
    the kind index grow with a full cache
bloom_bits_per_key:
  meaning: "size of the Bloom filters; 10 bits give 1 % false positives, and 0 turns the filters off"
  symptoms: >-
    too small: `snipdb_storage_bloom_positives_total` minus `snipdb_storage_bloom_true_positives_total` exceeds 2 % of
    `snipdb_storage_bloom_useful_total`
partition_filters:
  meaning: "split indexes and filters, so that large ones needn't be in memory as a whole"
  symptoms: >-
    false with large files: each miss in `snipdb_storage_block_cache_misses_total{kind="filter"}` reads megabytes
