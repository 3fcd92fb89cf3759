package html

import (
	"strings"

	"golang.org/x/net/html"
)

// This file recognises menus and footers by their ARIA roles, with which a page marks a <div> as it would with <nav> or
// <footer>. The roles of a page's own text stay: complementary and note for side notes, and doc-toc for lists of links.

// landmarks has the elements that contain what a role alone must not remove. Pages put roles on the wrong element, and
// an element that isn't closed contains the rest of its page.
type landmarks struct {
	haveMain, haveTitle, haveLink map[*html.Node]bool
}

func findLandmarks(root *html.Node) landmarks {
	l := landmarks{map[*html.Node]bool{}, map[*html.Node]bool{}, map[*html.Node]bool{}}
	for node := range root.Descendants() {
		role := ariaRole(node)
		switch {
		case isElement(node, "main"), role == "main":
			addWithAncestors(l.haveMain, node)
		case isElement(node, "h1"):
			addWithAncestors(l.haveTitle, node)
		case isElement(node, "a", "button"), strings.HasPrefix(role, "menuitem"):
			addWithAncestors(l.haveLink, node)
		}
	}
	return l
}

// addWithAncestors stops at the first ancestor that the set has, so that all calls together take linear time.
func addWithAncestors(set map[*html.Node]bool, node *html.Node) {
	for ; node != nil && !set[node]; node = node.Parent {
		set[node] = true
	}
}

// ariaRole returns the role of an element, or "". Further words in the attribute are fallbacks for old browsers.
func ariaRole(node *html.Node) string {
	for role := range strings.FieldsSeq(attribute(node, "role")) {
		return strings.ToLower(role)
	}
	return ""
}

// isMenuOrFooter reports whether an element has the role of something that a site repeats on each page.
func (l landmarks) isMenuOrFooter(node *html.Node, inArticle bool) bool {
	if l.haveMain[node] || isElement(node, "html", "body") {
		return false
	}
	switch ariaRole(node) {
	case "navigation":
		return true
	case "menu", "menubar": // without commands, it may be a restaurant's
		return l.haveLink[node]
	case "search": // a search region with a title also contains the results
		return !l.haveTitle[node]
	case "banner": // blogs put the title and the author of a post there
		return !inArticle && !l.haveTitle[node]
	case "contentinfo": // as for <footer>
		return !inArticle
	}
	return false
}
