// Package vector finds the nearest of many vectors. The result is exact, although a search reads
// only a quarter of the bytes of most of them.
//
// A Set has each vector with one byte per value, and the rounding error. They give an upper bound
// for the exact score. A search reads the stored vectors in the order of their bounds, and stops
// when the next bound is below the scores that it has found.
//
// If a search need not be exact, a Near chooses by a few signs which rows are worth a look.
//
//	near.go    the search by signs, with near.c
//	query.go   a query, and its exact score with a stored vector
//	round.c    rounding a vector to one byte per value
//	saved.go   a rounded vector as a file has it
//	set.go     the vectors of a collection or an owner, one byte per value
//	scan.c     the inner loop, for each instruction set
package vector
