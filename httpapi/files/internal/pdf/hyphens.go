package pdf

import (
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/httpapi/files/internal/lazy"
	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
)

// This file is dehyphenation: it decides whether a hyphen at the end of a line only divides a word. A PDF file doesn't
// say, so the evidence is how the same document writes the word elsewhere.

const (
	hyphenSigns = "-‐\u00ad"
	// maxWord is how much of a word is examined, in bytes.
	maxWord = 64
)

func endsWithHyphen(line string) bool {
	last, size := utf8.DecodeLastRuneInString(line)
	return strings.ContainsRune(hyphenSigns, last) && isWordRune(lastRune(line[:len(line)-size]))
}

func isWordRune(r rune) bool { return markup.IsAlphanumeric(r) || unicode.IsMark(r) }

var (
	// lineEndHyphen matches a hyphen and the break after it.
	lineEndHyphen = regexp.MustCompile(`[-‐\x{ad}](\v|\n\n?)`)
	// wordProcessor matches the programs that hyphenate only if they are told to. Skia is in Chrome and Google Docs.
	wordProcessor = regexp.MustCompile(`<meta name="(Creator|Producer)" content="[^"]*` +
		`(Microsoft|PDFMaker|LibreOffice|OpenOffice|Skia/PDF)`)
	// firstOfCompounds and lastOfCompounds are English words that are nearly always joined to another by a hyphen.
	firstOfCompounds = strings.Fields(`self well half high low long short full third cross non open real so`)
	lastOfCompounds  = strings.Fields(`based free known term specific related oriented friendly party defined dependent
		driven made scale level only proof purpose resistant sized owned separated in up off out`)
	// numberInWords matches twenty-one and two-thirds.
	numberInWords = lazy.Regexp(`^((twen|thir|for|fif|six|seven|eigh|nine)ty-\pL{3,}|` +
		`(one|two|three|four|five)-(half|(third|quarter|fourth|fifth)s?))$`)
	// suffixes make one word with those: "high-" and "er".
	suffixes = strings.Fields(`er est ly ness ish less ing ings ed es ers ity ities ize ized ise ised ization light
		lights way ways`)
	// conjunctions follow a suspended hyphen: "pre- and post-war".
	conjunctions = strings.Fields("and or und oder bzw sowie")
)

// lineEnd is a hyphen at the end of a line, with the words around it in lower case.
type lineEnd struct {
	at, lineBreak, end int // offsets in its page
	before, after      string
	verdict            hyphenVerdict
	// likelyConnects is set if the case of the letters changes, one stands alone, or there are more hyphens:
	// Rhine-Main, e-mail, side-by-side.
	likelyConnects bool
}

type hyphenVerdict int

const (
	undecided hyphenVerdict = iota
	divides                 // the hyphen and the break go
	connects                // the break goes
	separate                // both stay
)

// joinDividedWords joins the lines of pages that end in a hyphen. The hyphen stays unless it only divides a word. head
// is that of the output of pdftotext.
func joinDividedWords(pages []string, head string) {
	ends := make([][]lineEnd, len(pages))
	// counts says how often the file has the words in question: each part, both in one piece, and both with a hyphen.
	counts := map[string]int{}
	for i, page := range pages {
		// In a divided word that is struck out, the marks would stand between the hyphen and the rest.
		page = strings.ReplaceAll(page, strikeMark+softBreak+strikeMark, softBreak)
		pages[i] = page
		for _, m := range lineEndHyphen.FindAllStringSubmatchIndex(page, limit.MaxElements) {
			e := newLineEnd(page, m[0], m[2], m[1])
			ends[i] = append(ends[i], e)
			if e.verdict == undecided {
				counts[e.before+e.after] = 0
				counts[e.before+"-"+e.after] = 0
				counts[e.before]-- // the parts themselves are no evidence
				counts[e.after]--
			}
		}
	}
	for _, page := range pages {
		countWords(page, counts)
	}
	hyphenated := isHyphenated(slices.Concat(ends...), counts, head)
	for i, page := range pages {
		var out strings.Builder
		done := 0
		for _, e := range ends[i] {
			switch e.decide(counts, hyphenated) {
			case divides:
				out.WriteString(page[done:e.at])
				done = e.end
			case connects:
				out.WriteString(page[done:e.lineBreak])
				done = e.end
			}
		}
		out.WriteString(page[done:])
		pages[i] = withoutSoftBreaks(out.String())
	}
}

