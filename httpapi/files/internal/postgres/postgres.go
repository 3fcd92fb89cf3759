// Package postgres parses the text forms in which PostgreSQL and pgvector write values. The parsers are strict on
// purpose: the importer distinguishes such values from ordinary text by whether they parse.
package postgres

import (
	"bytes"
	"encoding/json/jsontext"
	"math"
	"strconv"
	"strings"
)

// maxArrayDepth is the number of dimensions that an array may have in PostgreSQL.
const maxArrayDepth = 6

// Vector parses a vector or halfvec, [1,2], or an array of numbers, {1,2}. It returns nil for anything else, and for
// more than maxDimension numbers.
func Vector(text string, maxDimension int) []float32 {
	if len(text) < len("[1]") {
		return nil
	}
	if brackets := text[:1] + text[len(text)-1:]; brackets != "[]" && brackets != "{}" {
		return nil
	}
	var vector []float32
	for number := range strings.SplitSeq(text[1:len(text)-1], ",") {
		x, err := strconv.ParseFloat(strings.TrimSpace(number), 32)
		if err != nil || math.IsNaN(x) || math.IsInf(x, 0) || len(vector) == maxDimension {
			return nil
		}
		vector = append(vector, float32(x))
	}
	return vector
}

// Array parses an array such as {a,"b c",NULL}. The text doesn't show the type of the elements, so the caller's
// function element converts every element other than NULL.
func Array(text string, element func(string) any) (list []any, ok bool) {
	p := arrayParser{rest: text, element: element}
	list, ok = p.list(1)
	return list, ok && p.rest == ""
}

// arrayParser is a recursive descent parser.
type arrayParser struct {
	rest    string
	element func(string) any
}

func (p *arrayParser) skip(token string) (found bool) {
	p.rest, found = strings.CutPrefix(p.rest, token)
	return found
}

func (p *arrayParser) list(depth int) ([]any, bool) {
	if depth > maxArrayDepth || !p.skip("{") {
		return nil, false
	}
	list := []any{}
	for !p.skip("}") {
		if len(list) > 0 && !p.skip(",") {
			return nil, false
		}
		v, ok := p.value(depth)
		if !ok {
			return nil, false
		}
		list = append(list, v)
	}
	return list, true
}

func (p *arrayParser) value(depth int) (any, bool) {
	if strings.HasPrefix(p.rest, "{") {
		return p.list(depth + 1)
	}
	if p.skip(`"`) {
		return p.quoted()
	}
	end := strings.IndexAny(p.rest, ",{}\"\\ \t\r\n") // an element with one of these would be quoted
	if end <= 0 {
		return nil, false
	}
	text := p.rest[:end]
	p.rest = p.rest[end:]
	if text == "NULL" {
		return nil, true
	}
	return p.element(text), true
}

func (p *arrayParser) quoted() (any, bool) {
	var text []byte
	for !p.skip(`"`) {
		p.skip(`\`)
		if p.rest == "" {
			return nil, false
		}
		text = append(text, p.rest[0])
		p.rest = p.rest[1:]
	}
	return p.element(string(text)), true
}

var copyEscapes = strings.NewReplacer(`\\`, `\`, `\n`, "\n", `\r`, "\r", `\t`, "\t")

// Unescape undoes the escapes that the text format of COPY adds to a line of JSON.
func Unescape(line []byte) []byte { return []byte(copyEscapes.Replace(string(line))) }

// IsEscapedJSON reports whether lines of JSON were written in the text format of COPY, which doubles backslashes. It is
// true if at least one line is valid JSON only after Unescape, and no line contradicts that. A line that is valid as it
// stands contradicts it if it has an undoubled backslash, or if Unescape makes it invalid.
func IsEscapedJSON(lines []byte) (escaped bool) {
	for line := range bytes.Lines(lines) {
		if !bytes.Contains(line, []byte(`\`)) {
			continue
		}
		before := jsontext.Value(line).IsValid()
		after := jsontext.Value(Unescape(line)).IsValid()
		if before && (!after || !hasOnlyDoubledBackslashes(line)) {
			return false
		}
		if after && !before {
			escaped = true
		}
	}
	return escaped
}

// MayBeEscapedJSON reports whether lines of JSON contain \\n or \\t, and all their backslashes are doubled. That
// suggests the text format of COPY but doesn't prove it, because ordinary JSON writes the path C:\new in the same way.
func MayBeEscapedJSON(lines []byte) bool {
	hasEscapes := bytes.Contains(lines, []byte(`\\n`)) || bytes.Contains(lines, []byte(`\\t`))
	return hasEscapes && hasOnlyDoubledBackslashes(lines)
}

func hasOnlyDoubledBackslashes(text []byte) bool {
	return bytes.Count(text, []byte(`\`)) == 2*bytes.Count(text, []byte(`\\`))
}
