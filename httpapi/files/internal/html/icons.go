package html

import (
	"regexp"

	"golang.org/x/net/html"

	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
)

// These match the classes of icon fonts, such as Font Awesome and Bootstrap Icons.
var (
	iconClass  = regexp.MustCompile(`(^|\s)(fa|bi|mdi|pi|ti|ri|\w*icons?)-\w`)
	tickClass  = regexp.MustCompile(`(^|\s)\w+-(check|checkmark|tick|ok)(-(lg|circle|square|fill|line|o))*(\s|$)`)
	crossClass = regexp.MustCompile(`(^|\s)\w+-(x|xmark|times|cross|close)(-(lg|circle|square|fill|line|o))*(\s|$)`)
)

// iconText returns what an empty element that CSS draws stands for: its label, or in a table a tick or a cross. It
// counts the other icons of tables, where they may be values. Elsewhere they are mostly decoration.
func (c *cleaner) iconText(node *html.Node, around ancestry) string {
	if around.code || !isEmpty(node) {
		return ""
	}
	label := attribute(node, "aria-label")
	class := attribute(node, "class")
	switch state := attribute(node, "aria-checked"); {
	case hasRole(node, "pagebreak"): // its label is the number of the page
	case label != "" && (state == "true" || state == "false"):
		return markup.CheckBox(state == "true") + " " + label
	case label != "" && attribute(node, "aria-hidden") != "true":
		return label
	case around.tables == 0 || !iconClass.MatchString(class):
	case attribute(node, "title") != "":
		return attribute(node, "title")
	case tickClass.MatchString(class):
		return "✓"
	case crossClass.MatchString(class):
		return "✗"
	default:
		c.LeaveOut("icons without a label in tables", 1)
	}
	return ""
}

// isEmpty reports whether an element has nothing in it but white space.
func isEmpty(node *html.Node) bool {
	text, ok := onlyText(node)
	return node.FirstChild == nil || ok && isBlank(text)
}
