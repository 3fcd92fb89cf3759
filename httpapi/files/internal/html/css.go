package html

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"golang.org/x/net/html"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
)

// This file applies as much of CSS as changes what a page says. A library of selectors would match more of them, but
// in time that a page can make exponential.

const (
	// MaxStyleSheet is how much of the style sheets of a page is read, in bytes.
	MaxStyleSheet = 2 << 20
	// maxSelectorParts bounds the compound selectors of a style sheet that are kept.
	maxSelectorParts = 50_000
	// maxDeclaration bounds a selector and the value of a property, in bytes. They are examined again for each element.
	maxDeclaration = 256
	// maxClasses is how many classes and attributes of an element are compared with selectors.
	maxClasses = 32
	// stepsPerElement is how many comparisons with selectors each element of a page adds to the allowance.
	stepsPerElement = 500
)

// cssProperties are the properties that are kept.
var cssProperties = strings.Fields(`display visibility float vertical-align position top bottom font-size font-family
	text-decoration list-style counter-reset counter-set counter-increment content`)

// cssAliases maps properties to those in which their values are looked for.
var cssAliases = map[string]string{"text-decoration-line": "text-decoration", "list-style-type": "list-style",
	"font-variant-position": "vertical-align"}

// style maps properties to their values. Those of a pseudo-element have its name in front: "before content".
type style map[string]string

type declaration struct {
	property, value string
	important       bool
}

// compound is a selector without combinators, such as p.note[lang].
type compound struct {
	tag        string
	names      []string // ".class" and "#id"
	attributes []attributeTest
	child      bool // the combinator before it is ">"
}

type attributeTest struct{ name, operator, value string }

type cssRule struct {
	selector           []compound
	pseudoElement      string // with a space after it, or ""
	specificity, order int
	declarations       []declaration
}

// StyleSheet has rules by the class, id or tag that an element needs for them. The others are below "".
type StyleSheet map[string][]*cssRule

var (
	cssComment = regexp.MustCompile(`(?s)/\*.*?(\*/|$)|<!--|-->|<!\[CDATA\[|\]\]>`)
	// wideScreen matches the conditions that hold in a large window of a browser.
	wideScreen = regexp.MustCompile(`^@layer\b|^@media( (only )?(screen|all))?(( and)? ?\(min-width:[^)]*\))?$`)
	// selectorPart matches a combinator, a name, a test of an attribute, or a pseudo-element at the end.
	selectorPart = regexp.MustCompile(`^(?:( ?> ?| )|([.#]?(?:[\pL\d_-]|\\[:/.])+|\*|:root)|` +
		`\[([\w|\\:-]+)(?:([~*^]?=)["']?([^"'\]]*)["']?)?\]|::?(before|after|marker)$)`)
)

// ParseStyleSheet returns the rules that have one of cssProperties and a selector that can be matched.
func ParseStyleSheet(css string) StyleSheet {
	sheet := StyleSheet{}
	order := 0 // it also counts the compound selectors so far
	css = cssComment.ReplaceAllString(css[:min(len(css), MaxStyleSheet)], " ")
	for {
		prelude, rest, ok := strings.Cut(css, "{")
		if !ok {
			return sheet
		}
		// The end of the previous block, or a statement such as @import, may stand before the selector.
		prelude = markup.OneLine(prelude[strings.LastIndexAny(prelude, ";}")+1:])
		if wideScreen.MatchString(prelude) {
			css = rest // its rules are read as if they stood outside
			continue
		}
		end := endOfBlock(rest)
		own, _, _ := strings.Cut(rest[:end], "{") // nested rules are ignored
		declarations := parseDeclarations(own)
		css = rest[end:]
		// A comma inside :is() or :not() doesn't end a selector, so the list can't be split.
		unsupported := strings.HasPrefix(prelude, "@") || strings.Contains(prelude, "(")
		if unsupported || len(declarations) == 0 {
			continue
		}
		for selector := range strings.SplitSeq(prelude, ",") {
			rule := parseSelector(strings.TrimSpace(selector))
			if rule == nil {
				continue
			}
			order += len(rule.selector)
			if order > maxSelectorParts {
				return sheet
			}
			rule.order = order
			rule.declarations = declarations
			// As in browsers, the last compound selector indexes the rule, by a class or id if it has one.
			last := rule.selector[len(rule.selector)-1]
			key := last.tag
			if len(last.names) > 0 {
				key = last.names[0]
			}
			sheet[key] = append(sheet[key], rule)
		}
	}
}

// endOfBlock returns the offset of the brace that closes the block in which css begins, or len(css).
func endOfBlock(css string) int {
	depth := 1
	for at := range len(css) {
		switch css[at] {
		case '{':
			depth++
		case '}':
			depth--
		}
		if depth == 0 {
			return at
		}
	}
	return len(css)
}

// parseDeclarations returns the last declaration of each of cssProperties.
func parseDeclarations(text string) (found []declaration) {
	for one := range strings.SplitSeq(text, ";") {
		property, value, _ := strings.Cut(one, ":")
		property = strings.ToLower(strings.TrimSpace(property))
		property = cmp.Or(cssAliases[property], property)
		if len(value) > maxDeclaration || !slices.Contains(cssProperties, property) {
			continue
		}
		value, important := strings.CutSuffix(strings.TrimSpace(value), "!important")
		value = strings.TrimSpace(value)
		// Keywords ignore case, but strings and the names of counters don't.
		if !strings.ContainsAny(value, `"'(`) && !strings.HasPrefix(property, "counter") {
			value = strings.ToLower(value)
		}
		found = slices.DeleteFunc(found, func(d declaration) bool { return d.property == property })
		found = append(found, declaration{property, value, important})
	}
	return found
}

