// The C side of package rocks: what grocksdb can't do (see storage/DESIGN.md,
// "What grocksdb lacks"), or what takes it several cgo calls instead of one.
#ifndef SNIPDB_NATIVE_H
#define SNIPDB_NATIVE_H

#include <stddef.h>
#include <stdint.h>

#include <rocksdb/c.h>

#ifdef __cplusplus
extern "C" {
#endif

// Errors are malloc'ed strings that the caller frees with snip_free_error.
void snip_free_error(char* err);

// snip_get returns 0 if the key is absent, 1 if the value was copied to buf,
// and 2 if it is longer than cap. Then snip_get_rest must be called with *rest.
int snip_get(rocksdb_t* db, rocksdb_readoptions_t* ro,
             rocksdb_column_family_handle_t* cf, const char* key, size_t klen,
             char* buf, size_t cap, size_t* vlen,
             rocksdb_pinnableslice_t** rest, char** err);
// snip_get_rest copies the value to buf, if buf is not NULL, and frees it.
void snip_get_rest(rocksdb_pinnableslice_t* rest, char* buf);

// snip_write writes a batch in RocksDB's own encoding.
void snip_write(rocksdb_t* db, rocksdb_writeoptions_t* wo, const char* rep,
                size_t len, char** err);

// A scan of the keys in [lo, hi). An empty bound means no bound. The scan has
// copies of its bounds, because RocksDB keeps pointers to them.
typedef struct snip_scan snip_scan;
enum {
  SNIP_REVERSE = 1,  // from the last key to the first
  SNIP_NO_FILL = 2,  // don't fill the block cache
  SNIP_KEYS = 4,     // values are not copied
};
snip_scan* snip_scan_open(rocksdb_t* db, rocksdb_column_family_handle_t* cf,
                          const rocksdb_snapshot_t* snapshot, const char* lo,
                          size_t lolen, const char* hi, size_t hilen,
                          int flags);
// snip_scan_fill copies rows to buf, each as
//   u32 key length | u32 value length | key | value   (lengths little-endian)
// and returns how many; 0 means the end, or an error in *err, or a row that
// needs *need bytes in an empty buffer. *tombstones is how many the scan has
// stepped over since it was opened.
int snip_scan_fill(snip_scan* s, char* buf, size_t cap, int max_rows,
                   size_t* used, size_t* need, uint64_t* tombstones,
                   char** err);
// snip_scan_drain reads up to max_rows rows, which checks their checksums.
int snip_scan_drain(snip_scan* s, int max_rows, char** err);
void snip_scan_close(snip_scan* s);

// snip_watch_reads makes the first failed read of this thread set *failure,
// until it is called with NULL. See native_reads.cc.
void snip_watch_reads(char** failure);
// snip_skipped_tombstones counts those that this thread's scans stepped over.
uint64_t snip_skipped_tombstones(void);

// What the databases of one process share: block cache, write buffer manager
// (the limit for all memtables) and rate limiter. RocksDB counts references, so
// it may be freed before the databases that use it.
typedef struct snip_shared snip_shared;
snip_shared* snip_shared_new(size_t cache_bytes, int shard_bits,
                             size_t memtable_bytes, int64_t rate_bytes_per_sec);
void snip_shared_free(snip_shared* s);
size_t snip_shared_cache_usage(snip_shared* s);
size_t snip_shared_cache_pinned(snip_shared* s);
size_t snip_shared_cache_capacity(snip_shared* s);
void snip_shared_resize(snip_shared* s, size_t cache_bytes,
                        size_t memtable_bytes);
void snip_shared_set_db(snip_shared* s, rocksdb_options_t* o);
void snip_shared_set_table(snip_shared* s,
                           rocksdb_block_based_table_options_t* o);

// snip_shared_count creates the counters. Only databases with
// snip_shared_set_statistics are counted. The counters belong to the shared
// parts, so they continue when one database replaces another.
void snip_shared_count(snip_shared* s);
void snip_shared_set_statistics(snip_shared* s, rocksdb_options_t* o);
// snip_shared_counters copies the first n counters, in the order of kTickers in
// native_stats.cc.
void snip_shared_counters(snip_shared* s, uint64_t* out, size_t n);

enum { SNIP_LEVELS = 7 };  // RocksDB's default for num_levels
typedef struct snip_levels {
  uint64_t files[SNIP_LEVELS], bytes[SNIP_LEVELS];
  // How often the column family slowed or stopped writes since the database
  // was opened, by reason.
  uint64_t l0_slowdowns, l0_stops, memtable_slowdowns, memtable_stops,
      pending_slowdowns, pending_stops;
} snip_levels;
// snip_add_levels adds the numbers of a column family to sum. It returns 0 if
// RocksDB doesn't have them.
int snip_add_levels(rocksdb_t* db, rocksdb_column_family_handle_t* cf,
                    snip_levels* sum);

// snip_live_blob_bytes returns the number of a column family's blob files. For
// the oldest len of them, it sets sizes to their bytes without garbage.
size_t snip_live_blob_bytes(rocksdb_t* db, rocksdb_column_family_handle_t* cf,
                            int64_t* sizes, size_t len);
// snip_oldest_blob_file returns the number of a column family's oldest blob
// file that is in use, or 0.
uint64_t snip_oldest_blob_file(rocksdb_t* db,
                               rocksdb_column_family_handle_t* cf);
// snip_compact compacts a column family down to its last level. blobs is the
// share of its blob files, the oldest, whose values are copied to new ones.
// Tables that are made meanwhile are left alone, unless newer_too is set.
void snip_compact(rocksdb_t* db, rocksdb_column_family_handle_t* cf,
                  double blobs, int newer_too, char** err);
// snip_compact_range compacts the keys from lo to hi, including both, down to
// the last level that has some. An empty bound means no bound.
void snip_compact_range(rocksdb_t* db, rocksdb_column_family_handle_t* cf,
                        const char* lo, size_t lolen, const char* hi,
                        size_t hilen, char** err);
// snip_dead_share reads about that many bytes of a table file, beginning with
// the last row up to the key from. It returns the share of them that is in rows
// which have been deleted or replaced, or 0 if the file can't be read.
double snip_dead_share(rocksdb_t* db, rocksdb_column_family_handle_t* cf,
                       const char* path, size_t pathlen, const char* from,
                       size_t fromlen, size_t bytes);
// snip_compact_allow(db, 0) makes compactions on request fail, also while they
// run, until snip_compact_allow(db, 1).
void snip_compact_allow(rocksdb_t* db, int on);

// Handling of a full disk; see native_space.cc. After snip_space_wait(1),
// writes to files that are opened from then on wait for space instead of
// failing. Any other error is reported by snip_space_state, and its thread
// waits until the process ends.
void snip_space_wait(int on);
// snip_space_set_env makes a database use this handling.
void snip_space_set_env(rocksdb_options_t* o);
// snip_space_state returns how many threads wait now, how often a thread had to
// wait, the file of the last one, and the first other error. The caller frees
// the texts, which may be NULL, with snip_free_error.
void snip_space_state(uint64_t* waiting, uint64_t* waits, char** file,
                      char** failure);
uint64_t snip_space_waiting(void);
// snip_space_await_event blocks until the number of events differs from seen,
// and returns it. An event is a write that begins to wait, any other error, or
// a call of snip_space_signal_event.
uint64_t snip_space_await_event(uint64_t seen);
void snip_space_signal_event(void);
// snip_space_begin_wait counts a thread that waits to write a file, until
// snip_space_end_wait.
void snip_space_begin_wait(const char* file);
void snip_space_end_wait(void);
// snip_shared_set_room limits the inputs of all running compactions together.
// They write their outputs before they delete their inputs.
void snip_shared_set_room(snip_shared* s, uint64_t bytes);

// snip_rocksdb_version returns the version of the linked library.
const char* snip_rocksdb_version(void);

#ifdef __cplusplus
}
#endif
#endif
