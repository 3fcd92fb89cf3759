package office

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/report"
)

// A field of Word has an instruction, and usually its last result as ordinary runs. This file handles those whose
// result isn't stored, or isn't all that they show (ECMA-376 part 1, 17.16).

const (
	// maxOpenFields is how deeply fields are nested. Word allows 20.
	maxOpenFields = 32
	// maxInstruction is how much of an instruction is read, in bytes. Those of citation managers have many kilobytes.
	maxInstruction = 1 << 10
)

// wordField is a field that has begun and not yet ended.
type wordField struct {
	instruction         string
	form                *element // the state of a check box or list
	inResult, hasResult bool
	url                 string
}

// fieldWords matches the words and the quoted texts of an instruction.
var fieldWords = regexp.MustCompile(`"[^"]*"|[^\s"]+`)

// arguments returns the kind of a field in upper case, and the words after it.
func (f *wordField) arguments() (kind string, words []string) {
	words = fieldWords.FindAllString(f.instruction, -1)
	if len(words) == 0 {
		return "", nil
	}
	for i := range words {
		words[i] = strings.Trim(words[i], `"`)
	}
	return strings.ToUpper(words[0]), words[1:]
}

// fieldSwitch returns the word after a switch such as \l.
func fieldSwitch(words []string, name string) string {
	if at := slices.Index(words, name); at >= 0 && at+1 < len(words) {
		return words[at+1]
	}
	return ""
}

// simpleField reads a field that is one element, with its instruction in an attribute and its result as children.
func (s *story) simpleField(e *element, url string) {
	if len(s.fields) == maxOpenFields {
		s.children(e, url)
		return
	}
	instruction := e.attr("instr")
	s.fields = append(s.fields, &wordField{instruction: instruction[:min(len(instruction), maxInstruction)]})
	s.beginResult()
	s.children(e, url)
	s.endField(markup.RunFormat{URL: url}, false)
}

// fieldPart reads a piece of an instruction, or the mark at the beginning of a field, before its result or at its end.
func (s *story) fieldPart(e *element, format markup.RunFormat, hidden bool) {
	switch kind := e.attr("fldCharType"); {
	case kind == "begin":
		if len(s.fields) == maxOpenFields { // assume that the end of the outermost is missing
			s.fields = slices.Delete(s.fields, 0, 1)
		}
		s.fields = append(s.fields, &wordField{form: e.child("ffData")})
	case len(s.fields) == 0: // it belongs to no field
	case kind == "separate":
		s.beginResult()
	case kind == "end":
		s.endField(format, hidden)
	default:
		if f := s.fields[len(s.fields)-1]; len(f.instruction)+len(e.text) <= maxInstruction {
			f.instruction += e.content()
		}
	}
}

func (s *story) beginResult() {
	f := s.fields[len(s.fields)-1]
	if f.inResult {
		return
	}
	f.inResult = true
	kind, words := f.arguments()
	// A link that begins with a switch, such as \l, leads to a bookmark in the same file and has no address.
	hasAddress := kind == "HYPERLINK" && len(words) > 0 && !strings.HasPrefix(words[0], `\`)
	if hasAddress {
		url := strings.ReplaceAll(words[0], `\\`, `\`) // instructions escape backslashes
		f.url = s.address(withAnchor(url, fieldSwitch(words, `\l`)))
	}
}

func (s *story) endField(format markup.RunFormat, hidden bool) {
	if len(s.fields) == 0 {
		return
	}
	f := s.fields[len(s.fields)-1]
	// Compute it even if a result is stored: a SEQ field must advance its sequence for the fields after it.
	text := s.computedResult(f)
	if !f.hasResult && !hidden {
		s.write(text, format)
	}
	s.fields = s.fields[:len(s.fields)-1]
}

// sequenceFormats has the formats of numbers by their names in fields.
var sequenceFormats = map[string]string{
	"roman": "lowerRoman", "ROMAN": "upperRoman", "Roman": "upperRoman",
	"alphabetic": "lowerLetter", "ALPHABETIC": "upperLetter",
}

// computedResult returns what Word shows for a field without a stored result.
func (s *story) computedResult(f *wordField) string {
	kind, words := f.arguments()
	if box := f.form.child("checkBox"); box != nil {
		return markup.CheckBox(cmp.Or(box.child("checked"), box.child("default")).on())
	}
	if list := f.form.child("ddList"); list != nil {
		entries := list.all("listEntry")
		selected := cmp.Or(list.child("result"), list.child("default")).number("val", 0)
		if selected >= 0 && selected < len(entries) {
			return entries[selected].attr("val")
		}
	}
	switch {
	case kind == "AUTONUM" || kind == "AUTONUMLGL":
		s.sequences[kind]++
		return strconv.Itoa(s.sequences[kind]) + "."
	case len(words) == 0: // the kinds below need an argument
	case kind == "SYMBOL":
		code, _ := strconv.ParseInt(words[0], 0, 32)
		return s.symbolIn(fieldSwitch(words, `\f`), rune(code))
	case kind == "MACROBUTTON": // the name of the macro, and then the text that is shown
		return strings.Join(words[1:], " ")
	case kind == "EQ":
		return s.equationField(strings.TrimSpace(f.instruction)[len("EQ"):])
	case kind == "SEQ": // \r resets the sequence, \c repeats its last number, and \h hides the number
		if start, err := strconv.ParseInt(fieldSwitch(words, `\r`), 10, 32); err == nil {
			s.sequences[words[0]] = int(start)
		} else if !slices.Contains(words, `\c`) {
			s.sequences[words[0]]++
		}
		if !slices.Contains(words, `\h`) {
			return markup.FormatNumeral(s.sequences[words[0]], sequenceFormats[fieldSwitch(words, `\*`)])
		}
	}
	return ""
}

var (
	// rubyField matches \o\ad(\s\up 9(reading),base), which prints the raised reading over its base.
	rubyField = regexp.MustCompile(`\\o(?:\\a\w)?\(\\s\\up ?\d+\([^()]*\)[,;]([^()]*)\)`)
	// fractionField matches \f(1,2). The separator depends on the locale.
	fractionField = regexp.MustCompile(`^\s*\\[fF] ?\(([^()\\;]*)[,;]([^()\\]*)\)\s*$`)
)

// equationField returns the text of an EQ field, with which older versions of Word write ruby and fractions.
func (s *story) equationField(instruction string) string {
	if match := rubyField.FindStringSubmatch(instruction); match != nil {
		s.remarks.LeaveOut(report.RubyAnnotations, 1)
		return match[1]
	}
	if match := fractionField.FindStringSubmatch(instruction); match != nil {
		return markup.Fraction(s.para.text.Tail(), match[1], match[2], "")
	}
	s.remarks.LeaveOut(report.Embedded, 1)
	return ""
}
