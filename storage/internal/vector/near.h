// The signs of vectors, a few for each, and the search for those that are nearest by them.
#ifndef SNIPDB_VECTOR_NEAR_H
#define SNIPDB_VECTOR_NEAR_H

#include <stdint.h>

#include "scan.h"

// How many signs a vector has, whatever its dimension.
#define SNIP_SIGNS 256

// snip_near looks at the first ones. Those of so many rows are in a block: eight of each row, then
// the next eight. The other signs are row by row.
#define SNIP_FIRST 128
#define SNIP_BLOCK 32

// snip_sum adds the mixed values of n rows to sum. dim is a multiple of 64.
void snip_sum(const int8_t* bytes, const snip_row* rows, int n, int dim,
              float* sum);

// snip_signs writes the signs of n rows: whether each mixed value is below that of the centre. first has
// room for whole blocks.
void snip_signs(const int8_t* bytes, const snip_row* rows, int n, int dim,
                const float* centre, uint8_t* first,
                uint8_t* others);

// A row and how far it is from the query, from 0 to 255. In Go it is farRow.
typedef struct snip_far {
  int32_t row, far;
} snip_far;

// snip_near writes those of n rows that are at most limit from the query to found, and returns how
// many there are. It counts them in counts, by how far they are. That is the sum of the costs of
// their first signs: there are 16 for each four signs. The rows at next are scanned soon. level is as
// in snip_scan.
int snip_near(int level, const uint8_t* signs, int n, const uint8_t* next,
              const uint8_t* costs, int limit, uint32_t* counts,
              snip_far* found);
#endif
