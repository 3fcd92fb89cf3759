package html

import (
	"cmp"
	"slices"
	"strings"

	"golang.org/x/net/html"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/report"
)

// notText maps the elements that are removed to their names in Source.LeftOut. Those with "" have nothing that people
// read, or are counted elsewhere.
var notText = map[string]string{
	"head": "", "script": "", "style": "", "link": "", "meta": "", "title": "", "template": "", "input": "",
	"source": "", "datalist": "", "rp": "", "rt": report.RubyAnnotations, "rtc": report.RubyAnnotations,
	"nav": menus, "footer": menus, "select": menus,
	"img": report.Pictures, "svg": report.Pictures, "svg:svg": report.Pictures, "canvas": report.Pictures,
	"video": report.Embedded, "audio": report.Embedded, "iframe": report.Embedded, "embed": report.Embedded,
}

// menus names the parts around the content of a page in Source.LeftOut.
const menus = "menus and footers of pages"

// blockElements begin and end a line.
var blockElements = strings.Fields(`address article aside blockquote body caption center dd details dialog dir div dl dt
	fieldset figcaption figure footer form h1 h2 h3 h4 h5 h6 header hgroup hr html legend li main menu noscript ol p pre
	section summary table tbody td textarea tfoot th thead tr ul`)

// hiddenMark begins each hidden block. Such blocks are kept, because most are tabs and answers that a click opens.
const hiddenMark = "(hidden) "

// cleaner prepares a page for the converter. It removes what isn't text, writes what styles and inline markup mean into
// the text, and simplifies what the converter would drop, run together, or need quadratic time for.
type cleaner struct {
	report.Remarks
	cascade
	landmarks
	files    LinkedFiles // nil if the page has none
	title    string
	metadata map[string]string

	line     htmlLine
	counters counters
	// These wait for the next text, and go before it.
	mark    string // hiddenMark, or ""
	label   string // the number of an item, or the text that a style generates
	initial string // a drop cap
	// made counts the bytes of generated text, of which a small page can have any amount.
	made int
}

// ancestry says what an element is inside of.
type ancestry struct {
	article             bool // inside the page's main text, where a footer is content and not a menu
	heading, code, ruby bool
	dataTable           bool // a table with a header
	hidden, struck      bool
	noteLink, noteMark  bool
	// These count the levels of nesting. Each level costs the converter another pass over its text.
	indents, inlines, tables int
	font, listStyle          string
	styled                   *styledElement // the parent
	markup                   *html.Node     // see piece
	outermost                *html.Node     // the outermost inline element or pre, before which a label goes
}

// children cleans the children of a node. It reports whether they have a table or heading, which no cell of a table in
// Markdown can have.
func (c *cleaner) children(parent *html.Node, around ancestry) (structured bool) {
	var next *html.Node
	for node := parent.FirstChild; node != nil; node = next {
		next = node.NextSibling // cleaning may remove the node
		switch {
		case node.Type == html.TextNode:
			c.text(node, around)
		case node.Type != html.ElementNode, c.made > limit.MaxMade:
			parent.RemoveChild(node)
		default:
			structured = c.child(node, around) || structured
		}
	}
	return structured
}

func (c *cleaner) text(node *html.Node, around ancestry) {
	if around.ruby && strings.Contains(node.Data, "\n") { // the indentation of the source would divide a word
		node.Data = strings.TrimSpace(node.Data)
	}
	if !around.code {
		node.Data = markup.Typed(markup.FromSymbolFont(around.font, node.Data))
	}
	c.add(piece{node: node}, around)
}

// add appends a text node to the line, after what has been waiting for a text.
func (c *cleaner) add(p piece, around ancestry) {
	if !isBlank(p.node.Data) {
		if lead := c.mark + c.label; lead != "" {
			at := cmp.Or(around.outermost, p.node)
			at.Parent.InsertBefore(textNode(lead), at)
		}
		if c.initial != "" && strings.HasPrefix(p.node.Data, "\n") { // a new line of the source, but the same word
			p.node.Data = strings.TrimLeft(p.node.Data, " \t\n")
		}
		p.node.Data = c.initial + p.node.Data
		c.mark = ""
		c.label = ""
		c.initial = ""
	}
	p.struck = around.struck
	p.markup = around.markup
	c.line.add(p)
}

// replace puts a text in the place of an element.
func (c *cleaner) replace(node *html.Node, text string, p piece, around ancestry) {
	p.node = textNode(text)
	node.Parent.InsertBefore(p.node, node)
	node.Parent.RemoveChild(node)
	c.add(p, around)
}

