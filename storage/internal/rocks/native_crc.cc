// A faster CRC-32C. Debian builds RocksDB for any x86-64 processor, so its own
// uses tables and takes a third of the CPU time of a commit with vectors. This
// one uses the instruction of SSE 4.2.
//
// The linker's option --wrap in native.go replaces RocksDB's calls of
// rocksdb::crc32c::Extend by calls of __wrap_..., and __real_... is the
// original.

#include <cstddef>
#include <cstdint>
#include <cstring>

extern "C" {
uint32_t __real__ZN7rocksdb6crc32c6ExtendEjPKcm(uint32_t, const char*, size_t);
uint32_t __wrap__ZN7rocksdb6crc32c6ExtendEjPKcm(uint32_t, const char*, size_t);
}

#if defined(__x86_64__)
namespace {

__attribute__((target("sse4.2"))) uint32_t hardware(uint32_t init,
                                                    const char* p, size_t n) {
  uint64_t crc = init ^ 0xffffffffu;
  while (n > 0 && (reinterpret_cast<uintptr_t>(p) & 7) != 0) {
    crc = __builtin_ia32_crc32qi(static_cast<uint32_t>(crc),
                                 static_cast<unsigned char>(*p++));
    n--;
  }
  for (; n >= 8; n -= 8, p += 8) {
    uint64_t word;
    std::memcpy(&word, p, 8);
    crc = __builtin_ia32_crc32di(crc, word);
  }
  while (n-- > 0) {
    crc = __builtin_ia32_crc32qi(static_cast<uint32_t>(crc),
                                 static_cast<unsigned char>(*p++));
  }
  return static_cast<uint32_t>(crc) ^ 0xffffffffu;
}

}  // namespace
#endif

uint32_t __wrap__ZN7rocksdb6crc32c6ExtendEjPKcm(uint32_t init, const char* data,
                                                size_t n) {
#if defined(__x86_64__)
  static const bool usable = __builtin_cpu_supports("sse4.2");
  if (usable) {
    return hardware(init, data, n);
  }
#endif
  return __real__ZN7rocksdb6crc32c6ExtendEjPKcm(init, data, n);
}
