// Rounds the values of a vector to bytes.
#ifndef SNIPDB_VECTOR_ROUND_H
#define SNIPDB_VECTOR_ROUND_H

#include "scan.h"

// snip_round writes the n values of a vector, little-endian floats, as bytes: value ≈ scale · byte. It returns
// the scale, at least the length of the difference, and the length of the vector. It fills bytes up to a
// multiple of 32 with zeros.
snip_row snip_round(const void* vector, int n, int8_t* bytes);
#endif