// child cleans, replaces or removes an element, and reports whether it is or has a table or heading.
func (c *cleaner) child(node *html.Node, around ancestry) (structured bool) {
	const mostAttributes = 64 // each lookup of an attribute is a linear search
	node.Attr = node.Attr[:min(len(node.Attr), mostAttributes)]
	e := c.element(node, around.styled)
	block := slices.Contains(blockElements, e.tag)
	hidden := isHidden(node, e)
	_, neverText := notText[e.tag]
	if hidden && !neverText && len(childElements(node, blockElements...)) > 0 {
		block = true // a custom element, such as a tab
	}
	// hiddenMark needs a block of its own. In a line, in code or in a cell, hidden text is left out instead.
	takesMark := block && !around.code && e.tag != "td" && e.tag != "th"
	// The cases that don't return remove the element.
	switch {
	case isDrawnEquation(node):
	case hasRole(node, "pagebreak") && isPageNumber(node):
		c.LeaveOut("page numbers", 1)
	case hidden && !takesMark && !wrapsMath(node): // pages hide the MathML of an equation that they draw
		if !neverText && !isBlank(textOf(node, "")) {
			c.LeaveOut(report.HiddenText, 1)
		}
		if block && takesSpace(node, e) { // an invisible cell keeps its column
			node.FirstChild = nil
			node.LastChild = nil
			return false
		}
	case isMath(node) && attribute(node, "display") == "block":
		c.replace(node, " "+mathML(node)+" ", piece{}, around)
		return false
	case isMath(node):
		c.replace(node, mathML(node), piece{equation: true}, around)
		return false
	case block && c.initial == "" && isDropCap(node, e):
		c.initial = strings.TrimSpace(node.FirstChild.Data)
	default:
		if text, dropped := c.drops(node, around); dropped {
			c.replace(node, text, piece{}, around)
			return false
		}
		if hidden && block && !wrapsMath(node) {
			around.hidden = true
		}
		if block {
			return c.block(node, e, around)
		}
		return c.inline(node, e, around)
	}
	node.Parent.RemoveChild(node)
	return false
}

// isHidden reports whether a page hides an element. A page that hides all of itself does so only while it loads, and
// a note that a book hides opens from its mark.
func isHidden(node *html.Node, e *styledElement) bool {
	display := e.style["display"]
	visibility := e.style["visibility"]
	byStyle := display == "none" || visibility == "hidden" || visibility == "collapse"
	closedDialog := e.tag == "dialog" && !hasAttribute(node, "open")
	byAttribute := display == "" && (closedDialog || hasAttribute(node, "hidden")) // a style overrides it
	wholePage := e.tag == "html" || e.tag == "body" || e.tag == "head"
	return (byStyle || byAttribute) && !wholePage && !hasRole(node, "footnote")
}

// takesSpace reports whether an element is laid out, even if it is invisible.
func takesSpace(node *html.Node, e *styledElement) bool {
	return e.style["display"] != "none" && !hasAttribute(node, "hidden")
}

// onlyText returns the text of an element whose only child is a text.
func onlyText(node *html.Node) (text string, ok bool) {
	only := node.FirstChild
	if only == nil || only != node.LastChild || only.Type != html.TextNode {
		return "", false
	}
	return only.Data, true
}

// isPageNumber reports whether an element has only a short text, as the number of a page or a note is.
func isPageNumber(node *html.Node) bool {
	text, ok := onlyText(node)
	return ok && len(text) <= markup.MaxNoteMark
}

// isDropCap reports whether an element is the large first letter of a paragraph.
func isDropCap(node *html.Node, e *styledElement) bool {
	if text, ok := onlyText(node); !ok || !isInitial(text) {
		return false
	}
	return e.style["float"] == "left" || strings.Contains(strings.ToLower(attribute(node, "class")), "dropcap")
}

// wrapsMath reports whether an element begins with an equation, or did before it was cleaned.
func wrapsMath(node *html.Node) bool {
	if node == nil || node.Type != html.ElementNode {
		return false
	}
	first := node.FirstChild
	if first != nil && first.Type == html.TextNode && isBlank(first.Data) {
		first = first.NextSibling
	}
	return first != nil && isMath(first) || hasAttribute(node, hasEquation)
}

// hasEquation is the attribute that marks an element whose equation has become text. No page can have it.
const hasEquation = "has equation"

// isDrawnEquation reports whether an element repeats the MathML beside it. KaTeX, MathJax and MediaWiki draw an
// equation with positioned characters or a picture, and keep its MathML for screen readers.
func isDrawnEquation(node *html.Node) bool {
	return attribute(node, "aria-hidden") == "true" && (wrapsMath(node.PrevSibling) || wrapsMath(node.NextSibling))
}

