// Package tabular treats tables alike, whether they come from CSV, Excel, Word, HTML or PDF. A row is a slice of
// strings, in which "" is an empty cell.
//
//	cells.go     trimming, counting and marking cells, and their numbers and dates
//	markdown.go  writing a table as Markdown, or in one line
package tabular
