package tabular

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
)

// ISODate returns a date as in ISO 8601, with its time unless that is midnight.
func ISODate(at time.Time) string {
	if at.Truncate(24 * time.Hour).Equal(at) {
		return at.Format(time.DateOnly)
	}
	return at.Format("2006-01-02T15:04:05")
}

// MarkHidden returns a text, followed by HiddenSuffix if it is hidden.
func MarkHidden(text string, hidden bool) string {
	if hidden {
		return strings.TrimSpace(text + " " + HiddenSuffix)
	}
	return text
}

// NumberOrDate matches a cell that is a number, a date or a time.
var NumberOrDate = regexp.MustCompile(`^[-+]?\d[\d.,:/ TZ+-]*$`)

// LineOfCells returns the cells of a row that aren't empty.
func LineOfCells(row []string) string {
	row = slices.DeleteFunc(slices.Clone(row), func(cell string) bool { return cell == "" })
	return markup.OneLine(strings.Join(row, " | "))
}

// HiddenSuffix follows what Excel doesn't show.
const HiddenSuffix = "(hidden)"

// TrimCells returns the values of a row without the space around them. NULs come from exports of fixed width.
func TrimCells(row []string) []string {
	for i, cell := range row {
		row[i] = strings.TrimSpace(strings.Trim(strings.ReplaceAll(cell, "\u00a0", " "), "\x00 "))
	}
	return row
}

// Filled counts the cells of a row that aren't empty.
func Filled(row []string) (n int) {
	for _, cell := range row {
		if cell != "" {
			n++
		}
	}
	return n
}
