package qdrant

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/go-json-experiment/json/jsontext"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/storage/snippet"
)

// Qdrant's conditions differ from snipdb's in many corners: 1 isn't 1.0, a text is matched by words, and so on. So this
// package evaluates each filter itself, on every point that it returns or changes. To use the indexes, it also pushes a
// filter of snipdb down to the search or the listing, which keeps at least the points that match.

// filter is a filter or one of its conditions, which may be filters again.
type filter struct {
	Must    list[*filter] `json:"must"`
	Should  list[*filter] `json:"should"`
	MustNot list[*filter] `json:"must_not"`
	HasID   idList        `json:"has_id"`

	Key     *string `json:"key"`
	Match   *match  `json:"match"`
	Range   *bounds `json:"range"`
	IsEmpty *keyed  `json:"is_empty"`
	IsNull  *keyed  `json:"is_null"`

	Rest others `json:",embed"`
}

// keyed is a condition that needs only a path.
type keyed struct {
	Key string `json:"key"`
	// flag is set instead of Key if the condition is only true or false: see shorthand.go.
	flag *bool
}

// idList is a list of ids that can't be null, which would leave a condition that matches everything.
type idList []pointID

// UnmarshalJSON implements json.Unmarshaler.
func (l *idList) UnmarshalJSON(raw []byte) error {
	if absent(raw) {
		return errors.New("null is no list of ids")
	}
	return json.Unmarshal(raw, (*[]pointID)(l))
}

// condition is a compiled filter.
type condition struct {
	holds func(*point) bool
	// superset is a filter of snipdb that keeps at least the documents of the matching points; nil keeps all. subset keeps
	// at most those, and nil keeps none. A negation swaps the two.
	superset, subset pushdown
	// documents, if not nil, has the ids of all documents that may match.
	documents []string
}

// pushdown is the JSON of a filter of snipdb.
type pushdown map[string]any

// selection is the points that a request means.
type selection struct {
	holds  func(*point) bool
	filter *snippet.Filter
	// documents is condition.documents, sorted and without duplicates.
	documents []string
}

// The limits of a filter.
const (
	maxFilterDepth = 32
	maxConditions  = snippet.MaxFilterConditions
)

// selection compiles the filter, which may be nil, for a collection of points or another one.
func (f *filter) selection(points bool) (selection, error) {
	if f == nil {
		return selection{holds: func(*point) bool { return true }}, nil
	}
	c, err := (&compiler{points: points}).compile("filter", f, 0)
	if err != nil {
		return selection{}, err
	}
	slices.Sort(c.documents)
	s := selection{holds: c.holds, documents: slices.Compact(c.documents)}
	if raw, err := json.Marshal(c.superset); err == nil {
		s.filter, _ = snippet.ParseFilter("filter", raw) // beyond snipdb's limits, nothing is pushed down
	}
	return s, nil
}

// compiler turns one filter into a condition.
type compiler struct {
	points     bool // the collection is one of points, so a payload is a document's metadata
	conditions int  // how many it has compiled
}

// compile compiles a filter, all of whose clauses must hold. at is its place in the body.
func (c *compiler) compile(at string, f *filter, depth int) (condition, error) {
	c.conditions++
	if c.conditions > maxConditions || depth > maxFilterDepth {
		return condition{}, apierr.Field("filter", "may have %d conditions in %d levels", maxConditions, maxFilterDepth)
	}
	if f == nil { // it must not count as an empty filter, which matches everything
		return condition{}, apierr.Field(at, "is no condition")
	}
	if err := f.Rest.refuse(at + "."); err != nil {
		return condition{}, err
	}
	f, err := f.withoutShorthand(at)
	if err != nil {
		return condition{}, err
	}
	clauses, err := c.compileEach(at+".must", f.Must, depth)
	if err != nil {
		return condition{}, err
	}
	mustNot, err := c.compileEach(at+".must_not", f.MustNot, depth)
	if err != nil {
		return condition{}, err
	}
	for _, one := range mustNot {
		clauses = append(clauses, not(one))
	}
	if len(f.Should) > 0 { // an empty list is no clause, whereas anyOf(nil) would match nothing
		should, err := c.compileEach(at+".should", f.Should, depth)
		if err != nil {
			return condition{}, err
		}
		clauses = append(clauses, anyOf(should))
	}
	if f.HasID != nil {
		clauses = append(clauses, hasID(f.HasID))
	}
	if f.IsEmpty != nil {
		key, err := parsePath(at+".is_empty.key", f.IsEmpty.Key)
		if err != nil {
			return condition{}, err
		}
		clauses = append(clauses, isEmpty(key))
	}
	if f.IsNull != nil {
		key, err := parsePath(at+".is_null.key", f.IsNull.Key)
		if err != nil {
			return condition{}, err
		}
		clauses = append(clauses, isNull(key))
	}
	if f.Key != nil || f.Match != nil || f.Range != nil {
		test, err := f.valueTest(at)
		if err != nil {
			return condition{}, err
		}
		key, err := parsePath(at+".key", *f.Key)
		if err != nil {
			return condition{}, err
		}
		clauses = append(clauses, c.anyValue(key, test))
	}
	return allOf(clauses), nil
}

