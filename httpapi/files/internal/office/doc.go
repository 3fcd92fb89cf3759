// Package office reads the formats that are zip archives of XML parts. Word, PowerPoint and EPUB files become
// Markdown. Excel files become rows of typed cells, of which the importer makes documents.
//
// All share one streaming reader on archive/zip and encoding/xml. For Excel, the library excelize gives either a stream
// of rows without the cells' types, or the types with the whole grid in memory.
//
//	container.go            the parts of a file, their elements and relationships
//	writer.go               writing paragraphs, lists and tables as Markdown
//	word.go                 Word: the body, tables, notes, comments, headers and footers
//	word_runs.go            the runs of a paragraph
//	word_fields.go          fields, such as links and form controls
//	word_numbering.go       the numbers of lists and headings
//	word_styles.go          styles
//	powerpoint.go           PowerPoint: slides, their shapes and notes
//	powerpoint_styles.go    bullets, and what placeholders inherit
//	powerpoint_order.go     the order in which shapes are read
//	excel.go                Excel: the workbook and its sheets
//	excel_sheet.go          rows, merged cells, links, check boxes and drawings
//	excel_cells.go          the values and styles of cells
//	excel_number_format.go  showing numbers as Excel does
//	drawingml.go, chart.go  the texts of shapes and diagrams, and charts
//	omml.go                 equations
//	epub.go                 EPUB, whose chapters package html converts
package office
