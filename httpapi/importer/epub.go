package importer

import (
	"cmp"
	"errors"
	"io"
	"path"
	"strings"
)

// readEPUB reads the chapters of a book in reading order.
func readEPUB(in *input, yield func(record) bool) error {
	c, err := in.openContainer()
	if err != nil {
		return err
	}
	root := ""
	for e := range c.elements("META-INF/container.xml", "rootfile") {
		root = cmp.Or(root, c.resolve("", e.attr("full-path"))) // further ones are other renditions
	}
	root = cmp.Or(root, "the package document")
	encrypted := map[string]bool{} // fonts are often encrypted in books without DRM, too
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
	b := &book{officeWriter: officeWriter{container: c}, sheets: map[string]styleSheet{}, drawings: map[string]string{}}
	for e := range c.elements(root, "itemref") {
		switch part := chapters[e.attr("idref")]; {
		case part == "":
			in.leaveOut(pictures, 1)
		case encrypted[part]:
			return errors.New("the book is protected by DRM")
		default:
			b.addChapter(part)
		}
	}
	title, f := c.properties(root)
	if c.err == nil {
		yield(in.textRecord("epub", cmp.Or(title, path.Base(in.path)), b.text.String(), f))
	}
	return c.err
}

// book reads the chapters of an EPUB file, and the style sheets and drawings that they share.
type book struct {
	officeWriter
	chapter  string // the part that is being read
	sheets   map[string]styleSheet
	drawings map[string]string
}

// page returns the text of a part.
func (b *book) page(part string) (text string) {
	b.read(part, func(r io.Reader) error {
		raw, err := io.ReadAll(io.LimitReader(r, maxMarkup+1))
		if err != nil {
			return err
		}
		if len(raw) > maxMarkup {
			return errTooMuchText
		}
		text, _, err = Decode(raw, b.in.Encoding)
		return err
	})
	return text
}

func (b *book) addChapter(part string) {
	b.chapter = part
	text, _, _, err := fromLinkedHTML(fromXHTML(b.page(part)), b.in.remarks, b)
	if b.block(text); err != nil {
		b.fail(part, err)
	}
}

// linked returns the beginning of a part that the book can do without, or "" if it is missing.
func (b *book) linked(part string) string {
	var raw []byte
	if b.has(part) {
		b.read(part, func(r io.Reader) error {
			raw, _ = io.ReadAll(io.LimitReader(r, maxStyleSheet)) // a damaged one counts as far as it goes
			return nil
		})
	}
	return strings.ToValidUTF8(strings.TrimPrefix(string(raw), bom), "")
}

func (b *book) styleSheet(href string) styleSheet {
	part := partName(b.resolve(b.chapter, href))
	if b.sheets[part] == nil {
		if len(b.sheets) == maxBookSheets {
			clear(b.sheets)
		}
		b.sheets[part] = parseStyleSheet(b.linked(part))
	}
	return b.sheets[part]
}

// maxBookSheets bounds the style sheets that are kept. Some books have one for each chapter.
const maxBookSheets = 16

func (b *book) drawing(src string) string {
	if extension(src) != ".svg" {
		return ""
	}
	part := partName(b.resolve(b.chapter, src))
	labels, known := b.drawings[part]
	if !known {
		if root, err := parseHTML(b.linked(part)); err == nil {
			labels = strings.Join(svgLabels(root), "; ")
		}
		b.drawings[part] = labels
	}
	return labels
}
