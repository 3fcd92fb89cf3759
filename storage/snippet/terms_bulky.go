package snippet

// Terms take many times the size of their JSON, so a few tool results or tables in large metadata could fill the memory
// of a collection's index. Large metadata therefore has a budget for its terms. An object pays for its members, and
// divides the rest equally among its lists and objects, so that short fields stay indexed beside long ones. A value
// that exceeds its share is bulky: it has its own term, but what is inside has none. A term of BulkyField marks its
// path instead, and a condition on a path at or below that one is undecided.

const (
	// termBudget is how many bytes of JSON in large metadata have terms.
	termBudget = 8 << 10
	// memberBytes is what each member of an object takes of the budget.
	memberBytes = 16
)

// BulkyField is the field whose terms mark the paths of bulky values. As with dottedField, no metadata can name it.
const BulkyField = `""`

// BulkyTerms returns the terms of BulkyField that say that a document may lack terms of a field. They are opaque.
func BulkyTerms(field string) []Term {
	terms := []Term{bulkyTerm("")}
	path := field + "."
	for i := range len(path) {
		if path[i] == '.' {
			terms = append(terms, bulkyTerm(path[:i+1]))
		}
	}
	return terms
}

// bulkyTerm returns the term for a path with a final dot. The empty prefix stands for the whole metadata.
func bulkyTerm(prefix string) Term { return append(Term{termOpaque, '"'}, prefix...) }

// divideBudget returns the budget of each list and object that is directly inside a value. ok is false if the value is
// bulky.
func divideBudget(raw []byte, budget int) (share int, ok bool) {
	if len(raw) <= budget {
		return budget, true // everything inside is shorter, so it fits too
	}
	if raw[0] == '[' {
		return 0, false
	}
	composed := 0
	for _, value := range objectFields(raw) {
		budget -= memberBytes
		if budget < 0 {
			return 0, false
		}
		if value[0] == '[' || value[0] == '{' {
			composed++
		}
	}
	return budget / max(composed, 1), true
}
