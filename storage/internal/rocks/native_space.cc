// Hides a full disk from RocksDB. It writes its files through a file system
// that waits for space, so a write to a full disk is slow but doesn't fail.
//
// After a failed write, RocksDB can't use the database until it is opened
// again, and Debian's library, which has assertions on, aborts when it uses the
// file again (WritableFileWriter::AssertFalse...). Most often that is RocksDB's
// own LOG, which is written at each flush and which nobody needs. Without
// space, its lines are dropped.
//
// Any other failed write, and any failed sync, ends the process. Its thread
// waits here until the program has logged the error and exits.

#include <rocksdb/env.h>
#include <rocksdb/file_system.h>
#include <rocksdb/options.h>
#include <rocksdb/sst_file_manager.h>

#include <algorithm>
#include <atomic>
#include <chrono>
#include <condition_variable>
#include <cstring>
#include <memory>
#include <mutex>
#include <string>
#include <thread>

#include "native.h"
#include "native_shared.h"

namespace {

using ROCKSDB_NAMESPACE::Env;
using ROCKSDB_NAMESPACE::FileOptions;
using ROCKSDB_NAMESPACE::FileSystem;
using ROCKSDB_NAMESPACE::FileSystemWrapper;
using ROCKSDB_NAMESPACE::FSWritableFile;
using ROCKSDB_NAMESPACE::FSWritableFileOwnerWrapper;
using ROCKSDB_NAMESPACE::IODebugContext;
using ROCKSDB_NAMESPACE::IOOptions;
using ROCKSDB_NAMESPACE::IOStatus;
using ROCKSDB_NAMESPACE::NewCompositeEnv;
using ROCKSDB_NAMESPACE::NewSstFileManager;
using ROCKSDB_NAMESPACE::Slice;

constexpr auto kRetry = std::chrono::milliseconds(20);

// The state of the process. It is never freed: threads of RocksDB may outlive
// the end of main.
struct Space {
  std::atomic<bool> wait{false};         // files opened from now on wait
  std::atomic<uint64_t> waiting{0};      // threads that wait for space now
  std::atomic<uint64_t> waits{0};        // how often a thread had to wait
  std::mutex mu;                         // guards the fields below
  std::string file;                      // what the last one wanted to write
  std::string failure;                   // the first other error
  uint64_t events = 0;                   // see snip_space_await_event
  std::condition_variable changed;       // of events
};

Space& space() {
  static auto* s = new Space;
  return *s;
}

void signalEvent() {
  auto& sp = space();
  std::lock_guard<std::mutex> lock(sp.mu);
  sp.events++;
  sp.changed.notify_all();
}

bool full(const IOStatus& s) {
  // EDQUOT has no subcode of its own.
  return s.IsNoSpace() ||
         (!s.ok() && s.ToString().find("quota exceeded") != std::string::npos);
}

// beginWait notes that a thread waits for space, and endWait that it has some.
void beginWait(const std::string& name) {
  auto& sp = space();
  {
    std::lock_guard<std::mutex> lock(sp.mu);
    sp.file = name;
  }
  sp.waits++;
  sp.waiting++;
  signalEvent();
}

void endWait() { space().waiting--; }

// retry repeats an operation until there is space for it.
template <class F>
IOStatus retry(const std::string& name, F op) {
  IOStatus s = op();
  if (!full(s)) {
    return s;
  }
  beginWait(name);
  do {
    std::this_thread::sleep_for(kRetry);
    s = op();
  } while (full(s));
  endWait();
  return s;
}

// fatal reports an error after which RocksDB must not go on, and never returns.
IOStatus fatal(const std::string& name, const char* what, const IOStatus& s) {
  if (s.ok() || s.IsNotSupported()) {
    return s;
  }
  {
    std::lock_guard<std::mutex> lock(space().mu);
    if (space().failure.empty()) {
      space().failure = std::string(what) + " " + name + ": " + s.ToString();
    }
  }
  signalEvent();
  for (;;) {
    std::this_thread::sleep_for(std::chrono::hours(1));
  }
}

// WaitingFile is a file that waits for space. It keeps its own size and writes
// at an offset, so a write that was partly done can be repeated.
class WaitingFile : public FSWritableFileOwnerWrapper {
 public:
  WaitingFile(std::unique_ptr<FSWritableFile>&& f, const std::string& name)
      : FSWritableFileOwnerWrapper(std::move(f)), name_(name) {}

