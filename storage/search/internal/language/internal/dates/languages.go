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
	// order is the order in which the language writes the day (d), the month (M) and the year (y), such as "dMy".
	order string
	// dot means that a dot follows the day, and lowercase that months have no capital letter.
	dot, lowercase bool
	// fillers may stand between the parts of a date: "3 de marzo".
	fillers      []string
	prepositions map[preposition][]string
	years        yearWords
}

// monthName says which month a word names in one language.
type monthName struct {
	*language
	month       time.Month
	abbreviated bool
}

// table holds the month names of all languages except English, Chinese, Japanese and Korean. It is read-only.
type table struct {
	// names is keyed by the folded words of a name, joined by spaces.
	names map[string][]monthName
	// monthsOfWord maps the longest word of each month name to a bit set of the months that the word may stand for.
	monthsOfWord     map[string]uint16
	withPrepositions []*language
}

var english = &language{prepositions: prepositionsOf("en"), years: yearWordsOf("en")}

//go:embed months.txt
var monthsFile string

var languages = sync.OnceValue(readLanguages)

// readLanguages parses months.txt. After the license, the file has a section for each language. Each line of a section
// either sets a field of the struct language, or lists the twelve months' full ("wide") or "abbreviated" names.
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

// phrases splits a comma-separated list, and normalizes the words of each item with fold.
func phrases(list string) (items []string) {
	if list == "" {
		return nil
	}
	for item := range strings.SplitSeq(list, ", ") {
		items = append(items, strings.Join(split(item).keys, " "))
	}
	return items
}

// inflect returns a month's name and its possible inflected forms. Each ending gives two forms: one appends the ending,
// and one replaces the name's last letter with it. Some of these forms aren't real words, which does no harm.
func inflect(name string, endings []string) []string {
	forms := []string{name}
	_, size := utf8.DecodeLastRuneInString(name)
	for _, ending := range endings {
		forms = append(forms, name+ending, name[:len(name)-size]+ending)
	}
	return forms
}

// add adds the spellings of a month. If an abbreviation equals the full name, which is added first, it still counts as
// a full name.
func (t *table) add(m monthName, spellings ...string) {
	for _, s := range spellings {
		isEnglishVerb := s == "may" || s == "march" // these may be verbs, so they are left to english.go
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
