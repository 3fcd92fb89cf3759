// Compactions on request. The C API neither reports their errors, nor cancels
// them, nor says which blob files they clean up.

#include <rocksdb/sst_file_reader.h>

#include <cstring>
#include <string>

#include "native.h"
#include "native_shared.h"

using namespace ROCKSDB_NAMESPACE;

extern "C" {

size_t snip_live_blob_bytes(rocksdb_t* db, rocksdb_column_family_handle_t* cf,
                            int64_t* sizes, size_t len) {
  ColumnFamilyMetaData family;
  db->rep->GetColumnFamilyMetaData(cf->rep, &family);
  const auto& files = family.blob_files;  // in the order of their numbers
  for (size_t i = 0; i < files.size() && i < len; i++) {
    sizes[i] = files[i].blob_file_size - files[i].garbage_blob_bytes;
  }
  return files.size();
}

uint64_t snip_oldest_blob_file(rocksdb_t* db,
                               rocksdb_column_family_handle_t* cf) {
  ColumnFamilyMetaData family;
  db->rep->GetColumnFamilyMetaData(cf->rep, &family);
  return family.blob_files.empty() ? 0 : family.blob_files[0].blob_file_number;
}

void snip_compact(rocksdb_t* db, rocksdb_column_family_handle_t* cf,
                  double blobs, int newer_too, char** err) {
  CompactRangeOptions o;
  o.max_subcompactions = 1;  // clients need the other cores
  o.blob_garbage_collection_policy = BlobGarbageCollectionPolicy::kDisable;
  if (blobs > 0) {
    o.blob_garbage_collection_policy = BlobGarbageCollectionPolicy::kForce;
    o.blob_garbage_collection_age_cutoff = blobs;
    o.bottommost_level_compaction =
        newer_too ? BottommostLevelCompaction::kForce
                  : BottommostLevelCompaction::kForceOptimized;
  }
  Status s = db->rep->CompactRange(o, cf->rep, nullptr, nullptr);
  if (!s.ok()) {
    *err = strdup(s.ToString().c_str());
  }
}

void snip_compact_range(rocksdb_t* db, rocksdb_column_family_handle_t* cf,
                        const char* lo, size_t lolen, const char* hi,
                        size_t hilen, char** err) {
  CompactRangeOptions o;
  o.max_subcompactions = 1;
  // Otherwise a file that overlaps no other moves to the last level as it is,
  // with its tombstones.
  o.bottommost_level_compaction = BottommostLevelCompaction::kForceOptimized;
  // RocksDB's check for free space doesn't count the blobs that a compaction
  // copies, so their garbage is left to Store.Reclaim.
  o.blob_garbage_collection_policy = BlobGarbageCollectionPolicy::kDisable;
  Slice first(lo, lolen), last(hi, hilen);
  Status s = db->rep->CompactRange(o, cf->rep, lolen > 0 ? &first : nullptr,
                                   hilen > 0 ? &last : nullptr);
  if (!s.ok()) {
    *err = strdup(s.ToString().c_str());
  }
}

double snip_dead_share(rocksdb_t* db, rocksdb_column_family_handle_t* cf,
                       const char* path, size_t pathlen, const char* from,
                       size_t fromlen, size_t bytes) {
  SstFileReader file((Options()));
  if (!file.Open(std::string(path, pathlen)).ok()) {
    return 0;  // a compaction may have deleted it
  }
  ReadOptions o;
  o.fill_cache = false;
  std::unique_ptr<Iterator> rows(file.NewIterator(o));
  size_t all = 0;
  size_t dead = 0;
  // The key may lie between a large row and the end of that row's block.
  rows->SeekForPrev(Slice(from, fromlen));
  if (!rows->Valid()) {
    rows->SeekToFirst();
  }
  if (!rows->Valid()) {
    return 0;
  }
  // One iterator follows the file's rows through the database, because a Get
  // that bypasses the block cache would read a whole block for each row. It
  // gives up in a run of tombstones, which may be far longer than the sample.
  o.total_order_seek = true;
  o.max_skippable_internal_keys = 8;
  std::unique_ptr<Iterator> live(db->rep->NewIterator(o, cf->rep));
  auto is_behind = [&] {
    return live->Valid() && live->key().compare(rows->key()) < 0;
  };
  auto gave_up = [&] { return live->status().IsIncomplete(); };
  for (live->Seek(rows->key()); rows->Valid() && all < bytes; rows->Next()) {
    if (is_behind()) {
      live->Next();
    }
    if (is_behind() || gave_up()) {
      live->Seek(rows->key());
    }
    if (!live->status().ok() && !gave_up()) {
      break;  // a row that can't be read isn't known to be dead
    }
    size_t size = rows->key().size() + rows->value().size();
    all += size;
    if (!live->Valid() || live->key() != rows->key() ||
        live->value() != rows->value()) {
      dead += size;
    }
  }
  return all == 0 ? 0 : static_cast<double>(dead) / all;
}

void snip_compact_allow(rocksdb_t* db, int on) {
  if (on) {
    db->rep->EnableManualCompaction();
  } else {
    db->rep->DisableManualCompaction();
  }
}

}  // extern "C"
