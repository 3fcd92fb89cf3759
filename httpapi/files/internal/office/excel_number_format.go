package office

import (
	"math"
	"math/big"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/tabular"
)

// This file shows numbers as Excel's number formats do (ECMA-376 part 1, 18.8.30 and 18.8.31), with the separators of
// English. Dates and times are only recognised, because they are written in the form of ISO 8601.

// numberFormat is a parsed number format.
type numberFormat struct {
	date, clock bool
	elapsed     bool            // a duration, as in [h]:mm
	decimals    int             // of the seconds
	digits      int             // a code such as a postal code, which is padded with zeros to so many digits
	sections    []formatSection // for positive numbers, negative ones, zero and texts, unless they have conditions
}

// formatSection is one of the parts of a format that semicolons divide.
type formatSection struct {
	tokens   []formatToken
	operator string // of its condition, as in [>=100]
	operand  float64
	coloured bool
}

// formatToken is a literal text, or else has a kind: one of 0#?.,%/@, G for "General" or E for an exponent.
type formatToken struct {
	kind byte
	text string
}

func (t formatToken) isPlaceholder() bool { return t.kind == '0' || t.kind == '#' || t.kind == '?' }

// builtInFormats are the formats that a file needn't define, by numFmtId. Dollars are right here, because Excel writes
// a definition into the file for any other currency.
var builtInFormats = map[int]string{
	1: "0", 2: "0.00", 3: "#,##0", 4: "#,##0.00",
	5: "$#,##0;($#,##0)", 6: "$#,##0;($#,##0)", 7: "$#,##0.00;($#,##0.00)",
	8: "$#,##0.00;($#,##0.00)", 9: "0%", 10: "0.00%", 11: "0.00E+00", 12: "# ?/?", 13: "# ??/??", 37: "#,##0;(#,##0)",
	38: "#,##0;(#,##0)", 39: "#,##0.00;(#,##0.00)", 40: "#,##0.00;(#,##0.00)", 41: "#,##0;(#,##0);-",
	42: "$#,##0;$(#,##0);$-", 43: "#,##0.00;(#,##0.00);-", 44: "$#,##0.00;$(#,##0.00);$-",
	46: "[h]:mm:ss", 47: "mm:ss.0", 48: "##0.0E+0",
}

func builtInFormat(id string) numberFormat {
	n, _ := strconv.Atoi(id)
	if code, ok := builtInFormats[n]; ok {
		return parseNumberFormat(code)
	}
	// The other dates and times, including the East Asian ones from 27 on. Only their kind matters.
	return numberFormat{
		date:  n >= 14 && n <= 17 || n == 22 || n >= 27 && n <= 31 || n >= 34 && n <= 36 || n >= 50 && n <= 58,
		clock: n >= 18 && n <= 21 || n == 32 || n == 33 || n == 45,
	}
}

var (
	// formatLiterals matches the parts of a number format that are shown as they are, and its colours and locales.
	formatLiterals  = regexp.MustCompile(`"[^"]*"|[\\_*].|\[[^\]hms][^\]]*\]|\[magenta\]|general`)
	formatDateParts = regexp.MustCompile(`yy|dd|mm|ss|h:|s[.,]0`)
	formatSeconds   = regexp.MustCompile(`s\]?[.,](0{1,3})`)
	formatElapsed   = regexp.MustCompile(`\[(h+|m+|s+)\]`)
	formatCondition = regexp.MustCompile(`^(<=|>=|<>|<|>|=)\s*(-?[\d.]+)$`)
)

// maxFormat is the length of the longest number format that is applied, in bytes. Excel allows 255 characters.
const maxFormat = 255

func parseNumberFormat(code string) numberFormat {
	const longestCode = 32
	bare := formatLiterals.ReplaceAllString(strings.ToLower(code), "")
	f := numberFormat{elapsed: formatElapsed.MatchString(bare)}
	first, _, _ := strings.Cut(bare, ";")
	if seconds := formatSeconds.FindStringSubmatch(first); seconds != nil {
		f.decimals = len(seconds[1])
	}
	// Libraries write a currency without quotes. In a format with digit placeholders, the D of USD isn't a day.
	if f.elapsed || !strings.ContainsAny(first, "0#") || formatDateParts.MatchString(first) {
		f.clock = f.elapsed || strings.ContainsAny(bare, "hs")
		hasMonth := !f.clock && strings.Contains(bare, "m") // beside hours or seconds, m stands for minutes
		f.date = strings.ContainsAny(bare, "yd") || hasMonth
	}
	if len(bare) > 1 && len(bare) <= longestCode && strings.Trim(bare, "0") == "" {
		f.digits = len(bare)
	}
	isGeneral := code == "" || strings.EqualFold(code, "general")
	isDateOrTime := f.date || f.clock
	if !isDateOrTime && !isGeneral && len(code) <= maxFormat {
		f.sections = formatSections(code)
	}
	return f
}

