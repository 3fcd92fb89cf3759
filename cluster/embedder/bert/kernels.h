// The vectorized operations of the forward pass. forward.c includes this file
// once for each instruction set, and defines before it:
//
//   NAME(f)  the name of f for this instruction set
//   TARGET   the attribute that enables the instruction set
//   LANES    the floats in a vector register
//   VECTORS  the registers across a tile of the matrix product
//   ROWS     the most rows of a tile, at most 12
//
// The result for a row never depends on the other rows, so a text gets the same
// vector in every batch.

#define PANEL (LANES * VECTORS)
#define INLINE TARGET __attribute__((always_inline)) static inline
#define floats NAME(floats)
#define ints NAME(ints)
#define AT(pointer) (*(floats*)(pointer))

typedef float floats
    __attribute__((vector_size(4 * LANES), aligned(4), may_alias));
typedef int32_t ints __attribute__((vector_size(4 * LANES)));

INLINE floats NAME(max)(floats a, floats b) {
  ints greater = a > b;
  return (floats)(((ints)a & greater) | ((ints)b & ~greater));
}

INLINE float NAME(sum)(floats v) {
  float sum = 0;
  for (int i = 0; i < LANES; i++) sum += v[i];
  return sum;
}

// Returns e^x for x <= 0, as 2^k * e^r with a Taylor polynomial for e^r. x is
// clamped at -40, so that products with the result don't become subnormal
// numbers, which are slow.
INLINE floats NAME(exp)(floats x) {
  const float shift = 0x1.8p23f;  // adding it rounds to an integer
  x = NAME(max)(x, (floats){0} - 40.f);
  floats shifted = x * 1.44269504f + shift;
  floats r = x - (shifted - shift) * 0.69314718f;
  floats p = r * (1 / 720.f) + 1 / 120.f;
  p = ((((p * r + 1 / 24.f) * r + 1 / 6.f) * r + 0.5f) * r + 1.f) * r + 1.f;
  return p * (floats)((((ints)shifted + 127) & 0xff) << 23);
}

// GELU with the error function of Abramowitz and Stegun, formula 7.1.26.
INLINE floats NAME(gelu)(floats x) {
  floats magnitude = (floats)((ints)x & 0x7fffffff);
  floats z = magnitude * 0.70710678f;
  floats t = 1.f / (z * 0.3275911f + 1.f);
  floats p = (t * 1.061405429f - 1.453152027f) * t + 1.421413741f;
  p = ((p * t - 0.284496736f) * t + 0.254829592f) * t;
  return 0.5f * (x + magnitude * (1.f - p * NAME(exp)(-z * z)));
}

// Multiplies rows of x with one panel. rows is a constant wherever this is
// inlined, so the sums stay in registers. For each input it prefetches step
// bytes, starting at the address ahead.
INLINE void NAME(tile)(const int rows, matrix y, matrix x, const float* panel,
                       const float* bias, int inputs, uintptr_t ahead,
                       size_t step) {
  floats sums[ROWS][VECTORS];
#pragma GCC unroll 12
  for (int r = 0; r < rows; r++) {
#pragma GCC unroll 4
    for (int v = 0; v < VECTORS; v++) sums[r][v] = AT(bias + v * LANES);
  }
  for (int i = 0; i < inputs; i++, panel += PANEL, ahead += step) {
    __builtin_prefetch((const void*)ahead, 0, 2);
    floats w[VECTORS];
#pragma GCC unroll 4
    for (int v = 0; v < VECTORS; v++) w[v] = AT(panel + v * LANES);
#pragma GCC unroll 12
    for (int r = 0; r < rows; r++) {
      float value = row(x, r)[i];
#pragma GCC unroll 4
      for (int v = 0; v < VECTORS; v++) sums[r][v] += value * w[v];
    }
  }
#pragma GCC unroll 12
  for (int r = 0; r < rows; r++) {
#pragma GCC unroll 4
    for (int v = 0; v < VECTORS; v++) AT(row(y, r) + v * LANES) = sums[r][v];
  }
}

// Applies a linear layer to rows that fit into the CPU's cache. The weights
// don't fit, so the tiles of one panel share the prefetching of the next.
TARGET static void NAME(linear_block)(matrix y, matrix x, int rows,
                                      const snip_bert_linear* l) {
  const int tiles = (rows + ROWS - 1) / ROWS;
  const size_t size = (size_t)l->inputs * PANEL;
  const size_t step = (PANEL * sizeof(float) + tiles - 1) / tiles;
  const float* panel = l->weights;
  for (int o = 0; o < l->outputs; o += PANEL, panel += size) {
    for (int t = 0, first = 0; t < tiles; t++) {
      const int count = (rows - first) / (tiles - t);
      const uintptr_t ahead = (uintptr_t)(panel + size) + t * step * l->inputs;
      const matrix in = part(x, first, 0), out = part(y, first, o);
#define TILE(n)                                                            \
  case n:                                                                  \
    if (n <= ROWS) {                                                       \
      NAME(tile)(n, out, in, panel, l->bias + o, l->inputs, ahead, step);  \
    }                                                                      \
    break;
      switch (count) {
        TILE(1) TILE(2) TILE(3) TILE(4) TILE(5) TILE(6)
        TILE(7) TILE(8) TILE(9) TILE(10) TILE(11) TILE(12)
      }
#undef TILE
      first += count;
    }
  }
}