// parseSelector returns nil for a selector with pseudo-classes or siblings.
func parseSelector(text string) *cssRule {
	const ofTag, ofClass, ofID = 1, 1 << 8, 1 << 16 // specificities
	if text == "" || len(text) > maxDeclaration {
		return nil
	}
	rule := &cssRule{selector: []compound{{}}}
	for text != "" {
		m := selectorPart.FindStringSubmatch(text)
		if m == nil {
			return nil
		}
		text = text[len(m[0]):]
		combinator := m[1]
		name := strings.ReplaceAll(m[2], `\`, "")
		test := attributeTest{name: m[3], operator: m[4], value: m[5]}
		pseudoElement := m[6]
		last := &rule.selector[len(rule.selector)-1]
		switch {
		case combinator != "":
			rule.selector = append(rule.selector, compound{child: combinator != " "})
		case test.name != "":
			// CSS writes epub:type as epub|type or epub\:type.
			test.name = strings.ReplaceAll(strings.ReplaceAll(strings.ToLower(test.name), "|", ":"), `\`, "")
			last.attributes = append(last.attributes, test)
			rule.specificity += ofClass
		case pseudoElement != "":
			rule.pseudoElement = pseudoElement + " "
		case name[0] == '.':
			last.names = append(last.names, name)
			rule.specificity += ofClass
		case name[0] == '#':
			last.names = append(last.names, name)
			rule.specificity += ofID
		case name != "*":
			last.tag = strings.Replace(strings.ToLower(name), ":root", "html", 1)
			rule.specificity += ofTag
		}
	}
	return rule
}

// styledElement is an element as selectors see it. The cleaner renames the nodes themselves.
type styledElement struct {
	parent     *styledElement
	tag        string
	names      []string
	attributes []html.Attribute
	style      style
}

// cascade finds the styles of the elements of a page.
type cascade struct {
	sheets []StyleSheet
	steps  int // the remaining work budget; at 0, no more selectors match
	// exhausted is set once the steps have run out.
	exhausted bool
}

// element returns an element with its style. Of the declarations for a property, an important one wins, then that of
// the attribute style, then the most specific, and then the last. So they are applied in the opposite order.
func (c *cascade) element(node *html.Node, parent *styledElement) *styledElement {
	e := &styledElement{parent: parent, tag: node.Data, attributes: node.Attr[:min(len(node.Attr), maxClasses)]}
	if id := attribute(node, "id"); id != "" {
		e.names = append(e.names, "#"+id)
	}
	for class := range strings.FieldsSeq(attribute(node, "class")) {
		if len(e.names) < maxClasses {
			e.names = append(e.names, "."+class)
		}
	}
	c.steps += stepsPerElement
	if parent == nil {
		c.steps += 100 * stepsPerElement // for the first elements
	}
	var rules []*cssRule
	for _, sheet := range c.sheets {
		from := len(rules)
		for _, key := range append([]string{"", e.tag}, e.names...) {
			for _, rule := range sheet[key] {
				if c.steps <= 0 {
					c.exhausted = true
					break
				}
				if c.matches(rule.selector, e) {
					rules = append(rules, rule)
				}
			}
		}
		slices.SortFunc(rules[from:], func(a, b *cssRule) int { return a.order - b.order })
	}
	slices.SortStableFunc(rules, func(a, b *cssRule) int { return a.specificity - b.specificity })
	if own := attribute(node, "style"); own != "" {
		rules = append(rules, &cssRule{declarations: parseDeclarations(own)})
	}
	if len(rules) > 0 {
		e.style = style{}
	}
	for _, important := range []bool{false, true} {
		for _, rule := range rules {
			for _, d := range rule.declarations {
				if d.important == important {
					e.style[rule.pseudoElement+d.property] = d.value
				}
			}
		}
	}
	return e
}

// matches matches a selector from its right, and backtracks over the ancestors. That is what the steps bound.
func (c *cascade) matches(selector []compound, e *styledElement) bool {
	last, outer := selector[len(selector)-1], selector[:len(selector)-1]
	c.steps -= 1 + len(last.names) + len(last.attributes)*len(e.attributes)
	if !last.matches(e) {
		return false
	}
	for above := e.parent; len(outer) > 0 && above != nil && c.steps > 0; above = above.parent {
		if found := c.matches(outer, above); found || last.child { // after ">", only the parent may match
			return found
		}
	}
	return len(outer) == 0
}

func (s *compound) matches(e *styledElement) bool {
	if s.tag != "" && s.tag != e.tag {
		return false
	}
	for _, name := range s.names {
		if !slices.Contains(e.names, name) {
			return false
		}
	}
	for _, test := range s.attributes {
		if !slices.ContainsFunc(e.attributes, test.matches) {
			return false
		}
	}
	return true
}

func (t attributeTest) matches(a html.Attribute) bool {
	value := a.Val[:min(len(a.Val), maxDeclaration)]
	switch {
	case a.Key != t.name:
		return false
	case t.operator == "=":
		return value == t.value
	case t.operator == "^=":
		return strings.HasPrefix(value, t.value)
	case t.operator == "~=":
		return slices.Contains(strings.Fields(value), t.value)
	}
	return strings.Contains(value, t.value)
}
