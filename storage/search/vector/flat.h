// The kernels of the flat index. dim is always a multiple of 64.
//
// A flat code is the binary quantization (binary.h) of a whole centred vector,
// not of a residual. Its bytes are contiguous, so a scan can skip to any code.
#ifndef SNIPDB_VECTOR_FLAT_H
#define SNIPDB_VECTOR_FLAT_H

#include "binary.h"

// The estimated score of a code, less <query,mean>, is factor · <q,s> + offset.
typedef struct snip_code {
  float factor, offset;
  // dim / 64 words follow. Bit b of byte j of a word has the sign of value
  // 8 · b + j, so the copies of a word in a register line up with the values.
} snip_code;

// snip_flat_encode writes the code of a rotated vector.
void snip_flat_encode(const float* x, float offset, int dim, uint8_t* code);

// snip_flat_prepare quantizes a rotated query to four bits, and sets the
// probe's step and bias. The values are rounded to multiples of half the step.
void snip_flat_prepare(int level, const float* x, int dim, int8_t* query,
                       snip_probe* probe);

// snip_flat_scan scans the n codes that ids lists, writes the candidates among
// them to found, and returns how many there are. Codes are size bytes apart. A
// candidate's row field holds the id of its code, not a row.
int snip_flat_scan(int level, const uint8_t* codes, const int32_t* ids, int n,
                   int dim, int size, const int8_t* query,
                   const snip_probe* probe, snip_candidate* found);
#endif
