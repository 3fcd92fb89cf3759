// What RocksDB's C API lacks: one write buffer manager and one rate limiter for
// several databases, a block cache with a chosen number of shards, and the
// version of the linked library.

#include <cstdio>
#include <cstring>
#include <memory>
#include <string>

#include "native.h"
#include "native_shared.h"

using ROCKSDB_NAMESPACE::NewGenericRateLimiter;
using ROCKSDB_NAMESPACE::NewLRUCache;
using ROCKSDB_NAMESPACE::WriteBufferManager;

extern "C" {

snip_shared* snip_shared_new(size_t cache_bytes, int shard_bits,
                             size_t memtable_bytes,
                             int64_t rate_bytes_per_sec) {
  auto* s = new snip_shared;
  // The limit isn't strict: a full cache would then fail reads, and an iterator
  // may drop that error like any other (native_reads.cc).
  s->cache = NewLRUCache(cache_bytes, shard_bits, false);
  s->memtables = std::make_shared<WriteBufferManager>(memtable_bytes);
  if (rate_bytes_per_sec > 0) {
    s->limiter.reset(NewGenericRateLimiter(rate_bytes_per_sec));
  }
  snip_new_files(s);
  return s;
}

void snip_shared_free(snip_shared* s) { delete s; }

size_t snip_shared_cache_usage(snip_shared* s) { return s->cache->GetUsage(); }

size_t snip_shared_cache_pinned(snip_shared* s) {
  return s->cache->GetPinnedUsage();
}

size_t snip_shared_cache_capacity(snip_shared* s) {
  return s->cache->GetCapacity();
}

void snip_shared_resize(snip_shared* s, size_t cache_bytes,
                        size_t memtable_bytes) {
  s->cache->SetCapacity(cache_bytes);
  s->memtables->SetBufferSize(memtable_bytes);
}

void snip_shared_set_db(snip_shared* s, rocksdb_options_t* o) {
  o->rep.write_buffer_manager = s->memtables;
  o->rep.rate_limiter = s->limiter;
  o->rep.sst_file_manager = s->files;
  // There is no blob cache: the row cache has the vectors that searches read
  // again, and others come from the page cache nearly as quickly.
  // A restart is faster if it keeps replayed writes in memory.
  o->rep.avoid_flush_during_recovery = true;
  snip_space_set_env(o);
}

void snip_shared_set_table(snip_shared* s,
                           rocksdb_block_based_table_options_t* o) {
  o->rep.block_cache = s->cache;
}

const char* snip_rocksdb_version(void) {
  static const std::string version = ROCKSDB_NAMESPACE::GetRocksVersionAsString();
  return version.c_str();
}

}  // extern "C"
