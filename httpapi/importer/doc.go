// Package importer turns files into documents.
//
// Open and Stream unpack the input and find out which kind of file it is (kinds.go). The reader of this kind yields
// records: fields with names, or a text. One place (record.go) finds the id, the title and the text among the fields
// and makes the rest metadata. Tables and JSON are read as they come, so a file may be larger than the memory.
//
// A Source yields documents in a fixed order, each with its number from 1: the line of a file with a document per
// line, or the place in the input. After a failure the user continues from such a number, so the same input must
// always give the same numbers.
package importer
