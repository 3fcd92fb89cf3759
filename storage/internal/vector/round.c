#include "round.h"

#include <math.h>
#include <string.h>

#if defined(__x86_64__)
// The compiler makes two versions, and the processor decides which one runs.
#define EACH_PROCESSOR __attribute__((target_clones("avx2", "default")))
#else
#define EACH_PROCESSOR
#endif

// As many values are added side by side, so that the compiler can use wide
// registers.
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

EACH_PROCESSOR snip_row snip_round(const void* vector, int n, int8_t* bytes) {
  const double slack = 1 + 1e-6;  // for what is rounded here
  // Adding it rounds a small number to an integer, and subtracting gives that.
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
  while (scale * 127.0 < largest) {  // the smallest floats are far apart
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
