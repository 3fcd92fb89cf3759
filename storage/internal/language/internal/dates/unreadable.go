package dates

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/internal/lexicon"
)

// The parsers read a year only from firstYear to lastYear, and only where its language puts it. They return any other
// date without its year, and Span would choose the latest one: "17 มีนาคม 2566", "17 March '23", "15 March 44 BC". This
// file notices such a year by its shape and position, without knowing any calendar. In doubt, a number counts as a
// year, because a wrong date is worse than none.

// maxYearLinks is the most words between a date and its year: "of the year", "ค.ศ.".
const maxYearLinks = 3

var (
	// longYear and shortYear match a folded word. "10:30", "14h" and "25th" are no years, but "23г" is one.
	longYear  = regexp.MustCompile(`^[1-9]\d{3}`)
	shortYear = regexp.MustCompile(`^\d{2,3}[^\da-z:/-]*:?$`)
	// numeralYear matches the text after a date if it begins with a year in Roman, Hebrew or Ethiopic numerals.
	numeralYear = regexp.MustCompile(`^,? (M[MDC][MDCLXVI]+\b|(ה['׳]?)?תש\pL?["״]\pL|\p{No}{2})`)
	// quantity matches a text that begins with an amount or a time of day.
	quantity = regexp.MustCompile(`^(?i:` + strings.Join([]string{
		`\d+[.,]\d`,               // 14.30
		`\d\d?–\d`,                // 10–11
		`\d\d? ?(h|am)([^\pL]|$)`, // 14 h, but neither the Hijri year 1445 H nor "1850 am Rhein"
		`\d+ ?[%°\p{Sc}]`,         // 25 €
		`\d+ ?(p\.?m|a\.m|hrs|hours|o.clock|uhr|uur|heures|utc|gmt)([^\pL]|$)`,
		`\d+ ?(euros?|dollars?|pounds|eur|usd|gbp|chf|km|kg|[kmgt]b)([^\pL]|$)`,
	}, "|") + `)`)
	// englishTime matches a text that begins with a time without a colon: "1030 am". In German, "am" follows years too.
	englishTime = regexp.MustCompile(`^(?i:(0?[1-9]|1[0-2])[0-5]\d ?am([^\pL]|$))`)
	// yearBeforeMonth matches the unit of a year before a numbered month, except in "this year" and "every year".
	yearBeforeMonth = regexp.MustCompile(`[^今本每毎금매][年년][度도的の의 ,、]*` + numeral + `[月월]`)
)

// eras are the abbreviations of eras that are written without dots.
var eras = []string{"AD", "BC", "CE", "BCE", "AH", "BE"}

// lacksWrittenYear reports whether a date was read without the year that the text writes for it. all are the text's
// dates, and counted are those that say when.
func (t *text) lacksWrittenYear(all, counted []found) bool {
	if !slices.ContainsFunc(counted, func(f found) bool { return f.Year == 0 }) {
		return false
	}
	guessesYear := counted[len(counted)-1].Year == 0 // otherwise Span takes it from the last date: "17 March in 2023"
	return t.hasUnreadNumberedYear(all) || slices.ContainsFunc(all, func(f found) bool {
		return f.Year == 0 && (t.hasUnreadYear(f, all) || guessesYear && t.hasYearPhrase(f, all))
	})
}

// hasYearPhrase reports whether a phrase such as "in 1850", in a language of a date, stands anywhere in the text.
func (t *text) hasYearPhrase(f found, all []found) bool {
	for i, key := range t.keys {
		number := found{before: t.keys[:i], languages: f.languages}
		if longYear.MatchString(key) && number.follows(inYear) && t.mayBeYear(f, i, all) {
			return true
		}
	}
	return false
}

