#if !__has_include(<rocksdb/version.h>)
#error "the snipdb server needs RocksDB 7.8. In a copy of the source, use make build, or put deploy/libraries.sh before the go command. For snipctl alone: go install ./cmd/snipctl"
#else
#include <rocksdb/version.h>
#if ROCKSDB_MAJOR != 7
#error "the snipdb server needs RocksDB 7.8, and this machine has another version. In a copy of the source, use make build, or put deploy/libraries.sh before the go command"
#endif
#endif
