// The int8 kernels: dot products of one query with many scalar-quantized rows,
// and from them an upper bound on each row's exact score. dim is always a
// multiple of 64.
#ifndef SNIPDB_VECTOR_SCAN_H
#define SNIPDB_VECTOR_SCAN_H

#include <stddef.h>
#include <stdint.h>

#include "cpu.h"

// To allow for rounding errors, a bound adds this fraction of the product of
// the query's norm and the row's norm.
#define SNIP_SLACK 1e-6

// The quantization parameters of a row: value ≈ scale · byte. error is at least
// the norm of the quantization error, and norm is that of the vector.
typedef struct snip_row {
  float scale, error, norm;
} snip_row;

// The quantization parameters of a query, as for a row, and what a scan keeps.
typedef struct snip_query {
  double scale, error, norm;
  // A row is kept if its bound is at least min_bound and its quantized score at
  // least min_score.
  double min_bound, min_score;
  int euclidean;
} snip_query;

// A row that a scan keeps.
typedef struct snip_match {
  int64_t at;    // its index in the scan's input
  double score;  // the quantized dot product
  double bound;  // on the exact score
} snip_match;

// The addresses of a row.
typedef struct snip_address {
  const int8_t* bytes;
  const snip_row* row;
} snip_address;

// snip_level returns the best instruction set of this CPU.
int snip_level(void);

// snip_huge_pages asks for huge pages behind some memory. Call it before the
// first write. Neighbouring allocations in the same pages get them too.
void snip_huge_pages(const void* memory, size_t size);

// snip_scan scans n consecutive rows, writes those that it keeps to found, and
// returns their number.
int snip_scan(int level, const int8_t* bytes, const snip_row* rows, int n,
              int dim, const int16_t* query, const snip_query* q,
              snip_match* found);

// snip_gather is snip_scan for scattered rows, which it prefetches. addresses
// points to n values of snip_address.
int snip_gather(int level, uintptr_t addresses, int n, int dim,
                const int16_t* query, const snip_query* q, snip_match* found);

// snip_dots writes the dot products of a query with the n rows that ids lists.
// Each is multiplied by its row's scale and by query_scale.
void snip_dots(int level, const int8_t* bytes, const float* scales,
               const int32_t* ids, int n, int dim, const int16_t* query,
               float query_scale, float* dots);
#endif
