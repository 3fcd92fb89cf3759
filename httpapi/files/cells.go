package files

import (
	"encoding/json/jsontext"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/text/width"

	"github.com/snipdb/snipdb/httpapi/files/internal/tabular"
)

// The values of Options.Dates and Options.Decimals.
const (
	DayFirst   = "day-first"
	MonthFirst = "month-first"
	Point      = "point"
	Comma      = "comma"
	AsText     = "text"
)

// columnFormat says how the numbers and dates of a column are written. If the column's own values don't show that, the
// format is inferred from the whole table.
type columnFormat struct {
	decimals string // Point or Comma; AsText if the column has codes, such as postal codes or versions
	dates    string // DayFirst or MonthFirst; AsText if they stay as they are
	serial   bool   // dates are spreadsheet serial numbers: days since 1899-12-30
	raw      bool   // everything stays as it is: the column has ids, titles or texts
}

var (
	pointNumber = regexp.MustCompile(`^[-+]?(\d+|\d{1,3}(,\d{3})+)(\.\d+)?([eE][-+]?\d+)?$`)
	commaNumber = regexp.MustCompile(`^[-+]?(\d+|\d{1,3}([. \x{202f}']\d{3})+)(,\d+)?([eE][-+]?\d+)?$`)
	// oneSeparator matches 1,234 and 1.234, where the separator may be a decimal mark or group thousands.
	oneSeparator = regexp.MustCompile(`^[-+]?[1-9]\d{0,2}[.,]\d{3}$`)
	// codes matches values that look like numbers, but would lose leading zeros, a plus sign or digits as such: phone
	// numbers, versions, IP addresses, and article numbers such as 12E3.
	codes = regexp.MustCompile(`^\+|^-?0\d|^\d+\.\d+\.\d+$|^(\d{1,3}\.){3}\d{1,3}$|^\d{20}|^\d+[eE]\d+$`)
	// mixedCode matches a value such as 12a or A-7. The numbers in its column are codes too.
	mixedCode  = regexp.MustCompile(`^(\d+-?[A-Za-z]|[A-Za-z]+-?\d)[A-Za-z\d-]*$`)
	codeColumn = regexp.MustCompile(
		`(?i)version|release|\bzip|postal|\bplz|phone|telefon|\btel\b|code|isbn|sku|^(section|chapter|clause)$`)
	versionColumn = regexp.MustCompile(`(?i)version$`)
	// smallFloat matches a number such as 1e-05, as PostgreSQL and Python write it. mixedCode matches such a number
	// too, but it must not be treated as a code.
	smallFloat = regexp.MustCompile(`^[1-9]e-\d\d$`)

	isoTime    = regexp.MustCompile(`^\d{4}-\d\d-\d\d($|T\d\d:)`)
	shortDate  = regexp.MustCompile(`^(\d{1,2})([./-])(\d{1,2})[./-](\d{4})\b`)
	dateColumn = regexp.MustCompile(`(^|_)(date|datum|fecha|created|updated|modified)(_at|_on)?$`)
	// dayNumber matches the serial numbers of the days from 1954 to 2091.
	dayNumber = regexp.MustCompile(`^[2-6]\d{4}(\.\d+)?$`)
)

// evidence records which number and date formats were seen in one column, or in all columns.
type evidence struct {
	point, comma, day, month bool
	// ambiguousNumber and ambiguousDate are the first values that can be read in two ways, with their row and column.
	ambiguousNumber, ambiguousDate string
}

func (e *evidence) add(o *evidence) {
	e.point = e.point || o.point
	e.comma = e.comma || o.comma
	e.day = e.day || o.day
	e.month = e.month || o.month
}

// exceedsMonths reports whether a number of one or two digits is too large for a month.
func exceedsMonths(number string) bool { return len(number) == 2 && number > "12" }

// observe adds what a cell shows. where is its position, for the error about an ambiguous value.
func (e *evidence) observe(cell, where string) {
	cell = width.Fold.String(cell)
	if parts := shortDate.FindStringSubmatch(cell); parts != nil {
		switch {
		case exceedsMonths(parts[1]), parts[2] == ".": // dates with dots have the day first
			e.day = true
		case exceedsMonths(parts[3]):
			e.month = true
		case parts[1] != parts[3] && e.ambiguousDate == "":
			e.ambiguousDate = fmt.Sprintf("%s: %q", where, cell)
		}
		return
	}
	if !strings.ContainsAny(cell, ".,") {
		return
	}
	asPoint := pointNumber.MatchString(cell)
	asComma := commaNumber.MatchString(cell)
	switch {
	case asPoint && asComma, oneSeparator.MatchString(cell):
		if e.ambiguousNumber == "" {
			e.ambiguousNumber = fmt.Sprintf("%s: %q", where, cell)
		}
	case asPoint:
		e.point = true
	case asComma:
		e.comma = true
	}
}