// formatSections tokenises a format.
func formatSections(code string) []formatSection {
	sections := make([]formatSection, 1)
	for code != "" {
		s := &sections[len(sections)-1]
		_, size := utf8.DecodeRuneInString(code)
		token := formatToken{text: code[:size]}
		rest := code[size:]
		_, next := utf8.DecodeRuneInString(rest) // the length of the next character
		switch c := code[0]; {
		case c == ';':
			sections = append(sections, formatSection{})
			code = rest
			continue
		case c == '"':
			token.text, rest, _ = strings.Cut(rest, `"`)
		case c == '\\':
			token.text = rest[:next]
			rest = rest[next:]
		case c == '_' || c == '*': // space as wide as the next character, or that character as a filler
			last := len(s.tokens) - 1
			afterLetter := last >= 0 && endsWithLetter(s.tokens[last].text)
			separates := c == '_' || afterLetter // a filler is kept in EUR 4, but not in $4
			token.text = ""
			if rest[:next] == " " && separates {
				token.text = " "
			}
			rest = rest[next:]
		case c == '[':
			token.text, rest, _ = strings.Cut(rest, "]")
			token.text = s.bracket(token.text)
		case c|0x20 == 'e' && strings.IndexAny(rest, "+-") == 0: // E+, E-, e+ or e-
			token = formatToken{'E', code[:2]}
			rest = rest[1:]
		case len(code) >= len("general") && strings.EqualFold(code[:len("general")], "general"):
			token = formatToken{kind: 'G'}
			rest = code[len("general"):]
		case strings.IndexByte("0#?.,%/@", c) >= 0:
			token.kind = c
		}
		code = rest
		if token != (formatToken{}) {
			s.tokens = append(s.tokens, token)
		}
	}
	return sections
}

func endsWithLetter(text string) bool {
	r, _ := utf8.DecodeLastRuneInString(text)
	return unicode.IsLetter(r)
}

// bracket reads a currency such as [$€-407], a condition or a colour, and returns what it shows.
func (s *formatSection) bracket(inside string) string {
	if currency, ok := strings.CutPrefix(inside, "$"); ok {
		currency, _, _ = strings.Cut(currency, "-")
		return currency
	}
	if parts := formatCondition.FindStringSubmatch(inside); parts != nil {
		s.operator = parts[1]
		s.operand, _ = strconv.ParseFloat(parts[2], 64)
	} else {
		s.coloured = true
	}
	return ""
}

func (s *formatSection) has(kind byte) bool {
	return slices.ContainsFunc(s.tokens, func(t formatToken) bool { return t.kind == kind })
}

// accepts reports whether a number meets the section's condition, if it has one.
func (s *formatSection) accepts(n float64) bool {
	switch {
	case s.operator == "":
		return true
	case n < s.operand:
		return strings.Contains(s.operator, "<")
	case n > s.operand:
		return strings.Contains(s.operator, ">")
	}
	return strings.Contains(s.operator, "=")
}

// section returns the section for a number, or nil, and whether that section is only for negative numbers.
func (f *numberFormat) section(n float64) (_ *formatSection, negative bool) {
	all := f.sections[:min(len(f.sections), 3)] // the fourth is for texts, and so is a last one with @
	if last := len(all) - 1; last >= 0 && all[last].has('@') {
		all = all[:last]
	}
	secondHasCondition := len(all) > 1 && all[1].operator != ""
	switch {
	case len(all) == 0:
		return nil, false
	case all[0].operator != "" || secondHasCondition:
		return conditionalSection(all, n)
	case n < 0 && len(all) > 1:
		return &all[1], true
	case n == 0 && len(all) > 2:
		return &all[2], false
	}
	return &all[0], false
}

// conditionalSection is numberFormat.section for a format with conditions. A section without one keeps its usual role:
// the first is for positive numbers, and the second of three for negative ones.
func conditionalSection(all []formatSection, n float64) (_ *formatSection, negative bool) {
	for i := range all {
		s := &all[i]
		onlyPositive := i == 0 && s.operator == ""
		if onlyPositive && n <= 0 {
			continue
		}
		if s.accepts(n) {
			isUpperBound := s.operator == "<" || s.operator == "<="
			negativeByCondition := isUpperBound && s.operand <= 0
			negativeByPosition := i == 1 && len(all) == 3 && s.operator == ""
			return s, negativeByCondition || negativeByPosition
		}
	}
	return nil, false
}

