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

	"github.com/snipdb/snipdb/httpapi/importer/internal/markup"
	"github.com/snipdb/snipdb/httpapi/importer/internal/tabular"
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

// builtInFormats are those that a file needn't define. Excel does define those with another currency than dollars.
var builtInFormats = map[int]string{
	1: "0", 2: "0.00", 3: "#,##0", 4: "#,##0.00", 5: "$#,##0;($#,##0)", 6: "$#,##0;($#,##0)", 7: "$#,##0.00;($#,##0.00)",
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
	// Libraries write a currency without quotes. Beside the places of digits, the D of USD is no day.
	if f.elapsed || !strings.ContainsAny(first, "0#") || formatDateParts.MatchString(first) {
		f.clock = f.elapsed || strings.ContainsAny(bare, "hs")
		f.date = strings.ContainsAny(bare, "yd") || !f.clock && strings.Contains(bare, "m")
	}
	if len(bare) > 1 && len(bare) <= longestCode && strings.Trim(bare, "0") == "" {
		f.digits = len(bare)
	}
	if !f.date && !f.clock && code != "" && len(code) <= maxFormat && !strings.EqualFold(code, "general") {
		f.sections = formatSections(code)
	}
	return f
}

func formatSections(code string) []formatSection {
	sections := make([]formatSection, 1)
	for code != "" {
		s := &sections[len(sections)-1]
		_, size := utf8.DecodeRuneInString(code)
		token, rest := formatToken{text: code[:size]}, code[size:]
		_, next := utf8.DecodeRuneInString(rest)
		switch c := code[0]; {
		case c == ';':
			sections, code = append(sections, formatSection{}), rest
			continue
		case c == '"':
			token.text, rest, _ = strings.Cut(rest, `"`)
		case c == '\\':
			token.text, rest = rest[:next], rest[next:]
		case c == '_' || c == '*': // space as wide as the next character, or that character as a filler
			last := len(s.tokens) - 1
			if token.text = ""; rest[:next] == " " && (c == '_' || last >= 0 && endsWithLetter(s.tokens[last].text)) {
				token.text = " " // EUR 4, but $4
			}
			rest = rest[next:]
		case c == '[':
			token.text, rest, _ = strings.Cut(rest, "]")
			token.text = s.bracket(token.text)
		case c|0x20 == 'e' && strings.IndexAny(rest, "+-") == 0:
			token, rest = formatToken{'E', code[:2]}, rest[1:]
		case len(code) >= len("general") && strings.EqualFold(code[:len("general")], "general"):
			token, rest = formatToken{kind: 'G'}, code[len("general"):]
		case strings.IndexByte("0#?.,%/@", c) >= 0:
			token.kind = c
		}
		if code = rest; token != (formatToken{}) {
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

func (s *formatSection) accepts(n float64) bool {
	return s.operator == "" || n < s.operand && strings.Contains(s.operator, "<") ||
		n > s.operand && strings.Contains(s.operator, ">") || n == s.operand && strings.Contains(s.operator, "=")
}

// section returns the section for a number, or nil, and whether that section is only for negative numbers.
func (f *numberFormat) section(n float64) (_ *formatSection, negative bool) {
	all := f.sections[:min(len(f.sections), 3)]
	if last := len(all) - 1; last >= 0 && all[last].has('@') {
		all = all[:last]
	}
	switch {
	case len(all) == 0:
		return nil, false
	case all[0].operator != "" || len(all) > 1 && all[1].operator != "":
		for i := range all {
			if s := &all[i]; s.accepts(n) && (i > 0 || s.operator != "" || n > 0) {
				return s, s.operand <= 0 && (s.operator == "<" || s.operator == "<=") ||
					i == 1 && len(all) == 3 && s.operator == ""
			}
		}
		return nil, false
	case n < 0 && len(all) > 1:
		return &all[1], true
	case n == 0 && len(all) > 2:
		return &all[2], false
	}
	return &all[0], false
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
	if n < 0 && strings.ContainsAny(text, "123456789") && (!negative || onlyColour) {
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
		const forTexts = 4
		return tabular.MarkHidden(text, len(f.sections) == forTexts && len(tokens) == 0)
	}
	return strings.TrimSpace(fillIn(tokens[:at], "") + text + fillIn(tokens[at+1:], ""))
}

// excelDigits is the precision with which Excel shows numbers.
const excelDigits = 15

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
	tokens, grouped := make([]formatToken, 0, len(s.tokens)), false
	for i, t := range s.tokens {
		last := len(tokens) - 1
		switch afterDigit := last >= 0 && (tokens[last].isPlaceholder() || tokens[last].kind == '.'); {
		case t.kind == ',' && afterDigit && i+1 < len(s.tokens) && s.tokens[i+1].isPlaceholder():
			grouped = true
			continue
		case t.kind == ',' && afterDigit:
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
		case t.kind == '/' && i > 0 && tokens[i-1].isPlaceholder() && i+1 < len(tokens) &&
			(tokens[i+1].kind == '?' || tokens[i+1].kind == '#' || tokens[i-1].kind != '0'):
			return showFraction(tokens[:i], tokens[i+1:], n)
		}
	}
	return showDecimal(tokens, n, grouped)
}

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
	parts, first := make([]string, len(tokens)), slices.IndexFunc(tokens, formatToken.isPlaceholder)
	for i, t := range slices.Backward(tokens) {
		switch {
		case !t.isPlaceholder() || digits == "" && t.kind == '0':
			parts[i] = t.text
		case i == first:
			parts[i] = digits
		case digits != "":
			parts[i], digits = digits[len(digits)-1:], digits[:len(digits)-1]
		}
	}
	return strings.Join(parts, "")
}

func showDecimal(tokens []formatToken, n float64, grouped bool) string {
	before, after := atPoint(tokens)
	whole, fraction := rounded(n, placeholders(after))
	if zeros := slices.IndexFunc(before, func(t formatToken) bool { return t.kind == '0' }); grouped && zeros >= 0 {
		whole = strings.Repeat("0", max(placeholders(before[zeros:])-len(whole), 0)) + whole
	}
	for at := len(whole) - 3; grouped && at > 0; at -= 3 {
		whole = whole[:at] + "," + whole[at:]
	}
	text := fillIn(before, whole)
	if placeholders(before) == 0 && placeholders(after) > 0 {
		text += whole
	}
	fraction = strings.TrimRight(fraction, "0")
	for _, t := range after {
		switch {
		case t.isPlaceholder() && fraction != "":
			text, fraction = text+fraction[:1], fraction[1:]
		case !t.isPlaceholder() || t.kind == '0':
			text += t.text
		}
	}
	return text
}

// showScientific writes 1.23E+04. With several places before the point, as in ##0.0E+0, the exponent is a multiple of
// their number.
func showScientific(mantissa []formatToken, e string, exponent []formatToken, n float64) string {
	before, after := atPoint(mantissa)
	step := max(placeholders(before), 1)
	digits, text, _ := strings.Cut(strconv.FormatFloat(n, 'e', excelDigits-1, 64), "e")
	power, _ := strconv.Atoi(text)
	shift := (power%step + step) % step
	n, _ = strconv.ParseFloat(digits+"e"+strconv.Itoa(shift), 64)
	power -= shift
	if whole, _ := rounded(n, placeholders(after)); len(whole) > step { // 9.999 has become 10.00
		n, power = 1, power+step
	}
	if e = strings.TrimSuffix(e, "-"); power < 0 {
		e, power = e[:1]+"-", -power
	}
	return showDecimal(mantissa, n, false) + e + fillIn(exponent, strconv.Itoa(power))
}

// showFraction writes 3 1/2 or 7/2. left and right are the tokens on both sides of the slash.
func showFraction(left, right []formatToken, n float64) string {
	const maxDenominatorDigits = 3 // as in Excel's own formats; the search below tries each denominator
	start := len(left)
	for start > 0 && left[start-1].isPlaceholder() {
		start--
	}
	end, written := 0, ""
	for ; end < len(right) && len(right[end].text) == 1 && strings.Contains("0123456789#?", right[end].text); end++ {
		written += right[end].text
	}
	whole, part := math.Modf(n)
	denominator, _ := strconv.ParseFloat(written, 32)
	if denominator < 1 || math.IsInf(denominator, 0) {
		distance := func(d float64) float64 { return math.Abs(part - math.Round(part*d)/d) }
		denominator = 1
		for d, limit := 2.0, math.Pow10(min(end, maxDenominatorDigits)); d < limit; d++ {
			if distance(d) < distance(denominator)-1e-12 {
				denominator = d
			}
		}
	}
	numerator, suffix := math.Round(part*denominator), fillIn(right[end:], "")
	mixed := placeholders(left[:start]) > 0
	switch {
	case !mixed:
		numerator, whole = numerator+whole*denominator, 0
	case numerator == 0 || numerator == denominator:
		return strings.TrimSpace(fillIn(left[:start], generalNumber(whole+numerator/denominator))) + suffix
	}
	digits, _ := rounded(whole, 0)
	return fillIn(left[:start], digits) + generalNumber(numerator) + "/" + generalNumber(denominator) + suffix
}
