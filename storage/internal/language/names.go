package language

import "github.com/snipdb/snipdb/storage/internal/language/internal/names"

// Names are the words of a query that may be names. Their methods find a similar name in a text: Maria for Mario.
type Names = names.Names

// Name is one of them.
type Name = names.Name

// NamesIn returns the words of a query that may be names.
func NamesIn(query string) Names { return names.In(query) }

// EachSureName calls fn with the words of a query whose capital letter only a name explains.
func EachSureName(query string, fn func(word string)) { names.EachSure(query, fn) }

// IsShortName reports whether a word with the same stem as a name is probably another name: Simone and Simon.
func IsShortName(name string) bool { return names.IsShort(name) }

// IsAnotherName reports whether a typed word and a candidate for its correction are probably two names. storedAsName
// means that the snippets have the candidate only with a capital letter.
func IsAnotherName(typed, candidate string, storedAsName bool) bool {
	return names.IsAnother(typed, candidate, storedAsName)
}

// SharesOnlyName reports whether a text has a name of a query, and nothing of what the query asks about that name.
func SharesOnlyName(query, content string) bool { return names.SharesOnlyName(query, content) }

// MayShareOnlyName is like SharesOnlyName, but also true if a title could supply the name.
func MayShareOnlyName(query, content string) bool { return names.MayShareOnlyName(query, content) }
