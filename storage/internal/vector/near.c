#include "near.h"

#include <string.h>

#if defined(__x86_64__)
// The compiler makes two versions, and the processor decides which one runs.
#define EACH_PROCESSOR __attribute__((target_clones("avx2", "default")))
#else
#define EACH_PROCESSOR
#endif

// Eight numbers that are added at once.
typedef float eight __attribute__((vector_size(32), may_alias));

// mix makes SNIP_SIGNS sums and differences of the values of a row: a
// Walsh-Hadamard transform, without the last three steps, which would be slow.
// Each value has a part in many, so it doesn't matter which of them say the most.
static inline __attribute__((always_inline)) void mix(
    const int8_t* bytes, float scale, int dim, eight* mixed) {
  memset(mixed, 0, SNIP_SIGNS * sizeof(float));
  for (int from = 0; from < dim; from += 64) {
    float* part = (float*)mixed + from % SNIP_SIGNS;
    for (int i = 0; i < 64; i++) {
      part[i] += scale * bytes[from + i];
    }
  }
  for (int half = SNIP_SIGNS / 16; half > 0; half /= 2) {
    for (int i = 0; i < SNIP_SIGNS / 16; i++) {
      eight *a = mixed + 2 * i - (i & (half - 1)), *b = a + half, sum = *a + *b;
      *b = *a - *b;
      *a = sum;
    }
  }
}

// Where the first signs of a row are. Every eight are SNIP_BLOCK bytes apart.
#define FIRST_AT(row)                                             \
  ((size_t)((row) / SNIP_BLOCK) * SNIP_BLOCK * (SNIP_FIRST / 8) + \
   (row) % SNIP_BLOCK)

EACH_PROCESSOR void snip_sum(const int8_t* bytes, const snip_row* rows, int n,
                             int dim, float* sum) {
  eight mixed[SNIP_SIGNS / 8];
  for (int row = 0; row < n; row++) {
    mix(bytes + (size_t)row * dim, rows[row].scale, dim, mixed);
    for (int i = 0; i < SNIP_SIGNS; i++) {
      sum[i] += ((float*)mixed)[i];
    }
  }
}

EACH_PROCESSOR void snip_signs(const int8_t* bytes, const snip_row* rows, int n,
                               int dim, const float* centre, uint8_t* first,
                               uint8_t* others) {
  eight mixed[SNIP_SIGNS / 8];
  for (int row = 0; row < n; row++) {
    mix(bytes + (size_t)row * dim, rows[row].scale, dim, mixed);
    uint8_t below[SNIP_SIGNS];
    for (int i = 0; i < SNIP_SIGNS; i++) {
      below[i] = ((float*)mixed)[i] < centre[i];
    }
    uint8_t* to = first + FIRST_AT(row);
    for (int i = 0; i < SNIP_SIGNS; i += 8) {
      uint64_t eight;  // bytes that are 0 or 1, moved together
      memcpy(&eight, below + i, 8);
      eight = (eight * 0x0102040810204080) >> 56;
      if (i < SNIP_FIRST) {
        *to = eight;
        to += SNIP_BLOCK;
      } else {
        *others++ = eight;
      }
    }
  }
}

static void add_plain(const uint8_t* signs, const uint8_t* costs, uint8_t* sum) {
  memset(sum, 0, SNIP_BLOCK);
  for (int i = 0; i < SNIP_FIRST / 8; i++, signs += SNIP_BLOCK, costs += 32) {
    for (int row = 0; row < SNIP_BLOCK; row++) {
      sum[row] += costs[signs[row] & 15] + costs[16 + (signs[row] >> 4)];
    }
  }
}

static int near_plain(const uint8_t* signs, int n, const uint8_t* costs,
                      int limit, uint32_t* counts, snip_far* found) {
  int count = 0;
  uint8_t sum[SNIP_BLOCK];
  for (int row = 0; row < n; row++) {
    if (row % SNIP_BLOCK == 0) {
      add_plain(signs + FIRST_AT(row), costs, sum);
    }
    int far = sum[row % SNIP_BLOCK];
    if (far <= limit) {
      counts[far]++;
      found[count++] = (snip_far){row, far};
    }
  }
  return count;
}

#if defined(__x86_64__)
#include <immintrin.h>

// Rows are fetched while so many before them are scanned.
#define AHEAD 128

// A table of 16 costs fits into a register, which looks up 32 rows at once.
__attribute__((target("avx2"))) static int near_avx2(
    const uint8_t* signs, int n, const uint8_t* next, const uint8_t* costs,
    int limit, uint32_t* counts, snip_far* found) {
  const __m256i half = _mm256_set1_epi8(15), most = _mm256_set1_epi8(limit);
  int count = 0;
  for (int from = 0; from < n; from += SNIP_BLOCK) {
    __m256i sum = _mm256_setzero_si256();
    int ahead = from + AHEAD;
    const uint8_t* soon = ahead < n ? signs + FIRST_AT(AHEAD)
                          : ahead - n < n ? next + FIRST_AT(ahead - n)
                                          : next;
    for (int i = 0; i < SNIP_FIRST / 8; i++, signs += SNIP_BLOCK) {
      _mm_prefetch((const char*)soon + i * SNIP_BLOCK, _MM_HINT_T0);
      __m256i both = _mm256_loadu_si256((const void*)signs);
      __m256i low = _mm256_and_si256(both, half);
      __m256i high = _mm256_and_si256(_mm256_srli_epi16(both, 4), half);
      const __m128i* table = (const void*)(costs + 32 * i);
      __m256i a = _mm256_broadcastsi128_si256(_mm_loadu_si128(table));
      __m256i b = _mm256_broadcastsi128_si256(_mm_loadu_si128(table + 1));
      sum = _mm256_add_epi8(sum, _mm256_shuffle_epi8(a, low));
      sum = _mm256_add_epi8(sum, _mm256_shuffle_epi8(b, high));
    }
    uint32_t near =
        _mm256_movemask_epi8(_mm256_cmpeq_epi8(_mm256_min_epu8(sum, most), sum));
    if (n - from < SNIP_BLOCK) {
      near &= (1u << (n - from)) - 1;
    }
    if (near == 0) {
      continue;
    }
    uint8_t sums[SNIP_BLOCK];
    _mm256_storeu_si256((void*)sums, sum);
    for (; near != 0; near &= near - 1) {
      int row = __builtin_ctz(near);
      counts[sums[row]]++;
      found[count++] = (snip_far){from + row, sums[row]};
    }
  }
  return count;
}
#endif

int snip_near(int level, const uint8_t* signs, int n, const uint8_t* next,
              const uint8_t* costs, int limit, uint32_t* counts,
              snip_far* found) {
#if defined(__x86_64__)
  if (level >= 2) {
    return near_avx2(signs, n, next, costs, limit, counts, found);
  }
#endif
  (void)level;
  (void)next;
  return near_plain(signs, n, costs, limit, counts, found);
}