  IOStatus Append(const Slice& data, const IOOptions& o,
                  IODebugContext* dbg) override {
    return PositionedAppend(data, size_, o, dbg);
  }
  IOStatus Append(const Slice& data, const IOOptions& o,
                  const ROCKSDB_NAMESPACE::DataVerificationInfo&,
                  IODebugContext* dbg) override {
    return Append(data, o, dbg);
  }
  IOStatus PositionedAppend(const Slice& data, uint64_t offset,
                            const IOOptions& o, IODebugContext* dbg) override {
    IOStatus s = retry(name_, [&] {
      return target()->PositionedAppend(data, offset, o, dbg);
    });
    if (s.ok()) {
      size_ = offset + data.size();
    }
    return fatal(name_, "write", s);
  }
  IOStatus PositionedAppend(const Slice& data, uint64_t offset,
                            const IOOptions& o,
                            const ROCKSDB_NAMESPACE::DataVerificationInfo&,
                            IODebugContext* dbg) override {
    return PositionedAppend(data, offset, o, dbg);
  }
  IOStatus Truncate(uint64_t size, const IOOptions& o,
                    IODebugContext* dbg) override {
    size_ = size;
    return fatal(name_, "truncate", target()->Truncate(size, o, dbg));
  }
  // A sync is not repeated: after a failed one the kernel may have dropped the
  // data, and the next sync would succeed.
  IOStatus Sync(const IOOptions& o, IODebugContext* dbg) override {
    return fatal(name_, "sync", target()->Sync(o, dbg));
  }
  IOStatus Fsync(const IOOptions& o, IODebugContext* dbg) override {
    return fatal(name_, "sync", target()->Fsync(o, dbg));
  }
  IOStatus RangeSync(uint64_t offset, uint64_t n, const IOOptions& o,
                     IODebugContext* dbg) override {
    return fatal(name_, "sync", target()->RangeSync(offset, n, o, dbg));
  }
  IOStatus Close(const IOOptions& o, IODebugContext* dbg) override {
    return fatal(name_, "close", target()->Close(o, dbg));
  }
  // Don't preallocate. RocksDB would reserve 70 MiB for each write-ahead log,
  // however little it writes there.
  void PrepareWrite(size_t, size_t, const IOOptions&,
                    IODebugContext*) override {}

 private:
  const std::string name_;
  uint64_t size_ = 0;  // a file has one writer at a time
};

// LossyFile is RocksDB's own LOG, which drops lines that it can't write.
class LossyFile : public FSWritableFileOwnerWrapper {
 public:
  using FSWritableFileOwnerWrapper::FSWritableFileOwnerWrapper;

  IOStatus Append(const Slice& data, const IOOptions& o,
                  IODebugContext* dbg) override {
    target()->Append(data, o, dbg).PermitUncheckedError();
    return IOStatus::OK();
  }
  IOStatus Append(const Slice& data, const IOOptions& o,
                  const ROCKSDB_NAMESPACE::DataVerificationInfo&,
                  IODebugContext* dbg) override {
    return Append(data, o, dbg);
  }
  IOStatus Flush(const IOOptions& o, IODebugContext* dbg) override {
    target()->Flush(o, dbg).PermitUncheckedError();
    return IOStatus::OK();
  }
  IOStatus Close(const IOOptions& o, IODebugContext* dbg) override {
    target()->Close(o, dbg).PermitUncheckedError();
    return IOStatus::OK();
  }
};

// makingLog is true while this thread creates the file LOG.
thread_local bool makingLog = false;

class WaitingFileSystem : public FileSystemWrapper {
 public:
  using FileSystemWrapper::FileSystemWrapper;
  const char* Name() const override { return "WaitingFileSystem"; }

