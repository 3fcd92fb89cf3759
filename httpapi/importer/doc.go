// Package importer turns files into documents.
//
// Open and Stream decompress the input and detect its file format (kinds.go). The reader for that format yields
// records, each either a set of named fields or a text. record.go then picks the id, the title and the text from the
// fields, and makes the remaining fields metadata. Tables and JSON are streamed, so a file may be larger than memory.
//
// A Source yields documents in a fixed order, numbered from 1: by line in a file with one document per line, otherwise
// by position in the input. After a failure the user resumes from such a number, so the same input must always produce
// the same numbers.
//
// Any number of imports may run concurrently, but each Source is for one goroutine. Package-level values are read-only.
// Stateful objects, such as text decoders, decompressors and the HTML converter, are created for each file. The package
// must stay free of cgo, because snipctl links it.
package importer
