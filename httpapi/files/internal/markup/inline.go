package markup

import (
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/httpapi/files/internal/lazy"
	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
)

// This file has the notation for inline markup that changes meaning. It is the same for all formats. Where a function
// takes the texts before and after the markup, it looks only at their nearest characters and doesn't return them.

var (
	// operand matches what needs no parentheses in a formula: a number, or a name with an index.
	operand = lazy.Regexp(`^(\pN+([.,]\pN+)?|[\pL\pM]+\pN*|.)$`)
	// shortProduct matches what is more likely a product of variables (bc, nRT) than a name or a differential (dx).
	shortProduct = regexp.MustCompile(`^[a-ce-zA-Z\p{Greek}][a-zA-Z\p{Greek}]{1,2}$`)
	// chemicalEnd matches a text that ends with the symbol of an element, or with a group such as (OH).
	chemicalEnd = lazy.Regexp(`(\p{Lu}\p{Ll}?|[(\[]\p{Lu}[\pL\d()]*[)\]])$`)
	// chemicalIndex matches the subscripts of H2O, PM2.5 and HbA1c.
	chemicalIndex = lazy.Regexp(`^\d+(\.\d+|\pL)?$`)
	// ordinal matches the last digit of a number, "^", and an ending that is raised but is part of its word.
	ordinal = regexp.MustCompile(`(?i)(1\^(st|re|ère|ers)|[13]\^er|2\^nde?|3\^rd|\d\^(th|[èe]me|es))$`)
	// A raised "e" may also be an exponent. It ends a French or Dutch ordinal after an article or before a usual noun.
	articleAndNumber = regexp.MustCompile(`(?i)(^|[\s(])(l[ae]|les|du|des|aux?|une?|[mts]on|[mts]a|ce|cette|leur|` +
		`[nv]otre|en|het)[\s\pZ]+\d+$`)
	countedNoun = regexp.MustCompile(`(?i)^[\s\pZ]+(siècle|étage|éd|arr|année|anniversaire|classe|cycle|fois|` +
		`jour|mois|partie|place|rang|semaine|semestre|trimestre|tour|eeuw|druk|kwartaal|verdieping)`)
	minusSigns = strings.NewReplacer("−", "-", "–", "-", "‑", "-")
)

// PlainMinus writes the minus sign, and the dashes that are typed for it, as "-".
func PlainMinus(text string) string { return minusSigns.Replace(text) }

// IsAlphanumeric reports whether a character is a letter or a number in any script.
func IsAlphanumeric(r rune) bool { return unicode.IsLetter(r) || unicode.IsNumber(r) }

// EndsWithDigit reports whether the last character of a text is a digit in any script.
func EndsWithDigit(text string) bool {
	r, _ := utf8.DecodeLastRuneInString(text)
	return unicode.IsDigit(r)
}

// JoinsOperand reports whether a text would be read as more of the number or name before it.
func JoinsOperand(after string) bool {
	hasDecimalMark := strings.HasPrefix(after, ".") || strings.HasPrefix(after, ",")
	if hasDecimalMark && len(after) > 1 {
		return isDigit(after[1])
	}
	r, _ := utf8.DecodeRuneInString(after)
	return unicode.IsDigit(r) || unicode.In(r, unicode.Latin, unicode.Greek, unicode.Cyrillic)
}

// InsideSpaces applies mark to a text without the white space around it, which stays outside.
func InsideSpaces(text string, mark func(core string) string) string {
	core := strings.TrimSpace(text)
	if core == "" {
		return text
	}
	at := strings.Index(text, core)
	return text[:at] + mark(core) + text[at+len(core):]
}

// Grouped returns a part of a formula, in parentheses unless it is a single operand or has them already.
func Grouped(text string) string {
	text = strings.TrimSpace(text)
	if text == "" || operand().MatchString(text) || IsParenthesized(text) {
		return text
	}
	return "(" + text + ")"
}

// IsParenthesized reports whether a text begins with a parenthesis that its last character closes.
func IsParenthesized(text string) bool {
	depth := 0
	for at, r := range text {
		switch r {
		case '(':
			depth++
		case ')':
			depth--
		}
		if depth <= 0 {
			return at > 0 && at == len(text)-1
		}
	}
	return false
}

