package files

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/httpapi/files/internal/lazy"
	"github.com/snipdb/snipdb/httpapi/files/internal/tabular"
)

// This file decides whether the row that names the columns is a header for certain. A table may have none, and its
// first row may happen to say "Message". So each column votes, by comparing its first cell with those below it.

// isCertainHeader reports whether there is more evidence that a row is a header than that it is data.
func (o *Options) isCertainHeader(row []string, below [][]string) bool {
	return o.namesColumns() || headerVotes(row, below) > 0
}

// namesColumns reports whether the user has named a column.
func (o *Options) namesColumns() bool { return len(o.Text) > 0 || o.Title != "" || o.ID != "" }

// headerVotes is positive if a row seems to be the header of those below it, and negative if it seems to be data.
func headerVotes(row []string, below [][]string) (votes int) {
	below = slices.DeleteFunc(slices.Clone(below[:min(len(below), sampleSheetRows)]), func(other []string) bool {
		return len(row) > 1 && slices.Equal(other, row) // a header may be repeated
	})
	if usualNames(row) == tabular.Filled(row) {
		votes++
	}
	for i, cell := range row {
		var values []string
		for _, other := range below {
			if i < len(other) && other[i] != "" {
				values = append(values, other[i])
			}
		}
		if cell != "" {
			votes += headerVote(cell, values)
		}
		year, _ := strconv.Atoi(cell)
		followsYearBefore := i > 0 && isYear.MatchString(cell) && row[i-1] == strconv.Itoa(year-1)
		if followsYearBefore {
			votes++ // a column for each year
		}
	}
	return votes
}

var (
	// columnWords are often the name of a column, and unlike "Message", "Phone" or "Question" hardly ever a value.
	columnWords = strings.Fields(`id uuid name title description date time timestamp year status state type kind
		category topic tag tags label value author speaker sender from to town city country location url source
		language priority rating score price cost amount quantity qty datum titel beschreibung fecha título
		descripción titre`)
	// lowerColumnWords are such words only in lower case, as programs write them.
	lowerColumnWords = []string{"text", "content", "page_content", "body"}

	isYear = regexp.MustCompile(`^(19|20)\d\d$`)
	// valueShapes match years, other numbers, dates and times, mail and web addresses, and codes such as T-1.
	valueShapes = []*regexp.Regexp{
		isYear, regexp.MustCompile(`^[-+]?\p{Sc}?\d[\d., ]*[%\p{Sc}]?$`), tabular.NumberOrDate,
		regexp.MustCompile(`^\S+(@|://)\S+$`), regexp.MustCompile(`^\S*\d\S*$`),
	}
	// missingValue matches what people write where a number or date is missing.
	missingValue = lazy.Regexp(`(?i)^(\PL*|n/?a|nan|null|none|unknown|tb[acd])$`)
)

// valueShape returns the index of the first of valueShapes that a cell has, or -1 for words.
func valueShape(cell string) int {
	return slices.IndexFunc(valueShapes, func(shape *regexp.Regexp) bool {
		return len(cell) <= longestTyped && shape.MatchString(cell)
	})
}

// headerVote is positive if a cell seems to be the name of the values below it, and negative if it seems to be one
// of them.
func headerVote(cell string, values []string) int {
	most := func(is func(string) bool) bool {
		n := 0
		for _, v := range values {
			if is(v) {
				n++
			}
		}
		return n > 0 && 2*n >= len(values)
	}
	isSentence := func(text string) bool { return isProse(text, proseWords) }
	isLowerPhrase := func(text string) bool { return unicode.IsLower(firstRune(text)) && isProse(text, 2) }
	isCapitalisedSentence := func(text string) bool { return unicode.IsUpper(firstRune(text)) && isSentence(text) }
	isUsualName := usualNames([]string{cell}) > 0
	isIdentifier := unicode.IsLower(firstRune(cell)) && !strings.Contains(cell, " ")
	switch shape := valueShape(cell); {
	case slices.Contains(values, cell):
		return -1
	case shape >= 0 && most(func(v string) bool { return valueShape(v) == shape }):
		// The cell has the same shape as the values below it, so the row is probably data. This vote counts double, to
		// outweigh a column of sentences whose first cell, such as "Notes", only looks like a header.
		return -2
	case shape >= 0, missingValue().MatchString(cell):
		return 0
	case slices.Contains(columnWords, normalizeName(cell)), slices.Contains(lowerColumnWords, cell):
		return 1
	case most(func(v string) bool { return valueShape(v) >= 0 }): // words above numbers, dates or codes
		return 1
	case isUsualName && most(isSentence): // "Notes" above sentences
		return 1
	case isUsualName && unicode.IsUpper(firstRune(cell)) && most(isLowerPhrase): // "Notes" above "pays late"
		return 1
	case isIdentifier && most(isCapitalisedSentence): // "problem" above "It makes a noise"
		return 1
	case isSentence(cell) && most(isSentence) && !strings.ContainsAny(cell, "?:("): // a form's question may be a name
		return -1
	}
	return 0
}

func firstRune(text string) rune {
	r, _ := utf8.DecodeRuneInString(text)
	return r
}
