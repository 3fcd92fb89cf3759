package split

import (
	"strconv"
	"strings"

	"github.com/yuin/goldmark/v2/ast"
	"github.com/yuin/goldmark/v2/parser"
	"github.com/yuin/goldmark/v2/util"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
)

// maxMarkdownNesting is the deepest nesting of lists and quotations that is parsed. The parser's time grows with the
// number of lines times the depth, so a text that is nested deeper is split as plain text.
const maxMarkdownNesting = 32

// maxMarkdownBlocks likewise bounds the blocks, each of which takes up to a kilobyte of memory.
const maxMarkdownBlocks = 250_000

// markdownParser finds blocks only. Snippets are slices of the source, so inline markup needs no parsing. It is safe
// for concurrent use.
var markdownParser = parser.New(parser.WithDefaultParsers(false), parser.WithBlockParsers(
	util.Prioritized(parser.NewSetextHeadingParser(), 100),
	util.Prioritized(parser.NewThematicBreakParser(), 200),
	util.Prioritized(parser.NewListParser(), 300),
	util.Prioritized(parser.NewListItemParser(), 400),
	util.Prioritized(parser.NewCodeBlockParser(), 500),
	util.Prioritized(parser.NewATXHeadingParser(), 600),
	util.Prioritized(parser.NewFencedCodeBlockParser(), 700),
	util.Prioritized(parser.NewBlockquoteParser(), 800),
	util.Prioritized(parser.NewHTMLBlockParser(), 900),
	util.Prioritized(parser.NewParagraphParser(), 1000),
))

// MarkdownSections returns the sections of a Markdown text that have something below their heading. Other headings
// become blocks of the section before them.
func MarkdownSections(text string) []Section {
	text = Tidy(text)
	if tooIntricate(text) {
		return PlainSections(text, Options{})
	}
	var o outline
	root := markdownParser.ParseStringSource(text)
	for _, span := range children(root, text, 0, len(text)) {
		if heading, ok := span.node.(*ast.Heading); !ok {
			o.current.blocks = append(o.current.blocks, span.blocks(text)...)
		} else if name := headingText(heading, text); name != "" {
			o.begin(name, heading.Level)
		}
	}
	return o.sections()
}

func headingText(heading *ast.Heading, source string) string {
	var words []string
	for _, line := range heading.Source() {
		words = append(words, strings.Fields(source[line.Start:line.Stop])...)
	}
	return strings.Join(words, " ")
}

// tooIntricate reports whether a line may be inside more than maxMarkdownNesting lists and quotations, or the text may
// have more than maxMarkdownBlocks blocks.
func tooIntricate(text string) bool {
	blocks := 0
	for line := range strings.Lines(text) {
		var depth, indent int
	markers:
		for i := 0; i < len(line); i++ {
			switch c := line[i]; {
			case c == ' ':
				indent++
			case c == '\t':
				indent += 4
			case c == '>', strings.IndexByte("-+*.)", c) >= 0 && i+1 < len(line) && line[i+1] <= ' ':
				depth++
			case !isDigit(c):
				break markers
			}
		}
		blocks += 1 + 2*depth // each marker may open a list and an item
		if blocks > maxMarkdownBlocks {
			return true
		}
		// A thematic break such as "- - - -" nests nothing, so it may have more markers.
		manyMarkers := depth > maxMarkdownNesting && strings.Trim(line, "-*_ \n") != ""
		// Indentation nests an item in the lists of earlier lines, whose markers this line doesn't repeat.
		deeplyIndented := depth > 0 && indent > 8*maxMarkdownNesting
		if manyMarkers || deeplyIndented || depth > 4*maxMarkdownNesting {
			return true
		}
	}
	return false
}

// span is a node with the lines of the source that it covers. The spans of siblings have no gaps, so no text is lost.
type span struct {
	node     ast.Node
	from, to int
}

// children divides source[from:to] among the children of a node.
func children(parent ast.Node, source string, from, to int) (spans []span) {
	for node := parent.FirstChild(); node != nil; node = node.NextSibling() {
		if len(spans) == 0 {
			spans = append(spans, span{node, from, to})
			continue
		}
		last := &spans[len(spans)-1]
		at := min(position(node), to)
		if at <= last.from {
			continue
		}
		// A span begins at the start of a line. A node that begins in the first line of the last span stays in that.
		if start := last.from + strings.LastIndexByte(source[last.from:at], '\n') + 1; start > last.from {
			last.to = start
			spans = append(spans, span{node, start, to})
		}
	}
	return spans
}

