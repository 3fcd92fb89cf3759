package split

import (
	"cmp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/httpapi/files/internal/textenc"
)

// DefaultTarget is the target size of snippets in bytes.
const DefaultTarget = 1000

const (
	// maxFactor times the target is the largest snippet. A paragraph below that is kept in one piece: half a
	// paragraph is a worse search result than a long snippet is.
	maxFactor = 2
	// reservedTokens is the part of a model's window for its special tokens and a prefix such as "passage: ".
	reservedTokens = 8
	// contextShare limits the context that a snippet repeats: its headings take at most 1/contextShare of it, and so
	// does the sentence that introduces its code.
	contextShare = 3
	// unlimited is the number of tokens of a snippet if there is no model.
	unlimited = 1 << 26
)

// Options say how large snippets are.
type Options struct {
	// Target is the size of a snippet in bytes; 0 means DefaultTarget. No snippet has more than twice as many.
	Target int
	// Window is how many tokens the collection's model reads; 0 means that there is no limit. Tokens are estimated.
	Window int
	// Title is the document's title. The model reads it before each snippet, so it takes a part of the window.
	Title string
}

// Text splits Markdown or plain text into snippets, without its embedded pictures. files.SplitText lists the rules.
func Text(text string, o Options) []string {
	text, _ = WithoutPictures(text)
	return o.Snippets(MarkdownSections(WithoutPadding(text)))
}

// Section is the text below one heading.
type Section struct {
	path   []string // the headings, the outermost first
	level  int      // of the innermost heading, 1 to 6
	shown  int      // how many headings of path an earlier section has shown
	blocks []block
	// hadPath means that the heading was written as a path.
	hadPath bool
}

// AddLine appends a line that says something about the section, and shouldn't be a snippet by itself.
func (s *Section) AddLine(text string) {
	s.blocks = append(s.blocks, block{kind: headingBlock, text: text})
}

// block is a part of a section that should not be cut.
type block struct {
	kind blockKind
	text string
	// tight means that no blank line precedes the block.
	tight bool
	// repeated means that an earlier snippet has the text too.
	repeated bool
	// rearranged means that text is no slice of the source, so that it has no line.
	rearranged bool
	// head and foot are the first and last lines of text that each of its parts needs: the header of a table, or the
	// fences of code.
	head, foot string
	// parts returns the smaller blocks that a list or quotation consists of.
	parts func() []block
}

type blockKind int

const (
	paragraphBlock blockKind = iota
	listBlock
	tableBlock
	codeBlock
	// headingBlock is a heading without text below it, or another line that shouldn't be a snippet by itself.
	headingBlock
)

// size is the size of a text, or the room for one.
type size struct{ bytes, tokens int }

// sizeOf returns the size of a text with the blank line that separates it from another.
func sizeOf(text string) size {
	if text == "" {
		return size{}
	}
	return size{len(text) + len("\n\n"), estimateTokens(text)}
}

func (s size) plus(o size) size   { return size{s.bytes + o.bytes, s.tokens + o.tokens} }
func (s size) minus(o size) size  { return size{s.bytes - o.bytes, s.tokens - o.tokens} }
func (s size) share(n int) size   { return size{s.bytes / n, s.tokens / n} }
func (s size) within(o size) bool { return s.bytes <= o.bytes && s.tokens <= o.tokens }

// holds reports whether a text fits. It takes constant time for a long text.
func (s size) holds(text string) bool { return len(text) <= s.bytes && sizeOf(text).within(s) }

// limits returns the size that snippets should have, and the size that they never exceed. Like sizeOf, both include a
// blank line.
func (o Options) limits() (target, largest size) {
	bytes := min(o.Target, unlimited)
	tokens := unlimited
	if bytes <= 0 {
		bytes = DefaultTarget
	}
	if o.Window > 0 {
		window := min(o.Window, unlimited)
		// However long the title is, a snippet keeps a share of the window.
		tokens = max(window-reservedTokens-estimateTokens(o.Title), window/contextShare, 1)
	}
	return size{bytes + 2, tokens}, size{maxFactor*bytes + 2, tokens}
}

