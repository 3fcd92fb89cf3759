package office

import (
	"cmp"
	"errors"
	"io"
	"path"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/html"
	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/report"
	"github.com/snipdb/snipdb/httpapi/files/internal/textenc"
)

// ReadEPUB reads the chapters of a book in reading order. encoding is that of chapters that aren't UTF-8
// and declare none.
func ReadEPUB(c *Container, encoding string) (markup.Document, error) {
	root := ""
	for e := range c.elements("META-INF/container.xml", "rootfile") {
		root = cmp.Or(root, c.resolve("", e.attr("full-path"))) // further ones are other renditions
	}
	root = cmp.Or(root, "the package document") // no part has this name, so the error says that it is missing
	encrypted := map[string]bool{}              // fonts are often encrypted in books without DRM, too
	if part := "META-INF/encryption.xml"; c.has(part) {
		for e := range c.elements(part, "CipherReference") {
			encrypted[c.resolve("", e.attr("URI"))] = true
		}
	}
	chapters := map[string]string{}
	for e := range c.elements(root, "item") {
		if kind := e.attr("media-type"); !strings.HasPrefix(kind, "image/") || kind == "image/svg+xml" {
			chapters[e.attr("id")] = c.resolve(root, e.attr("href"))
		}
	}
	b := &book{
		Container: c,
		encoding:  encoding,
		sheets:    map[string]html.StyleSheet{},
		drawings:  map[string]string{},
	}
	for e := range c.elements(root, "itemref") {
		switch part := chapters[e.attr("idref")]; {
		case part == "": // a page that is only an image
			c.remarks.LeaveOut(report.Pictures, 1)
		case encrypted[part]:
			return markup.Document{}, errors.New("the book is protected by DRM")
		default:
			b.addChapter(part)
		}
	}
	doc := c.document(b.text.String(), root)
	return doc, c.err
}

// book reads the chapters of an EPUB file, and the style sheets and drawings that they share.
type book struct {
	officeWriter
	encoding string
	chapter  string // the part that is being read
	sheets   map[string]html.StyleSheet
	drawings map[string]string
}

// page returns the text of a part.
func (b *book) page(part string) (text string) {
	b.read(part, func(r io.Reader) error {
		raw, err := io.ReadAll(io.LimitReader(r, limit.MaxMarkup+1))
		if err != nil {
			return err
		}
		if len(raw) > limit.MaxMarkup {
			return limit.ErrTooMuchText
		}
		text, _, err = textenc.Labels{Shared: b.encoding, Declared: html.Charset(raw)}.Decode(raw)
		return err
	})
	return text
}

func (b *book) addChapter(part string) {
	b.chapter = part
	chapter, err := html.ConvertLinked(html.FromXHTML(b.page(part)), b.remarks, b)
	b.block(chapter.Text)
	if err != nil {
		b.fail(part, err)
	}
}

// linked returns the beginning of a part that the book can do without, or "" if it is missing.
func (b *book) linked(part string) string {
	var raw []byte
	if b.has(part) {
		b.read(part, func(r io.Reader) error {
			raw, _ = io.ReadAll(io.LimitReader(r, html.MaxStyleSheet)) // of a damaged part, use what could be read
			return nil
		})
	}
	return strings.ToValidUTF8(strings.TrimPrefix(string(raw), textenc.BOM), "")
}

// StyleSheet returns a style sheet that the current chapter links to.
func (b *book) StyleSheet(href string) html.StyleSheet {
	part := partName(b.resolve(b.chapter, href))
	if b.sheets[part] == nil {
		if len(b.sheets) == maxBookSheets {
			clear(b.sheets)
		}
		b.sheets[part] = html.ParseStyleSheet(b.linked(part))
	}
	return b.sheets[part]
}

// maxBookSheets bounds the style sheets that are kept. Some books have one for each chapter.
const maxBookSheets = 16

// Drawing returns the labels of an SVG file that the current chapter shows, or "" for any other picture.
func (b *book) Drawing(src string) string {
	if strings.ToLower(path.Ext(src)) != ".svg" {
		return ""
	}
	part := partName(b.resolve(b.chapter, src))
	labels, known := b.drawings[part]
	if !known {
		labels = html.DrawingText(b.linked(part))
		b.drawings[part] = labels
	}
	return labels
}