// hasUnreadYear reports whether a year stands beside a date that was read without one. all are the text's dates.
// A long snippet may have thousands of them, so it reads only the words near f.
func (t *text) hasUnreadYear(f found, all []found) bool {
	if numeralYear.MatchString(t.s[f.to:]) {
		return true
	}
	const yearRunes = 5 // the end of a year, its unit, and particles
	if f.numbered && yearBeforeMonth.MatchString(lastRunes(t.s[:f.from], yearRunes)+t.s[f.from:f.to]) {
		return true
	}
	first, _ := slices.BinarySearchFunc(t.words, f.from+1, func(w word, at int) int { return w.to - at })
	end, _ := slices.BinarySearchFunc(t.words, f.to, func(w word, at int) int { return w.from - at })
	if t.isElidedYear(end - 1) { // "March '23" was read as a day
		return true
	}
	if i, ok := t.nextNumber(f, end-1, +1); ok && t.mayBeYear(f, i, all) && !t.endsSentence(f, end-1) {
		if longYear.MatchString(t.keys[i]) || t.isShortYear(f, end, i) {
			return true
		}
	}
	i, ok := t.nextNumber(f, first, -1)
	return ok && t.mayBeYear(f, i, all) && t.isLeadingYear(f, first, i)
}

// hasUnreadNumberedYear reports whether a numbered month follows a year that isn't part of a date: 令和元年3月.
func (t *text) hasUnreadNumberedYear(all []found) bool {
	return slices.ContainsFunc(yearBeforeMonth.FindAllStringIndex(t.s, -1), func(at []int) bool {
		return !slices.ContainsFunc(all, func(f found) bool { return f.from <= at[0] && at[1] <= f.to })
	})
}

// mayBeYear reports whether the number at i, near the date f, is neither a quantity nor a part of another date.
func (t *text) mayBeYear(f found, i int, all []found) bool {
	w := t.words[i]
	if belongsToMonth(w, all) || quantity.MatchString(t.s[w.from:]) {
		return false
	}
	if t.isInEnglish(f) && englishTime.MatchString(t.s[w.from:]) {
		return false
	}
	if t.key(i+1) == "" {
		return true
	}
	next := t.words[i+1].written
	if f.numbered && t.gapBefore(i+1) == "" { // a unit is attached, as in 2500円
		return strings.IndexAny(next, "年년") == 0
	}
	// Verbs end in "s" too, so a number that reads like a historical year is one: "of March 5, 1850 mentions".
	followsDate := i > 0 && (f.contains(t.words[i-1]) || t.key(i-1) == "of")
	if followsDate && strings.HasSuffix(next, "s") && number(t.key(i), 1000, firstYear) != 0 {
		return true
	}
	countsNoun := t.isInEnglish(f) && t.gapBefore(i+1) == " " && isEnglishPlural(next)
	return !countsNoun || f.after("the") // in "the March 5, 2566 riots", the whole date describes the noun
}

func isEnglishPlural(word string) bool {
	isRegular := strings.HasSuffix(word, "s") && !lexicon.IsCapitalized(word) && !lexicon.IsEnglishStopWord(word)
	return isRegular || word == "people"
}

// endsSentence reports whether a full stop follows the word at last, with which an English date ends.
func (t *text) endsSentence(f found, last int) bool {
	isAbbreviation := month(t.key(last)) != 0 && t.key(last) != monthNames[f.Month-1]
	return t.isInEnglish(f) && t.hasDot(last) && !isAbbreviation
}

// isInEnglish reports whether a date is in English. Its own words may not show that: "17 April".
func (t *text) isInEnglish(f found) bool {
	return slices.Contains(f.languages, english) && (t.isEnglish || len(f.languages) == 1 || f.after("on"))
}

// belongsToMonth reports whether a word is part of a date that has a month. all are in the order of the text.
func belongsToMonth(w word, all []found) bool {
	i, _ := slices.BinarySearchFunc(all, w.from+1, func(f found, at int) int { return f.to - at })
	return i < len(all) && all[i].Month != 0 && all[i].contains(w)
}

