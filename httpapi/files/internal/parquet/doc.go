// Package parquet converts the rows of a Parquet file to JSON, with the library parquet-go.
//
//	parquet.go  reading rows, and writing values by their logical types
//	check.go    checking the sizes in a file before the library allocates them
//	lz4.go      the deprecated codec LZ4, which the library lacks
package parquet
