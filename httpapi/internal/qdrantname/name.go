// Package qdrantname maps the collection names of Qdrant's API to snipdb's, which allow fewer characters.
//
// A name that snipdb allows is stored as it is. Any other is stored as "_q." and its percent-encoding, with "-" in
// place of "%" and "." for a space: "ana@example.org" becomes "_q.ana-40example-2Eorg". The encoding is reversible, so
// two such names never share a collection. Stored collections and tokens depend on it, so it must never change.
package qdrantname

import (
	"fmt"
	"net/url"
	"strings"
	"unicode/utf8"

	"github.com/snipdb/snipdb/storage/snippet"
)

const prefix = "_q."

var (
	// fromQuery turns the result of url.QueryEscape into characters that snipdb allows, and toQuery reverses that.
	fromQuery = strings.NewReplacer("+", ".", "%", "-", ".", "-2E", "-", "-2D", "~", "-7E")
	toQuery   = strings.NewReplacer(".", "+", "-", "%")
)

// Stored returns the name under which a collection of Qdrant's API is stored. Its errors are of the type
// *snippet.FieldError, for the given field.
func Stored(field, name string) (string, error) {
	if snippet.ValidateName(field, name) == nil {
		return name, nil
	}
	if name == "" || strings.Contains(name, "/") || !utf8.ValidString(name) {
		return "", &snippet.FieldError{Field: field, Reason: "must be a name in UTF-8, without '/'"}
	}
	if isDotSegment(name) {
		return "", &snippet.FieldError{Field: field, Reason: `must not be "." or ".."; use another name`}
	}
	stored := prefix + fromQuery.Replace(url.QueryEscape(name))
	if len(stored) > snippet.MaxNameBytes {
		reason := fmt.Sprintf("is too long: it has %d bytes, or %d once escaped, and may have %d; use a shorter name",
			len(name), len(stored), snippet.MaxNameBytes)
		return "", &snippet.FieldError{Field: field, Reason: reason}
	}
	return stored, nil
}

// isDotSegment reports whether clients and proxies would remove a name from a path (RFC 3986, 5.2.4). A collection with
// such a name would be listed, but they couldn't reach it.
func isDotSegment(name string) bool { return name == "." || name == ".." }

// Shown returns the name that Qdrant's API shows for a stored name. Stored maps it back to the same collection.
func Shown(stored string) string {
	escaped, isEscaped := strings.CutPrefix(stored, prefix)
	if !isEscaped {
		return stored
	}
	name, err := url.QueryUnescape(toQuery.Replace(escaped))
	if err != nil {
		return stored
	}
	// A user may have chosen a name with the prefix that Stored never returns for another name, such as "_q.notes".
	if again, err := Stored("", name); err != nil || again != stored {
		return stored
	}
	return name
}
