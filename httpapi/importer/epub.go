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
		if !strings.HasPrefix(e.attr("media-type"), "image/") {
			chapters[e.attr("id")] = c.resolve(root, e.attr("href"))
		}
	}
	w := &officeWriter{container: c}
	for e := range c.elements(root, "itemref") {
		switch part := chapters[e.attr("idref")]; {
		case part == "":
			in.leaveOut(pictures, 1)
		case encrypted[part]:
			return errors.New("the book is protected by DRM")
		default:
			c.read(part, w.chapter)
		}
	}
	title, f := c.properties(root)
	if c.err == nil {
		yield(in.textRecord("epub", cmp.Or(title, path.Base(in.path)), w.text.String(), f))
	}
	return c.err
}

func (w *officeWriter) chapter(r io.Reader) error {
	raw, err := io.ReadAll(io.LimitReader(r, maxMarkup+1))
	if err != nil {
		return err
	}
	if len(raw) > maxMarkup {
		return errTooMuchText
	}
	page, _, err := Decode(raw, w.in.Encoding)
	if err != nil {
		return err
	}
	text, _, _, err := fromHTML(fromXHTML(page), w.in.remarks)
	w.block(text)
	return err
}
