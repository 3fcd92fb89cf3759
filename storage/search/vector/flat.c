#include "flat.h"

#include <math.h>
#include <stddef.h>
#include <string.h>

// The query's values are within ±MOST, so the sum of 16 fits into a byte.
#define MOST 7

// A scan prefetches so many codes ahead.
#define AHEAD 32

#define INLINE static inline __attribute__((always_inline))

MULTIVERSIONED void snip_flat_encode(const float* restrict x, float offset,
                                     int dim, uint8_t* restrict code) {
  float squares[8] = {0}, sizes[8] = {0}, square = 0, size = 0;
  for (int i = 0; i < dim; i += 64) {
    uint32_t signs[8] = {0};
    for (int b = 0; b < 8; b++) {
#pragma GCC unroll 1  // unrolled, it isn't vectorized
      for (int j = 0; j < 8; j++) {
        const float value = x[i + 8 * b + j];
        squares[j] += value * value;
        sizes[j] += fabsf(value);
        signs[j] |= (uint32_t)(value > 0) << b;
      }
    }
    for (int j = 0; j < 8; j++) {
      code[sizeof(snip_code) + i / 8 + j] = signs[j];
    }
  }
  for (int j = 0; j < 8; j++) {
    square += squares[j];
    size += sizes[j];
  }
  const snip_code head = {size > 0 ? square / size : 0, offset};
  memcpy(code, &head, sizeof(head));
}

static int has_masks(int level) {
#if defined(__x86_64__)
  return level >= SNIP_AVX512;
#else
  (void)level;
  return 0;
#endif
}

void snip_flat_prepare(int level, const float* x, int dim, int8_t* query,
                       snip_probe* probe) {
  float largest = 1e-20f;
  for (int i = 0; i < dim; i++) {
    largest = fabsf(x[i]) > largest ? fabsf(x[i]) : largest;
  }
  const float scale = MOST / largest;
  int sum = 0;
  for (int i = 0; i < dim; i++) {
    const int value = (int)(x[i] * scale + copysignf(0.5f, x[i]));
    // The AVX-512 kernel wants the values in the order of their bits.
    query[has_masks(level) ? i / 64 * 64 + i % 8 * 8 + i / 8 % 8 : i] = value;
    sum += value;
  }
  // <q,s> is twice the sum of the values with a positive sign, less all values.
  probe->step = 2 / scale;
  probe->bias = -sum / scale;
}

// A sum kernel returns, for each of four codes, the sum of the query's values
// whose bits are set in the words [from, to). Each sum takes 16 bits of the
// result, and is too high by 128 for each byte lane of the kernel's register.
typedef uint64_t (*sum_kernel)(const snip_code* const codes[4], int from,
                               int to, const int8_t* query);

INLINE uint64_t word_of(const snip_code* code, int i) {
  uint64_t word;
  memcpy(&word, (const uint8_t*)(code + 1) + 8 * i, 8);
  return word;
}

// scan is snip_flat_scan with a kernel that has so many lanes.
INLINE int scan(sum_kernel kernel, int lanes, const uint8_t* codes,
                const int32_t* ids, int n, int dim, size_t size,
                const int8_t* query, const snip_probe p,
                snip_candidate* found) {
  typedef float floats __attribute__((vector_size(16)));
  typedef int32_t ints __attribute__((vector_size(16)));
  typedef uint16_t packed __attribute__((vector_size(8)));
  const int run = 16 * lanes / 64;  // words that add 16 values to each lane
  int count = 0;
  for (int i = -AHEAD; i < n; i += 4) {
    for (int j = i + AHEAD; j < i + AHEAD + 4 && j < n; j++) {
      for (size_t at = 0; at < size + (size % 64 ? 48 : 0); at += 64) {
        __builtin_prefetch(codes + ids[j] * size + at);
      }
    }
    if (i < 0) {
      continue;
    }
    const snip_code* c[4];
    for (int j = 0; j < 4; j++) {
      c[j] = (const void*)(codes + ids[i + j < n ? i + j : i] * size);
    }
    ints sums = {0};
    for (int at = 0; at < dim / 64; at += run) {
      const int to = at + run < dim / 64 ? at + run : dim / 64;
      sums += __builtin_convertvector((packed)kernel(c, at, to, query), ints) -
              128 * lanes;
    }
    const floats factor = {c[0]->factor, c[1]->factor, c[2]->factor,
                           c[3]->factor};
    const floats estimate =
        (floats){c[0]->offset, c[1]->offset, c[2]->offset, c[3]->offset} +
        factor * (p.step * __builtin_convertvector(sums, floats) + p.bias);
    const floats upper = estimate + factor * p.spread;
    typedef uint64_t halves __attribute__((vector_size(16)));
    const halves kept = (halves)(upper >= p.floor);
    for (int j = 0; (kept[0] | kept[1]) != 0 && j < 4 && i + j < n; j++) {
      found[count] = (snip_candidate){ids[i + j], estimate[j], upper[j]};
      count += upper[j] >= p.floor;
    }
  }
  return count;
}

// With a constant dimension, the loops are unrolled. 384 is the most common.
#define SCAN_WITH(kernel, lanes, dim, size) \
  scan(kernel, lanes, codes, ids, n, dim, size, query, *probe, found)
