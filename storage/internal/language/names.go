package language

import "github.com/snipdb/snipdb/storage/internal/language/internal/names"

// Names are the words of a query that may be names. Their methods find a similar name in a text: Maria for Mario.
type Names = names.Names

// Name is a word of a query that may be a name.
type Name = names.Name

// NamesIn returns the words of a query that may be names.
func NamesIn(query string) Names { return names.In(query) }

// EachSureName calls fn with each word of a query that is surely a name, because it is capitalized in the middle of a
// sentence.
func EachSureName(query string, fn func(word string)) { names.EachSure(query, fn) }

// IsShortName reports whether a name is so short that another word with the same stem is probably a different name, as
// with Simone and Simon.
func IsShortName(name string) bool { return names.IsShort(name) }

// IsAnotherName reports whether a typed word and its candidate correction are probably two different names.
// storedAsName means that the candidate is always capitalized in the snippets.
func IsAnotherName(typed, candidate string, storedAsName bool) bool {
	return names.IsAnother(typed, candidate, storedAsName)
}

// SharesOnlyName reports whether content has a name from the query, but nothing of what the query asks about that name.
// An example is "Lucia has two cats" for "When is Lucia's birthday?"
func SharesOnlyName(query, content string) bool { return names.SharesOnlyName(query, content) }

// MayShareOnlyName is like SharesOnlyName, but is also true if content lacks even the name, which the document's title
// might contain.
func MayShareOnlyName(query, content string) bool { return names.MayShareOnlyName(query, content) }
