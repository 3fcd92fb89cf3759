package dates

import (
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// The name of a month in one language is often an ordinary word or a person's name in another: "Mars", "Mai", "Julio",
// "set", "out". So the words around such a name are parsed once for each language that has the name, in that language's
// order of day, month and year. isPlausible then rejects the readings with too little evidence of a date.

// reading is a possible date, parsed by the rules of one language.
type reading struct {
	Date
	name monthName
	// These are indexes into text.words. The date is [first, end), its month begins at monthAt, and its day is at
	// dayAt.
	first, end, monthAt, dayAt int
}

// namedDates returns the dates with the name of a month in a language other than English.
func (t *text) namedDates() (list []found) {
	names := languages().names
	monthsOfWord := languages().monthsOfWord
	for i := range t.words {
		if monthsOfWord[t.key(i)] == 0 && monthsOfWord[t.key(i+1)] == 0 {
			continue
		}
		var readings []reading
		for _, name := range names[t.key(i)] {
			readings = append(readings, t.read(name, i, i+1))
		}
		if i+1 < len(t.words) { // a month's name may have two words: "tháng 3", "de març"
			for _, name := range names[t.key(i)+" "+t.key(i+1)] {
				readings = append(readings, t.read(name, i, i+2))
			}
		}
		readings = slices.DeleteFunc(readings, func(r reading) bool { return !t.isPlausible(r) })
		if f, ok := t.best(readings); ok {
			list = append(list, f)
		}
	}
	return list
}

// mayName reports whether a text may have the name or the number of a month in a language other than English. It is
// quicker than parsing.
func mayName(text string, m time.Month) bool {
	if strings.Contains(text, "月") || strings.Contains(text, "월") {
		return true
	}
	monthsOfWord := languages().monthsOfWord
	// Lowering the whole text once saves fold an allocation for each capitalized word.
	for _, word := range lexicon.Words(strings.ToLower(text), inWord) {
		if monthsOfWord[fold(strings.TrimSuffix(word, ":"))]&(1<<m) != 0 {
			return true
		}
	}
	return false
}

// read takes the day and the year from the words around the name of a month.
func (t *text) read(name monthName, first, end int) reading {
	r := reading{Month: name.month, name: name, first: first, end: end, monthAt: first}
	before, after, _ := strings.Cut(name.order, "M")
	for _, field := range slices.Backward([]byte(before)) {
		if i := t.skipFiller(name.language, r.first-1, -1); r.take(field, t.key(i), i) {
			r.first = i
		}
	}
	for _, field := range []byte(after) {
		if i := t.skipFiller(name.language, r.end, +1); r.take(field, t.key(i), i) {
			r.end = i + 1
		}
	}
	return r
}

// skipFiller returns i+step if the word at i is a filler, such as "de", or an article. Otherwise it returns i.
func (t *text) skipFiller(l *language, i, step int) int {
	if slices.Contains(l.fillers, t.key(i)) || slices.Contains(l.prepositions[article], t.key(i)) {
		return i + step
	}
	return i
}

// maxOrdinalRunes is the maximum number of letters after the digits of an ordinal: "1er", "1º", "3-го", "3:e".
const maxOrdinalRunes = 3

// take parses the word at i as the day (field 'd') or the year ('y'), and reports whether it is valid.
func (r *reading) take(field byte, word string, i int) bool {
	if field == 'y' {
		// Letters may follow the year, as in the Russian "2023г".
		r.Year = year(strings.TrimRightFunc(word, unicode.IsLetter))
		return r.Year != 0
	}
	r.Day = dayIn(word)
	r.dayAt = i
	return r.Day != 0
}

// dayIn returns the day that a number or an ordinal of any language stands for, or 0.
func dayIn(word string) int {
	digits := strings.TrimRightFunc(word, unicode.IsLetter)
	if utf8.RuneCountInString(word[len(digits):]) > maxOrdinalRunes {
		return 0
	}
	return number(strings.TrimRight(digits, "-:"), 1, 31)
}

// isPlausible reports whether a reading is more likely a date than a word that happens to be near a number.
func (t *text) isPlausible(r reading) bool {
	isFull := r.Day != 0 && r.Year != 0
	initial, _ := utf8.DecodeRuneInString(t.words[r.monthAt].written)
	looksLikeName := r.name.lowercase && unicode.IsUpper(initial)
	switch {
	case r.name.abbreviated: // "iPhone 15 Pro 2023" isn't the Czech 15 December
		hasNumber := r.Day != 0 || r.Year != 0
		isMarked := isFull || hasNumber && t.hasDot(r.monthAt)
		return isMarked && !t.isEnglish && !looksLikeName && t.dotFits(r)
	case t.isEnglish: // in an English text, a foreign month needs a day and a year: not "the Mars 2020 rover"
		return isFull && month(t.key(r.monthAt)) == 0
	case r.name.prepositions == nil && unicode.Is(unicode.Latin, initial):
		return isFull // a less common language needs a day and a year too: "Mac 2019" isn't the Malay March
	case looksLikeName && r.Day == 0:
		// Accept a wrongly capitalized month only if it has a year, and a preposition or a filler.
		hasFiller := r.end-r.first > 2
		return r.Year != 0 && (hasFiller || endsIn(t.keys[:r.first], r.name.prepositions[inMonth]))
	}
	return true
}

// dotFits reports whether the day is written as the reading's language requires: with a dot ("3. Mai") or without one.
// It is true if there is no day.
func (t *text) dotFits(r reading) bool { return r.Day == 0 || t.hasDot(r.dayAt) == r.name.dot }

// best chooses the date from the readings that cover the most words. These may disagree: "listopada" is November in
// Polish, but October in Croatian. Then the dot after the day decides between the languages. If it doesn't, ok is
// false.
func (t *text) best(readings []reading) (_ found, ok bool) {
	if len(readings) == 0 {
		return found{}, false
	}
	longest := slices.MaxFunc(readings, func(a, b reading) int { return (a.end - a.first) - (b.end - b.first) })
	readings = slices.DeleteFunc(readings, func(r reading) bool {
		return r.first != longest.first || r.end != longest.end
	})
	if !agree(readings) {
		readings = slices.DeleteFunc(readings, func(r reading) bool { return !t.dotFits(r) })
	}
	if len(readings) == 0 || !agree(readings) || !readings[0].exists() {
		return found{}, false
	}
	f := t.found(readings[0].Date, longest.first, longest.end, readings[0].name.language)
	for _, r := range readings[1:] {
		f.languages = append(f.languages, r.name.language)
	}
	return f, true
}

func agree(readings []reading) bool {
	return !slices.ContainsFunc(readings, func(r reading) bool { return r.Date != readings[0].Date })
}
