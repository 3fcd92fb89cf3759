// What a scan can't learn from RocksDB's iterator: whether a read has failed,
// and how many tombstones it has stepped over.
//
// RocksDB 7.8's merging iterator drops the error of a level if it happens at
// the start of a file, or among rows that a range deletion covers. It goes on
// without that level, so the scan lacks rows or returns deleted ones, and its
// status is OK (fixed upstream by pull requests 11782 and 11786).
//
// So the linker wraps the two functions through which such an error passes
// (--wrap, see native.go), and they report it to the scan that runs on their
// thread. If a RocksDB has other names for them, linking fails.

#include <rocksdb/io_status.h>
#include <rocksdb/perf_context.h>
#include <rocksdb/status.h>

#include <cstring>

#include "native.h"

using ROCKSDB_NAMESPACE::IOStatus;
using ROCKSDB_NAMESPACE::Status;

namespace {

// Where the first failed read of this thread goes; null outside of scans.
thread_local char** watcher = nullptr;

void report(const Status& s) {
  if (!s.ok() && watcher != nullptr && *watcher == nullptr) {
    *watcher = strdup(s.ToString().c_str());
  }
}

}  // namespace

extern "C" {

// BlockFetcher::ReadBlockContents reads a block of a table file, verifies its
// checksum and decompresses it.
IOStatus __real__ZN7rocksdb12BlockFetcher17ReadBlockContentsEv(void* fetcher);
IOStatus __wrap__ZN7rocksdb12BlockFetcher17ReadBlockContentsEv(void* fetcher) {
  IOStatus s = __real__ZN7rocksdb12BlockFetcher17ReadBlockContentsEv(fetcher);
  report(s);
  return s;
}

// NewErrorInternalIterator<Slice> stands in for a table file that can't be
// opened.
void* __real__ZN7rocksdb24NewErrorInternalIteratorINS_5SliceEEEPNS_20InternalIteratorBaseIT_EERKNS_6StatusEPNS_5ArenaE(
    const Status& s, void* arena);
void* __wrap__ZN7rocksdb24NewErrorInternalIteratorINS_5SliceEEEPNS_20InternalIteratorBaseIT_EERKNS_6StatusEPNS_5ArenaE(
    const Status& s, void* arena) {
  report(s);
  return __real__ZN7rocksdb24NewErrorInternalIteratorINS_5SliceEEEPNS_20InternalIteratorBaseIT_EERKNS_6StatusEPNS_5ArenaE(
      s, arena);
}

void snip_watch_reads(char** failure) { watcher = failure; }

uint64_t snip_skipped_tombstones(void) {
  return ROCKSDB_NAMESPACE::get_perf_context()->internal_delete_skipped_count;
}

}  // extern "C"