// Fits reports whether a text is small enough for one snippet.
func (o Options) Fits(text string) bool {
	_, largest := o.limits()
	return largest.holds(text)
}

// Snippets packs the blocks of each section into snippets.
func (o Options) Snippets(sections []Section) []string { return o.pack(sections).out }

// pack is Snippets, but returns the packer.
func (o Options) pack(sections []Section) *packer {
	target, largest := o.limits()
	var p packer
	for _, s := range sections {
		heading, rest := s.heading(largest.share(contextShare))
		used := sizeOf(heading)
		p = packer{out: p.out, own: p.own, heading: heading, target: target.minus(used), largest: largest.minus(used)}
		for _, text := range rest {
			p.add([]block{{kind: headingBlock, text: text}}, "")
		}
		p.add(s.blocks, "")
		p.flush()
	}
	return &p
}

// heading returns the path of the section's headings as one Markdown heading. If that is too long, it leaves out outer
// headings, and then the end of the innermost. rest has those that no snippet would show otherwise.
func (s *Section) heading(room size) (heading string, rest []string) {
	if len(s.path) == 0 {
		return "", nil
	}
	marks := strings.Repeat("#", max(s.level, 1)) + " "
	for from := range s.path {
		if length(s.path[from:]) > room.bytes { // don't join long headings only to find that they don't fit
			continue
		}
		heading = marks + strings.Join(s.path[from:], between)
		if room.holds(heading) {
			return heading, s.path[min(s.shown, from):from]
		}
	}
	first, _ := cutFirst(s.path[len(s.path)-1], room.minus(sizeOf(marks)), true)
	heading = marks + strings.TrimSpace(first)
	if !room.holds(heading) {
		heading = ""
	}
	return heading, s.path[s.shown:]
}

func length(texts []string) (n int) {
	for _, text := range texts {
		n += len(text)
	}
	return n
}

// packer fills the snippets of one section.
type packer struct {
	out             []string
	own             [][]string // the parts of each snippet that are slices of the text, and not repeated
	heading         string
	target, largest size // without the heading

	begun  bool    // a block of the section has been placed
	blocks []block // of the current snippet
	used   size
	// open means that the current snippet needs the next block, and may exceed the target for it.
	open bool
}

// add appends blocks. intro is the sentence that introduces all of them, if they are the parts of a list.
func (p *packer) add(blocks []block, intro string) {
	own := "" // the sentence that introduces the current block
	for i, b := range blocks {
		if b.kind == paragraphBlock {
			own = ""
		}
		var next *block
		if i+1 < len(blocks) && b.introduces(&blocks[i+1]) {
			next = &blocks[i+1]
		}
		p.addBlock(b, next, cmp.Or(own, intro))
		if next != nil {
			own = lastSentence(b.text, p.largest.share(contextShare))
			p.open = true
		}
	}
}

// introduces reports whether next can't be understood without b.
func (b *block) introduces(next *block) bool {
	switch {
	case b.kind != paragraphBlock:
		return false
	case next.kind == listBlock, next.kind == tableBlock:
		return strings.HasSuffix(strings.TrimRight(b.text, "*_"), ":")
	}
	return next.kind == codeBlock
}

// addBlock appends a block, in parts if it is too large. next is the block that it introduces, if any.
func (p *packer) addBlock(b block, next *block, intro string) {
	room := p.largest.minus(sizeOf(intro))
	if room.holds(b.text) {
		if next != nil && !p.open && room.holds(next.text) {
			// Begin a new snippet if that keeps the two together.
			both := sizeOf(b.text).plus(sizeOf(next.text))
			if both.within(room) && !p.used.plus(both).within(p.target) {
				p.flush()
			}
		}
		p.appendBlock(b, intro)
		return
	}
	if b.parts != nil {
		p.add(b.parts(), intro)
		return
	}
	target := size{min(room.bytes, p.target.bytes), room.tokens}
	var parts []block
	if b.kind == tableBlock {
		parts = b.cutTable(target, room)
	} else {
		parts = b.cut(target)
	}
	for _, part := range parts {
		p.appendBlock(part, intro)
		p.open = false
	}
}