// Applies a linear layer. It also writes the padding of y's rows, up to a
// multiple of the panel width.
TARGET static void NAME(linear)(matrix y, matrix x, int rows,
                                const snip_bert_linear* l) {
  const int most = larger(BLOCK_FLOATS / l->inputs, ROWS);
  for (int blocks = (rows + most - 1) / most, first = 0; blocks > 0; blocks--) {
    const int count = (rows - first) / blocks;
    NAME(linear_block)(part(y, first, 0), part(x, first, 0), count, l);
    first += count;
  }
}

TARGET static void NAME(activate)(matrix x, int rows, int width) {
  for (int r = 0; r < rows; r++) {
    float* values = row(x, r);
    for (int i = 0; i < width; i += LANES) {
      AT(values + i) = NAME(gelu)(AT(values + i));
    }
  }
}

// Adds residual to x, unless its values are NULL, and normalizes x's rows.
TARGET static void NAME(normalize)(matrix x, matrix residual, int rows,
                                   const snip_bert_model* m,
                                   snip_bert_norm norm) {
  const int width = m->hidden, padding = round_up(width, LANES) - width;
  for (int r = 0; r < rows; r++) {
    float* values = row(x, r);
    floats sum = {0}, squares = {0};
    for (int i = 0; i < width; i += LANES) {
      if (residual.values) AT(values + i) += AT(row(residual, r) + i);
      sum += AT(values + i);
    }
    const float mean = NAME(sum)(sum) / width;
    for (int i = 0; i < width; i += LANES) {
      floats deviation = AT(values + i) - mean;
      squares += deviation * deviation;
    }
    const float variance = (NAME(sum)(squares) - padding * mean * mean) / width;
    const float scale = 1 / sqrtf(variance + m->epsilon);
    for (int i = 0; i < width; i += LANES) {
      AT(values + i) = (AT(values + i) - mean) * scale * AT(norm.gain + i) +
                       AT(norm.bias + i);
    }
  }
}

// Replaces scores by the numerators of their softmax, and returns the
// denominator.
INLINE float NAME(softmax)(float* scores, int count) {
  floats largest = AT(scores), sum = {0};
  for (int i = LANES; i < count; i += LANES) {
    largest = NAME(max)(largest, AT(scores + i));
  }
  float top = largest[0];
  for (int i = 1; i < LANES; i++) top = largest[i] > top ? largest[i] : top;
  for (int i = 0; i < count; i += LANES) {
    sum += AT(scores + i) = NAME(exp)(AT(scores + i) - top);
  }
  return NAME(sum)(sum);
}

// Packs one head's keys and values as the weights of two linear layers.
INLINE void NAME(pack_head)(const buffers* b, matrix keys, matrix values,
                            int tokens, int size) {
  const float scale = 1 / sqrtf(size);
  float* last = b->keys + (size_t)(tokens - 1) / PANEL * PANEL * size;
  memset(last, 0, sizeof(float) * PANEL * size);
  for (int t = 0; t < tokens; t++) {
    float* to = b->keys + (size_t)t / PANEL * PANEL * size + t % PANEL;
    for (int i = 0; i < size; i++) to[i * PANEL] = row(keys, t)[i] * scale;
    for (int o = 0; o < size; o += PANEL) {
      to = b->values + (size_t)o * tokens + t * PANEL;
      for (int i = 0; i < PANEL; i++) {
        to[i] = o + i < size ? row(values, t)[o + i] : 0;
      }
    }
  }
}

// Computes multi-head self-attention for the first queries tokens of one text.
TARGET static void NAME(attend)(matrix y, matrix qkv, int tokens, int queries,
                                const snip_bert_model* m, const buffers* b) {
  const int size = m->hidden / m->heads;
  // The mask, as the bias of the scores, takes the padding out of the softmax.
  for (int t = 0; t < round_up(tokens, PANEL); t++) {
    b->mask[t] = t < tokens ? 0 : -1e30f;
  }
  const snip_bert_linear keys = {b->keys, b->mask, size, tokens};
  const snip_bert_linear values = {b->values, b->zeros, tokens, size};
  for (int head = 0; head < m->hidden; head += size) {
    NAME(pack_head)(b, part(qkv, 0, m->hidden + head),
                    part(qkv, 0, 2 * m->hidden + head), tokens, size);
    for (int first = 0; first < queries; first += QUERY_ROWS) {
      const int rows = smaller(queries - first, QUERY_ROWS);
      float scales[QUERY_ROWS];
      NAME(linear_block)(b->scores, part(qkv, first, head), rows, &keys);
      for (int r = 0; r < rows; r++) {
        scales[r] = 1 / NAME(softmax)(row(b->scores, r), tokens);
      }
      NAME(linear_block)(b->head, b->scores, rows, &values);
      for (int r = 0; r < rows; r++) {
        float* to = row(y, first + r) + head;
        for (int i = 0; i < size; i++) to[i] = row(b->head, r)[i] * scales[r];
      }
    }
  }
}

static const kernels NAME(kernels) = {PANEL, NAME(linear), NAME(activate),
                                      NAME(normalize), NAME(attend)};

#undef PANEL
#undef INLINE
#undef floats
#undef ints
#undef AT
#undef NAME
#undef TARGET
#undef LANES
#undef VECTORS
#undef ROWS
