package content

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
)

// This file turns a snippet into plain lines. The console's hits.js and markdown.js follow the same rules.

// snippetText is a snippet without its Markdown.
type snippetText struct {
	headings []string // the outermost first
	lines    []textLine
}

// textLine is a paragraph, an item of a list, a row of a table or a line of code. It has no control characters.
type textLine struct {
	text   string
	number int // in the file, if that is source code; otherwise 0
}

// wrappedLength is the length from which a line may be hard-wrapped prose. A shorter line ends its paragraph.
const wrappedLength = 60

var (
	headingLine    = regexp.MustCompile(`^#{1,6} +(\S.*)`)
	pageHeading    = regexp.MustCompile(`^Page \d+$`)
	fenceLine      = regexp.MustCompile("^\\s*(`{3,}|~{3,})[^`]*$")
	listMarker     = regexp.MustCompile(`^([-*+]|\d{1,9}[.)]) `)
	tableDelimiter = regexp.MustCompile(`^\|( *:?-+:? *\|)+$`)
	// inlineMarkup matches code, a link or picture, bold text, an escaped character, and a call such as f[0](x), which
	// only looks like a link. Its groups contain the texts to show. Single stars and underscores stay: they are easy to
	// read, and often aren't markup. A CommonMark parser won't do, because it turns 2**3 + 4**5 into 23 + 45.
	inlineMarkup = regexp.MustCompile("``(.+?)``|`([^`]+)`|" + `!?\[([^\[\]]+)\]\([^\s()]+\)|` +
		`\B\*\*((?:[^\s*][^*]*)?[^\s*/])\*\*\B|\\([*_#|<>\[\]` + "`])|" + `([[:alnum:])](?:\[[^\[\]]*\])+\()`)
)

// readSnippet reads a snippet of a document with the given metadata field "format". line is where it begins in its
// file, or 0.
func readSnippet(content, format string, line int) (s snippetText) {
	lines := strings.Split(strings.ReplaceAll(content, "\r\n", "\n"), "\n")
	// These formats aren't Markdown, apart from what the importer adds: a first line with the path of the headings, and
	// a fence around source code.
	plain := slices.Contains([]string{"text", "code", "pdf", "mail"}, format)
	hasFences := !plain || format == "code"
	bodyFollows := len(lines) > 2 && lines[1] == ""
	if m := headingLine.FindStringSubmatch(lines[0]); m != nil && bodyFollows {
		lines = lines[2:]
		switch {
		case format == "pdf" && pageHeading.MatchString(m[1]): // the hit's location shows the page
		case plain:
			s.headings = strings.Split(m[1], " > ")
		default:
			s.headings = strings.Split(inlineText(m[1]), " > ")
		}
	}
	if format != "code" {
		line = 0
	}
	for len(lines) > 0 {
		var block []textLine
		if fence := fenceLine.FindStringSubmatch(lines[0]); fence != nil && hasFences {
			block, lines = readCode(lines[1:], fence[1], line)
			line = 0 // only the line of the first block is known
		} else {
			block, lines = readProse(lines, plain, format == "markdown")
		}
		s.lines = append(s.lines, block...)
	}
	return s
}

// readCode reads the lines up to the closing fence, and returns those after it. number is that of the first line, or 0.
func readCode(lines []string, fence string, number int) (code []textLine, rest []string) {
	for i, line := range lines {
		if strings.HasPrefix(strings.TrimSpace(line), fence) {
			return code, lines[i+1:]
		}
		switch text := display.Clean(strings.ReplaceAll(line, "\t", "    ")); {
		case number > 0:
			code = append(code, textLine{text, number + i})
		case strings.TrimSpace(text) != "":
			code = append(code, textLine{text: margin + text})
		}
	}
	return code, nil
}

// readProse reads one line with those that continue it, and returns the lines after them. Outside of Markdown files,
// only a line that begins in lower case continues another, so that turns, fields and log entries keep their lines.
func readProse(lines []string, plain, markdownFile bool) (prose []textLine, rest []string) {
	first := strings.TrimSpace(lines[0])
	if first == "" || tableDelimiter.MatchString(first) {
		return nil, lines[1:]
	}
	isRow := len(first) > 1 && first[0] == '|' && first[len(first)-1] == '|'
	end := 1
	for ; !isRow && end < len(lines); end++ {
		if len(lines[end-1]) < wrappedLength {
			break
		}
		next := strings.TrimSpace(lines[end])
		r, _ := utf8.DecodeRuneInString(next)
		beginsBlock := next == "" || strings.ContainsRune("|>#", r) || listMarker.MatchString(next) ||
			fenceLine.MatchString(next)
		mayContinue := markdownFile || unicode.IsLower(r)
		if beginsBlock || !mayContinue {
			break
		}
	}
	text := display.OneSpace(strings.Join(lines[:end], " "))
	if isRow {
		text = strings.ReplaceAll(strings.TrimSpace(text[1:len(text)-1]), " | ", " │ ")
	}
	if !plain {
		text = inlineText(headingLine.ReplaceAllString(text, "$1"))
	}
	indent := lines[0][:len(lines[0])-len(strings.TrimLeft(lines[0], " "))]
	return []textLine{{text: indent + display.Clean(text)}}, lines[end:]
}

// inlineText removes the markup within a line.
func inlineText(text string) string {
	return inlineMarkup.ReplaceAllStringFunc(text, func(markup string) string {
		m := inlineMarkup.FindStringSubmatch(markup)
		return m[1] + m[2] + inlineText(m[3]+m[4]) + m[5] + m[6]
	})
}