// inferFormats returns the format of each column. Where a column's own values are ambiguous, the other columns decide.
func (in *input) inferFormats(l *layout) ([]columnFormat, error) {
	formats := make([]columnFormat, len(l.names))
	found := make([]evidence, len(l.names))
	var all evidence
	rows := make([]int, len(l.sample)) // the rows that are long enough to have the current column
	for at := range rows {
		rows[at] = at
	}
	for i, name := range l.names {
		rows = slices.DeleteFunc(rows, func(at int) bool { return len(l.sample[at]) <= i })
		if in.isRaw(name) || versionColumn.MatchString(name) {
			formats[i].raw = true
			continue
		}
		var filled, days int
		for _, at := range rows {
			cell := l.sample[at][i]
			if cell == "" {
				continue
			}
			filled++
			if dayNumber.MatchString(cell) {
				days++
			}
			if codes.MatchString(cell) || mixedCode.MatchString(cell) && !smallFloat.MatchString(cell) {
				formats[i].decimals = AsText
			}
			found[i].observe(cell, fmt.Sprintf("row %d below the column names, column %s", at+1, name))
		}
		if codeColumn.MatchString(name) {
			formats[i].decimals = AsText
		}
		formats[i].serial = filled > 0 && days == filled && dateColumn.MatchString(name)
		if formats[i].decimals == "" { // codes say nothing about the other columns
			all.add(&found[i])
		}
	}
	for i := range formats {
		if formats[i].raw {
			continue
		}
		if err := in.chooseFormat(&formats[i], &found[i], &all, l.separator); err != nil {
			return nil, err
		}
	}
	return formats, nil
}

// isRaw reports whether a column has ids, titles or texts.
func (o *Options) isRaw(name string) bool {
	f := fields{name: {text: name}}
	for _, wanted := range append([]string{o.ID, o.Title}, o.Text...) {
		if found, err := f.named(wanted, ""); wanted != "" && err == nil && found != "" {
			return true
		}
	}
	return slices.ContainsFunc([][]string{idNames, titleNames, textNames, summaryNames},
		func(names []string) bool { return f.find(names, isScalar) != "" })
}

// chooseFormat decides the format of a column, or returns an error that names an ambiguous value.
func (o *Options) chooseFormat(c *columnFormat, own, all *evidence, separator rune) error {
	// choose picks one of two formats: the one that the user has chosen, or else the only one seen in the column, or
	// else the only one seen in the table. value is an ambiguous value of the column; without one, either will do.
	choose := func(flag, chosen, first, second string, own, all [2]bool, value, readings string) (string, error) {
		isContradicted := own[0] != own[1] && (chosen == first && own[1] || chosen == second && own[0])
		switch {
		case isContradicted && value != "": // the choice may be meant for another column
			return "", fmt.Errorf("%s may be misread, because other values of its column rule out the format %s; "+
				"say %stext to keep all as they are", value, chosen, flag)
		case chosen != "":
			return chosen, nil
		case own[0] != own[1]:
			all = own
		case own[0]:
			return AsText, nil // the column mixes both formats
		}
		switch {
		case all[1] && !all[0]:
			return second, nil
		case all[0] && !all[1], value == "":
			return first, nil
		}
		return "", fmt.Errorf("%s may be %s; say %s%s or %[3]s%[5]s (or %[3]stext to keep all as they are)",
			value, readings, flag, first, second)
	}
	number := own.ambiguousNumber
	comma := all.comma
	if separator == ',' {
		comma = false // "1,2" in another column may be a list
	}
	hasPoint := strings.Contains(number[strings.LastIndex(number, ":")+1:], ".") // in the value, after its position
	if separator != ';' && !comma && hasPoint && o.Decimals == "" {
		number = "" // in comma- or tab-separated files, 1.234 has a decimal point
	}
	var err error
	if c.decimals == "" {
		c.decimals, err = choose("--decimals ", o.Decimals, Point, Comma,
			[2]bool{own.point, own.comma}, [2]bool{all.point, comma}, number, "a thousand and more, or a fraction")
	}
	if err == nil {
		c.dates, err = choose("--dates ", o.Dates, DayFirst, MonthFirst, [2]bool{own.day, own.month},
			[2]bool{all.day, all.month}, own.ambiguousDate, "written day first or month first")
	}
	return err
}

// longestTyped is the length of the longest cell that may be a number or a date.
const longestTyped = 100

