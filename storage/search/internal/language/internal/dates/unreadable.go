package dates

import (
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/search/internal/lexicon"
)

// The parsers read a year only if it is between firstYear and lastYear, and stands where the date's language puts it.
// They miss the year in "17 มีนาคม 2566", "17 March '23" and "15 March 44 BC", and Span would then wrongly assume the
// most recent year. This file detects such an unread year by its shape and position, without knowing any calendar, so
// that the date can be ignored. In doubt, a number counts as a year, because a wrong date is worse than none.

// maxYearLinks is the most words between a date and its year: "of the year", "ค.ศ.".
const maxYearLinks = 3

var (
	// longYear matches a folded word that may be a year of four digits, and shortYear a year of two or three. "23г" is
	// a short year, but "10:30", "14h" and "25th" aren't.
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
	// englishTime matches a text that begins with a time without a colon: "1030 am". It applies only to English,
	// because the German word "am" may follow a year.
	englishTime = regexp.MustCompile(`^(?i:(0?[1-9]|1[0-2])[0-5]\d ?am([^\pL]|$))`)
	// yearBeforeMonth matches the character for "year" (年, 년) followed by a numbered month, unless that character is
	// part of "this year" or "every year".
	yearBeforeMonth = regexp.MustCompile(`[^今本每毎금매][年년][度도的の의 ,、]*` + numeral + `[月월]`)
)

// eras are the abbreviations of eras that are written without dots.
var eras = []string{"AD", "BC", "CE", "BCE", "AH", "BE"}

// lacksWrittenYear reports whether the text gives a year for a date, but the parsers have missed that year. all holds
// all dates in the text, and counted the dates that were accepted as the query's time.
func (t *text) lacksWrittenYear(all, counted []found) bool {
	if !slices.ContainsFunc(counted, func(f found) bool { return f.Year == 0 }) {
		return false
	}
	// If the last date has a year, Span needn't guess the years of the others: "17 March in 2023".
	guessesYear := counted[len(counted)-1].Year == 0
	return t.hasUnreadNumberedYear(all) || slices.ContainsFunc(all, func(f found) bool {
		return f.Year == 0 && (t.hasUnreadYear(f, all) || guessesYear && t.hasYearPhrase(f, all))
	})
}

// hasYearPhrase reports whether the text has a phrase such as "in 1850" anywhere, in one of the languages of f.
func (t *text) hasYearPhrase(f found, all []found) bool {
	for i, key := range t.keys {
		number := found{before: t.keys[:i], languages: f.languages}
		if longYear.MatchString(key) && number.follows(inYear) && t.mayBeYear(f, i, all) {
			return true
		}
	}
	return false
}