  // Only new files wait. RocksDB never reopens the files of this kind.
  IOStatus NewWritableFile(const std::string& f, const FileOptions& o,
                           std::unique_ptr<FSWritableFile>* r,
                           IODebugContext* dbg) override {
    if (makingLog) {
      IOStatus s = target()->NewWritableFile(f, o, r, dbg);
      if (s.ok()) {
        r->reset(new LossyFile(std::move(*r)));
      }
      return s;
    }
    if (!space().wait || o.use_mmap_writes) {
      return target()->NewWritableFile(f, o, r, dbg);
    }
    IOStatus s =
        retry(f, [&] { return target()->NewWritableFile(f, o, r, dbg); });
    if (s.ok()) {
      r->reset(new WaitingFile(std::move(*r), f));
    }
    return s;
  }
  // The target's own NewLogger would not call our NewWritableFile.
  IOStatus NewLogger(const std::string& f, const IOOptions& o,
                     std::shared_ptr<ROCKSDB_NAMESPACE::Logger>* r,
                     IODebugContext* dbg) override {
    makingLog = true;
    IOStatus s = FileSystem::NewLogger(f, o, r, dbg);
    makingLog = false;
    return s;
  }
  IOStatus RenameFile(const std::string& from, const std::string& to,
                      const IOOptions& o, IODebugContext* dbg) override {
    auto op = [&] { return target()->RenameFile(from, to, o, dbg); };
    // RocksDB renames LOG to LOG.old.<time>.
    bool log = from.compare(from.rfind('/') + 1, 3, "LOG") == 0;
    return space().wait && !log ? retry(to, op) : op();
  }
};

Env* waitingEnv() {
  static Env* env = NewCompositeEnv(std::make_shared<WaitingFileSystem>(
                                        FileSystem::Default()))
                        .release();
  return env;
}

// noLimit is a size limit that all files together never reach. Without any
// limit, RocksDB doesn't check the room for compactions. With a lower one,
// flushes could fail.
constexpr uint64_t noLimit = uint64_t{1} << 62;

}  // namespace

// RoomKeeper sets the room of compactions, and is the file system through which
// RocksDB deletes their inputs. RocksDB takes the size of a deleted file for
// new room, but the Raft snapshot may keep the file through a hard link. So
// the deletion of such a file gives no room.
class RoomKeeper : public FileSystemWrapper {
 public:
  using FileSystemWrapper::FileSystemWrapper;
  const char* Name() const override { return "RoomKeeper"; }

  // files makes all calls of DeleteFile, so it is alive during each.
  ROCKSDB_NAMESPACE::SstFileManager* files = nullptr;

  void SetRoom(uint64_t bytes) {
    std::lock_guard<std::mutex> lock(mu_);
    // RocksDB starts a compaction if all files, the outputs of running
    // compactions, its own inputs and the buffer are together below the limit.
    uint64_t unused = noLimit - files->GetTotalSize();
    buffer_ = unused - std::min(bytes, unused);
    files->SetCompactionBufferSize(buffer_);
  }

  IOStatus DeleteFile(const std::string& f, const IOOptions& o,
                      IODebugContext* dbg) override {
    uint64_t size = 0;
    uint64_t links = 0;
    if (GetFileSize(f, o, &size, dbg).ok() &&
        NumFileLinks(f, o, &links, dbg).ok() && links > 1) {
      std::lock_guard<std::mutex> lock(mu_);
      buffer_ += size;
      files->SetCompactionBufferSize(buffer_);
    }
    return target()->DeleteFile(f, o, dbg);
  }

 private:
  std::mutex mu_;  // guards buffer_
  uint64_t buffer_ = 0;
};

extern "C" {

void snip_space_wait(int on) { space().wait = on != 0; }

void snip_space_set_env(rocksdb_options_t* o) { o->rep.env = waitingEnv(); }

void snip_space_state(uint64_t* waiting, uint64_t* waits, char** file,
                      char** failure) {
  auto& sp = space();
  *waiting = sp.waiting;
  *waits = sp.waits;
  *file = *failure = nullptr;
  if (*waits > 0) {
    std::lock_guard<std::mutex> lock(sp.mu);
    *file = strdup(sp.file.c_str());
  }
  std::lock_guard<std::mutex> lock(sp.mu);
  if (!sp.failure.empty()) {
    *failure = strdup(sp.failure.c_str());
  }
}

uint64_t snip_space_waiting(void) { return space().waiting; }

uint64_t snip_space_await_event(uint64_t seen) {
  auto& sp = space();
  std::unique_lock<std::mutex> lock(sp.mu);
  sp.changed.wait(lock, [&] { return sp.events != seen; });
  return sp.events;
}

void snip_space_signal_event(void) { signalEvent(); }

void snip_space_begin_wait(const char* file) { beginWait(file); }

void snip_space_end_wait(void) { endWait(); }

void snip_shared_set_room(snip_shared* s, uint64_t bytes) {
  s->room->SetRoom(bytes);
}

}  // extern "C"

void snip_new_files(snip_shared* s) {
  s->room = std::make_shared<RoomKeeper>(waitingEnv()->GetFileSystem());
  s->files.reset(NewSstFileManager(waitingEnv(), s->room));
  s->room->files = s->files.get();
  s->files->SetMaxAllowedSpaceUsage(noLimit);
  // The sum that RocksDB compares with the limit can briefly be negative. It is
  // unsigned, so it would be huge, and the compaction would be refused for a
  // second. The buffer prevents that.
  s->room->SetRoom(noLimit / 2);
}