// drops reports whether an element is removed, and returns the text that takes its place, such as the description of a
// picture. It also records the page's title and metadata.
func (c *cleaner) drops(node *html.Node, around ancestry) (text string, dropped bool) {
	if c.isMenuOrFooter(node, around.article) {
		c.LeaveOut(menus, 1)
		return "", true
	}
	what, dropped := notText[node.Data]
	switch node.Data {
	case "head":
		for _, child := range childElements(node, "title", "meta") {
			c.drops(child, around)
		}
	case "title":
		if c.title == "" && node.FirstChild != nil {
			c.title = markup.OwnTitle(markup.OneLine(node.FirstChild.Data))
		}
	case "meta":
		if name := strings.ToLower(attribute(node, "name")); slices.Contains(metaNames, name) {
			c.metadata[name] = attribute(node, "content")
		}
	case "footer":
		dropped = !around.article // an article's footer has its notes or its author
	case "a": // the permalink of a heading
		only := node.FirstChild
		isSign := only != nil && only == node.LastChild && strings.Trim(only.Data, "#¶§🔗\u200b ") == ""
		dropped = around.heading && isSign
	case "script": // MathJax 2 keeps the source of an equation there
		if strings.HasPrefix(attribute(node, "type"), "math/tex") {
			text = textOf(node, "")
		}
	case "i", "span", "em":
		text = c.iconText(node, around)
		dropped = text != ""
	case "input", "select":
		text = controlText(node)
	case "img":
		text = attribute(node, "alt")
		if c.files != nil {
			text += " " + c.files.Drawing(attribute(node, "src"))
			c.made += len(text)
		}
	case "svg", "svg:svg", "canvas":
		if attribute(node, "aria-hidden") != "true" {
			text = cmp.Or(strings.Join(svgLabels(node), "; "), attribute(node, "aria-label"))
		}
	case "epub:case": // the book has a default for readers that lack its namespace
		dropped = !wrapsMath(node)
	case "epub:default":
		dropped = hasAttribute(node.Parent, hasEquation)
	}
	if dropped && what != "" {
		c.LeaveOut(what, 1)
	}
	text = markup.OneLine(text)
	continuesWord := node.Data == "img" && isInitial(text) // a drop cap that is a picture
	if text != "" && !continuesWord {
		text = " " + text + " "
	}
	return text, dropped
}

// metaNames are the meta elements that become metadata.
var metaNames = []string{"author", "description", "keywords", "date"}

// block cleans an element that begins and ends a line.
func (c *cleaner) block(node *html.Node, e *styledElement, around ancestry) (structured bool) {
	c.line.end()
	c.counters.apply(e.style, "", e.parent)
	// In a table, only each row is marked.
	marked := around.hidden && !around.code && (around.tables == 0 || e.tag == "tr" || isHidden(node, e))
	if marked {
		c.mark = hiddenMark
	}
	if !around.code {
		around.outermost = nil
	}
	if role := ariaRole(node); role == "main" || role == "article" {
		around.article = true
	}
	switch name := node.Data; name {
	case "article", "main", "section", "figure":
		around.article = true
	case "h1", "h2", "h3", "h4", "h5", "h6":
		if around.heading || around.dataTable { // Markdown has no heading inside these
			node.Data = "div"
		}
		around.heading = true
		structured = true
	case "li", "blockquote", "pre":
		around.indents++
		switch name {
		case "li":
			c.item(node, e, around)
		case "blockquote": // its footer names the source
			around.article = true
		case "pre":
			around.code = true
			around.outermost = cmp.Or(around.outermost, node)
		}
		if around.indents > markup.MaxIndents {
			node.Data = "div"
		}
	case "ul", "ol", "menu", "dir":
		around.listStyle = listStyle(node, e.style)
		node.Data = "ul" // renderList writes all lists, with the numbers that item gives it
		c.counters.beginList(node, e)
		if around.indents >= markup.MaxIndents || around.inlines > markup.MaxIndents {
			node.Data = "div"
		}
		if node.Parent.Data != "li" { // an item has counted this level already
			around.indents++
		}
	case "table":
		around.tables++
		around.dataTable = around.dataTable || hasHeader(node)
	case "noscript", "textarea", "summary", "legend", "center", "caption":
		// As a div, each of these is a paragraph for the converter.
		node.Data = "div"
	}
	structured = c.content(node, e, around) || structured
	c.line.end()
	// If the block had no text, its mark and its number must not go to the next one.
	if marked {
		c.mark = ""
	}
	if e.tag == "li" {
		c.label = ""
	}
	if node.Data != "table" {
		return structured
	}
	forLayout := structured && !around.dataTable || attribute(node, "role") == "presentation"
	tooDeep := around.tables > markup.MaxIndents && structured
	if forLayout || tooDeep || isOneColumn(tableRows(node)) {
		tableToBlocks(node)
	}
	return true
}

