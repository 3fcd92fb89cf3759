package snippet

import (
	"bytes"
	"strconv"
	"strings"
)

// Page numbers aren't stored separately. The importer records a file's format in the metadata, and begins each snippet
// with a heading such as "# Page 9" or "# Slide 3: Costs". So a search derives the page from data that it reads anyway.

// The formats that have pages, as JSON.
const (
	formatPDF    = `"pdf"`
	formatSlides = `"powerpoint"`
)

// Place is where a snippet stands in its file. At most one of the numbers is set, and both count from 1.
type Place struct{ Page, Slide int }

// PlaceOf returns the page or slide that a snippet's heading names, or the zero Place. metadata is the document's
// metadata, in canonical form.
func PlaceOf(metadata []byte, content string) Place {
	if n := headingNumber(content, "# Page ", "\n"); n > 0 && hasFormat(metadata, formatPDF) {
		return Place{Page: n}
	}
	if n := headingNumber(content, "# Slide ", "\n: "); n > 0 && hasFormat(metadata, formatSlides) {
		return Place{Slide: n}
	}
	return Place{}
}

// HasPlaces reports whether the document is an imported file with pages or slides.
func (d *Document) HasPlaces() bool {
	paged := hasFormat(d.Metadata, formatPDF) || hasFormat(d.Metadata, formatSlides)
	return paged && member(d.Metadata, []byte(`"path"`)) != nil
}

func hasFormat(metadata []byte, format string) bool {
	// The substring search is much faster than parsing, and rules out nearly all other documents.
	return bytes.Contains(metadata, []byte(format)) && string(member(metadata, []byte(`"format"`))) == format
}

// headingNumber returns the number between a text's prefix and the first of the terminators, or 0.
func headingNumber(content, prefix, terminators string) int {
	digits, ok := strings.CutPrefix(content, prefix)
	if !ok {
		return 0
	}
	if end := strings.IndexAny(digits, terminators); end >= 0 {
		digits = digits[:end]
	}
	n, err := strconv.ParseUint(digits, 10, 31)
	if err != nil {
		return 0
	}
	return int(n)
}
