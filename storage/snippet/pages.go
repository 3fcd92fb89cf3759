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

// FileFormatField is the metadata field that keeps the format of a file with pages or slides, if the caller of an
// upload has given "format" a value of its own.
const FileFormatField = "_snipdb_format"

// Place is where a snippet stands in its file. At most one of the numbers is set, and both count from 1.
type Place struct{ Page, Slide int }

// PlaceOf returns the page or slide that a snippet's heading names, or the zero Place. metadata is the document's
// metadata, in canonical form.
func PlaceOf(metadata []byte, content string) Place {
	if !strings.HasPrefix(content, "# ") { // most texts have no heading, and need no scan of the metadata
		return Place{}
	}
	return PagingOf(metadata).PlaceOf(content)
}

// Paging says whether a document's format has pages or slides. It saves scanning the metadata, which may be large, for
// each snippet. The zero Paging has neither.
type Paging struct{ hasPages, hasSlides bool }

// PagingOf returns the Paging of a document. metadata is the document's metadata, in canonical form.
func PagingOf(metadata []byte) Paging {
	// The substring search is much faster than parsing, and rules out nearly all other documents.
	if !bytes.Contains(metadata, []byte(formatPDF)) && !bytes.Contains(metadata, []byte(formatSlides)) {
		return Paging{}
	}
	for name, value := range objectFields(metadata) { // they are sorted, so FileFormatField comes first
		if string(name) == `"`+FileFormatField+`"` || string(name) == `"format"` {
			return Paging{hasPages: string(value) == formatPDF, hasSlides: string(value) == formatSlides}
		}
	}
	return Paging{}
}

// HasPaging reports whether the files of a format have pages or slides.
func HasPaging(format string) bool {
	quoted := `"` + format + `"`
	return quoted == formatPDF || quoted == formatSlides
}

// PlaceOf returns the page or slide that a snippet's heading names, or the zero Place.
func (p Paging) PlaceOf(content string) Place {
	switch {
	case p.hasPages:
		return Place{Page: headingNumber(content, "# Page ", "\n")}
	case p.hasSlides:
		return Place{Slide: headingNumber(content, "# Slide ", "\n: ")}
	}
	return Place{}
}

// HasPlaces reports whether the document is an imported file with pages or slides.
func (d *Document) HasPlaces() bool {
	return PagingOf(d.Metadata) != Paging{} && member(d.Metadata, []byte(`"path"`)) != nil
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
