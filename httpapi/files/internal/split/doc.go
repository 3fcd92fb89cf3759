// Package split divides a text into snippets. A function for the kind of text, such as MarkdownSections, first
// divides it into sections of blocks. Options.Snippets then packs the blocks, and cuts those that are too large.
//
//	split.go     packing and cutting blocks; the paragraphs of plain text
//	sections.go  the sections of Markdown, of texts that may have headings, and of pages and slides
//	code.go      the sections of source code
//	tokens.go    estimating how many tokens a text has
//	lines.go     the line of the file at which each snippet begins
//	pictures.go  removing embedded pictures
//	table.go     the padding and the parts of tables
//	verbatim.go  cutting a text without adding or dropping anything
package split
