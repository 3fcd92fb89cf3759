#include "scan.h"

#include <math.h>
#ifdef __linux__
#include <sys/mman.h>
#ifndef MADV_COLLAPSE
#define MADV_COLLAPSE 25  // Linux 6.1
#endif
#endif

// A dot kernel returns the exact dot product of a row and a query, and
// prefetches as many bytes from next on.
typedef int64_t (*dot_kernel)(const int8_t* a, const int16_t* b, int dim,
                              const int8_t* next);

static int64_t dot_portable(const int8_t* a, const int16_t* b, int dim,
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

// The 32-bit sums can't overflow, because the query's values are small enough.

__attribute__((target("avx2"))) static int64_t dot_avx2(const int8_t* a,
                                                        const int16_t* b,
                                                        int dim,
                                                        const int8_t* next) {
  __m256i s0 = _mm256_setzero_si256(), s1 = s0;
  for (int i = 0; i < dim; i += 64) {
    _mm_prefetch(next + i, _MM_HINT_T0);
    for (int step = 0; step < 64; step += 32) {
      const int j = i + step;
      __m256i a0 = _mm256_cvtepi8_epi16(_mm_loadu_si128((const void*)(a + j)));
      __m256i a1 =
          _mm256_cvtepi8_epi16(_mm_loadu_si128((const void*)(a + j + 16)));
      __m256i b0 = _mm256_loadu_si256((const void*)(b + j));
      __m256i b1 = _mm256_loadu_si256((const void*)(b + j + 16));
      s0 = _mm256_add_epi32(s0, _mm256_madd_epi16(a0, b0));
      s1 = _mm256_add_epi32(s1, _mm256_madd_epi16(a1, b1));
    }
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

int snip_level(void) {
  if (__builtin_cpu_supports("avx512bw") && __builtin_cpu_supports("avx512f")) {
    return SNIP_AVX512;
  }
  return __builtin_cpu_supports("avx2") ? SNIP_AVX2 : SNIP_PORTABLE;
}

static dot_kernel dot_of(int level) {
  return level >= SNIP_AVX512 ? dot_avx512
         : level == SNIP_AVX2 ? dot_avx2
                              : dot_portable;
}
#elif defined(__aarch64__)
#include <arm_neon.h>

// Like the AVX2 kernel, it has sixteen 32-bit sums, which can't overflow.
static int64_t dot_neon(const int8_t* a, const int16_t* b, int dim,
                        const int8_t* next) {
  int32x4_t s0 = vdupq_n_s32(0), s1 = s0, s2 = s0, s3 = s0;
  for (int i = 0; i < dim; i += 64) {
    __builtin_prefetch(next + i);
    for (int j = i; j < i + 64; j += 16) {
      int8x16_t bytes = vld1q_s8(a + j);
      int16x8_t a0 = vmovl_s8(vget_low_s8(bytes)), a1 = vmovl_high_s8(bytes);
      int16x8_t b0 = vld1q_s16(b + j), b1 = vld1q_s16(b + j + 8);
      s0 = vmlal_s16(s0, vget_low_s16(a0), vget_low_s16(b0));
      s1 = vmlal_high_s16(s1, a0, b0);
      s2 = vmlal_s16(s2, vget_low_s16(a1), vget_low_s16(b1));
      s3 = vmlal_high_s16(s3, a1, b1);
    }
  }
  return vaddlvq_s32(s0) + vaddlvq_s32(s1) + vaddlvq_s32(s2) + vaddlvq_s32(s3);
}

int snip_level(void) { return SNIP_NEON; }  // every arm64 CPU has it

static dot_kernel dot_of(int level) {
  return level >= SNIP_NEON ? dot_neon : dot_portable;
}
#else
int snip_level(void) { return SNIP_PORTABLE; }
#define dot_of(level) dot_portable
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

// A scan of consecutive rows prefetches so many bytes ahead, and a gather so
// many, rounded up to whole rows.
#define SCAN_AHEAD 4096
#define GATHER_AHEAD 2048

// match fills in a row's match, and returns whether the scan keeps it. If the
// formula of the bound changes, the ceilings in codes.c must still cover it.
static inline int match(int at, int64_t dot, const snip_row* r,
                        const snip_query* q, snip_match* m) {
  double scale = r->scale, error = r->error, norm = r->norm;
  double score = (double)dot * scale * q->scale;
  // By Cauchy-Schwarz. The last term covers the rounding here and in the exact
  // score.
  double bound = score + q->norm * error + q->error * (norm + error) +
                 SNIP_SLACK * q->norm * norm;
  if (q->euclidean) {
    double squares = q->norm * q->norm + norm * norm;
    double square = squares * (1 - SNIP_SLACK) - 2 * bound;
    bound = square > 0 ? -sqrt(square) : 0;
  }
  if (bound < q->min_bound || score < q->min_score) {
    return 0;
  }
  *m = (snip_match){at, score, bound};
  return 1;
}

int snip_scan(int level, const int8_t* bytes, const snip_row* rows, int n,
              int dim, const int16_t* query, const snip_query* q,
              snip_match* found) {
  const dot_kernel dot = dot_of(level);
  int count = 0;
  for (int i = 0; i < n; i++, bytes += dim) {
    count += match(i, dot(bytes, query, dim, bytes + SCAN_AHEAD), rows + i, q,
                   found + count);
  }
  return count;
}

int snip_gather(int level, uintptr_t addresses, int n, int dim,
                const int16_t* query, const snip_query* q, snip_match* found) {
  const dot_kernel dot = dot_of(level);
  const snip_address* rows = (const snip_address*)addresses;
  const int ahead = (GATHER_AHEAD + dim - 1) / dim;
  for (int i = 0; i < ahead && i < n; i++) {
    __builtin_prefetch(rows[i].row);
    for (int j = 0; j < dim; j += 64) {
      __builtin_prefetch(rows[i].bytes + j);
    }
  }
  int count = 0;
  for (int i = 0; i < n; i++) {
    const snip_address* next = &rows[i + ahead < n ? i + ahead : i];
    __builtin_prefetch(next->row);
    count += match(i, dot(rows[i].bytes, query, dim, next->bytes), rows[i].row,
                   q, found + count);
  }
  return count;
}

void snip_dots(int level, const int8_t* bytes, const float* scales,
               const int32_t* ids, int n, int dim, const int16_t* query,
               float query_scale, float* dots) {
  const dot_kernel dot = dot_of(level);
  for (int i = 0; i < n; i++) {
    const int8_t* row = bytes + (size_t)ids[i] * dim;
    const int8_t* next = i + 4 < n ? bytes + (size_t)ids[i + 4] * dim : row;
    dots[i] = dot(row, query, dim, next) * scales[ids[i]] * query_scale;
  }
}
