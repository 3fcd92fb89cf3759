package html

import (
	"bytes"
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/JohannesKaufmann/html-to-markdown/v2/converter"
	"github.com/JohannesKaufmann/html-to-markdown/v2/marker"
	"golang.org/x/net/html"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
)

// This file computes the numbers that a browser shows: those of lists, and the counters of CSS (CSS Lists and Counters,
// level 3), with which pages number their headings and clauses.

// counter is a counter of CSS. It lasts to the end of scope, the parent of the element that created it.
type counter struct {
	name        string
	value, step int
	scope       *styledElement
}

const (
	// listItem is the counter that lists create.
	listItem = "list-item"
	// maxCounters bounds the counters that exist at a time.
	maxCounters = 64
)

// counters has the innermost last.
type counters []counter

// reset creates a counter. It replaces one that a sibling has created, and nests inside those of ancestors.
func (c *counters) reset(name string, value int, scope *styledElement) *counter {
	*c = slices.DeleteFunc(*c, func(old counter) bool { return old.name == name && old.scope == scope })
	*c = append((*c)[:min(len(*c), maxCounters-1)], counter{name, value, 1, scope})
	return &(*c)[len(*c)-1]
}

// innermost returns the counter with a name, which it creates if there is none.
func (c *counters) innermost(name string, scope *styledElement) *counter {
	for i := len(*c) - 1; i >= 0; i-- {
		if (*c)[i].name == name {
			return &(*c)[i]
		}
	}
	return c.reset(name, 0, scope)
}

// leave ends the counters of an element's children.
func (c *counters) leave(e *styledElement) {
	*c = slices.DeleteFunc(*c, func(old counter) bool { return old.scope == e })
}

// counterChange matches a counter's name and the number after it.
var counterChange = regexp.MustCompile(`([\pL_][\pL\d_-]*)(?:\s+([+-]?\d+))?`)

// apply changes the counters as the style of an element or of its pseudo-element says.
func (c *counters) apply(s style, pseudoElement string, scope *styledElement) {
	for _, property := range []string{"counter-reset", "counter-increment", "counter-set"} {
		value := s[pseudoElement+property]
		if value == "" || value == "none" {
			continue
		}
		for _, m := range counterChange.FindAllStringSubmatch(value, -1) {
			name, number := m[1], m[2]
			switch {
			case property == "counter-reset":
				c.reset(name, integer(number, 0), scope)
			case property == "counter-set":
				c.innermost(name, scope).value = integer(number, 0)
			case name != listItem: // each item increments that anyway
				c.innermost(name, scope).value += integer(number, 1)
			}
		}
	}
}

// integer returns the number with which an attribute begins, as in "2px", or else the fallback.
func integer(text string, fallback int) int {
	text = strings.TrimSpace(text)
	text = text[:len(text)-len(strings.TrimLeft(text, "+-0123456789"))]
	if n, err := strconv.ParseInt(text, 10, 32); err == nil {
		return int(n)
	}
	return fallback
}

var (
	// contentPart matches a string or a function in the value of the property content.
	contentPart = regexp.MustCompile(`"([^"]*)"|'([^']*)'|` +
		`(counters?|attr|url)\(\s*([^\s,)]*)\s*(?:,\s*["']([^"']*)["']\s*)?(?:,\s*([\w-]+)\s*)?\)`)
	cssEscape = regexp.MustCompile(`\\([0-9a-fA-F]{1,6} ?|.)`)
)

// content returns the text that a style generates before or after an element.
func (c *counters) content(value string, node *html.Node) string {
	var out strings.Builder
	for _, m := range contentPart.FindAllStringSubmatch(value, -1) {
		literal := m[1] + m[2] // in double or single quotation marks
		function, name := m[3], m[4]
		separator, numbering := m[5], m[6]
		var numbers []string
		for _, one := range *c {
			if one.name == name {
				numbers = append(numbers, counterText(one.value, numbering))
			}
		}
		switch {
		case function == "":
			out.WriteString(cssEscape.ReplaceAllStringFunc(literal, unescapeCSS))
		case function == "attr":
			if text := attribute(node, name); len(text) <= maxDeclaration {
				out.WriteString(text)
			}
		case function == "url": // a picture
		case len(numbers) == 0: // a counter that doesn't exist is 0
			out.WriteString(counterText(0, numbering))
		case function == "counter":
			out.WriteString(numbers[len(numbers)-1])
		default:
			out.WriteString(strings.Join(numbers, separator))
		}
	}
	return out.String()
}