// isHyphenated reports whether the program that laid out a file may have divided words. If not, all hyphens are typed.
func isHyphenated(ends []lineEnd, counts map[string]int, head string) bool {
	const enough = 3 // compounds at the ends of lines, without any divided word
	compounds := 0
	for _, e := range ends {
		if e.verdict != undecided {
			continue
		}
		if counts[e.before+e.after] > 0 {
			return true
		}
		compounds += min(counts[e.before+"-"+e.after], 1)
	}
	return compounds < enough && !wordProcessor.MatchString(head)
}

// withoutSoftBreaks turns the remaining soft breaks into line breaks, or into spaces in a row of a table.
func withoutSoftBreaks(page string) string {
	var out strings.Builder
	for line := range strings.Lines(page) {
		if strings.HasPrefix(line, "| ") {
			line = strings.ReplaceAll(line, softBreak, " ")
		}
		out.WriteString(strings.ReplaceAll(line, softBreak, "\n"))
	}
	return out.String()
}

// newLineEnd returns the hyphen at an offset of a page, with its verdict if that needs no evidence.
func newLineEnd(page string, at, lineBreak, end int) lineEnd {
	head := page[max(at-maxWord, 0):at]
	tail := page[end:min(end+maxWord, len(page))]
	earlier := strings.TrimRightFunc(head, isWordRune)
	later := strings.TrimLeftFunc(tail, isWordRune)
	before := head[len(earlier):]
	after := tail[:len(tail)-len(later)]
	e := lineEnd{at: at, lineBreak: lineBreak, end: end, before: strings.ToLower(before), after: strings.ToLower(after)}

	last, next := lastRune(before), firstRune(after)
	caseChanges := unicode.IsUpper(last) != unicode.IsUpper(next)
	moreHyphens := strings.HasSuffix(earlier, "-") || strings.HasPrefix(later, "-")
	e.likelyConnects = caseChanges || moreHyphens || utf8.RuneCountInString(before) == 1

	letters := !unicode.IsNumber(last) && unicode.IsLetter(next)
	sameBlock := page[lineBreak:end] == softBreak
	goesOnInLowerCase := letters && unicode.IsLower(next)
	switch {
	case before == "", after == "":
		e.verdict = separate
	case !sameBlock && !goesOnInLowerCase: // the next block may be anything, such as the number of the page
		e.verdict = separate
	case page[at:lineBreak] == "\u00ad": // a soft hyphen
		e.verdict = divides
	case !letters && !slices.Contains(conjunctions, e.after): // 3-5, COVID-19, 8-bit
		e.verdict = connects
	}
	return e
}

// countWords counts the words, and pairs of words with a hyphen, that are keys of counts.
func countWords(page string, counts map[string]int) {
	count := func(word string) {
		if _, wanted := counts[word]; wanted {
			counts[word]++
		}
	}
	page = strings.ReplaceAll(strings.ToLower(page), "‐", "-")
	for compound := range strings.FieldsFuncSeq(page, func(r rune) bool { return r != '-' && !isWordRune(r) }) {
		last := ""
		for word := range strings.SplitSeq(compound, "-") {
			count(word)
			if last != "" {
				count(last + "-" + word)
			}
			last = word
		}
	}
}

// decide goes by how the file writes the word elsewhere, and without such evidence by what is usual in English.
func (e lineEnd) decide(counts map[string]int, hyphenated bool) hyphenVerdict {
	joined := counts[e.before+e.after]
	compound := counts[e.before+"-"+e.after]
	const shortestWord = 3 // bytes; shorter ones are also syllables: "in-" and "to"
	bothAreWords := counts[e.before] > 0 && counts[e.after] > 0 && min(len(e.before), len(e.after)) >= shortestWord
	switch {
	case e.verdict != undecided:
		return e.verdict
	case compound > 0 && compound >= joined:
		return connects
	case joined > 0:
		return divides
	case slices.Contains(conjunctions, e.after):
		return separate
	case !hyphenated, e.likelyConnects, numberInWords().MatchString(e.before + "-" + e.after):
		return connects
	case slices.Contains(suffixes, e.after):
		return divides
	case slices.Contains(firstOfCompounds, e.before) && len(e.after) > shortestWord,
		slices.Contains(lastOfCompounds, e.after) && len(e.before) > shortestWord,
		bothAreWords:
		return connects
	}
	return divides
}