// show returns a number as Excel shows it. That is "" if the format hides it.
func (f *numberFormat) show(n float64) string {
	s, negative := f.section(n)
	if s == nil {
		return generalNumber(n)
	}
	text := markup.OneLine(s.show(math.Abs(n)))
	// A text has no colours, so a number that only its colour shows to be negative gets its sign.
	onlyColour := s.coloured && !strings.ContainsAny(text, "-−(▲▼△")
	needsSign := !negative || onlyColour
	roundsToZero := !strings.ContainsAny(text, "123456789")
	if n < 0 && needsSign && !roundsToZero {
		return "-" + text
	}
	return text
}

// showText returns a text with what the format puts around it.
func (f *numberFormat) showText(text string) string {
	if len(f.sections) == 0 {
		return text
	}
	tokens := f.sections[len(f.sections)-1].tokens
	at := slices.IndexFunc(tokens, func(t formatToken) bool { return t.kind == '@' })
	if at < 0 {
		const forTexts = 4 // an empty fourth section hides texts
		return tabular.MarkHidden(text, len(f.sections) == forTexts && len(tokens) == 0)
	}
	return strings.TrimSpace(fillIn(tokens[:at], "") + text + fillIn(tokens[at+1:], ""))
}

// excelDigits is the precision with which Excel shows numbers.
const excelDigits = 15

// generalNumber returns a number in the format "General". Fractions down to 1e-9 are written without an exponent.
func generalNumber(n float64) string {
	text := strconv.FormatFloat(n, 'g', excelDigits, 64)
	if size := math.Abs(n); size >= 1e-9 && size < 1 {
		n, _ = strconv.ParseFloat(text, 64)
		return strconv.FormatFloat(n, 'f', -1, 64)
	}
	return strings.ToUpper(text)
}

// show formats a number that isn't negative.
func (s *formatSection) show(n float64) string {
	tokens := make([]formatToken, 0, len(s.tokens))
	grouped := false
	for i, t := range s.tokens {
		last := len(tokens) - 1
		afterDigit := last >= 0 && (tokens[last].isPlaceholder() || tokens[last].kind == '.')
		beforeDigit := i+1 < len(s.tokens) && s.tokens[i+1].isPlaceholder()
		switch {
		case t.kind == ',' && afterDigit && beforeDigit: // "#,##0" groups thousands
			grouped = true
			continue
		case t.kind == ',' && afterDigit: // "0," shows thousands, and "0,," millions
			n /= 1000
			continue
		case t.kind == '%':
			n = min(n*100, math.MaxFloat64)
		}
		tokens = append(tokens, t)
	}
	for i, t := range tokens {
		switch {
		case t.kind == 'G':
			return fillIn(tokens[:i], "") + generalNumber(n) + fillIn(tokens[i+1:], "")
		case t.kind == 'E':
			return showScientific(tokens[:i], t.text, tokens[i+1:], n)
		case isFractionBar(tokens, i):
			return showFraction(tokens[:i], tokens[i+1:], n)
		}
	}
	return showDecimal(tokens, n, grouped)
}

// isFractionBar reports whether tokens[i] is the slash of a fraction, as in ?/? and ?/8. In 00/00, it is literal text.
func isFractionBar(tokens []formatToken, i int) bool {
	if tokens[i].kind != '/' || i == 0 || i+1 == len(tokens) {
		return false
	}
	before := tokens[i-1]
	after := tokens[i+1]
	if before.kind == '0' {
		return after.kind == '?' || after.kind == '#'
	}
	return before.isPlaceholder()
}

// placeholders counts the tokens that stand for a digit.
func placeholders(tokens []formatToken) (n int) {
	for _, t := range tokens {
		if t.isPlaceholder() {
			n++
		}
	}
	return n
}

// atPoint returns the tokens before the decimal point, and the others.
func atPoint(tokens []formatToken) (whole, fraction []formatToken) {
	if at := slices.IndexFunc(tokens, func(t formatToken) bool { return t.kind == '.' }); at >= 0 {
		return tokens[:at], tokens[at:]
	}
	return tokens, nil
}

// rounded returns the digits of a number before and after the point. Like Excel, it rounds the decimal number, and
// halves away from zero: 1.005 is 1.01.
func rounded(n float64, decimals int) (whole, fraction string) {
	exact, _ := new(big.Rat).SetString(generalNumber(n))
	whole, fraction, _ = strings.Cut(exact.FloatString(decimals), ".")
	return strings.TrimLeft(whole, "0"), fraction
}

