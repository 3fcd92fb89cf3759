package importer

import (
	"bytes"
	"cmp"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/JohannesKaufmann/html-to-markdown/v2/converter"
	"github.com/JohannesKaufmann/html-to-markdown/v2/plugin/base"
	"github.com/JohannesKaufmann/html-to-markdown/v2/plugin/commonmark"
	"golang.org/x/net/html"
	"golang.org/x/net/html/charset"
)

const (
	// maxMarkup is the size limit of an HTML or Markdown file or a mail message, in bytes. They may have inline images.
	maxMarkup = 64 << 20
	// maxElements bounds the elements of a page, and of a paragraph, table or row of an Office file. Each takes a few
	// hundred bytes of memory.
	maxElements = 500_000
	// maxIndents is how deeply lists and quotations are nested in the Markdown of a page. Deeper ones are flattened,
	// because each level indents all lines inside it again.
	maxIndents = 8
)

var errElements = fmt.Errorf("it has more than %d elements; split it", maxElements)

func readHTML(in *input, yield func(record) bool) error {
	if in.Encoding == "" || in.Encoding == DefaultEncoding {
		head, _ := in.raw.Peek(1 << 10) // an error comes again with the next read
		own := *in.Options
		_, own.Encoding, _ = charset.DetermineEncoding(head, "text/html") // the charset that the page declares
		in.Options = &own
	}
	page, err := in.all(maxMarkup)
	if err != nil {
		return err
	}
	if extension(in.path) == ".xhtml" {
		page = fromXHTML(page)
	}
	text, title, f, err := fromHTML(page, in.remarks)
	if err != nil {
		return err
	}
	yield(in.textRecord("html", cmp.Or(title, path.Base(in.path)), text, f))
	return nil
}

// selfClosing matches tags such as <script/>. To an HTML parser, they would contain the rest of the page.
var selfClosing = regexp.MustCompile(`<(title|script|style|textarea|iframe|a|nav|video|audio)(\s[^<>]*)?/>`)

func fromXHTML(page string) string { return selfClosing.ReplaceAllString(page, "<$1$2></$1>") }

// fromHTML converts a page to Markdown, which preserves headings, lists and tables. It also returns the page's title,
// and its meta elements as fields.
func fromHTML(page string, r remarks) (text, title string, f fields, err error) {
	if tooManyElements(page) {
		return "", "", nil, errElements
	}
	root, err := html.ParseWithOptions(strings.NewReader(page), html.ParseOptionEnableScripting(false))
	if err != nil {
		return "", "", nil, fmt.Errorf("the page can't be parsed: %w", err)
	}
	c := cleaner{remarks: r, fields: fields{}}
	c.children(root, surroundings{})

	conv := converter.NewConverter(converter.WithEscapeMode(converter.EscapeModeDisabled),
		converter.WithPlugins(base.NewBasePlugin(), commonmark.NewCommonmarkPlugin()))
	// The converter writes "<" as "&lt;", which a search for "a < b" would not find.
	conv.Register.TextTransformer(replacing(ampersands), converter.PriorityEarly)
	conv.Register.TextTransformer(replacing(entities), converter.PriorityLate)
	tables := tableRenderer{left: maxTextFile}
	conv.Register.RendererFor("table", converter.TagTypeBlock, tables.render, converter.PriorityEarly)
	out, err := conv.ConvertNode(root)
	if len(out) > maxTextFile || tables.left < 0 {
		return "", "", nil, errTooMuchText
	}
	return string(out), c.title, c.fields, err
}

var (
	ampersands = strings.NewReplacer("&", "&amp;")
	entities   = strings.NewReplacer("&amp;", "&", "&lt;", "<", "&gt;", ">")
)

func replacing(r *strings.Replacer) converter.HandleTextTransformFunc {
	return func(_ converter.Context, text string) string { return r.Replace(text) }
}

// formatting lists the elements that the parser opens again in each following block until they are closed.
var formatting = strings.Fields("a b big code em font i nobr s small strike strong tt u")

