package pdf

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/report"
)

// maxStampWords is how many words a scanner's stamp, a header and a page number have together.
const maxStampWords = 30

// countUnread counts what a file has beside the text of its pages.
func countUnread(ctx context.Context, file string, l *layoutReader, remarks report.Remarks) {
	covered := map[int]float64{} // the area of each page's pictures, in square points
	picturesErr := listRows(ctx, "pdfimages", file, func(row []string) {
		// The columns are: page, number, type, width, height, …, x-ppi, y-ppi, size, ratio.
		if len(row) < 10 || row[2] != "image" && row[2] != "stencil" {
			return
		}
		number := func(at int) float64 {
			n, _ := strconv.ParseFloat(row[at], 64) // what is no number counts as 0
			return n
		}
		const pointsPerInch = 72
		width := number(3) / number(len(row)-4) * pointsPerInch
		height := number(4) / number(len(row)-3) * pointsPerInch
		covered[int(number(0))-1] += width * height
		remarks.LeaveOut(report.Pictures, 1)
	})
	for i, page := range l.pages {
		switch {
		case isBlank(page):
			remarks.LeaveOut("pages without text, which may be scanned", 1)
		case covered[i] > l.areas[i]/2 && len(strings.Fields(page)) <= maxStampWords:
			remarks.LeaveOut("pictures that fill a page with few words, which may be scanned", 1)
		}
	}
	remarks.LeaveOut("texts of pages in fonts that don't name their letters, which are stored garbled", len(l.garbled))
	filesErr := listRows(ctx, "pdfdetach", file, func(row []string) {
		var n int
		if _, err := fmt.Sscanf(strings.Join(row, " "), "%d embedded files", &n); err == nil {
			remarks.LeaveOut("files inside PDF files", n)
		}
	})
	if picturesErr != nil || filesErr != nil {
		remarks.Note("the pictures or attached files of a PDF file aren't counted: pdfimages or pdfdetach has failed")
	}
}

// listRows runs a program of poppler, and calls row with the words of each line of its output.
func listRows(ctx context.Context, program, file string, row func([]string)) error {
	return runPoppler(ctx, exec.CommandContext(ctx, program, "-list", file), func(r io.Reader) error {
		lines := bufio.NewScanner(r)
		for lines.Scan() {
			row(strings.Fields(lines.Text()))
		}
		return lines.Err()
	})
}