// hasUnreadYear reports whether a year stands next to f, which was parsed without a year. all holds the text's dates. A
// long snippet may have thousands of dates, so only the words near f are examined.
func (t *text) hasUnreadYear(f found, all []found) bool {
	if numeralYear.MatchString(t.s[f.to:]) {
		return true
	}
	const yearRunes = 5 // enough for a year's last digit, the character 年, and particles such as の
	if f.numbered && yearBeforeMonth.MatchString(lastRunes(t.s[:f.from], yearRunes)+t.s[f.from:f.to]) {
		return true
	}
	first, _ := slices.BinarySearchFunc(t.words, f.from+1, func(w word, at int) int { return w.to - at })
	end, _ := slices.BinarySearchFunc(t.words, f.to, func(w word, at int) int { return w.from - at })
	if t.isElidedYear(end - 1) { // in "March '23", the year was mistaken for a day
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

// hasUnreadNumberedYear reports whether a numbered month follows a year that the parser couldn't read, such as the era
// year in 令和元年3月.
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
	// A number before a plural is usually a count, but verbs end in "s" too. So a number from 1000 to firstYear right
	// after the date is taken as a year: "the letter of March 5, 1850 mentions".
	followsDate := i > 0 && (f.contains(t.words[i-1]) || t.key(i-1) == "of")
	if followsDate && strings.HasSuffix(next, "s") && number(t.key(i), 1000, firstYear) != 0 {
		return true
	}
	countsNoun := t.isInEnglish(f) && t.gapBefore(i+1) == " " && isEnglishPlural(next)
	// After "the", the number may be a year even before a plural: "the March 5, 2566 riots".
	return !countsNoun || f.after("the")
}

func isEnglishPlural(word string) bool {
	isRegular := strings.HasSuffix(word, "s") && !lexicon.IsCapitalized(word) && !lexicon.IsEnglishStopWord(word)
	return isRegular || word == "people"
}

// endsSentence reports whether f is an English date at the end of a sentence. last is the index of the date's last
// word. The dot of an abbreviated month doesn't count.
func (t *text) endsSentence(f found, last int) bool {
	isAbbreviation := month(t.key(last)) != 0 && t.key(last) != monthNames[f.Month-1]
	return t.isInEnglish(f) && t.hasDot(last) && !isAbbreviation
}

// isInEnglish reports whether a date is in English. It also looks at the surrounding text, because a date such as "17
// April" is the same in several languages.
func (t *text) isInEnglish(f found) bool {
	return slices.Contains(f.languages, english) && (t.isEnglish || len(f.languages) == 1 || f.after("on"))
}

// belongsToMonth reports whether a word is part of a date that has a month. all holds the text's dates, sorted by
// position.
func belongsToMonth(w word, all []found) bool {
	i, _ := slices.BinarySearchFunc(all, w.from+1, func(f found, at int) int { return f.to - at })
	return i < len(all) && all[i].Month != 0 && all[i].contains(w)
}

// nextNumber returns the index of the nearest number after the date f (step +1) or before it (step -1). edge is the
// index of the date's last or first word, respectively. ok is false unless everything in between could link a date to
// its year, as "of the year" does.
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

// hasUnknownPrepositions reports whether the table prepositions has none of the date's languages. Any word near the
// date may then be a preposition.
func (f found) hasUnknownPrepositions() bool {
	return !f.numbered && !slices.ContainsFunc(f.languages, func(l *language) bool { return l.prepositions != nil })
}

// marksYear reports whether the word at i may introduce the year of a date: an era, a filler, or the noun "year".
func (t *text) marksYear(f found, i int) bool {
	key := t.key(i)
	// An inflected form begins with the noun, as the Turkish "yılında" begins with "yıl".
	isForm := func(noun string) bool { return len(noun) > 2 && strings.HasPrefix(key, noun) }
	return t.mayBeEra(i) || slices.ContainsFunc(f.languages, func(l *language) bool {
		if l == english {
			precedesYear := key == "the" && t.key(i+1) == "year" || key == "in" && t.key(i+2) == "year"
			return key == "of" || key == "year" || precedesYear
		}
		isFiller := slices.Contains(l.fillers, key) || slices.Contains(l.prepositions[article], key)
		return isFiller || slices.ContainsFunc(l.years.nouns, isForm)
	})
}

// mayBeEra reports whether the word at i may abbreviate an era: it is listed in eras, or is a single letter with a dot.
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

// isShortYear reports whether the number at word i, which has up to three digits, is the year of the date f. end is the
// index of the first word after f. The test is strict, because such a number is often an hour or an amount.
func (t *text) isShortYear(f found, end, i int) bool {
	isLinked := i == end || t.marksYear(f, i-1)
	switch {
	case f.numbered, !isLinked:
		return false
	case t.isElidedYear(i), number(t.key(i), 1, 999) != 0 && t.mayBeEra(i+1):
		return true
	case !shortYear.MatchString(t.keys[i]):
		return false
	case t.key(i+1) == "" || t.gapBefore(i+1) != " ": // no noun follows, so the number isn't a count
		return true
	}
	beginsClause := strings.Contains(t.gapBefore(i), ",")                     // "On March 17, 20 people came"
	countsNoun := !t.isEnglish && lexicon.IsCapitalized(t.words[i+1].written) // "am 17. März 300 Euro"
	return !beginsClause && !countsNoun
}

// isLeadingYear reports whether the number at word i, before the date f, is that date's year. first is the index of the
// date's first word. Few languages put the year first. In the others, such a number is more likely something else:
// "invoice 4711, 17 March".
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
