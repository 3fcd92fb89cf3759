package split

import (
	"slices"
	"strings"
	"unicode/utf8"
)

// This file nests headings, and finds those that are underlined.

// between separates the headings of a path.
const between = " > "

// outline collects the sections of a text.
type outline struct {
	out     []Section
	current Section
	levels  []int   // of current.path
	empty   []block // headings without text that wait for a section to join
	// isOriginal is set once a subheading has had text but no path, as none has in a text that was split before.
	isOriginal bool
}

// begin starts a section. A text that was split before has paths for headings, and these don't grow again.
func (o *outline) begin(name string, level int) {
	path := o.current.path
	hasText := len(o.current.blocks) > 0
	o.isOriginal = o.isOriginal || hasText && len(path) > 1 && !o.current.hadPath
	outer, _ := slices.BinarySearch(o.levels, level) // how many headings enclose this one
	top, _, hasPath := strings.Cut(name, between)
	if hasPath && outer > 0 {
		ownTop, _, _ := strings.Cut(path[0], between)
		mayBeSplit := !o.isOriginal && (hasText || len(o.out) > 0)
		if own, ok := strings.CutPrefix(name, strings.Join(path[:outer], between)+between); ok {
			name = own
		} else if top == ownTop || mayBeSplit {
			outer = 0
		}
	}
	o.end(outer == len(path))
	o.levels = append(o.levels[:outer], level)
	o.current = Section{
		path: append(slices.Clip(path[:outer]), name), level: level, shown: min(o.current.shown, outer),
		hadPath: hasPath,
	}
}

// end finishes the current section. enclosesNext means that its heading is in the path of the next one.
func (o *outline) end(enclosesNext bool) {
	s := &o.current
	switch {
	case len(s.blocks) > 0:
		o.out = append(o.out, *s)
	case len(s.path) == 0, enclosesNext:
		return
	default:
		text := strings.Repeat("#", s.level) + " " + strings.Join(s.path[s.shown:], between)
		o.empty = append(o.empty, block{kind: headingBlock, text: text})
	}
	s.shown = len(s.path)
	if len(o.out) > 0 {
		last := &o.out[len(o.out)-1]
		last.blocks = append(last.blocks, o.empty...)
		o.empty = nil
	}
}

func (o *outline) sections() []Section {
	o.end(false)
	if len(o.empty) > 0 {
		return append(o.out, Section{blocks: o.empty})
	}
	return o.out
}

// TextSections divides a text that may be plain, or have headings like those of Markdown or reStructuredText.
func TextSections(text string, o Options) []Section {
	for _, mark := range []string{"\n\n# ", "\n\n## "} {
		// At the start of the text, nothing precedes the mark.
		if strings.Contains(text, mark) || strings.HasPrefix(text, mark[2:]) {
			return MarkdownSections(text)
		}
	}
	return underlinedSections(text, false, o)
}

// RSTSections divides reStructuredText.
func RSTSections(text string, o Options) []Section { return underlinedSections(text, true, o) }

// underlinedSections divides a text at its underlined headings. Their levels follow the order in which the kinds of
// lines first appear. Unless the text is known to be reStructuredText, the line must be as long as its heading.
func underlinedSections(text string, isRST bool, options Options) []Section {
	const deepest = 6 // level of Markdown
	text = Tidy(text)
	var (
		o        outline
		styles   []string
		from     int       // where the text below the current heading begins
		above    [2]string // the lines before the current one, the nearest first
		position int       // of the current line
	)
	addText := func(to int) {
		for _, b := range paragraphs(text[from:to]) {
			// Literal text and the body of a directive are indented, and need their introduction.
			if hasPrefix(b.text, []string{"    ", "\t"}) || isRST && b.text[0] == ' ' {
				b.kind = codeBlock
			}
			o.current.blocks = append(o.current.blocks, b)
		}
	}
	for line := range strings.Lines(text) {
		start := position - len(above[0])
		style := ""
		if title := strings.TrimSpace(above[0]); start >= from && underlines(line, title, isRST) {
			before := above[1]
			isOverlined := start > from && strings.TrimSpace(before) == strings.TrimSpace(line)
			followsBlock := isRST && strings.IndexAny(before, ". \t") == 0
			switch {
			case isOverlined:
				start -= len(before)
				style = line[:2]
			case strings.HasPrefix(above[0], title) && (start == from || before == "\n" || followsBlock):
				style = line[:1]
			}
		}
		position += len(line)
		if style != "" {
			if !slices.Contains(styles, style) {
				styles = append(styles, style)
			}
			addText(start)
			o.begin(strings.Join(strings.Fields(above[0]), " "), min(slices.Index(styles, style)+1, deepest))
			from = position
		}
		if len(o.out)+len(o.empty) > maxMarkdownBlocks {
			return PlainSections(text, options)
		}
		above = [2]string{line, above[0]}
	}
	if styles == nil {
		return PlainSections(text, options)
	}
	addText(len(text))
	return o.sections()
}

// underlines reports whether a line repeats one punctuation mark, and is long enough for a title above it.
func underlines(line, title string, isRST bool) bool {
	const enoughForRST = 4 // docutils accepts such a line below a longer title
	line = strings.TrimSuffix(line, "\n")
	if len(line) < 2 || title == "" || !strings.Contains("=-~`^\"'*+#:._<>!$%&,/;?@|", line[:1]) {
		return false
	}
	isRule := strings.Trim(title, "=-~*_#^ ") == ""
	width := utf8.RuneCountInString(title)
	// Outside reStructuredText, such a line may end a message, be a code fence, or follow the header of a table.
	fits := len(line) >= max(width, len("---")) && line != "```" && !strings.Contains(title, "  ")
	if isRST {
		fits = len(line) >= min(width, enoughForRST)
	}
	return fits && strings.Trim(line, line[:1]) == "" && !isRule
}
