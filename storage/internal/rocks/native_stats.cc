// RocksDB's statistics: the counters of the whole process, and the levels and
// stalls of a column family, which the C API only has as text.

#include <rocksdb/statistics.h>

#include <cstdlib>
#include <map>
#include <string>

#include "native.h"
#include "native_shared.h"

namespace {

// kTickers is in the order of the fields of Counters in counters.go.
const uint32_t kTickers[] = {
    ROCKSDB_NAMESPACE::BLOCK_CACHE_DATA_HIT,
    ROCKSDB_NAMESPACE::BLOCK_CACHE_DATA_MISS,
    ROCKSDB_NAMESPACE::BLOCK_CACHE_INDEX_HIT,
    ROCKSDB_NAMESPACE::BLOCK_CACHE_INDEX_MISS,
    ROCKSDB_NAMESPACE::BLOCK_CACHE_FILTER_HIT,
    ROCKSDB_NAMESPACE::BLOCK_CACHE_FILTER_MISS,
    ROCKSDB_NAMESPACE::BLOB_DB_CACHE_HIT,
    ROCKSDB_NAMESPACE::BLOB_DB_CACHE_MISS,
    ROCKSDB_NAMESPACE::BLOCK_CACHE_ADD_FAILURES,
    ROCKSDB_NAMESPACE::BLOB_DB_CACHE_ADD_FAILURES,
    ROCKSDB_NAMESPACE::BLOOM_FILTER_USEFUL,
    ROCKSDB_NAMESPACE::BLOOM_FILTER_FULL_POSITIVE,
    ROCKSDB_NAMESPACE::BLOOM_FILTER_FULL_TRUE_POSITIVE,
    ROCKSDB_NAMESPACE::BYTES_WRITTEN,
    ROCKSDB_NAMESPACE::WAL_FILE_BYTES,
    ROCKSDB_NAMESPACE::FLUSH_WRITE_BYTES,
    ROCKSDB_NAMESPACE::COMPACT_READ_BYTES,
    ROCKSDB_NAMESPACE::COMPACT_WRITE_BYTES,
    ROCKSDB_NAMESPACE::BLOB_DB_BLOB_FILE_BYTES_WRITTEN,
    ROCKSDB_NAMESPACE::BLOB_DB_BLOB_FILE_BYTES_READ,
    ROCKSDB_NAMESPACE::BLOB_DB_GC_BYTES_RELOCATED,
    ROCKSDB_NAMESPACE::STALL_MICROS,
    ROCKSDB_NAMESPACE::NUMBER_RATE_LIMITER_DRAINS,
    ROCKSDB_NAMESPACE::NO_FILE_OPENS,
    ROCKSDB_NAMESPACE::COMPACTION_CANCELLED,
    ROCKSDB_NAMESPACE::NUMBER_KEYS_READ,
    ROCKSDB_NAMESPACE::NUMBER_DB_SEEK,
    ROCKSDB_NAMESPACE::NUMBER_DB_NEXT,
    ROCKSDB_NAMESPACE::NUMBER_DB_PREV,
    ROCKSDB_NAMESPACE::NUMBER_MULTIGET_KEYS_READ,
};
constexpr size_t kTickerCount = sizeof(kTickers) / sizeof(kTickers[0]);

// number reads a value of a map property. A missing one is 0: RocksDB leaves
// out levels that were never used.
uint64_t number(const std::map<std::string, std::string>& map,
                const std::string& key) {
  auto at = map.find(key);
  return at == map.end()
             ? 0
             : static_cast<uint64_t>(std::strtod(at->second.c_str(), nullptr));
}

}  // namespace

extern "C" {

void snip_shared_count(snip_shared* s) {
  s->statistics = ROCKSDB_NAMESPACE::CreateDBStatistics();
  // Only counters, because histograms and timers read the clock in each call.
  s->statistics->set_stats_level(
      ROCKSDB_NAMESPACE::StatsLevel::kExceptHistogramOrTimers);
}

void snip_shared_set_statistics(snip_shared* s, rocksdb_options_t* o) {
  o->rep.statistics = s->statistics;
  // Don't keep a history of them, which takes up to 1 MiB.
  o->rep.stats_persist_period_sec = 0;
}

void snip_shared_counters(snip_shared* s, uint64_t* out, size_t n) {
  for (size_t i = 0; i < n && i < kTickerCount; i++) {
    out[i] = s->statistics->getTickerCount(kTickers[i]);
  }
}

int snip_add_levels(rocksdb_t* db, rocksdb_column_family_handle_t* cf,
                    snip_levels* sum) {
  std::map<std::string, std::string> map;
  if (!db->rep->GetMapProperty(cf->rep, "rocksdb.cfstats", &map)) {
    return 0;
  }
  for (int level = 0; level < SNIP_LEVELS; level++) {
    const std::string at = "compaction.L" + std::to_string(level) + ".";
    sum->files[level] += number(map, at + "NumFiles");
    sum->bytes[level] += number(map, at + "SizeBytes");
  }
  sum->l0_slowdowns += number(map, "io_stalls.level0_slowdown");
  sum->l0_stops += number(map, "io_stalls.level0_numfiles");
  sum->memtable_slowdowns += number(map, "io_stalls.memtable_slowdown");
  sum->memtable_stops += number(map, "io_stalls.memtable_compaction");
  sum->pending_slowdowns +=
      number(map, "io_stalls.slowdown_for_pending_compaction_bytes");
  sum->pending_stops +=
      number(map, "io_stalls.stop_for_pending_compaction_bytes");
  return 1;
}

}  // extern "C"
