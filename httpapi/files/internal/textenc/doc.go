// Package textenc converts text to UTF-8 with Unix line ends.
//
//	decode.go  converting encodings
//	lines.go   converting and counting line ends
package textenc
