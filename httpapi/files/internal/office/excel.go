package office

import (
	"cmp"
	"iter"
	"time"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/report"
)

// maxSharedStrings bounds the different texts of a workbook. They are held in memory.
const maxSharedStrings = 5_000_000

// Workbook is an Excel file, which is read sheet by sheet and row by row. Once Err returns an error, no more rows come.
type Workbook struct {
	*Container
	// HasSeveralSheets is set if more than one sheet has cells.
	HasSeveralSheets bool

	sheets  []Sheet
	strings []richText
	styles  []cellStyle
	epoch   time.Time // day 0 of its dates
}

// OpenWorkbook reads the list of the sheets, and the texts and styles that they share.
func OpenWorkbook(c *Container) *Workbook {
	main := c.mainPart()
	links := c.links(main)
	w := &Workbook{Container: c, epoch: dateEpoch(false)}
	w.readTables(links)
	byID := linksByID(links)
	worksheets := 0
	for e := range c.elements(main, "workbookPr", "sheet") {
		l := byID[e.relationship()]
		isChart := l.kind == "chartsheet" && c.has(l.part)
		switch {
		case e.flag("date1904"):
			w.epoch = dateEpoch(true)
		case l.kind == "worksheet" || isChart:
			hidden := cmp.Or(e.attr("state"), "visible") != "visible"
			w.sheets = append(w.sheets, Sheet{Workbook: w, Name: e.attr("name"), part: l.part, Hidden: hidden})
			if l.kind == "worksheet" {
				worksheets++
			}
		case e.name == "sheet": // another kind, such as a dialog or a macro sheet
			c.remarks.LeaveOut(report.Embedded, 1)
		}
	}
	w.HasSeveralSheets = worksheets > 1
	return w
}

// Document returns a text that was made of the workbook, with the workbook's title and metadata.
func (w *Workbook) Document(text string) markup.Document { return w.document(text, coreProperties) }

// Sheets yields the sheets in the order of their tabs. Read the Rows of each once, and then its Drawings.
func (w *Workbook) Sheets() iter.Seq[*Sheet] {
	return func(yield func(*Sheet) bool) {
		for _, s := range w.sheets { // a copy, so that what is read into it is freed before the next sheet
			links := s.links(s.part)
			s.drawingPart = s.firstLinked(links, "drawing")
			s.readEnd(linksByID(links))
			s.readBoxes(s.firstLinked(links, "vmlDrawing"))
			more := yield(&s)
			s.remarks.LeaveOut("sheets' comments", len(s.linked(links, "comments")))
			if !more {
				return
			}
		}
	}
}