// item gives an item of a list its number. One that Markdown has no marker for follows a dash.
func (c *cleaner) item(node *html.Node, e *styledElement, around ancestry) {
	if !takesSpace(node, e) {
		return // a browser doesn't count it
	}
	number := c.counters.nextItem(node, e, around.listStyle)
	c.made += len(number)
	inMarkdownList := node.Parent.Data == "ul" && around.indents <= markup.MaxIndents && around.inlines == 0
	switch {
	case inMarkdownList && markup.IsListMarker(number):
		node.Attr = append(node.Attr, html.Attribute{Key: itemMarker, Val: number})
	case number != "":
		c.label += number + " "
	}
}

// inline cleans an element that is part of a line.
func (c *cleaner) inline(node *html.Node, e *styledElement, around ancestry) (structured bool) {
	c.counters.apply(e.style, "", e.parent)
	if wrapsMath(node) { // the elements after it ask for this when the equation has become text
		node.Attr = append(node.Attr, html.Attribute{Key: hasEquation})
		if e.tag == "epub:case" {
			node.Parent.Attr = append(node.Parent.Attr, html.Attribute{Key: hasEquation})
		}
	}
	position := baselineOf(e)
	isNote := c.isNoteMark(node)
	isShifted := position != markup.OnBaseline || isNote
	if isShifted && around.inlines < markup.MaxIndents && !around.noteMark {
		c.shift(node, e, position, isNote, around)
		return false
	}
	around.outermost = cmp.Or(around.outermost, node)
	around.noteLink = around.noteLink || isNoteLink(node)
	var before, after string
	switch name := node.Data; name {
	case "br":
		c.line.end()
	case "ruby":
		around.ruby = true
	case "a", "b", "strong", "i", "em", "code", "tt", "kbd", "samp", "var":
		// Each snippet repeats its headings, so a link in one is only its text.
		plainLink := name == "a" && (around.heading || !isUsefulAddress(attribute(node, "href")))
		around.inlines++
		if around.inlines > markup.MaxIndents || plainLink {
			node.Data = "span"
		} else {
			around.markup = node
		}
		around.code = around.code || name == "code"
		// The converter would write the tooltip of a link into its address.
		node.Attr = slices.DeleteFunc(node.Attr, func(a html.Attribute) bool { return a.Key == "title" })
	case "button", "label":
		node.Data = "span"
		before, after = " ", " "
	case "q":
		before, after = "“", "”"
	}
	if isBox(e) && !isDropCap(node, e) && !around.code {
		before, after = " "+before, after+" "
	} else if isInlineBox(node, e) && !around.code {
		c.separate(node)
	}
	if state := attribute(node, "aria-checked"); state == "true" || state == "false" {
		before = " " + markup.CheckBox(state == "true") + " "
	}
	if before != "" {
		node.InsertBefore(textNode(before), node.FirstChild)
		node.AppendChild(textNode(after))
	}
	return c.content(node, e, around)
}

// isUsefulAddress reports whether the address of a link is worth storing with its text.
func isUsefulAddress(href string) bool {
	if href == "" || href[0] == '#' || len(href) > markup.MaxLink {
		return false
	}
	return !strings.HasPrefix(href, "javascript:") && !strings.HasPrefix(href, "data:")
}

// isBox reports whether a style takes an inline element out of its line, so that its words don't continue others.
func isBox(e *styledElement) bool {
	switch e.style["display"] {
	case "block", "flow-root", "flex", "grid", "list-item", "table", "table-row", "table-cell":
		return true
	}
	if e.style["float"] == "right" {
		return true
	}
	if e.parent == nil {
		return false
	}
	container := e.parent.style["display"] // each child of a flex or grid container is a box
	return strings.HasSuffix(container, "flex") || container == "grid"
}

// isInlineBox reports whether an element is a box within its line, as a tag or a badge is.
func isInlineBox(node *html.Node, e *styledElement) bool {
	return (strings.HasPrefix(e.style["display"], "inline-") || e.style["float"] == "left") && !isDropCap(node, e)
}

// separate puts a space on each side of an element where another word may touch it.
func (c *cleaner) separate(node *html.Node) {
	before := c.line.textAt(len(c.line) - 1)
	if strings.TrimRightFunc(before, markup.IsAlphanumeric) != before {
		node.InsertBefore(textNode(" "), node.FirstChild)
	}
	next := node.NextSibling
	if next == nil || next.Type != html.TextNode || markup.IsAlphanumeric(firstRune(next.Data)) {
		node.AppendChild(textNode(" "))
	}
}

