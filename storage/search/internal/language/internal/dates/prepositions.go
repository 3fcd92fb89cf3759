package dates

// preposition is a kind of word before a date.
type preposition uint8

const (
	inMonth preposition = iota // shows that a month's name alone is a date: "im Mai"
	inYear                     // shows that a number is a year: "in 2023"
	notWhen                    // marks a topic or an open-ended bound: "about May", "since May"
	beside                     // the words for "before" and "after"
	between                    // begins a range such as "between May and July"
	and
	from // begins a range such as "from May until July"
	until
	article // may stand before a day or a year
)

// englishIn lists the English phrases for both inMonth and inYear.
const englishIn = "in, during, throughout, early, late, mid, last, this, beginning of, start of, middle of, end of, " +
	"half of, week of, weekend of, month of, spring, summer, autumn, fall, winter, spring of, summer of, autumn of, " +
	"fall of, winter of"

// prepositions lists the phrases of each kind, by language. A phrase has at most two words. In a language that isn't
// listed, dates are still recognized if they include numbers: see isPlausible.
var prepositions = map[string]map[preposition]string{
	"en": {inMonth: englishIn, inYear: englishIn, notWhen: "for, for the, about, about the, by, until, till, since",
		beside: "before, after", between: "between, from", and: "and, to, or",
		from: "from", until: "until, till, through", article: "the"},
	"ar": {inMonth: "في, شهر, خلال", inYear: "في, عام, سنة", notWhen: "منذ, حتى", beside: "قبل, بعد",
		from: "من", until: "إلى, حتى"},
	"ca": {inMonth: "al, mes", notWhen: "des, fins", between: "entre", and: "i"},
	"cs": {inMonth: "v, během", inYear: "roce", notWhen: "od, do, pro", from: "od", until: "do"},
	"da": {inMonth: "i", inYear: "i", notWhen: "siden, indtil", between: "mellem", and: "og",
		from: "fra", until: "til"},
	"de": {inMonth: "im, anfang, mitte, ende, letzten, diesen, monat", inYear: "jahr, jahre, anfang, mitte, ende",
		notWhen: "für, über, seit, bis, ab", beside: "vor, nach", between: "zwischen", and: "und, oder",
		from: "von, vom", until: "bis", article: "dem, den, zum"},
	"es": {inMonth: "en, durante, mes de, principios de, mediados de, finales de", inYear: "en, durante, año",
		notWhen: "para, sobre, desde, hasta", beside: "antes de, después de", between: "entre", and: "y, o",
		from: "de, del, desde", until: "a, al, hasta", article: "el, del"},
	"fi": {inYear: "vuonna"},
	"fr": {inMonth: "en, début, fin, mois de, mois d", inYear: "en, début, fin, année",
		notWhen: "pour, depuis, jusqu au, jusqu en, jusqu à", beside: "avant, après", between: "entre", and: "et, ou",
		from: "de, du, d", until: "à, au, jusqu au", article: "le"},
	"hr": {inYear: "u"},
	"hu": {},
	"id": {inMonth: "bulan", inYear: "tahun", notWhen: "untuk, sejak, sampai", between: "antara", and: "dan"},
	"it": {inMonth: "a, ad, in, mese di, inizio, fine", inYear: "nel", notWhen: "per, da, dal, fino a, fino al, entro",
		beside: "prima di, dopo", between: "tra, fra", and: "e, o", from: "da, dal", until: "a, ad, al", article: "il"},
	"nl": {inMonth: "in, begin, eind", notWhen: "voor, sinds, tot, vanaf", beside: "na", between: "tussen", and: "en",
		from: "van", until: "tot"},
	"no": {inMonth: "i", inYear: "i", notWhen: "siden, innen", between: "mellom", and: "og",
		from: "fra", until: "til"},
	"pl": {inMonth: "w, we", inYear: "w, roku", notWhen: "od, do, na", beside: "przed, po", from: "od", until: "do"},
	"pt": {inMonth: "em, durante, mês de, início de, final de", inYear: "em", notWhen: "para, sobre, desde, até",
		beside: "antes de, depois de", between: "entre", and: "e, ou", from: "de", until: "a, até"},
	"ro": {inMonth: "în, luna", inYear: "anul", notWhen: "pentru, până, până în", between: "între", and: "și"},
	"ru": {inMonth: "в, начале, середине, конце", inYear: "в", notWhen: "с, до, к, на", beside: "после",
		from: "с", until: "по, до"},
	"sv": {inMonth: "i", inYear: "år", notWhen: "sedan, till", between: "mellan", and: "och",
		from: "från", until: "till"},
	"tr": {inMonth: "geçen"},
	"uk": {inMonth: "у, в", inYear: "у, в", notWhen: "з, до, на", beside: "після", from: "з", until: "по, до"},
	"vi": {inMonth: "vào, trong", inYear: "năm", notWhen: "từ, đến", from: "từ", until: "đến"},
}

// caseEndings lists the locative endings of month names, as in "в марте" ("in March"). CLDR lacks them: it has only the
// nominative and the form used inside a full date.
var caseEndings = map[string]string{
	"cs": "u, i",
	"fi": "ssa, n",
	"hu": "ban, ben",
	"pl": "u, m, zie",
	"ru": "е",
	"uk": "і",
}

// prepositionsOf returns the folded prepositions of a language, or nil if it isn't listed.
func prepositionsOf(code string) map[preposition][]string {
	lists, listed := prepositions[code]
	if !listed {
		return nil
	}
	folded := map[preposition][]string{}
	for kind, list := range lists {
		folded[kind] = phrases(list)
	}
	return folded
}
