package language

import "github.com/snipdb/snipdb/storage/search/internal/language/internal/names"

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

// NameQuery is a query whose methods find the hits that share only a name with it.
type NameQuery = names.NameQuery

// NewNameQuery analyses a query, once for all its hits.
func NewNameQuery(query string) *NameQuery { return names.NewNameQuery(query) }
