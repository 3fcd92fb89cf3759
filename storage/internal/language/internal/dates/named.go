package dates

import (
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/internal/lexicon"
)

// The name of a month in one language is often a word or a person in another: "Mars", "Mai", "Julio", "set", "out". So
// each language reads the words around its own names, in its own order, and isPlausible asks for enough of a date.

// reading is a date as one language reads it.
type reading struct {
	Date
	name monthName
	// The indexes of the words: the first of the date, the one after its last, the month's first, and the day.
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
		if i+1 < len(t.words) { // "tháng 3", "de març"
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
	for _, word := range lexicon.Words(strings.ToLower(text), inWord) { // this spares fold an allocation for each noun
		if monthsOfWord[fold(strings.TrimSuffix(word, ":"))]&(1<<m) != 0 {
			return true
		}
	}
	return false
}

// read takes the day and the year from the words around the name of a month.
func (t *text) read(name monthName, first, end int) reading {
	r := reading{Date: Date{Month: name.month}, name: name, first: first, end: end, monthAt: first}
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

// skipFiller returns i, or the next index in some direction if the word at i is a filler or an article.
func (t *text) skipFiller(l *language, i, step int) int {
	if slices.Contains(l.fillers, t.key(i)) || slices.Contains(l.prepositions[article], t.key(i)) {
		return i + step
	}
	return i
}

// maxOrdinalRunes is the length of the ending of an ordinal: "1er", "1º", "3-го", "3:e".
const maxOrdinalRunes = 3

// take parses the word at i as the day (field 'd') or the year ('y'), and reports whether it is valid.
func (r *reading) take(field byte, word string, i int) bool {
	if field == 'y' {
		r.Year = year(strings.TrimRightFunc(word, unicode.IsLetter)) // "2023г"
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
	case t.isEnglish: // "the Mars 2020 rover"
		return isFull && month(t.key(r.monthAt)) == 0
	case r.name.prepositions == nil && unicode.Is(unicode.Latin, initial):
		return isFull // in the less common languages: "Mac 2019" isn't the Malay March
	case looksLikeName && r.Day == 0:
		// Accept a wrongly capitalized month only if it has a year, and a preposition or a filler.
		hasFiller := r.end-r.first > 2
		return r.Year != 0 && (hasFiller || endsIn(t.keys[:r.first], r.name.prepositions[inMonth]))
	}
	return true
}

// dotFits reports whether the day, if there is one, has a dot exactly if its language writes one.
func (t *text) dotFits(r reading) bool { return r.Day == 0 || t.hasDot(r.dayAt) == r.name.dot }

// best returns the date of the longest readings. If they disagree, as Polish and Croatian do on "listopada", the dot
// after the day decides, or else there is no date.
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
