// Package pdf extracts the text of a PDF file with poppler's pdftotext, and infers tables and divided words from the
// positions that it gives. PDFium in WebAssembly finds the same words, but takes seconds of CPU time to start, and a
// node starts a process for each file.
//
//	pdf.go         running poppler, and the order of the steps
//	printing.go    preparing a copy of the file for pdftops
//	postscript.go  reading the glyphs and rules of each page from pdftops
//	strikeout.go   finding the glyphs that a rule strikes out
//	lines.go       reading the words and lines of each page from pdftotext, with their positions
//	sideways.go    setting aside the lines that run up or down the page
//	marks.go       joining exponents, marks and currency signs to the text beside them
//	tables.go      finding tables by the white space between their columns
//	hyphens.go     joining words that are divided at the end of a line
//	symbols.go     the characters of symbol fonts
//	unread.go      counting scans, pictures and attached files
package pdf