// nextNumber returns the index of the first number after (step +1) or before (-1) the word at a date's edge. ok is
// false if something stands between them that can't link a date to its year.
func (t *text) nextNumber(f found, edge, step int) (i int, ok bool) {
	for links := range maxYearLinks + 1 {
		i = edge + step*(links+1)
		if t.key(i) == "" || strings.Trim(t.gapBefore(max(i, i-step)), " ,،.('‘’") != "" {
			break
		}
		if c := t.keys[i][0]; '0' <= c && c <= '9' {
			return i, true
		}
		if !t.marksYear(f, i) && !f.hasUnknownPrepositions() {
			break
		}
	}
	return 0, false
}

// hasUnknownPrepositions reports whether no language of a date lists its prepositions, so that any word may be one.
func (f found) hasUnknownPrepositions() bool {
	return !f.numbered && !slices.ContainsFunc(f.languages, func(l *language) bool { return l.prepositions != nil })
}

// marksYear reports whether the word at i may introduce the year of a date: an era, a filler, or the noun "year".
func (t *text) marksYear(f found, i int) bool {
	key := t.key(i)
	isForm := func(noun string) bool { return len(noun) > 2 && strings.HasPrefix(key, noun) } // "yılında"
	return t.mayBeEra(i) || slices.ContainsFunc(f.languages, func(l *language) bool {
		if l == english {
			precedesYear := key == "the" && t.key(i+1) == "year" || key == "in" && t.key(i+2) == "year"
			return key == "of" || key == "year" || precedesYear
		}
		isFiller := slices.Contains(l.fillers, key) || slices.Contains(l.prepositions[article], key)
		return isFiller || slices.ContainsFunc(l.years.nouns, isForm)
	})
}

// mayBeEra reports whether the word at i is one of eras, or a letter with a dot.
func (t *text) mayBeEra(i int) bool {
	if t.key(i) == "" {
		return false
	}
	written := t.words[i].written
	if utf8.RuneCountInString(written) == 1 {
		return t.hasDot(i)
	}
	return slices.Contains(eras, written)
}

// isShortYear reports whether the number at i, of up to three digits, is the year of a date that ends before the word
// at end. Such a number is often an hour or an amount.
func (t *text) isShortYear(f found, end, i int) bool {
	isLinked := i == end || t.marksYear(f, i-1)
	switch {
	case f.numbered, !isLinked:
		return false
	case t.isElidedYear(i), number(t.key(i), 1, 999) != 0 && t.mayBeEra(i+1):
		return true
	case !shortYear.MatchString(t.keys[i]):
		return false
	case t.key(i+1) == "" || t.gapBefore(i+1) != " ": // no noun follows that it could count
		return true
	}
	beginsClause := strings.Contains(t.gapBefore(i), ",")                     // "On March 17, 20 people came"
	countsNoun := !t.isEnglish && lexicon.IsCapitalized(t.words[i+1].written) // "am 17. März 300 Euro"
	return !beginsClause && !countsNoun
}

// isLeadingYear reports whether the number at i is the year of a date that begins with the word at first. Few
// languages put the year first, and in the others "invoice 4711, 17 March" is likelier.
func (t *text) isLeadingYear(f found, first, i int) bool {
	yearLeads := slices.ContainsFunc(f.languages, func(l *language) bool { return strings.HasPrefix(l.order, "y") })
	if !longYear.MatchString(t.keys[i]) {
		return yearLeads && i == first-1 && t.hasDot(i) && shortYear.MatchString(t.keys[i]) // "23. március 17."
	}
	return yearLeads || f.hasUnknownPrepositions() || year(t.key(i)) != 0
}

// isElidedYear reports whether the word at i is two digits after an apostrophe.
func (t *text) isElidedYear(i int) bool {
	afterApostrophe := strings.ContainsAny(lastRunes(t.s[:t.words[i].from], 1), "'‘’")
	return afterApostrophe && len(t.key(i)) == 2 && shortYear.MatchString(t.key(i))
}

// gapBefore returns the text between the word at i and the one before it.
func (t *text) gapBefore(i int) string { return t.s[t.words[i-1].to:t.words[i].from] }
