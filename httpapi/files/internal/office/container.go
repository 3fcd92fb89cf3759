package office

import (
	"archive/zip"
	"cmp"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/html/charset"
	"golang.org/x/text/unicode/norm"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/report"
	"github.com/snipdb/snipdb/httpapi/files/internal/textenc"
)

// Word, Excel, PowerPoint and EPUB files are zip archives of XML parts. This file streams these parts.

const (
	// maxXMLDepth is how deeply the elements of a part may be nested.
	maxXMLDepth = 256
	// maxXMLToken bounds a tag or a text between two tags, in bytes. Attributes take many times their size in memory.
	maxXMLToken = 4 << 20
	// maxAttribute is how much of an attribute is read, in bytes. Those of styles and relationships are parsed again
	// for each element that refers to them.
	maxAttribute = 2 << 10
)

// Container is an opened Office or EPUB file.
type Container struct {
	remarks report.Remarks
	budget  *limit.Budget
	parts   map[string]*zip.File // by partName
	// err is the first error. After it, all parts appear empty.
	err error
}

// partName normalises the name of a part. Such names are case-insensitive, and some programs write backslashes.
func partName(name string) string {
	return strings.ToLower(path.Clean("/" + strings.ReplaceAll(name, `\`, "/")))
}

// NewContainer returns the container in a zip archive. Its readers count what they leave out in remarks, and what they
// unpack in budget.
func NewContainer(archive *zip.Reader, remarks report.Remarks, budget *limit.Budget) *Container {
	c := &Container{remarks: remarks, budget: budget, parts: make(map[string]*zip.File, len(archive.File))}
	for _, file := range archive.File {
		c.parts[partName(file.Name)] = file
	}
	return c
}

// Kind returns "word", "excel", "powerpoint" or "epub", or "" for an archive of other files.
func (c *Container) Kind() string {
	switch {
	case c.has("META-INF/container.xml") && c.has("mimetype"):
		return "epub"
	case !c.has("[Content_Types].xml"):
	case c.has("xl/workbook.xml"):
		return "excel"
	case c.has("ppt/presentation.xml"):
		return "powerpoint"
	case strings.HasPrefix(c.mainPart(), "/word/"):
		return "word"
	}
	return ""
}

// Err returns the first error in reading the container's parts.
func (c *Container) Err() error { return c.err }

func (c *Container) has(part string) bool { return c.parts[partName(part)] != nil }

// fail records the first error. A file that is beyond a limit isn't reported as damaged.
func (c *Container) fail(part string, err error) {
	if c.err != nil {
		return
	}
	isLimit := errors.Is(err, limit.ErrUnpacked) || errors.Is(err, limit.ErrElements) ||
		errors.Is(err, limit.ErrTooMuchText)
	if isLimit {
		c.err = err
	} else {
		c.err = fmt.Errorf("the file is damaged: %s: %w", part, err)
	}
}

// read calls use with the content of a part. It fails the container if there is no such part.
func (c *Container) read(part string, use func(io.Reader) error) {
	file := c.parts[partName(part)]
	switch {
	case c.err != nil:
		return
	case file == nil:
		c.fail(part, errors.New("it is missing"))
		return
	case !c.budget.Allows(file):
		c.fail(part, limit.ErrUnpacked)
		return
	}
	c.budget.Used += partOverhead
	r, err := file.Open()
	if err == nil {
		defer r.Close()
		err = use(c.budget.Limit(r))
	}
	if err != nil {
		c.fail(part, err)
	}
}

// partOverhead is charged to the budget for opening a part, so that a tiny part can't be read again and again.
const partOverhead = 4 << 10

// element is an XML element. Namespaces are ignored, so that the strict and the transitional form of Office Open XML
// are the same.
type element struct {
	name     string
	attrs    []xml.Attr
	children []*element
	text     []byte
}

// attr returns the value of an attribute. Like child, it may be called on nil.
func (e *element) attr(name string) string {
	if e != nil {
		for _, a := range e.attrs {
			if a.Name.Local == name {
				return a.Value[:min(len(a.Value), maxAttribute)]
			}
		}
	}
	return ""
}

// number returns an attribute that is an integer of 32 bits, or else the fallback.
func (e *element) number(name string, fallback int) int {
	if n, err := strconv.ParseInt(e.attr(name), 10, 32); err == nil {
		return int(n)
	}
	return fallback
}

// flag reports whether an attribute is true.
func (e *element) flag(name string) bool { return e.attr(name) == "1" || e.attr(name) == "true" }

// on reports whether a property exists and isn't switched off by its attribute val.
func (e *element) on() bool {
	value := e.attr("val")
	isOff := value == "0" || value == "false" || value == "off"
	return e != nil && !isOff
}

// relationship returns the attribute r:id, which differs from id only by its namespace.
func (e *element) relationship() string {
	if e != nil {
		for _, a := range e.attrs {
			if a.Name.Local == "id" && a.Name.Space != "" {
				return a.Value[:min(len(a.Value), maxAttribute)]
			}
		}
	}
	return ""
}

// child returns the first child with the first name, its first child with the second name, and so on; or nil.
func (e *element) child(names ...string) *element {
	for _, name := range names {
		if e == nil {
			break
		}
		at := slices.IndexFunc(e.children, func(child *element) bool { return child.name == name })
		if at < 0 {
			return nil
		}
		e = e.children[at]
	}
	return e
}

// content returns the text directly inside an element.
func (e *element) content() string {
	if e == nil {
		return ""
	}
	return string(e.text)
}

// all returns the outermost elements below e that have the name.
func (e *element) all(name string) (found []*element) {
	if e == nil {
		return nil
	}
	for _, child := range e.children {
		if child.name == name {
			found = append(found, child)
		} else {
			found = append(found, child.all(name)...)
		}
	}
	return found
}

// first returns the first element below e that has the name, or nil.
func (e *element) first(name string) *element {
	if e == nil {
		return nil
	}
	for _, child := range e.children {
		if child.name == name {
			return child
		}
		if found := child.first(name); found != nil {
			return found
		}
	}
	return nil
}

// optional returns the first element with the name in a part that the file can do without. If the part is damaged or
// too large, it counts that and returns nil.
func (c *Container) optional(part, name string) (found *element) {
	if part == "" || !c.has(part) {
		return nil
	}
	c.read(part, func(r io.Reader) error {
		err := scanXML(r, []string{name}, func(e *element) bool {
			found = e
			return false
		})
		// The budget covers the whole file, so exceeding it is fatal even in an optional part.
		if err != nil && !errors.Is(err, limit.ErrUnpacked) {
			c.remarks.LeaveOut("parts that are damaged or too large", 1)
			return nil
		}
		return err
	})
	return found
}

// elements yields the outermost elements of a part that have one of the names. Only one of them is in memory at a time.
func (c *Container) elements(part string, names ...string) iter.Seq[*element] {
	return func(yield func(*element) bool) {
		c.read(part, func(r io.Reader) error { return scanXML(r, names, yield) })
	}
}

// scanXML streams XML. For each outermost element that has one of the names, it builds the tree and yields it.
func scanXML(r io.Reader, names []string, yield func(*element) bool) error {
	guard := &limit.Reader{R: textenc.Unchecked(r, "")}
	dec := xml.NewDecoder(guard)
	dec.Entity = xml.HTMLEntity
	dec.CharsetReader = func(label string, r io.Reader) (io.Reader, error) {
		if strings.HasPrefix(strings.ToLower(label), "utf-16") {
			return r, nil // Unchecked has converted it
		}
		return charset.NewReaderLabel(label, r)
	}
	var (
		open  []*element // the path from the root of the current tree to the current element
		depth int        // in the whole part
		count int        // the elements of the current tree
		// skipBelow is the depth of the element that is being skipped, or 0.
		skipBelow int
	)
	for {
		guard.Left = maxXMLToken
		token, err := dec.RawToken()
		if errors.Is(err, limit.ErrLarge) {
			return fmt.Errorf("a tag or text has more than %d MiB", maxXMLToken>>20)
		}
		if errors.Is(err, io.EOF) && depth == 0 {
			return nil
		}
		if errors.Is(err, io.EOF) {
			return io.ErrUnexpectedEOF
		}
		if err != nil {
			return err
		}
		switch t := token.(type) {
		case xml.StartElement:
			depth++
			if depth > maxXMLDepth {
				return fmt.Errorf("its elements are nested more than %d levels deep", maxXMLDepth)
			}
			// Fallback repeats its sibling for older programs. custGeom is the outline of a drawn shape, which may be
			// large and has no text.
			isSkipped := t.Name.Local == "Fallback" || t.Name.Local == "custGeom"
			if skipBelow == 0 && isSkipped {
				skipBelow = depth
			}
			isWanted := len(open) > 0 || slices.Contains(names, t.Name.Local)
			if skipBelow > 0 || !isWanted {
				continue
			}
			count += 1 + len(t.Attr)/4 // attributes take memory, too
			if count > limit.MaxElements {
				return limit.ErrElements
			}
			e := &element{name: t.Name.Local, attrs: t.Attr}
			if len(open) > 0 {
				parent := open[len(open)-1]
				parent.children = append(parent.children, e)
			}
			open = append(open, e)
		case xml.CharData:
			if skipBelow == 0 && len(open) > 0 {
				e := open[len(open)-1]
				e.text = append(e.text, t...)
			}
		case xml.EndElement:
			depth--
			switch {
			case depth < 0:
				return errors.New("an element ends that has not begun")
			case skipBelow > 0:
				if depth < skipBelow {
					skipBelow = 0
				}
			case len(open) == 1:
				if !yield(open[0]) {
					return nil
				}
				open = open[:0]
				count = 0
			case len(open) > 1:
				open = open[:len(open)-1]
			}
		}
	}
}

// link is a relationship from one part to another, or a hyperlink to a URL.
type link struct{ id, kind, part, url string }

// links returns the relationships of a part, or of the whole file for "".
func (c *Container) links(part string) (found []link) {
	dir, name := path.Split(part)
	rels := dir + "_rels/" + name + ".rels"
	if !c.has(rels) {
		return nil
	}
	for e := range c.elements(rels, "Relationship") {
		l := link{id: e.attr("Id"), kind: path.Base(e.attr("Type"))}
		switch {
		case e.attr("TargetMode") != "External":
			l.part = c.resolve(part, e.attr("Target"))
			found = append(found, l)
		case l.kind == "hyperlink":
			l.url = e.attr("Target")
			found = append(found, l)
		}
	}
	return found
}

// linked returns the existing parts to which a part has relationships of one kind.
func (c *Container) linked(links []link, kind string) (parts []string) {
	for _, l := range links {
		if l.kind == kind && c.has(l.part) {
			parts = append(parts, l.part)
		}
	}
	return parts
}

// firstLinked returns the first of the parts that linked returns, or "".
func (c *Container) firstLinked(links []link, kind string) string {
	return cmp.Or(c.linked(links, kind)...)
}

func linksByID(links []link) map[string]link {
	byID := make(map[string]link, len(links))
	for _, l := range links {
		byID[l.id] = l
	}
	return byID
}

// resolve returns the part that a URL in another part refers to.
func (c *Container) resolve(from, target string) string {
	target = strings.ReplaceAll(target, `\`, "/")
	if !strings.HasPrefix(target, "/") {
		target = path.Dir(from) + "/" + target
	}
	// The archive may have the name with or without the URL's percent-encoding.
	if plain, err := url.PathUnescape(target); err == nil && !c.has(target) {
		target = plain
	}
	return partName(target)
}

// mainPart returns the document, workbook or presentation of an Office file.
func (c *Container) mainPart() string {
	if parts := c.linked(c.links(""), "officeDocument"); len(parts) > 0 {
		return parts[0]
	}
	for _, usual := range []string{"/word/document.xml", "/xl/workbook.xml", "/ppt/presentation.xml"} {
		if c.has(usual) {
			return usual
		}
	}
	return "the main part" // no part has this name, so reading it fails with "the main part: it is missing"
}

// document returns a text with the title and the metadata from a part of an Office file or EPUB package, which both use
// Dublin Core.
func (c *Container) document(text, part string) markup.Document {
	doc := markup.Document{Text: text, Metadata: map[string]string{}}
	if !c.has(part) {
		return doc
	}
	for e := range c.elements(part, "title", "creator", "language", "keywords") {
		name := strings.Replace(e.name, "creator", "author", 1)
		value := markup.OneLine(e.content())
		if _, ok := doc.Metadata[name]; !ok && value != "" {
			doc.Metadata[name] = value
		}
	}
	doc.Title = markup.OwnTitle(norm.NFC.String(doc.Metadata["title"]))
	delete(doc.Metadata, "title")
	return doc
}

// coreProperties is the part of an Office file with its title and author.
const coreProperties = "docProps/core.xml"

// countMedia counts the pictures and other objects that a part embeds as left out.
func (c *Container) countMedia(links []link) {
	for _, l := range links {
		switch l.kind {
		case "image":
			c.remarks.LeaveOut(report.Pictures, 1)
		case "oleObject", "package", "aFChunk", "video", "audio":
			c.remarks.LeaveOut(report.Embedded, 1)
		}
	}
}
