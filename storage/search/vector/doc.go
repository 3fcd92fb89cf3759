// Package vector finds the nearest neighbours of a query among vectors in memory.
//
// A Set has the vectors scalar-quantized to int8, a quarter of their stored size. The quantization error of each row is
// known, so a scan yields an upper bound on every exact score. An exact search reads the stored vectors in the order of
// these bounds, and stops when the next bound is below the scores that it has found.
//
// An approximate search scans only the rows that an Index suggests: an inverted file (IVF) of binary-quantized vectors.
//
//	query.go        a query, and its exact score with a stored vector
//	set.go          the quantized vectors of a collection or an owner
//	chunk.go        the memory of a part of a set
//	view.go         the rows that a log index sees, and the lookup by snippet number
//	spill.go        the rows in a spill file
//	mapped.go       reading single rows from that file
//	copier.go       copying the rows in another order
//	borrow.go       a set whose rows are in another set's file
//	search.go       the exact search, with or without a filter
//	codes.go        its first pass over 4-bit codes
//	index.go        training and building the inverted lists
//	assignments.go  the stored form of an index
//	move.go         keeping an index when the rows get another order
//	flat.go         the flat index, for searches with a selective filter
//	approximate.go  the search of the inverted lists or the flat index
//	shortlist.go    the search of a flat index without lists
//	calibrate.go    measuring how far a search must probe
//	scalar.c        kernels: scalar quantization, exact scores
//	scan.c          kernels: int8 dot products
//	codes.c         kernels: 4-bit codes
//	binary.c        kernels: rotation, binary quantization, fast scan
//	flat.c          kernels: flat codes
package vector
