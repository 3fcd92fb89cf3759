// The kernels of the approximate index. dim is always a multiple of 64.
//
// Binary quantization follows RaBitQ (Gao and Long, SIGMOD 2024): after a
// random rotation, a residual r is stored as its signs s, one bit per
// dimension, with the correction factor |r|² / <r,s>. Then factor · <q,s>
// estimates <q,r>, with a known error.
//
// <q,s> is computed by fast scan (André and others, VLDB 2015): four signs have
// only 16 possible sums, so their lookup table fits into a SIMD register, and
// one shuffle instruction looks up a whole block of vectors.
#ifndef SNIPDB_VECTOR_BINARY_H
#define SNIPDB_VECTOR_BINARY_H

#include <stdint.h>

#include "cpu.h"

// An inverted list is an array of blocks with so many entries each.
#define SNIP_BLOCK 32

// The rotation has so many rounds, each with dim random signs.
#define SNIP_ROUNDS 2

// A block of entries. For a centred vector x = t · centroid + r and a centred
// query q, the estimated score of an entry, less <query,mean>, is
//
//   along · <q,centroid> + factor · <q,s> + offset
typedef struct snip_block {
  float along[SNIP_BLOCK];   // t − factor · <centroid,s>
  float factor[SNIP_BLOCK];  // RaBitQ's correction factor
  float offset[SNIP_BLOCK];  // <mean,x>
  uint32_t rows[SNIP_BLOCK];
  uint32_t numbers[SNIP_BLOCK];  // the low 32 bits of the snippet numbers
  // The bit codes follow: dim / 8 columns of SNIP_BLOCK bytes, each byte with
  // eight signs of one entry.
} snip_block;

// The parameters of a fast scan.
typedef struct snip_probe {
  float step, bias;  // <q,s> ≈ step · (sum of the lookups) + bias
  float centroid;    // <q,centroid> of the list
  // An entry is a candidate if estimate + factor · spread is at least floor.
  float spread, floor;
  // The filter is a bitset of filter_bits snippet numbers from filter_base on.
  uint32_t filter_base, filter_bits;
} snip_probe;

// An entry that a fast scan keeps.
typedef struct snip_candidate {
  uint32_t row;
  float estimate, upper;
} snip_candidate;

// snip_dequantize writes scale · bytes to x.
void snip_dequantize(const int8_t* bytes, float scale, int dim, float* x);

// snip_rotate subtracts mean from x and applies the random rotation that signs
// (each 1 or -1) define. x has room for 2 · dim values. The result is
// <mean,x − mean>.
float snip_rotate(float* x, const float* mean, const float* signs, int dim);

// snip_prepare writes the lookup tables of a rotated query (16 · dim bytes), and
// sets the probe's step and bias. It also quantizes the query for snip_dots,
// and returns that scale.
float snip_prepare(const float* x, int dim, uint8_t* tables, snip_probe* probe,
                   int16_t* quantized);

// snip_encode writes an entry of a list, for a rotated vector. The list's
// centroid is scale · centroid, and has unit length or is zero.
void snip_encode(const float* x, float offset, const int8_t* centroid,
                 float scale, int dim, uint32_t row, uint32_t number,
                 uint8_t* list, int entry);

// snip_fast_scan writes the candidates among the n entries of a list to found,
// and returns their number. filter may be NULL. It prefetches the beginning of
// the list next.
int snip_fast_scan(int level, const uint8_t* list, int n, const uint8_t* next,
                   int dim, const uint8_t* tables, const snip_probe* probe,
                   const uint64_t* filter, snip_candidate* found);

// snip_estimate writes the estimates of all n entries of a list, and -infinity
// for the rest of the last block.
void snip_estimate(int level, const uint8_t* list, int n, int dim,
                   const uint8_t* tables, const snip_probe* probe,
                   float* estimates);

// snip_shortlist writes the indexes of the highest of n such estimates to ids,
// typically 40 and at most max_ids, and returns their number.
int snip_shortlist(const float* estimates, int n, int32_t* ids, int max_ids);
#endif