// Script returns an exponent or index after its sign, which is "^" or "_".
func Script(sign, text, after string) string {
	text = PlainMinus(OneLine(text))
	unsigned := strings.TrimPrefix(strings.TrimPrefix(text, "-"), "+")
	if text == "" {
		return ""
	}
	isSingle := unsigned == "" || operand().MatchString(unsigned)
	endsClearly := isSingle && !JoinsOperand(after)
	if endsClearly || IsParenthesized(text) {
		return sign + text
	}
	return sign + "(" + text + ")"
}

// Superscript returns raised text: 10^6, 10^-3, x^(n+1). Ordinals (1st) and signs such as ® and [1] stay as they are.
func Superscript(before, text, after string) string {
	return InsideSpaces(text, func(core string) string {
		trailingSpace := text[strings.Index(text, core)+len(core):]
		following := trailingSpace + after[:min(len(after), nearText)]
		inBrackets := core[0] == '[' && core[len(core)-1] == ']'
		onlySigns := strings.Trim(core, "®™℠©°ºª*†‡§¶′″'’,.") == ""
		switch {
		case isOrdinal(before, core, following), inBrackets, onlySigns:
			return core
		case strings.HasSuffix(text, core): // no space separates it from the text after it
			return Script("^", core, after)
		}
		return Script("^", core, "")
	})
}

// nearText is how many bytes before or after markup may decide what it means.
const nearText = 24

// isOrdinal reports whether a raised text is the ending of an ordinal number.
func isOrdinal(before, ending, after string) bool {
	before = before[max(len(before)-nearText, 0):]
	if strings.EqualFold(ending, "e") {
		if articleAndNumber.MatchString(before) {
			return true
		}
		isNumber := EndsWithDigit(before) || strings.ContainsRune("IVX", lastRune(before))
		return isNumber && countedNoun.MatchString(after)
	}
	return ending == "th" || ordinal.MatchString(before+"^"+ending)
}

// Subscript returns lowered text: log_2, 101_2, x_(i+1). Chemical formulas stay words, by which they are found: H2O.
func Subscript(before, text, after string) string {
	before = before[max(len(before)-nearText, 0):]
	return InsideSpaces(text, func(core string) string {
		if !strings.HasSuffix(text, core) { // a space separates it from the text after it
			after = ""
		}
		countsAtoms := chemicalIndex().MatchString(core) && chemicalEnd().MatchString(before)
		isOxide := core == "x" && strings.HasSuffix(before, "O") // NOx
		next, _ := utf8.DecodeRuneInString(after)
		isFormula := (countsAtoms || isOxide) && !unicode.IsDigit(next) // a digit would join the index
		onlyPunctuation := strings.Trim(core, ",.;:") == ""
		if isFormula || onlyPunctuation {
			return core
		}
		return Script("_", core, after)
	})
}

// Fraction returns 1/2 or (a+b)/c. It stays apart from a whole number before it (3 1/2) and a factor after it: (1/2)x.
func Fraction(before, numerator, denominator, after string) string {
	denominator = Grouped(denominator)
	if shortProduct.MatchString(denominator) { // a/bc could be read as (a/b)c
		denominator = "(" + denominator + ")"
	}
	text := Grouped(numerator) + "/" + denominator
	last, _ := utf8.DecodeLastRuneInString(before)
	switch {
	case JoinsOperand(after) || strings.IndexAny(after, "([{") == 0 || last == '/':
		return "(" + text + ")"
	case IsAlphanumeric(last):
		return " " + text
	}
	return text
}

// StruckOut returns ~~text~~, for each line.
func StruckOut(text string) string {
	var out strings.Builder
	for line := range strings.Lines(text) {
		out.WriteString(InsideSpaces(line, func(core string) string { return "~~" + core + "~~" }))
	}
	return out.String()
}

var urlEscapes = strings.NewReplacer(" ", "%20", "(", "%28", ")", "%29", "\n", "", "\r", "", "\t", "")

// Hyperlink returns [text](url), or only the text if that is the address, or if the address is of no use to a reader.
func Hyperlink(text, url string) string {
	if url == "" || url[0] == '#' || len(url) > MaxLink {
		return text
	}
	if scheme, _, _ := strings.Cut(strings.ToLower(url), ":"); scheme == "javascript" || scheme == "data" {
		return text
	}
	return InsideSpaces(text, func(core string) string {
		if strings.TrimSuffix(core, "/") == strings.TrimSuffix(strings.TrimPrefix(url, "mailto:"), "/") {
			return core
		}
		return "[" + OneLine(core) + "](" + urlEscapes.Replace(url) + ")"
	})
}

// CheckBox returns [x] or [ ].
func CheckBox(checked bool) string {
	if checked {
		return "[x]"
	}
	return "[ ]"
}

