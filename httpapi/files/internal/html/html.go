package html

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/JohannesKaufmann/html-to-markdown/v2/converter"
	"github.com/JohannesKaufmann/html-to-markdown/v2/plugin/base"
	"github.com/JohannesKaufmann/html-to-markdown/v2/plugin/commonmark"
	"golang.org/x/net/html"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/report"
	"github.com/snipdb/snipdb/httpapi/files/internal/textenc"
)

var (
	// selfClosing matches tags such as <script/>. To an HTML parser, they would contain the rest of the page.
	selfClosing = regexp.MustCompile(`<([\w:]+)(\s[^<>]*)?/>`)
	cdata       = regexp.MustCompile(`(?s)<!\[CDATA\[.*?(\]\]>|$)`)
)

// FromXHTML rewrites what an HTML parser would read differently.
func FromXHTML(page string) string {
	page = cdata.ReplaceAllStringFunc(page, func(section string) string {
		return html.EscapeString(strings.TrimSuffix(strings.TrimPrefix(section, "<![CDATA["), "]]>"))
	})
	return strings.ReplaceAll(selfClosing.ReplaceAllString(page, "<$1$2></$1>"), "</br>", "")
}

// withCDATAAsText rewrites the CDATA sections of a page, which an HTML parser would take for comments. Confluence has
// its code there.
func withCDATAAsText(page string) string {
	const begin, end = "<![CDATA[", "]]>"
	if !strings.Contains(page, begin) {
		return page
	}
	var out strings.Builder
	tokens := html.NewTokenizer(strings.NewReader(page))
	tokens.AllowCDATA(true)
	for kind := tokens.Next(); kind != html.ErrorToken; kind = tokens.Next() {
		raw := string(tokens.Raw())
		if text, ok := strings.CutPrefix(raw, begin); ok {
			raw = html.EscapeString(strings.TrimSuffix(text, end))
		} else if name, _ := tokens.TagName(); string(name) == "ac:plain-text-body" &&
			kind != html.SelfClosingTagToken {
			raw = strings.Replace(raw, string(name), "pre", 1)
		}
		out.WriteString(raw)
	}
	return out.String()
}

// charsetTag matches the three tags that declare an encoding.
var charsetTag = regexp.MustCompile(`(?i)\A<(?:meta(?:\s+[\w-]+=(?:"[^"]*"|[^\s"']+))*\s+charset|` +
	`meta\s[^>]*;\s*charset|\?xml\s[^>]*encoding)\s*=\s*["']?([\w:.-]+)`)

// Charset returns the encoding that a page declares anywhere before its body, or "".
func Charset(page []byte) string {
	tokens := html.NewTokenizer(bytes.NewReader(page))
	for tokens.Next() != html.ErrorToken && !bytes.HasPrefix(tokens.Raw(), []byte("<body")) {
		m := charsetTag.FindSubmatch(tokens.Raw())
		if m == nil {
			continue
		}
		// As in browsers, an unknown name declares nothing, and a page whose declaration reads as ASCII is no UTF-16.
		name, _, err := textenc.Lookup(string(m[1]))
		if err == nil && !strings.HasPrefix(name, "utf-16") || errors.Is(err, textenc.ErrUnsupported) {
			return string(m[1])
		}
	}
	return ""
}

// templateTag matches a statement of Jinja, Django, Liquid, Go's templates or Handlebars.
var templateTag = regexp.MustCompile(`\{%-?\s*(extends|block|include|import|from|load|macro|if|for)\s|` +
	`\{\{-?\s*(define|template|block|range|if|with|#if|#each)\s`)