// value parses a cell as a number, a boolean or a date (normalized to 2024-01-31), or else keeps it as text.
func (c *columnFormat) value(cell string) (value, error) {
	v := textValue(cell)
	if c.raw {
		return v, nil
	}
	if len(cell) > longestTyped {
		return v, nil
	}
	cell = width.Fold.String(cell)
	switch lower := strings.ToLower(cell); {
	case lower == "true", lower == "false":
		v.json = jsontext.Value(lower)
	case c.serial && dayNumber.MatchString(cell):
		days, err := time.ParseDuration(cell + "h") // there is no unit for days, so this is multiplied by 24 below
		if err == nil {
			v.text = tabular.ISODate(time.Date(1899, 12, 30, 0, 0, 0, 0, time.UTC).Add((days * 24).Round(time.Second)))
		}
	case c.decimals == Point && pointNumber.MatchString(cell):
		v.json = plainNumber(strings.ReplaceAll(cell, ",", ""))
	case c.decimals == Comma && commaNumber.MatchString(cell):
		v.json = plainNumber(strings.NewReplacer(".", "", " ", "", "\u202f", "", "'", "", ",", ".").Replace(cell))
	case c.dates != AsText:
		date, err := c.date(cell)
		if err != nil {
			return v, err
		}
		if date != "" {
			v.text = date
		}
	}
	return v, nil
}

// maxDigits is the length of the longest number that is shortened. A longer one could lose precision in a float64.
const maxDigits = 16

// plainNumber returns a number as JSON, in its shortest form unless that loses digits; nil if it is a code.
func plainNumber(text string) jsontext.Value {
	raw := jsontext.Value(strings.TrimPrefix(text, "+"))
	if !raw.IsValid() || codes.MatchString(text) {
		return nil
	}
	// An exponent of three digits may be beyond the range of a float64.
	_, exponent, _ := strings.Cut(strings.ToLower(text), "e")
	short := raw.Clone()
	if len(raw) > maxDigits || len(strings.TrimLeft(exponent, "+-")) > 2 ||
		short.Canonicalize(jsontext.CanonicalizeRawInts(false)) != nil {
		return raw
	}
	return short
}

// dateLayouts are the unambiguous date formats. shortDate handles those with a numeric day or month first.
var dateLayouts = []string{
	"2006/1/2", "2006-1-2", "2006.1.2",
	"2 Jan 2006", "2-Jan-2006", "Jan 2, 2006", "2 January 2006", "January 2, 2006", "2. January 2006",
}

// timeLayouts may follow a date.
var timeLayouts = []string{
	"", " 15:04", " 15:04:05", "T15:04", "T15:04:05", " 3:04 PM", " 3:04:05 PM", ", 15:04", ", 15:04:05",
}

// instants are times with an offset from UTC. Those with "T" and a colon are RFC 3339.
var instants = []string{
	"2006-01-02T15:04:05Z07:00", "2006-01-02 15:04:05Z07:00", "2006-01-02T15:04:05Z0700", "2006-01-02 15:04:05Z0700",
	"2006-01-02 15:04:05Z07", // PostgreSQL
}

// date returns a date in the form of RFC 3339; "" if the cell has none.
func (c *columnFormat) date(cell string) (string, error) {
	if len(cell) < len("1/1/2024") || len(cell) > len("2024-09-30 12:00:00.123456789+05:30") {
		return "", nil
	}
	// Each layout that fails allocates an error, so those with a time are tried only if the cell may have one.
	zoned, clocks := instants, timeLayouts
	if !strings.Contains(cell, ":") {
		zoned, clocks = nil, []string{""}
	}
	for _, layout := range zoned {
		if at, err := time.Parse(layout, cell); err == nil {
			return at.UTC().Format(time.RFC3339Nano), nil
		}
	}
	layouts := dateLayouts
	parts := shortDate.FindStringSubmatch(cell)
	if parts != nil {
		layouts = []string{"2" + parts[2] + "1" + parts[2] + "2006"}
		if c.dates == MonthFirst {
			layouts = []string{"1" + parts[2] + "2" + parts[2] + "2006"}
		}
	}
	for _, date := range layouts {
		for _, clock := range clocks {
			if at, err := time.Parse(date+clock, cell); err == nil {
				if clock == "" {
					return at.Format(time.DateOnly), nil
				}
				return tabular.ISODate(at) + at.Format(".999999999"), nil
			}
		}
	}
	if parts != nil && len(parts[0]) == len(cell) {
		return "", fmt.Errorf("%q is no date with the %s, as others are; say --dates text to keep all as they are",
			cell, strings.Replace(c.dates, "-", " ", 1))
	}
	return "", nil
}
