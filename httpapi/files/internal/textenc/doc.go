// Package textenc converts text to UTF-8 with Unix line ends.
//
//	names.go   the names of encodings
//	choose.go  which encoding applies to a text
//	decode.go  converting encodings
//	lines.go   converting and counting line ends
package textenc
