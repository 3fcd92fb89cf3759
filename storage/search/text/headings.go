package text

import (
	"bytes"
	"unicode"
	"unicode/utf8"
)

// maxHeadingBytes bounds the search for the end of a heading. The importer's are shorter.
const maxHeadingBytes = 1 << 10

// HeadingPath returns the Markdown heading with which a snippet begins, without its marks, or nil. The importer writes
// there the path of all headings above the snippet: "Backups > Restore".
func HeadingPath(content []byte) []byte {
	if len(content) == 0 || content[0] != '#' {
		return nil
	}
	line, _, ended := bytes.Cut(content[:min(len(content), maxHeadingBytes)], []byte("\n"))
	if path, ok := bytes.CutPrefix(bytes.TrimLeft(line, "#"), []byte(" ")); ok && ended {
		return path
	}
	return nil
}

// NamesHeading reports whether the query has more than half of the words of the last heading in a path. Stop words
// don't count, and neither does the numbering of "3.1 Scope". A later number counts, because otherwise the query "page"
// would name every heading like "Page 14".
func (q *Query) NamesHeading(a *Analyzer, path []byte) bool {
	const separator = " > "
	if at := bytes.LastIndex(path, []byte(separator)); at >= 0 {
		path = path[at+len(separator):]
	}
	terms := q.positiveTerms()
	isStopWord := stopWords()[a.name]
	var found, missing int
	numbering := true // until the first token that doesn't begin with a digit
	a.Each(string(path), func(w Token) {
		first, _ := utf8.DecodeRune(w.Text)
		numbering = numbering && unicode.IsDigit(first)
		switch {
		case w.Kind != Plain || isStopWord[string(w.Text)]:
		case terms.has(w.Text):
			found++
		case !numbering:
			missing++
		}
	})
	return found > missing
}