// IsTemplate reports whether a file is the source of pages. Statements in a page's scripts and examples don't count.
func IsTemplate(page string) bool {
	if !strings.Contains(page, "{%") && !strings.Contains(page, "{{") {
		return false
	}
	quoting := 0 // how many elements that show or hold code are open
	tokens := html.NewTokenizer(strings.NewReader(page))
	for kind := tokens.Next(); kind != html.ErrorToken; kind = tokens.Next() {
		if kind == html.TextToken && quoting == 0 && templateTag.Match(tokens.Raw()) {
			return true
		}
		switch name, _ := tokens.TagName(); {
		case !slices.Contains([]string{"pre", "code", "tt", "script", "textarea", "template"}, string(name)):
		case kind == html.StartTagToken:
			quoting++
		default:
			quoting = max(quoting-1, 0)
		}
	}
	return false
}

// LinkedFiles gives the files that a page refers to, by their addresses.
type LinkedFiles interface {
	StyleSheet(href string) StyleSheet
	// Drawing returns the labels of a picture, if it is SVG.
	Drawing(src string) string
}

// parseHTML parses a page as a browser without scripts does, so that the content of <noscript> is elements.
func parseHTML(page string) (*html.Node, error) {
	page = withCDATAAsText(page)
	if tooManyElements(page) {
		return nil, limit.ErrElements
	}
	root, err := html.ParseWithOptions(strings.NewReader(page), html.ParseOptionEnableScripting(false))
	if err != nil {
		return nil, fmt.Errorf("the page can't be parsed: %w", err)
	}
	return root, nil
}

// styleSheets returns the style sheets that a page has for a screen.
func styleSheets(root *html.Node, files LinkedFiles) (sheets []StyleSheet) {
	const mostLinked = 16
	var own strings.Builder
	for node := range root.Descendants() {
		switch {
		case !isElement(node, "style", "link"), attribute(node, "media") == "print":
		case node.Data == "style":
			own.WriteString(html.UnescapeString(textOf(node, "")) + "\n")
		case files != nil && len(sheets) < mostLinked && strings.EqualFold(attribute(node, "rel"), "stylesheet"):
			sheets = append(sheets, files.StyleSheet(attribute(node, "href")))
		}
	}
	return append(sheets, ParseStyleSheet(own.String()))
}

// Convert converts a page to Markdown, which preserves headings, lists and tables. It also returns the page's title,
// and its meta elements as metadata.
func Convert(page string, r report.Remarks) (markup.Document, error) {
	return ConvertLinked(page, r, nil)
}

// ConvertLinked is Convert for a page whose other files can be read.
func ConvertLinked(page string, r report.Remarks, files LinkedFiles) (markup.Document, error) {
	root, err := parseHTML(page)
	if err != nil {
		return markup.Document{}, err
	}
	for node := range root.Descendants() {
		if node.Type == html.ElementNode && node.Data == "script" && node.FirstChild != nil {
			r.LeaveOut("scripts", 1)
		}
	}
	c := cleaner{
		Remarks: r, files: files, metadata: map[string]string{},
		landmarks: findLandmarks(root),
		cascade:   cascade{sheets: styleSheets(root, files)},
	}
	c.children(root, ancestry{})
	if c.made > limit.MaxMade {
		return markup.Document{}, limit.ErrTooMuchText
	}
	if c.exhausted {
		r.Note("a page has too many style rules, so some weren't applied")
	}
	joinTexts(root)
	escapeLines(root, true)

	conv := converter.NewConverter(converter.WithEscapeMode(converter.EscapeModeDisabled),
		converter.WithPlugins(base.NewBasePlugin(), commonmark.NewCommonmarkPlugin(
			commonmark.WithListEndComment(false),
			commonmark.WithLinkEmptyContentBehavior(commonmark.LinkBehaviorSkip))))
	// The converter writes "<" as "&lt;", which a search for "a < b" would not find.
	conv.Register.TextTransformer(replacing(ampersands), converter.PriorityEarly)
	conv.Register.TextTransformer(replacing(entities), converter.PriorityLate)
	tables := tableRenderer{left: limit.MaxMade}
	conv.Register.RendererFor("table", converter.TagTypeBlock, tables.render, converter.PriorityEarly)
	conv.Register.RendererFor("ul", converter.TagTypeBlock, renderList, converter.PriorityEarly)
	for _, name := range []string{"h1", "h2", "h3", "h4", "h5", "h6"} {
		conv.Register.RendererFor(name, converter.TagTypeBlock, renderHeading, converter.PriorityEarly)
	}
	out, err := conv.ConvertNode(root)
	if len(out) > limit.MaxTextFile || tables.left < 0 {
		return markup.Document{}, limit.ErrTooMuchText
	}
	return markup.Document{Title: c.title, Text: string(out), Metadata: c.metadata}, err
}

