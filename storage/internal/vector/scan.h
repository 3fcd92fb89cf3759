// The kernel of a vector search: the products of one query with many rows of
// bytes, and from them the most that each row's exact score can be.
#ifndef SNIPDB_VECTOR_SCAN_H
#define SNIPDB_VECTOR_SCAN_H

#include <stddef.h>
#include <stdint.h>

// What is known of a row beside its bytes. See round.h.
typedef struct snip_row {
  float scale, error, norm;
} snip_row;

// What is known of the query. See Query in query.go.
typedef struct snip_query {
  double scale, error, norm;
  int euclid;
} snip_query;

// snip_levels returns how many levels of instructions this processor has:
// 1 plain C, 2 AVX2, 3 AVX-512. Each can do what those below it can.
int snip_levels(void);

// snip_huge_pages asks for huge pages where the memory is. Call it before the first
// write. Neighbours in the same pages get them too.
void snip_huge_pages(const void* memory, size_t size);

// A row and its bound. In Go it is Candidate.
typedef struct snip_candidate {
  int64_t row;
  double bound;
} snip_candidate;

// snip_scan writes those of the rows from one to another whose bound is at least floor to
// found, and returns how many there are. dim is a multiple of 64. If some is not NULL, it
// has the rows, and from and to are places in it.
int snip_scan(int level, const int8_t* bytes, const snip_row* rows,
              const int32_t* some, int from, int to, int dim,
              const int16_t* query, const snip_query* q, double floor,
              snip_candidate* found);
#endif
