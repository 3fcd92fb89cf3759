#include "scan.h"

#include <math.h>
#ifdef __linux__
#include <sys/mman.h>
#ifndef MADV_COLLAPSE
#define MADV_COLLAPSE 25  // Linux 6.1
#endif
#endif

#define SLACK 1e-6

// Each dot fetches the bytes from next on, which are compared soon.

static int64_t dot_plain(const int8_t* a, const int16_t* b, int dim,
                         const int8_t* next) {
  int64_t sum = 0;
  for (int i = 0; i < dim; i += 64) {
    __builtin_prefetch(next + i);
    int32_t part = 0;  // 64 products of 127 and 32,767 fit
    for (int j = i; j < i + 64; j++) {
      part += (int32_t)a[j] * b[j];
    }
    sum += part;
  }
  return sum;
}

#if defined(__x86_64__)
#include <immintrin.h>

// The sums of 32 bits hold because Query keeps its numbers small enough.

__attribute__((target("avx2"))) static int64_t dot_avx2(const int8_t* a,
                                                        const int16_t* b,
                                                        int dim,
                                                        const int8_t* next) {
  __m256i s0 = _mm256_setzero_si256(), s1 = s0;
  for (int i = 0; i < dim; i += 32) {
    _mm_prefetch(next + i, _MM_HINT_T0);
    __m256i a0 = _mm256_cvtepi8_epi16(_mm_loadu_si128((const void*)(a + i)));
    __m256i a1 =
        _mm256_cvtepi8_epi16(_mm_loadu_si128((const void*)(a + i + 16)));
    __m256i b0 = _mm256_loadu_si256((const void*)(b + i));
    __m256i b1 = _mm256_loadu_si256((const void*)(b + i + 16));
    s0 = _mm256_add_epi32(s0, _mm256_madd_epi16(a0, b0));
    s1 = _mm256_add_epi32(s1, _mm256_madd_epi16(a1, b1));
  }
  int32_t lanes[16];
  _mm256_storeu_si256((void*)lanes, s0);
  _mm256_storeu_si256((void*)(lanes + 8), s1);
  int64_t sum = 0;
  for (int i = 0; i < 16; i++) {
    sum += lanes[i];
  }
  return sum;
}

__attribute__((target("avx512f,avx512bw"))) static int64_t dot_avx512(
    const int8_t* a, const int16_t* b, int dim, const int8_t* next) {
  __m512i s0 = _mm512_setzero_si512(), s1 = s0;
  for (int i = 0; i < dim; i += 64) {
    _mm_prefetch(next + i, _MM_HINT_T0);
    __m512i a0 =
        _mm512_cvtepi8_epi16(_mm256_loadu_si256((const void*)(a + i)));
    __m512i a1 =
        _mm512_cvtepi8_epi16(_mm256_loadu_si256((const void*)(a + i + 32)));
    __m512i b0 = _mm512_loadu_si512((const void*)(b + i));
    __m512i b1 = _mm512_loadu_si512((const void*)(b + i + 32));
    s0 = _mm512_add_epi32(s0, _mm512_madd_epi16(a0, b0));
    s1 = _mm512_add_epi32(s1, _mm512_madd_epi16(a1, b1));
  }
  __m512i low = _mm512_cvtepi32_epi64(_mm512_castsi512_si256(s0));
  low = _mm512_add_epi64(
      low, _mm512_cvtepi32_epi64(_mm512_extracti64x4_epi64(s0, 1)));
  low = _mm512_add_epi64(low,
                         _mm512_cvtepi32_epi64(_mm512_castsi512_si256(s1)));
  low = _mm512_add_epi64(
      low, _mm512_cvtepi32_epi64(_mm512_extracti64x4_epi64(s1, 1)));
  return _mm512_reduce_add_epi64(low);
}

int snip_levels(void) {
  if (__builtin_cpu_supports("avx512bw") &&
      __builtin_cpu_supports("avx512f")) {
    return 3;
  }
  return __builtin_cpu_supports("avx2") ? 2 : 1;
}

typedef int64_t (*dot_function)(const int8_t*, const int16_t*, int,
                                const int8_t*);
static dot_function dot_of(int level) {
  return level >= 3 ? dot_avx512 : level == 2 ? dot_avx2 : dot_plain;
}
#else
int snip_levels(void) { return 1; }
#define dot_of(level) dot_plain
typedef int64_t (*dot_function)(const int8_t*, const int16_t*, int,
                                const int8_t*);
#endif

void snip_huge_pages(const void* memory, size_t size) {
#ifdef __linux__
  const uintptr_t page = 2 << 20;
  uintptr_t from = (uintptr_t)memory & ~(page - 1);
  uintptr_t to = ((uintptr_t)memory + size + page - 1) & ~(page - 1);
  // Both are only hints. The second one is for pages that are there already,
  // because Go has used the memory before.
  (void)madvise((void*)from, to - from, MADV_HUGEPAGE);
  (void)madvise((void*)from, to - from, MADV_COLLAPSE);
#endif
}

// Rows that follow each other are fetched this many bytes ahead. If they are
// not in the processor's cache, a scan takes 55 us instead of 63 for a MB. With
// more than 2,048 it takes longer.
#define AHEAD 1024

int snip_scan(int level, const int8_t* bytes, const snip_row* rows,
              const int32_t* some, int from, int to, int dim,
              const int16_t* query, const snip_query* q, double floor,
              snip_candidate* found) {
  dot_function dot = dot_of(level);
  int count = 0;
  for (int at = from; at < to; at++) {
    int i = some ? some[at] : at;
    const int8_t* a = bytes + (size_t)i * dim;
    const int8_t* next =
        !some ? a + AHEAD : at + 1 < to ? bytes + (size_t)some[at + 1] * dim : a;
    const snip_row* r = &rows[i];
    double scale = r->scale, error = r->error, norm = r->norm;
    double product =
        (double)dot(a, query, dim, next) * scale * q->scale;
    // The last term is for what is rounded here and in the exact score.
    double bound = product + q->norm * error + q->error * (norm + error) +
                   SLACK * q->norm * norm;
    if (q->euclid) {
      double squares = q->norm * q->norm + norm * norm;
      double square = squares * (1 - SLACK) - 2 * bound;
      bound = square > 0 ? -sqrt(square) : 0;
    }
    if (bound >= floor) {
      found[count++] = (snip_candidate){i, bound};
    }
  }
  return count;
}
