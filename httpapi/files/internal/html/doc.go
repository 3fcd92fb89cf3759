// Package html converts a page to the Markdown of what a browser shows. It parses the page, cleans the tree, and hands
// that to the library html-to-markdown.
//
//	html.go     parsing within limits, and running the converter
//	clean.go    removing what isn't text, and simplifying the rest
//	roles.go    menus and footers that are marked by ARIA roles
//	css.go      style sheets, as far as they change what a page says
//	inline.go   raised, lowered and struck-out text, form controls and drawings
//	numbers.go  the numbers of lists, and the counters of CSS
//	icons.go    icons that stand for a label, a tick or a cross
//	table.go    tables
//	mathml.go   equations
package html