// position returns an offset in the first line of a node.
func position(node ast.Node) int {
	// Pos is -1 for a paragraph of one line, unless a paragraph transformer has run.
	if paragraph, ok := node.(*ast.Paragraph); ok && len(paragraph.Source()) > 0 {
		return paragraph.Source()[0].Start
	}
	if code, ok := node.(*ast.CodeBlock); ok && !isFenced(code) && len(code.Value.Segments()) > 0 {
		return code.Value.Segments()[0].Start
	}
	return node.Pos()
}

// blocks returns the blocks of a span.
func (s span) blocks(source string) []block {
	text := strings.TrimRight(source[s.from:s.to], " \t\n")
	// Drop leading blank lines, but keep the indentation of the first line.
	leadingSpace := text[:len(text)-len(strings.TrimLeft(text, " \t\n"))]
	text = text[strings.LastIndexByte(leadingSpace, '\n')+1:]
	if strings.TrimSpace(text) == "" {
		return nil
	}
	before := strings.TrimRight(source[:max(s.from-1, 0)], " \t")
	b := block{text: text, tight: before != "" && !strings.HasSuffix(before, "\n")}
	switch s.node.Kind() {
	case ast.KindThematicBreak:
		if strings.Trim(text, "-*_ \t") == "" {
			return nil
		}
	case ast.KindCodeBlock:
		b.kind = codeBlock
		if isFenced(s.node.(*ast.CodeBlock)) {
			b.head, b.foot = fences(text)
		}
	case ast.KindList, ast.KindListItem, ast.KindBlockquote:
		b.kind = listBlock
		if s.node.HasChildren() {
			b.parts = func() (parts []block) {
				for _, child := range children(s.node, source, s.from, s.to) {
					parts = append(parts, child.blocks(source)...)
				}
				return parts
			}
		}
	case ast.KindParagraph:
		return withTable(b)
	}
	return []block{b}
}

func isFenced(code *ast.CodeBlock) bool { return code.CodeBlockKind == ast.CodeBlockKindFenced }

// fences returns the first and the last line of fenced code, with the line ends towards the code.
func fences(code string) (head, foot string) {
	first, _, ok := strings.Cut(code, "\n")
	if !ok {
		return "", ""
	}
	if at := strings.LastIndexByte(code, '\n'); at > len(first) && strings.Trim(code[at:], "\n \t>`~") == "" {
		foot = code[at:]
	}
	return code[:len(first)+1], foot
}

// PageSections returns a section for each page of a text with form feeds.
func PageSections(text string, _ Options) (sections []Section) {
	for i, page := range strings.Split(Tidy(text), "\f") {
		var blocks []block
		for _, b := range paragraphs(page) {
			blocks = append(blocks, withTable(b)...)
		}
		if len(blocks) > 0 {
			sections = append(sections, Section{path: []string{"Page " + strconv.Itoa(i+1)}, level: 1, blocks: blocks})
		}
	}
	return sections
}

// SlideSections divides a presentation, in which a line with a form feed follows each slide. A slide is Markdown that
// begins with a heading such as "# Slide 3: Costs". No section has text of two slides, because a snippet is cited by
// the number in its heading.
func SlideSections(text string, _ Options) (sections []Section) {
	const slideEnd = "\f\n"
	text = Tidy(text)
	isPlain := tooIntricate(text) // ask once for all slides, whose syntax trees stay in memory together
	for slide := range strings.SplitSeq(text, slideEnd) {
		heading, body, _ := strings.Cut(strings.TrimLeft(slide, "# \n"), "\n")
		var blocks []block
		if isPlain {
			blocks = paragraphs(body)
		} else {
			for _, span := range children(markdownParser.ParseStringSource(body), body, 0, len(body)) {
				blocks = append(blocks, span.blocks(body)...)
			}
		}
		if len(blocks) == 0 { // no snippet is only a heading, so the title becomes the text
			var title string
			heading, title, _ = strings.Cut(heading, ": ")
			blocks = paragraphs(markup.Literal(title))
		}
		if len(blocks) > 0 {
			sections = append(sections, Section{path: []string{heading}, level: 1, blocks: blocks})
		}
	}
	if len(sections) == 0 { // no slide has text, but a document needs a snippet
		return MarkdownSections(strings.ReplaceAll(text, slideEnd, ""))
	}
	return sections
}