#define SCAN(kernel, lanes)                                       \
  (dim == 384 && size == 64   ? SCAN_WITH(kernel, lanes, 384, 64) \
   : dim == 384 && size == 56 ? SCAN_WITH(kernel, lanes, 384, 56) \
                              : SCAN_WITH(kernel, lanes, dim, size))

// Byte j of word b has bit b set. It selects the sign of value 8 · b + j.
static const uint64_t bits[8] = {
#define BIT(b) 0x0101010101010101ull << (b)
    BIT(0), BIT(1), BIT(2), BIT(3), BIT(4), BIT(5), BIT(6), BIT(7)};

// The portable kernel uses the compiler's vector types, which become SSE2 or
// NEON. They must not be wider than those registers: GCC would compare them
// byte by byte, and take a minute to compile the unrolled loops. The sums are
// integers, so a kernel's width doesn't change the result.
#define LANES 16

INLINE uint64_t sums_portable(const snip_code* const codes[4], int from, int to,
                              const int8_t* query) {
  typedef uint8_t bytes __attribute__((vector_size(LANES)));
  typedef uint16_t shorts __attribute__((vector_size(LANES)));
  typedef uint64_t words __attribute__((vector_size(LANES)));
  words all = {0};
#pragma GCC unroll 4
  for (int c = 0; c < 4; c++) {
    bytes sums = (bytes){0} + 128;
    for (int i = from; i < to; i++) {
      const bytes copies = (bytes)((words){0} + word_of(codes[c], i));
      for (int j = 0; j < 64; j += LANES) {
        bytes bit, values;
        memcpy(&bit, bits + j / 8, LANES);
        memcpy(&values, query + 64 * i + j, LANES);
        sums += values & (bytes)((copies & bit) == bit);
      }
    }
    words wide = (words)(((shorts)sums & 255) + ((shorts)sums >> 8));
    wide += wide << 32;
    wide += wide << 16;
    all |= wide >> 48 << 16 * c;
  }
  uint64_t total = 0;
  for (int i = 0; i < LANES / 8; i++) {
    total += all[i];
  }
  return total;
}

static int scan_portable(const uint8_t* codes, const int32_t* ids, int n,
                         int dim, int size, const int8_t* restrict query,
                         const snip_probe* probe,
                         snip_candidate* restrict found) {
  return SCAN(sums_portable, LANES);
}

#if defined(__x86_64__)
#include <immintrin.h>

// As in the portable kernel, comparing copies of a word with bits gives a mask.
__attribute__((target("avx2"))) INLINE uint64_t sums_avx2(
    const snip_code* const codes[4], int from, int to, const int8_t* query) {
  __m256i all = _mm256_setzero_si256();
#pragma GCC unroll 4
  for (int c = 0; c < 4; c++) {
    __m256i sums = _mm256_set1_epi8(-128);
    for (int i = from; i < to; i++) {
      const __m256i copies = _mm256_set1_epi64x(word_of(codes[c], i));
      for (int j = 0; j < 64; j += 32) {
        const __m256i bit = _mm256_loadu_si256((const void*)(bits + j / 8));
        const __m256i values =
            _mm256_loadu_si256((const void*)(query + 64 * i + j));
        const __m256i mask = _mm256_cmpeq_epi8(copies & bit, bit);
        sums = _mm256_add_epi8(sums, values & mask);
      }
    }
    all |= _mm256_sad_epu8(sums, _mm256_setzero_si256()) << 16 * c;
  }
  return all[0] + all[1] + all[2] + all[3];
}

__attribute__((target("avx2"))) static int scan_avx2(
    const uint8_t* codes, const int32_t* ids, int n, int dim, int size,
    const int8_t* restrict query, const snip_probe* probe,
    snip_candidate* restrict found) {
  return SCAN(sums_avx2, 32);
}

// A word of a code is the mask of one addition.
__attribute__((target("avx512f,avx512bw"))) INLINE uint64_t sums_avx512(
    const snip_code* const codes[4], int from, int to, const int8_t* query) {
  __m512i all = _mm512_setzero_si512();
#pragma GCC unroll 4
  for (int c = 0; c < 4; c++) {
    __m512i sums = _mm512_set1_epi8(-128);
    for (int i = from; i < to; i++) {
      sums = _mm512_mask_add_epi8(sums, word_of(codes[c], i), sums,
                                  _mm512_loadu_si512(query + 64 * i));
    }
    all |= _mm512_sad_epu8(sums, _mm512_setzero_si512()) << 16 * c;
  }
  return _mm512_reduce_add_epi64(all);
}

__attribute__((target("avx512f,avx512bw"))) static int scan_avx512(
    const uint8_t* codes, const int32_t* ids, int n, int dim, int size,
    const int8_t* restrict query, const snip_probe* probe,
    snip_candidate* restrict found) {
  return SCAN(sums_avx512, 64);
}
#endif

int snip_flat_scan(int level, const uint8_t* codes, const int32_t* ids, int n,
                   int dim, int size, const int8_t* query,
                   const snip_probe* probe, snip_candidate* found) {
#if defined(__x86_64__)
  if (has_masks(level)) {
    return scan_avx512(codes, ids, n, dim, size, query, probe, found);
  }
  if (level >= SNIP_AVX2) {
    return scan_avx2(codes, ids, n, dim, size, query, probe, found);
  }
#endif
  (void)level;
  return scan_portable(codes, ids, n, dim, size, query, probe, found);
}