// compileEach compiles the list at a place in the body. depth is that of the filter which has the list.
func (c *compiler) compileEach(at string, filters []*filter, depth int) ([]condition, error) {
	var compiled []condition
	for i, f := range filters {
		one, err := c.compile(fmt.Sprintf("%s[%d]", at, i), f, depth+1)
		if err != nil {
			return nil, err
		}
		compiled = append(compiled, one)
	}
	return compiled, nil
}

// valueTest returns the test of the values at f.Key.
func (f *filter) valueTest(at string) (valueTest, error) {
	switch {
	case f.Key == nil || (f.Match == nil) == (f.Range == nil):
		return valueTest{}, apierr.Field(at, "needs a key together with either match or range")
	case f.Match != nil:
		return f.Match.test(at + ".match")
	}
	return f.Range.test(at + ".range")
}

// anyValue is the condition that a value at the path passes the test.
func (c *compiler) anyValue(key path, test valueTest) condition {
	out := condition{holds: func(p *point) bool { return key.anyElement(p.payload, test.passes) }}
	field, same := c.metadataField(key)
	if field != "" && test.operators != nil {
		out.superset = pushdown{field: test.operators}
		if same && test.exact {
			out.subset = out.superset
		}
	}
	return out
}

// metadataField returns the field under which snipdb's filters find at least the values at a path of the payload, or ""
// if there is none. same is true if they find no others; they enter arrays even where the path doesn't.
func (c *compiler) metadataField(key path) (field string, same bool) {
	if !c.points {
		// Here the document's metadata is the payload's member "metadata". Nested paths are left out, because the
		// metadata may also have the key "a.b", which hides the b in a.
		if len(key) != 2 || key[0].name != "metadata" || key[1].array {
			return "", false
		}
		key = key[1:]
	}
	var names []string
	for i, s := range key {
		if s.array {
			// snipdb enters an array without a step for it, but it doesn't enter arrays in arrays. A final step is
			// such a case too, because anyElement enters the array that it leads to.
			last := i == len(key)-1
			if last || key[i+1].array {
				return "", false
			}
			continue
		}
		if s.name == "" || s.name[0] == '$' || strings.Contains(s.name, ".") {
			return "", false // in snipdb's filters, $ begins an operator and a dot separates names
		}
		names = append(names, s.name)
	}
	return strings.Join(names, "."), len(key) == 1
}

// allOf is the condition that all conditions hold.
func allOf(conditions []condition) condition {
	if len(conditions) == 1 {
		return conditions[0]
	}
	out := condition{holds: func(p *point) bool {
		return !slices.ContainsFunc(conditions, func(c condition) bool { return !c.holds(p) })
	}}
	supersets, subsets := pushdowns(conditions)
	// Leaving a condition out of a conjunction keeps more documents. A superset may do that, but a subset may not.
	out.superset = join("$and", supersets)
	if len(subsets) == len(conditions) {
		out.subset = join("$and", subsets)
	}
	// Each list of ids has all points that match, so the shortest is the cheapest to read.
	for _, c := range conditions {
		if c.documents == nil {
			continue
		}
		if out.documents == nil || len(c.documents) < len(out.documents) {
			out.documents = c.documents
		}
	}
	return out
}

// anyOf is the condition that at least one of the conditions holds.
func anyOf(conditions []condition) condition {
	if len(conditions) == 1 {
		return conditions[0]
	}
	out := condition{holds: func(p *point) bool {
		return slices.ContainsFunc(conditions, func(c condition) bool { return c.holds(p) })
	}}
	supersets, subsets := pushdowns(conditions)
	// Leaving a condition out of a disjunction keeps fewer documents. A subset may do that, but a superset may not.
	out.subset = join("$or", subsets)
	if len(supersets) == len(conditions) {
		out.superset = join("$or", supersets)
	}
	return out
}

func not(c condition) condition {
	out := condition{holds: func(p *point) bool { return !c.holds(p) }}
	if c.subset != nil {
		out.superset = pushdown{"$not": c.subset}
	}
	if c.superset != nil {
		out.subset = pushdown{"$not": c.superset}
	}
	return out
}

// pushdowns returns the supersets and subsets that aren't nil.
func pushdowns(conditions []condition) (supersets, subsets []pushdown) {
	for _, c := range conditions {
		if c.superset != nil {
			supersets = append(supersets, c.superset)
		}
		if c.subset != nil {
			subsets = append(subsets, c.subset)
		}
	}
	return supersets, subsets
}

func join(operator string, parts []pushdown) pushdown {
	switch len(parts) {
	case 0:
		return nil
	case 1:
		return parts[0]
	}
	return pushdown{operator: parts}
}

func hasID(ids []pointID) condition {
	set := make(map[pointID]bool, len(ids))
	documents := make([]string, len(ids))
	for i, id := range ids {
		set[id] = true
		documents[i] = id.document
	}
	return condition{holds: func(p *point) bool { return set[p.id] }, documents: documents}
}

// isEmpty is the condition that there is nothing at the path but null and [].
func isEmpty(key path) condition {
	return condition{holds: func(p *point) bool {
		return !key.any(p.payload, func(v jsontext.Value) bool { return !absent(v) && string(v) != "[]" })
	}}
}

func isNull(key path) condition {
	return condition{holds: func(p *point) bool { return key.anyElement(p.payload, absent) }}
}
