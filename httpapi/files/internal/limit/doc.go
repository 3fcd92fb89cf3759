// Package limit bounds the memory and time that one file may cost. It has the limits that hold for several formats;
// a limit of a single format is beside its reader.
//
//	limit.go   the sizes, and the errors for input beyond them
//	budget.go  what a file may grow to by decompression
//	reader.go  a reader that bounds one value of a stream
package limit
