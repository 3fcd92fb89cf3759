#include "scalar.h"

#include <math.h>
#include <string.h>

// Loops keep so many partial sums, so that the compiler can vectorize them.
#define WIDTH 32

// load reads the next values, and zeros behind the end.
static inline __attribute__((always_inline)) void load(const char* vector,
                                                       int n, int i,
                                                       float* x) {
  if (i + WIDTH <= n) {
    memcpy(x, vector + 4 * i, 4 * WIDTH);
    return;
  }
  memset(x, 0, 4 * WIDTH);
  memcpy(x, vector + 4 * i, 4 * (n - i));
}

MULTIVERSIONED snip_row snip_quantize(const void* vector, int n,
                                      int8_t* bytes) {
  const double slack = 1 + 1e-6;  // covers the rounding of this function
  // Adding and subtracting it rounds a small number to an integer.
  const double rounds = 6755399441055744;  // 1.5 · 2^52
  double square[WIDTH] = {0}, lost[WIDTH] = {0}, squares = 0, losses = 0;
  float x[WIDTH], most[WIDTH] = {0}, largest = 0;
  for (int i = 0; i < n; i += WIDTH) {
    load(vector, n, i, x);
    for (int j = 0; j < WIDTH; j++) {
      float size = fabsf(x[j]);
      most[j] = size > most[j] ? size : most[j];
      square[j] += (double)x[j] * x[j];
    }
  }
  for (int j = 0; j < WIDTH; j++) {
    squares += square[j];
    largest = fmaxf(largest, most[j]);
  }
  float scale = largest / 127, norm = sqrt(squares);
  if (largest == 0) {
    return (snip_row){0};
  }
  while (scale * 127.0 < largest) {  // subnormal scales are imprecise
    scale = nextafterf(scale, INFINITY);
  }
  double inverse = 1 / (double)scale;
  for (int i = 0; i < n; i += WIDTH) {
    load(vector, n, i, x);
    for (int j = 0; j < WIDTH; j++) {
      double rounded = x[j] * inverse + rounds - rounds, rest = x[j] - rounded * scale;
      lost[j] += rest * rest;
      bytes[i + j] = (int)rounded;
    }
  }
  for (int j = 0; j < WIDTH; j++) {
    losses += lost[j];
  }
  return (snip_row){scale, sqrt(losses) * slack, norm};
}

MULTIVERSIONED double snip_exact(const double* query, const void* vector, int n,
                                 int euclidean) {
  typedef double doubles __attribute__((vector_size(32)));
  const char* bytes = vector;
  doubles halves[2] = {{0}};
  int i = 0;
  for (; i + 8 <= n; i += 8) {
    for (int half = 0; half < 2; half++) {
      float v[4];
      doubles q;
      memcpy(v, bytes + 4 * (i + 4 * half), sizeof(v));
      memcpy(&q, query + i + 4 * half, sizeof(q));
      doubles x = {v[0], v[1], v[2], v[3]};
      halves[half] += euclidean ? (q - x) * (q - x) : q * x;
    }
  }
  double s[8];
  memcpy(s, halves, sizeof(s));
  for (; i < n; i++) {
    float x;
    memcpy(&x, bytes + 4 * i, sizeof(x));
    s[i % 8] += euclidean ? (query[i] - x) * (query[i] - x) : query[i] * x;
  }
  return ((s[0] + s[1]) + (s[2] + s[3])) + ((s[4] + s[5]) + (s[6] + s[7]));
}
