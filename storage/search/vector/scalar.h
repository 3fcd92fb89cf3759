// Kernels that read a stored vector: n little-endian floats, not aligned.
#ifndef SNIPDB_VECTOR_SCALAR_H
#define SNIPDB_VECTOR_SCALAR_H

#include "scan.h"

// snip_quantize writes the scalar quantization of a vector to bytes, and fills
// them up to a multiple of 32 with zeros.
snip_row snip_quantize(const void* vector, int n, int8_t* bytes);

// snip_exact returns the dot product of a query and a vector or, with
// euclidean, their squared distance. Dimension i is added to partial sum i % 8,
// and the partial sums are added pairwise. That order is fixed, because clients
// see every bit of a score.
double snip_exact(const double* query, const void* vector, int n,
                  int euclidean);
#endif