// isNoteMark reports whether a link is a footnote's marker, even if it isn't in superscript. The CSS that raises a
// marker may be in another file, so a number also counts if it links to an anchor and directly follows a word.
func (c *cleaner) isNoteMark(node *html.Node) bool {
	if hasRole(node, "noteref") {
		return true
	}
	isLinkedNumber := isNoteLink(node) && isPageNumber(node) && integer(node.FirstChild.Data, 0) > 0
	if !isLinkedNumber {
		return false
	}
	before := c.line.textAt(len(c.line) - 1)
	return strings.TrimRightFunc(before, markup.IsAlphanumeric) != before
}

// shift replaces an element that is raised or lowered, or is the mark of a note, by its text.
func (c *cleaner) shift(node *html.Node, e *styledElement, position markup.Baseline, isNote bool, around ancestry) {
	linked := around.noteLink || isNoteLink(node)
	for inner := range node.Descendants() {
		linked = linked || isNoteLink(inner)
	}
	// Raised text in a link that has other text too is an exponent.
	partOfLink := around.noteLink && !isOnlyChild(node)
	if linked && position == markup.Raised && !partOfLink {
		isNote = true
	}

	inside := around
	inside.inlines++
	inside.noteMark = isNote
	// The text that replaces the element gets these marks as a whole.
	inside.struck = false
	inside.hidden = false
	text := c.textApart(node, e, inside)

	switch {
	case isBlank(text):
		position = markup.OnBaseline
	case isNote && len(strings.TrimSpace(text)) <= markup.MaxNoteMark:
		endsWithSpace := isBlank(text[len(text)-1:])
		text = noteMark(text)
		if endsWithSpace {
			text += " "
		}
		position = markup.OnBaseline
	}
	c.replace(node, text, piece{baseline: position}, around)
}

// textApart cleans the content of an element as a line of its own, and returns its text. The current line, and what
// waits for its next text, stay as they are.
func (c *cleaner) textApart(node *html.Node, e *styledElement, inside ancestry) string {
	outer := *c
	c.line = nil
	c.mark = ""
	c.label = ""
	c.content(node, e, inside)
	c.line.end()
	c.line = outer.line
	c.mark = outer.mark
	c.label = outer.label
	return textOf(node, "")
}

func isOnlyChild(node *html.Node) bool {
	isNothing := func(n *html.Node) bool { return n == nil || n.Type == html.TextNode && isBlank(n.Data) }
	return isNothing(node.PrevSibling) && isNothing(node.NextSibling)
}

// content cleans what is inside an element, and adds the text that its style generates.
func (c *cleaner) content(node *html.Node, e *styledElement, around ancestry) (structured bool) {
	around.styled = e
	struckByTag := e.tag == "del" || e.tag == "s" || e.tag == "strike"
	if struckByTag || strings.Contains(e.style["text-decoration"], "line-through") {
		around.struck = true
	}
	if fonts := cmp.Or(e.style["font-family"], attribute(node, "face")); fonts != "" {
		first, _, _ := strings.Cut(fonts, ",")
		around.font = strings.Trim(first, `"' `)
	}
	before := c.generated(node, e, "before ", around)
	if before != "" && slices.Contains(blockElements, e.tag) {
		c.label += strings.TrimSpace(before) + " " // prefixes the first text, which may be in an inner block
	} else if before != "" {
		node.InsertBefore(textNode(before+" "), node.FirstChild)
	}
	structured = c.children(node, around)
	if before != "" && c.label != "" { // the element has no other text
		node.AppendChild(textNode(c.label))
		c.label = ""
	}
	if text := c.generated(node, e, "after ", around); text != "" {
		node.AppendChild(textNode(" " + text))
		c.text(node.LastChild, around)
	}
	c.counters.leave(e)
	return structured
}

// generated returns the text of a pseudo-element, unless that is a decoration or the number of a line of code.
func (c *cleaner) generated(node *html.Node, e *styledElement, pseudoElement string, around ancestry) string {
	if e.style == nil {
		return ""
	}
	value := e.style[pseudoElement+"content"]
	shown := value != "" && value != "none" && e.style[pseudoElement+"display"] != "none"
	if !shown || around.code {
		return ""
	}
	c.counters.apply(e.style, pseudoElement, e)
	text := c.counters.content(value, node)
	c.made += len(text) + len(value)
	if !strings.ContainsFunc(text, markup.IsAlphanumeric) {
		return ""
	}
	return text
}