// fillIn puts digits into the placeholders from the right. The first placeholder takes all that are left.
func fillIn(tokens []formatToken, digits string) string {
	parts := make([]string, len(tokens))
	first := slices.IndexFunc(tokens, formatToken.isPlaceholder)
	for i, t := range slices.Backward(tokens) {
		isPadding := digits == "" && t.kind == '0'
		switch {
		case !t.isPlaceholder() || isPadding:
			parts[i] = t.text
		case i == first:
			parts[i] = digits
		case digits != "":
			parts[i] = digits[len(digits)-1:]
			digits = digits[:len(digits)-1]
		}
	}
	return strings.Join(parts, "")
}

// showDecimal writes 1234.50, or 1,234.50 if grouped is set.
func showDecimal(tokens []formatToken, n float64, grouped bool) string {
	before, after := atPoint(tokens)
	whole, fraction := rounded(n, placeholders(after))
	// fillIn would pad with zeros too, but only after the commas are placed: 12 in 0,000 is 0,012.
	if zeros := slices.IndexFunc(before, func(t formatToken) bool { return t.kind == '0' }); grouped && zeros >= 0 {
		whole = strings.Repeat("0", max(placeholders(before[zeros:])-len(whole), 0)) + whole
	}
	for at := len(whole) - 3; grouped && at > 0; at -= 3 {
		whole = whole[:at] + "," + whole[at:]
	}
	var text strings.Builder
	text.WriteString(fillIn(before, whole))
	if placeholders(before) == 0 && placeholders(after) > 0 { // .00 shows the whole part all the same
		text.WriteString(whole)
	}
	fraction = strings.TrimRight(fraction, "0")
	for _, t := range after {
		switch {
		case t.isPlaceholder() && fraction != "":
			text.WriteString(fraction[:1])
			fraction = fraction[1:]
		case !t.isPlaceholder() || t.kind == '0':
			text.WriteString(t.text)
		}
	}
	return text.String()
}

// showScientific formats a number like 1.23E+04. If the format has several digits before the point, the exponent is a
// multiple of their count: ##0.0E+0 gives multiples of 3.
func showScientific(mantissa []formatToken, e string, exponent []formatToken, n float64) string {
	before, after := atPoint(mantissa)
	step := max(placeholders(before), 1)
	digits, text, _ := strings.Cut(strconv.FormatFloat(n, 'e', excelDigits-1, 64), "e")
	power, _ := strconv.Atoi(text)
	shift := (power%step + step) % step // never negative, so the exponent is rounded down
	n, _ = strconv.ParseFloat(digits+"e"+strconv.Itoa(shift), 64)
	power -= shift
	if whole, _ := rounded(n, placeholders(after)); len(whole) > step { // 9.999 has become 10.00
		n = 1
		power += step
	}
	e = strings.TrimSuffix(e, "-") // E+ always shows the exponent's sign, and E- only a minus
	if power < 0 {
		e = e[:1] + "-"
		power = -power
	}
	return showDecimal(mantissa, n, false) + e + fillIn(exponent, strconv.Itoa(power))
}

// showFraction writes 3 1/2 or 7/2. left and right are the tokens on both sides of the slash.
func showFraction(left, right []formatToken, n float64) string {
	const maxDenominatorDigits = 3 // as in Excel's own formats; the search below tries each denominator
	start := len(left)             // of the numerator's placeholders
	for start > 0 && left[start-1].isPlaceholder() {
		start--
	}
	end := 0 // of the denominator
	var written strings.Builder
	for end < len(right) && len(right[end].text) == 1 && strings.Contains("0123456789#?", right[end].text) {
		written.WriteString(right[end].text)
		end++
	}
	whole, part := math.Modf(n)
	denominator, _ := strconv.ParseFloat(written.String(), 32)
	if denominator < 1 || math.IsInf(denominator, 0) {
		// Unlike ?/8, this format leaves the denominator open. Take the smallest of those that come closest.
		distance := func(d float64) float64 { return math.Abs(part - math.Round(part*d)/d) }
		denominator = 1
		limit := math.Pow10(min(end, maxDenominatorDigits))
		for d := 2.0; d < limit; d++ {
			if distance(d) < distance(denominator)-1e-12 {
				denominator = d
			}
		}
	}
	numerator := math.Round(part * denominator)
	suffix := fillIn(right[end:], "")
	mixed := placeholders(left[:start]) > 0
	switch {
	case !mixed:
		numerator += whole * denominator
		whole = 0
	case numerator == 0 || numerator == denominator: // it rounds to a whole number
		return strings.TrimSpace(fillIn(left[:start], generalNumber(whole+numerator/denominator))) + suffix
	}
	digits, _ := rounded(whole, 0)
	return fillIn(left[:start], digits) + generalNumber(numerator) + "/" + generalNumber(denominator) + suffix
}