func unescapeCSS(escape string) string {
	if code, err := strconv.ParseInt(strings.TrimSpace(escape[1:]), 16, 32); err == nil {
		return string(max(rune(code), ' '))
	}
	return escape[1:]
}

// counterStyles maps the styles of CSS to those of the attribute type, or to the formats of markup.FormatNumeral.
var counterStyles = map[string]string{
	"decimal": "1", "lower-alpha": "a", "lower-latin": "a", "upper-alpha": "A", "upper-latin": "A",
	"lower-roman": "i", "upper-roman": "I", "decimal-leading-zero": "decimalZero", "lower-greek": "α",
	"cjk-ideographic": "chineseCounting", "simp-chinese-informal": "chineseCounting",
	"trad-chinese-informal": "chineseCounting", "japanese-informal": "chineseCounting",
	"katakana": "aiueo", "katakana-iroha": "iroha", "hangul": "ganada", "hangul-consonant": "chosung",
	"none": "none", "disc": "none", "circle": "none", "square": "none",
}

func counterText(n int, style string) string {
	style = cmp.Or(counterStyles[style], style)
	if len(style) == 1 { // a value of the attribute type
		return markup.ListNumber(n, style)
	}
	return markup.FormatNumeral(n, style)
}

// listStyle returns how a list or item is numbered, or "" if the element doesn't say.
func listStyle(node *html.Node, s style) string {
	for word := range strings.FieldsSeq(s["list-style"]) {
		if counterStyles[word] != "" {
			return word
		}
	}
	switch kind := attribute(node, "type"); {
	case len(kind) == 1 && strings.Contains("1aAiI", kind):
		return kind
	case node.Data == "ol":
		return "decimal"
	case node.Data != "li":
		return "disc"
	}
	return ""
}

// beginList creates the counter of a list. It is in the list's own scope, so that the outer list's items don't see it.
func (c *counters) beginList(node *html.Node, e *styledElement) {
	start := 1
	step := 1
	if hasAttribute(node, "reversed") {
		start = len(childElements(node, "li"))
		step = -1
	}
	start = integer(attribute(node, "start"), start)
	items := c.reset(listItem, start-step, e) // each item adds the step before it is shown
	items.step = step
}

// nextItem counts an item of a list, and returns its number as it is shown, or "".
func (c *counters) nextItem(node *html.Node, e *styledElement, style string) string {
	items := c.innermost(listItem, e.parent)
	items.value = integer(attribute(node, "value"), items.value+items.step)
	if own := e.style["marker content"]; own != "" && own != "normal" {
		if label := c.content(own, node); strings.ContainsFunc(label, markup.IsAlphanumeric) {
			return markup.OneLine(label)
		}
		return ""
	}
	if number := counterText(items.value, cmp.Or(listStyle(node, e.style), style, "disc")); number != "" {
		return number + "."
	}
	return ""
}

// itemMarker is the attribute in which the cleaner gives renderList the number of an item. No page can have it.
const itemMarker = "item marker"

// renderList writes a list. The converter would number the items itself, and with leading zeros.
func renderList(ctx converter.Context, w converter.Writer, list *html.Node) converter.RenderStatus {
	w.WriteString("\n\n")
	for item := range list.ChildNodes() {
		var content bytes.Buffer
		ctx.RenderNodes(ctx, &content, item)
		lead := cmp.Or(attribute(item, itemMarker), "-") + " "
		indent := strings.Repeat(" ", len(lead))
		inCode := string(marker.BytesMarkerCodeBlockNewline) // the converter's stand-in for a line break in code
		blank := false
		for line := range strings.Lines(strings.TrimSpace(content.String())) {
			wasBlank := blank
			blank = isBlank(line)
			if !blank {
				w.WriteString(lead + strings.ReplaceAll(strings.TrimSuffix(line, "\n"), inCode, inCode+indent) + "\n")
			} else if !wasBlank {
				w.WriteString("\n")
			}
			lead = indent
		}
	}
	w.WriteString("\n")
	return converter.RenderSuccess
}
