package dates

import (
	_ "embed"
	"slices"
	"strings"
	"sync"
	"time"
	"unicode/utf8"
)

// language says how a language writes dates.
type language struct {
	// order has the letters d, M and y in the order of the day, the month and the year.
	order string
	// dot means that a dot follows the day, and lowercase that months have no capital letter.
	dot, lowercase bool
	// fillers may stand between the parts of a date: "3 de marzo".
	fillers      []string
	prepositions map[preposition][]string
	years        yearWords
}

// monthName is the meaning of a word in one language.
type monthName struct {
	*language
	month       time.Month
	abbreviated bool
}

// table has all languages but English and those of numbered.go. It is read-only.
type table struct {
	// names is keyed by the folded words of a name, joined by spaces.
	names map[string][]monthName
	// monthsOfWord has, for the longest word of each name, a bit for each month that it may stand for.
	monthsOfWord     map[string]uint16
	withPrepositions []*language
}

var english = &language{prepositions: prepositionsOf("en"), years: yearWordsOf("en")}

//go:embed months.txt
var monthsFile string

var languages = sync.OnceValue(readLanguages)

// readLanguages reads months.txt. After the license, each language has a section. Its lines are fields of language, or
// the names of the twelve months, "wide" or "abbreviated".
func readLanguages() *table {
	t := &table{names: map[string][]monthName{}, monthsOfWord: map[string]uint16{}}
	for _, section := range strings.Split(monthsFile, "\n[")[1:] {
		code, lines, _ := strings.Cut(section, "]\n")
		l := &language{prepositions: prepositionsOf(code), years: yearWordsOf(code)}
		if l.prepositions != nil {
			t.withPrepositions = append(t.withPrepositions, l)
		}
		for line := range strings.SplitSeq(lines, "\n") {
			switch key, value, _ := strings.Cut(line, " "); key {
			case "order":
				l.order = value
			case "dot":
				l.dot = true
			case "lowercase":
				l.lowercase = true
			case "fillers":
				l.fillers = phrases(value)
			case "year":
				l.years.nouns = append(l.years.nouns, nounKeys(value)...)
			case "this-year":
				l.years.this = append(l.years.this, phrases(value)...)
			case "other-years":
				l.years.other = append(l.years.other, phrases(value)...)
			case "wide":
				for i, name := range phrases(value) {
					t.add(monthName{l, time.Month(i + 1), false}, inflect(name, phrases(caseEndings[code]))...)
				}
			case "abbreviated":
				for i, name := range phrases(value) {
					t.add(monthName{l, time.Month(i + 1), true}, name)
				}
			}
		}
	}
	return t
}

// phrases returns the folded items of a list with commas.
func phrases(list string) (items []string) {
	if list == "" {
		return nil
	}
	for item := range strings.SplitSeq(list, ", ") {
		items = append(items, strings.Join(split(item).keys, " "))
	}
	return items
}

// inflect returns a name, and its forms with each ending after its last letter or instead of it. Some of these forms
// aren't words, which does no harm.
func inflect(name string, endings []string) []string {
	forms := []string{name}
	_, size := utf8.DecodeLastRuneInString(name)
	for _, ending := range endings {
		forms = append(forms, name+ending, name[:len(name)-size]+ending)
	}
	return forms
}

// add adds the spellings of a month. A wide name that is also its own abbreviation stays wide.
func (t *table) add(m monthName, spellings ...string) {
	for _, s := range spellings {
		isEnglishVerb := s == "may" || s == "march" // english.go decides on these
		isKnown := slices.ContainsFunc(t.names[s], func(other monthName) bool {
			return other.language == m.language && other.month == m.month
		})
		if !isEnglishVerb && !isKnown {
			t.names[s] = append(t.names[s], m)
			longest := slices.MaxFunc(strings.Split(s, " "), func(a, b string) int { return len(a) - len(b) })
			t.monthsOfWord[longest] |= 1 << m.month
		}
	}
}