// appendBlock appends a block that fits into a snippet. If it begins a snippet, intro is repeated before it.
func (p *packer) appendBlock(b block, intro string) {
	needed := sizeOf(b.text)
	limit := p.target
	if p.open || b.kind == headingBlock {
		limit = p.largest
	}
	if !p.used.plus(needed).within(limit) {
		p.flush()
	}
	if len(p.blocks) == 0 && intro != "" && sizeOf(intro).plus(needed).within(p.largest) {
		p.blocks = append(p.blocks, block{text: intro, repeated: true})
		p.used = sizeOf(intro)
		b.tight = false
	}
	// Code at the start of a section is explained by the text after it.
	isLeadingCode := b.kind == codeBlock && !p.begun
	needsNext := isLeadingCode || b.kind == headingBlock
	p.open = len(p.blocks) == 0 && needsNext
	p.blocks = append(p.blocks, b)
	p.used = p.used.plus(needed)
	p.begun = true
}

// flush ends the current snippet.
func (p *packer) flush() {
	if len(p.blocks) == 0 {
		return
	}
	outline := true // the snippet has only headings, so they are its text
	for _, b := range p.blocks {
		outline = outline && b.kind == headingBlock
	}
	var text strings.Builder
	text.WriteString(p.heading)
	var own []string
	for i, b := range p.blocks {
		if b.rearranged {
			own = append(own, "")
		} else if !b.repeated && b.kind != headingBlock {
			own = append(own, b.body())
		}
		switch {
		case i > 0 && b.tight:
			text.WriteString("\n")
		case text.Len() > 0:
			text.WriteString("\n\n")
		}
		if outline {
			b.text = cmp.Or(strings.TrimLeft(b.text, "# "), b.text)
		}
		text.WriteString(b.text)
	}
	p.out = append(p.out, text.String())
	p.own = append(p.own, own)
	p.blocks = p.blocks[:0]
	p.used = size{}
	p.open = false
}

// cut divides a block into parts that fit into room, each with the block's head and foot.
func (b *block) cut(room size) (parts []block) {
	head := b.head
	foot := b.foot
	rest := b.text
	if b.leavesRoom(room) && strings.TrimSpace(b.body()) != "" {
		rest = b.body()
		room = room.minus(sizeOf(head)).minus(sizeOf(foot))
	} else {
		head = ""
		foot = ""
	}
	for rest != "" {
		var text string
		if b.kind == codeBlock {
			text, rest = cutCode(rest, room)
		} else {
			text, rest = cutFirst(rest, room, b.kind == paragraphBlock)
		}
		text = trimLines(text)
		if strings.TrimSpace(text) == "" {
			continue
		}
		if head == "" && b.kind != codeBlock {
			text = strings.TrimLeft(text, " \t")
		}
		parts = append(parts, block{
			kind: b.kind, text: head + text + foot, head: head, foot: foot, tight: b.tight && len(parts) == 0,
		})
	}
	return parts
}

// trimLines removes leading empty lines and trailing white space, but keeps the indentation of the first line.
func trimLines(text string) string {
	return strings.TrimLeft(strings.TrimRight(text, " \t\n"), "\n")
}

// leavesRoom reports whether the block's head and foot leave a share of room for its body.
func (b *block) leavesRoom(room size) bool {
	return sizeOf(b.head).plus(sizeOf(b.foot)).within(room.minus(room.share(contextShare)))
}

// body returns the block's text without its head and foot.
func (b *block) body() string { return strings.TrimSuffix(strings.TrimPrefix(b.text, b.head), b.foot) }

// cutFirst cuts off as much of a text as fits into room, but at least one character. In prose, a line may end in
// the middle of a sentence, so the end of a sentence is the better place.
func cutFirst(text string, room size, prose bool) (first, rest string) {
	if room.holds(text) || text == "" {
		return text, ""
	}
	limit := min(max(room.bytes-len("\n\n"), 0), len(text)-1)
	for limit > 0 && !utf8.RuneStart(text[limit]) {
		limit--
	}
	limit, _ = fitTokens(text[:limit], max(room.tokens, 0))
	at := CutPoint(text, limit)
	// A lower-case letter after the cut shows that it is inside a sentence.
	if next, _ := utf8.DecodeRuneInString(text[at:]); prose && unicode.IsLower(next) {
		if end := max(strings.LastIndex(text[:at], ". "), strings.LastIndex(text[:at], ".\n")); end >= limit/2 {
			at = end + len(". ")
		}
	}
	return text[:at], text[at:]
}