// tooManyElements reports whether parsing a page may create more than maxElements elements.
func tooManyElements(page string) bool {
	const usual = 4 // so many formatting elements are open in well-formed pages
	type opened struct {
		name, tag string
		weight    int // in elements, with its attributes
	}
	var open []opened
	tables, cell := 0, -1 // cell is where the current cell begins in open; what it leaves open ends with it
	for z, elements := html.NewTokenizer(strings.NewReader(page)), 0; elements <= maxElements; {
		kind := z.Next()
		if kind == html.ErrorToken {
			return false
		}
		tag, start := z.Raw(), kind == html.StartTagToken || kind == html.SelfClosingTagToken
		if !start && kind != html.EndTagToken {
			continue
		}
		raw, _ := z.TagName()
		switch name := string(raw); {
		case name == "table" || name == "td" || name == "th":
			if cell >= 0 && !(start && name == "table") {
				open, cell = open[:min(cell, len(open))], -1
			}
			switch {
			case name == "table" && start:
				tables++
			case name == "table":
				tables = max(tables-1, 0)
			case start && tables > 0:
				cell = len(open)
			}
		case slices.Contains(formatting, name):
			equal, last := 0, -1
			for i := range open {
				if open[i].name == name {
					last = i
				}
				if open[i].tag == string(tag) {
					equal++
				}
			}
			if last >= 0 && (!start || name == "a") {
				open = slices.Delete(open, last, last+1)
			}
			if start && equal < 3 { // the parser keeps at most three equal ones
				open = append(open, opened{name, string(tag), 1 + len(tag)/256 + bytes.Count(tag, []byte(" "))/8})
			}
		}
		again := 0
		for _, o := range open {
			again += o.weight
		}
		if again > usual {
			elements += again
		}
		if start || string(raw) == "p" || string(raw) == "br" {
			elements++
		}
	}
	return true
}

// notText maps the elements that are removed to their names in Source.LeftOut. Those with "" have nothing that people
// read.
var notText = map[string]string{
	"head": "", "script": "", "style": "", "link": "", "meta": "", "title": "", "template": "", "input": "", "source": "",
	"nav": "menus and footers of pages", "footer": "menus and footers of pages", "select": "menus and footers of pages",
	"img": pictures, "svg": pictures, "canvas": pictures,
	"video": embedded, "audio": embedded, "iframe": embedded, "embed": embedded,
}

// embedded names other media and files inside a document in Source.LeftOut.
const embedded = "embedded objects"

// cleaner prepares a page for the converter. It removes what isn't text, and simplifies what the converter would drop,
// run together, or need quadratic time for.
type cleaner struct {
	remarks
	title  string
	fields fields
}

// surroundings says what an element is inside of.
type surroundings struct {
	article, heading bool
	indents, inlines int
}

// children cleans the children of a node. It reports whether they have a table or heading, which no cell of a table in
// Markdown can have.
func (c *cleaner) children(parent *html.Node, around surroundings) (structured bool) {
	for node, next := parent.FirstChild, (*html.Node)(nil); node != nil; node = next {
		next = node.NextSibling
		switch {
		case node.Type == html.TextNode:
		case node.Type != html.ElementNode, c.drops(node, around):
			parent.RemoveChild(node)
		default:
			structured = c.element(node, around) || structured
		}
	}
	joinTexts(parent)
	return structured
}

// drops reports whether an element is removed. It takes what the element says about the page, and turns a picture into
// its description.
func (c *cleaner) drops(node *html.Node, around surroundings) bool {
	what, dropped := notText[node.Data]
	switch node.Data {
	case "head":
		c.children(node, around)
	case "title":
		if c.title == "" && node.FirstChild != nil {
			c.title = oneLine(node.FirstChild.Data)
		}
	case "meta":
		if name := strings.ToLower(attribute(node, "name")); slices.Contains(metaNames, name) {
			c.fields[name] = textValue(attribute(node, "content"))
		}
	case "footer":
		dropped = !around.article // that of an article has its notes or its author
	case "a": // the permalink of a heading
		only := node.FirstChild
		return around.heading && only != nil && only == node.LastChild &&
			strings.Trim(only.Data, "#¶§🔗\u200b ") == ""
	}
	if dropped && what != "" {
		c.leaveOut(what, 1)
	}
	if alt := oneLine(attribute(node, "alt")); node.Data == "img" && alt != "" {
		node.Type, node.Data, node.Attr = html.TextNode, " "+alt+" ", nil
		return false
	}
	return dropped
}

var metaNames = []string{"author", "description", "keywords", "date"}