// Baseline says where text stands in its line.
type Baseline int8

const (
	OnBaseline Baseline = iota
	Raised
	Lowered
)

// RunFormat is the formatting of a run of text, as far as it changes the meaning.
type RunFormat struct {
	Baseline Baseline
	Struck   bool
	URL      string
}

// InlineText collects runs of text. Programs divide runs anywhere, so it joins those with the same format before it
// writes their notation.
type InlineText struct {
	runs          []textRun
	afterEquation bool
}

type textRun struct {
	RunFormat
	text []byte
}

// Len returns the number of runs.
func (t *InlineText) Len() int { return len(t.runs) }

// Add appends a run.
func (t *InlineText) Add(text string, format RunFormat) {
	if t.afterEquation && text != "" {
		t.afterEquation = false
		if JoinsOperand(text) {
			text = " " + text
		}
	}
	if last := len(t.runs) - 1; last >= 0 && t.runs[last].RunFormat == format {
		t.runs[last].text = append(t.runs[last].text, text...)
	} else if text != "" {
		t.runs = append(t.runs, textRun{format, []byte(text)})
	}
}

// AddEquation adds an equation, which doesn't run into the text around it: 3 and 1/2 are not 31/2.
func (t *InlineText) AddEquation(text string, format RunFormat) {
	if text != "" && isDigit(text[0]) && strings.ContainsFunc(t.Tail(), IsAlphanumeric) {
		text = " " + text
	}
	t.Add(text, format)
	t.afterEquation = strings.ContainsAny(text, "/^_") || EndsWithDigit(text)
}

// String returns the text with its notation. Each line of a link repeats the address, so it stops at a length for which
// the file is refused anyway.
func (t *InlineText) String() string {
	var out, link, part strings.Builder // a link consists of parts, which are struck out or not
	for i := 0; i < len(t.runs) && out.Len() <= limit.MaxMade; i++ {
		run := t.runs[i]
		before := t.textAt(i - 1)
		switch {
		case t.isFraction(i):
			part.WriteString(Fraction(before, t.textAt(i), t.textAt(i+2), t.textAt(i+3)))
			i += 2
		case run.Baseline == Raised:
			part.WriteString(Superscript(before, t.textAt(i), t.baselineTextAt(i+1)))
		case run.Baseline == Lowered:
			part.WriteString(Subscript(before, t.textAt(i), t.baselineTextAt(i+1)))
		default:
			part.Write(run.text)
		}
		linkEnds := i+1 == len(t.runs) || t.runs[i+1].URL != run.URL
		if linkEnds || t.runs[i+1].Struck != run.Struck {
			if run.Struck {
				link.WriteString(StruckOut(part.String()))
			} else {
				link.WriteString(part.String())
			}
			part.Reset()
		}
		if linkEnds {
			out.WriteString(Hyperlink(link.String(), run.URL))
			link.Reset()
		}
	}
	return out.String()
}

func (t *InlineText) textAt(i int) string {
	if i < 0 || i >= len(t.runs) {
		return ""
	}
	return string(t.runs[i].text)
}

// baselineTextAt is like textAt, but returns "" for raised and lowered text, which begins with a sign of its own.
func (t *InlineText) baselineTextAt(i int) string {
	if i < len(t.runs) && t.runs[i].Baseline != OnBaseline {
		return ""
	}
	return t.textAt(i)
}

// isFraction reports whether a fraction begins at a run that was typed as raised text, a slash and lowered text.
func (t *InlineText) isFraction(i int) bool {
	if i+2 >= len(t.runs) || t.runs[i].Baseline != Raised || t.runs[i+2].Baseline != Lowered {
		return false
	}
	between := t.textAt(i + 1)
	return between == "/" || between == "⁄"
}

// Tail returns the last character so far, or "".
func (t *InlineText) Tail() string {
	if len(t.runs) == 0 {
		return ""
	}
	text := t.runs[len(t.runs)-1].text
	_, size := utf8.DecodeLastRune(text)
	return string(text[len(text)-size:])
}

// MaxLink is the length of the longest address that is kept with a link. A longer one is mostly tracking parameters.
const MaxLink = 200

// MaxNoteMark is the length of the longest mark of a note, in bytes.
const MaxNoteMark = 12

func isDigit(c byte) bool { return c >= '0' && c <= '9' }

func lastRune(text string) rune {
	r, _ := utf8.DecodeLastRuneInString(text)
	return r
}