// renderHeading writes a heading. The converter would write "C\#", and panics if a heading is only "#".
func renderHeading(ctx converter.Context, w converter.Writer, node *html.Node) converter.RenderStatus {
	var content bytes.Buffer
	ctx.RenderChildNodes(ctx, &content, node)
	if text := markup.OneLine(content.String()); text != "" {
		w.WriteString("\n\n" + strings.Repeat("#", integer(node.Data[1:], 1)) + " " + text + "\n\n")
	}
	return converter.RenderSuccess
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

// tooManyElements reports whether parsing a page may create more than limit.MaxElements elements. Counting its tags
// isn't enough: the parser copies the open formatting elements into each block (HTML, "Reconstruct the active
// formatting elements"), so a small page can make a quadratic number of them.
func tooManyElements(page string) bool {
	const usual = 4 // the number of open formatting elements to expect in a well-formed page
	open := openFormatting{cell: -1}
	tokens := html.NewTokenizer(strings.NewReader(page))
	for elements := 0; elements <= limit.MaxElements; {
		kind := tokens.Next()
		if kind == html.ErrorToken {
			return false
		}
		start := kind == html.StartTagToken || kind == html.SelfClosingTagToken
		if !start && kind != html.EndTagToken {
			continue
		}
		tag := tokens.Raw()
		rawName, _ := tokens.TagName()
		name := string(rawName)
		switch {
		case name == "table" || name == "td" || name == "th":
			open.tableTag(name, start)
		case slices.Contains(formatting, name):
			open.formattingTag(name, tag, start)
		}
		if copied := open.weight(); copied > usual {
			elements += copied
		}
		if start || name == "p" || name == "br" { // a stray </p> or </br> also makes an element
			elements++
		}
	}
	return true
}

// openFormatting follows the parser's list of active formatting elements.
type openFormatting struct {
	elements []formattingElement
	tables   int // the number of open tables
	// cell is the index in elements at which the current cell begins, or -1. What a cell leaves open ends with it.
	cell int
}

type formattingElement struct {
	name, tag string
	weight    int // in elements, with its attributes
}

// tableTag follows a start or end tag of a table or a cell.
func (o *openFormatting) tableTag(name string, start bool) {
	beginsInnerTable := start && name == "table"
	if o.cell >= 0 && !beginsInnerTable {
		o.elements = o.elements[:min(o.cell, len(o.elements))]
		o.cell = -1
	}
	switch {
	case name == "table" && start:
		o.tables++
	case name == "table":
		o.tables = max(o.tables-1, 0)
	case start && o.tables > 0: // the parser ignores a cell outside a table
		o.cell = len(o.elements)
	}
}

// formattingTag follows a start or end tag of a formatting element.
func (o *openFormatting) formattingTag(name string, tag []byte, start bool) {
	const maxEqual = 3 // the parser keeps no more elements with the same attributes
	equal := 0
	innermost := -1
	for i, e := range o.elements {
		if e.name == name {
			innermost = i
		}
		if e.tag == string(tag) {
			equal++
		}
	}
	closes := !start || name == "a" // links can't be nested
	if closes && innermost >= 0 {
		o.elements = slices.Delete(o.elements, innermost, innermost+1)
	}
	if start && equal < maxEqual {
		weight := 1 + len(tag)/256 + bytes.Count(tag, []byte(" "))/8
		o.elements = append(o.elements, formattingElement{name, string(tag), weight})
	}
}

func (o *openFormatting) weight() (sum int) {
	for _, e := range o.elements {
		sum += e.weight
	}
	return sum
}

// joinTexts merges the adjacent text nodes below a node. The converter does that too, but in quadratic time.
func joinTexts(parent *html.Node) {
	isText := func(node *html.Node) bool { return node != nil && node.Type == html.TextNode }
	for node := parent.FirstChild; node != nil; node = node.NextSibling {
		joinTexts(node)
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

// escapeLines does for the texts below a node what markup.Literal does. The converter's own escaping would also put
// backslashes inside of words. atStart says whether the node begins a line; the result says so of what follows it.
func escapeLines(parent *html.Node, atStart bool) bool {
	for node := range parent.ChildNodes() {
		block := isElement(node, blockElements...) || isElement(node, "br")
		switch {
		case node.Type == html.TextNode && !isBlank(node.Data):
			if text := strings.TrimSpace(node.Data); atStart && markup.IsBlockMarkup(text) && !isContinued(node) {
				node.Data = `\` + strings.TrimLeftFunc(node.Data, unicode.IsSpace)
			}
			atStart = false
		case isElement(node, "pre", "table", "h1", "h2", "h3", "h4", "h5", "h6"): // their texts begin no paragraph
			atStart = true
		case isElement(node, "code", "tt", "kbd", "samp", "var"): // a backslash in code would be text
			atStart = false
		case isElement(node, "a", "b", "strong", "i", "em"): // their own marks come first
			atStart = escapeLines(node, false) || atStart && node.FirstChild == nil
		default:
			atStart = escapeLines(node, atStart || block) || block
		}
	}
	return atStart
}

// isContinued reports whether a text is a sign that belongs to what follows it in its line, as in #<b>1</b>.
func isContinued(node *html.Node) bool {
	text := strings.TrimLeftFunc(node.Data, unicode.IsSpace)
	onlySigns := strings.Trim(text, "#") == "" || strings.Trim(text, "-= ") == ""
	if !onlySigns {
		return false
	}
	for node.NextSibling == nil && isElement(node.Parent, "span") {
		node = node.Parent
	}
	next := node.NextSibling
	if next == nil || isElement(next, blockElements...) || isElement(next, "br") {
		return false
	}
	for next.FirstChild != nil {
		next = next.FirstChild
	}
	isHeading := text[0] == '#' && unicode.IsSpace(firstRune(next.Data))
	return next.Type == html.TextNode && !isBlank(next.Data) && !isHeading
}

func textNode(text string) *html.Node { return &html.Node{Type: html.TextNode, Data: text} }

func firstRune(text string) rune {
	r, _ := utf8.DecodeRuneInString(text)
	return r
}

func isBlank(text string) bool { return strings.TrimSpace(text) == "" }

// textOf returns the texts below a node, with a separator between them.
func textOf(node *html.Node, separator string) string {
	var texts []string
	for inner := range node.Descendants() {
		if inner.Type == html.TextNode {
			texts = append(texts, inner.Data)
		} else if isElement(inner, "br", "p", "div", "li", "td") {
			texts = append(texts, " ")
		}
	}
	return strings.Join(texts, separator)
}

// isElement reports whether a node is an element with one of the names. It may be nil.
func isElement(node *html.Node, names ...string) bool {
	return node != nil && node.Type == html.ElementNode && slices.Contains(names, node.Data)
}

func childElements(parent *html.Node, names ...string) (found []*html.Node) {
	for child := range parent.ChildNodes() {
		if isElement(child, names...) {
			found = append(found, child)
		}
	}
	return found
}

func hasAttribute(node *html.Node, name string) bool {
	return slices.ContainsFunc(node.Attr, func(a html.Attribute) bool { return a.Key == name })
}

func attribute(node *html.Node, name string) string {
	for _, a := range node.Attr {
		if a.Key == name {
			return a.Val
		}
	}
	return ""
}