// element cleans an element, and reports whether it is or has a table or heading.
func (c *cleaner) element(node *html.Node, around surroundings) (structured bool) {
	switch name := node.Data; name {
	case "article", "main", "section", "figure":
		around.article = true
	case "h1", "h2", "h3", "h4", "h5", "h6":
		if around.heading {
			node.Data = "div"
		}
		around.heading, structured = true, true
	case "li", "blockquote", "pre":
		around.article = around.article || name == "blockquote"
		if around.indents++; around.indents > maxIndents {
			node.Data = "div"
		}
	case "ul", "ol":
		if around.indents >= maxIndents || around.inlines > maxIndents {
			node.Data = "div"
		}
		if node.Parent.Data != "li" {
			around.indents++
		}
	case "a", "b", "strong", "i", "em", "code", "tt", "kbd", "samp", "var":
		href := attribute(node, "href")
		plainLink := name == "a" && (around.heading || href == "" || href[0] == '#' || len(href) > maxLink ||
			strings.HasPrefix(href, "javascript:") || strings.HasPrefix(href, "data:"))
		if around.inlines++; around.inlines > maxIndents || plainLink {
			node.Data = "span"
		}
		node.Attr = slices.DeleteFunc(node.Attr, func(a html.Attribute) bool { return a.Key == "title" })
	case "button", "label":
		node.Data = "span"
		node.InsertBefore(&html.Node{Type: html.TextNode, Data: " "}, node.FirstChild)
		node.AppendChild(&html.Node{Type: html.TextNode, Data: " "})
	case "noscript", "textarea", "summary", "legend", "center", "caption":
		node.Data = "div"
	}
	structured = c.children(node, around) || structured
	if node.Data != "table" {
		return structured
	}
	if rows := tableRows(node); structured || attribute(node, "role") == "presentation" || isOneColumn(rows) {
		// The table lays out the page. Its cells are blocks of text.
		node.Data = "div"
		for _, row := range rows {
			for cell := range row.ChildNodes() {
				if cell.Type == html.ElementNode {
					cell.Data = "div"
				}
			}
		}
	}
	return true
}

// maxLink is the length of the longest address that is kept with a link. A longer one is mostly tracking parameters.
const maxLink = 200

// joinTexts merges adjacent text nodes. The converter does that too, but in quadratic time.
func joinTexts(parent *html.Node) {
	isText := func(node *html.Node) bool { return node != nil && node.Type == html.TextNode }
	for node := parent.FirstChild; node != nil; node = node.NextSibling {
		if !isText(node) || !isText(node.NextSibling) {
			continue
		}
		texts := []string{node.Data}
		for isText(node.NextSibling) {
			texts = append(texts, node.NextSibling.Data)
			parent.RemoveChild(node.NextSibling)
		}
		node.Data = strings.Join(texts, "")
	}
}

func tableRows(table *html.Node) (rows []*html.Node) {
	for group := range table.ChildNodes() {
		for row := range group.ChildNodes() {
			if row.Type == html.ElementNode && row.Data == "tr" {
				rows = append(rows, row)
			}
		}
	}
	return rows
}

func tableCells(row *html.Node) (cells []*html.Node) {
	for cell := range row.ChildNodes() {
		if cell.Type == html.ElementNode {
			cells = append(cells, cell)
		}
	}
	return cells
}

func isOneColumn(rows []*html.Node) bool {
	return !slices.ContainsFunc(rows, func(row *html.Node) bool { return len(tableCells(row)) > 1 })
}

// tableRenderer writes the tables of a page as Markdown. The converter's own plugin allocates all cells that a colspan
// and rowspan cover, and runs the cells together if one has a line break.
type tableRenderer struct {
	left int // bytes
}

func (t *tableRenderer) render(ctx converter.Context, w converter.Writer, node *html.Node) converter.RenderStatus {
	for child := range node.ChildNodes() {
		if child.Data == "div" { // the caption
			ctx.RenderNodes(ctx, w, child)
		}
	}
	var table markdownTable
	for _, row := range tableRows(node) {
		for _, cell := range tableCells(row) {
			var text bytes.Buffer
			ctx.RenderChildNodes(ctx, &text, cell)
			columns, _ := strconv.Atoi(attribute(cell, "colspan"))
			rows, _ := strconv.Atoi(attribute(cell, "rowspan"))
			table.cell(text.String(), columns, rows)
			if table.size() > t.left {
				break
			}
		}
		if table.endRow(); table.size() > t.left {
			break
		}
	}
	if t.left -= table.size(); t.left >= 0 {
		w.WriteString("\n\n" + table.String() + "\n\n")
	}
	return converter.RenderSuccess
}

func attribute(node *html.Node, name string) string {
	for _, a := range node.Attr {
		if a.Key == name {
			return a.Val
		}
	}
	return ""
}