// cutCode is like cutFirst, but keeps a comment with the command below it. It cuts at an empty line if there is one,
// and else above the comments that would end the first part.
func cutCode(code string, room size) (first, rest string) {
	first, rest = cutFirst(code, room, false)
	if rest == "" {
		return first, ""
	}
	at := len(first)
	if empty := strings.LastIndex(code[:at+1], "\n\n"); empty > 0 {
		at = empty + 1
	}
	// Walk back over comments and empty lines, to the end of the last command.
	for end := at; end > 0 && code[end-1] == '\n'; {
		start := strings.LastIndexByte(code[:end-1], '\n') + 1
		if line := strings.TrimSpace(code[start:end]); line != "" && !isComment(line) {
			if end >= at/2 { // a comment that fills more than half of the part stays in it
				at = end
			}
			break
		}
		end = start
	}
	return code[:at], code[at:]
}

// isComment reports whether a line of commands, without its indentation, is a comment.
func isComment(line string) bool {
	return hasPrefix(line, []string{"#", "//", "/*", "* ", "*/", "-- ", ";", "% ", "REM ", "::"})
}

// lastSentence returns the end of a paragraph: the whole sentences that fit into room, or else the last words.
func lastSentence(text string, room size) string {
	if room.holds(text) {
		return text
	}
	text = text[min(max(len(text)-room.bytes, 0), len(text)):]
	for _, end := range []string{". ", ".\n", "。", " "} {
		for rest := text; ; {
			var found bool
			_, rest, found = strings.Cut(rest, end)
			if !found || rest == "" {
				break
			}
			if room.holds(rest) {
				return strings.TrimSpace(rest)
			}
		}
	}
	return ""
}

// Tidy returns a text with Unix line ends, and without white space before them.
func Tidy(text string) string {
	text = textenc.UnixLineEnds(text)
	if !strings.Contains(text, " \n") && !strings.Contains(text, "\t\n") {
		return text
	}
	var out strings.Builder
	for line := range strings.Lines(text) {
		out.WriteString(strings.TrimRight(line, " \t\n") + "\n")
	}
	return out.String()
}

// paragraphs splits plain text at blank lines.
func paragraphs(text string) (blocks []block) {
	var start, at int // text[start:at] is the current paragraph
	flush := func() {
		if p := strings.TrimRight(text[start:at], " \t\n"); p != "" {
			blocks = append(blocks, block{text: p})
		}
	}
	for line := range strings.Lines(text) {
		if strings.TrimSpace(line) == "" {
			flush()
			start = at + len(line)
		}
		at += len(line)
	}
	flush()
	return blocks
}

// PlainSections returns a text without markup as one section.
func PlainSections(text string, _ Options) []Section {
	return []Section{{blocks: paragraphs(Tidy(text))}}
}

// CutPoint returns where to cut p so that the first part has at most limit bytes: after a line, a sentence,
// a word, or between two runes.
func CutPoint(p string, limit int) int {
	window := p[:limit]
	low := limit / 2 // a better boundary isn't worth a part of less than half the size
	if at := strings.LastIndexByte(window, '\n'); at >= low {
		return at + 1
	}
	for _, end := range []string{". ", "! ", "? ", "。"} {
		if at := strings.LastIndex(window, end); at >= low {
			return at + len(end)
		}
	}
	if at := strings.LastIndexByte(window, ' '); at >= low {
		return at + 1
	}
	at := limit
	for at > 0 && !utf8.RuneStart(p[at]) {
		at--
	}
	if at == 0 { // limit is smaller than one rune; go forward so that the loop ends
		_, at = utf8.DecodeRuneInString(p)
	}
	return at
}
