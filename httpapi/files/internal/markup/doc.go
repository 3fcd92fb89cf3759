// Package markup has the notation that the readers of all formats write: Markdown, with plain signs for formatting
// that changes the meaning, such as 10^6, ~~struck out~~ and [x]. So a passage becomes the same text in every format.
//
//	document.go  what a reader returns, and the titles that programs make up
//	markdown.go  blocks: escaping plain text, code fences, the markers of lists
//	inline.go    raised, lowered and struck-out text, fractions and links
//	equation.go  joining the parts of an equation
//	numerals.go  the numbers of lists, in letters, words and Roman numerals
//	symbols.go   the characters of symbol fonts, and check boxes
package markup
