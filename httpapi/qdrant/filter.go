package qdrant

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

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
	// holds tests a point whose payload the compiler's fields have loaded.
	holds func(*point) bool
	// superset is a filter of snipdb that keeps at least the documents of the matching points; nil keeps all. subset keeps
	// at most those, and nil keeps none. A negation swaps the two.
	superset, subset *pushdown
	// documents, if not nil, has the ids of all documents that may match.
	documents []string
	// requires are requirements that every matching point meets.
	requires []requirement
	// negates is the condition of which this one is the negation, or nil.
	negates *condition
}

// selection is the points that a request means. It belongs to one goroutine.
type selection struct {
	holds  func(*point) bool
	filter *snippet.Filter
	// withoutShapes returns a filter without the operator $is. It is nil if filter is one.
	withoutShapes func() *snippet.Filter
	// documents is condition.documents, sorted and without duplicates.
	documents []string
}

// The limits of a filter. They bound the memory that it takes when it is compiled.
const (
	maxFilterDepth = 32
	// maxConditions counts a list of values or ids as one condition.
	maxConditions = 100_000
	// maxQueryBytes bounds the texts of all conditions text and text_any together.
	maxQueryBytes = 2 << 20
)

// selection compiles the filter, which may be nil, for a collection of points or another one.
func (f *filter) selection(points bool) (selection, error) {
	if f == nil {
		return selection{holds: func(*point) bool { return true }}, nil
	}
	c := &compiler{points: points}
	root, err := c.compile("filter", f, 0)
	if err != nil {
		return selection{}, err
	}
	slices.Sort(root.documents)
	s := selection{filter: root.superset.parse(), documents: slices.Compact(root.documents)}
	s.holds = func(p *point) bool {
		c.fields.load(p.payload)
		return root.holds(p)
	}
	if c.usedShapes {
		s.withoutShapes = func() *snippet.Filter {
			again, _ := (&compiler{points: points, withoutShapes: true}).compile("filter", f, 0) // it has compiled once
			return again.superset.parse()
		}
	}
	return s, nil
}

// fallBack is called after a search or a listing with s.filter has failed. During an upgrade, the cause may be a shard
// that doesn't know the operator $is. fallBack reports whether it has changed the filter for another attempt.
func (s *selection) fallBack(ctx context.Context) bool {
	if s.withoutShapes == nil || ctx.Err() != nil {
		return false
	}
	s.filter = s.withoutShapes()
	s.withoutShapes = nil
	return true
}

// compiler turns one filter into a condition.
type compiler struct {
	points        bool // the collection is one of points, so a payload is a document's metadata
	withoutShapes bool // pushdowns must not use the operator $is
	usedShapes    bool // one of them does
	fields        fields
	// conditions and queryBytes are how much of their limits the filter has used.
	conditions, queryBytes int
}

// field returns the field with a key, which is at a place in the body.
func (c *compiler) field(at, key string) (*field, error) {
	p, err := parsePath(at, key)
	if err != nil {
		return nil, err
	}
	f := c.fields.add(p)
	if f.target == nil {
		f.target = newTarget(p, c.points)
	}
	return f, nil
}

// compile compiles a filter, all of whose clauses must hold. at is its place in the body.
func (c *compiler) compile(at string, f *filter, depth int) (condition, error) {
	if depth > maxFilterDepth {
		return condition{}, apierr.Field("filter", "may be nested at most %d levels deep", maxFilterDepth)
	}
	if f == nil { // it must not count as an empty filter, which matches everything
		return condition{}, apierr.Field(at, "is no condition")
	}
	if err := f.Rest.refuse(at + "."); err != nil {
		return condition{}, err
	}
	if err := f.refuseIfOnlyUnknown(at); err != nil {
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
		clauses = append(clauses, c.anyOf(should))
	}
	if f.HasID != nil {
		clauses = append(clauses, hasID(f.HasID))
	}
	if f.IsEmpty != nil {
		key, err := c.field(at+".is_empty.key", f.IsEmpty.Key)
		if err != nil {
			return condition{}, err
		}
		clauses = append(clauses, c.isEmpty(key))
	}
	if f.IsNull != nil {
		key, err := c.field(at+".is_null.key", f.IsNull.Key)
		if err != nil {
			return condition{}, err
		}
		clauses = append(clauses, c.isNull(key))
	}
	if f.Key != nil || f.Match != nil || f.Range != nil {
		test, err := c.compileTest(at, f)
		if err != nil {
			return condition{}, err
		}
		clauses = append(clauses, test)
	}
	return c.allOf(clauses), nil
}

// refuseIfOnlyUnknown refuses a filter that has no clause or test, but an unknown member that is null. Such members
// are otherwise ignored. Here it may be a misspelled condition, and without it the filter would match every point.
func (f *filter) refuseIfOnlyUnknown(at string) error {
	hasClause := f.Must != nil || f.Should != nil || f.MustNot != nil
	hasTest := f.HasID != nil || f.Key != nil || f.IsEmpty != nil || f.IsNull != nil
	if hasClause || hasTest {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(f.Rest)) {
		if name != "min_should" { // clients send it with an empty filter
			return apierr.Field(at+"."+name, "is no condition")
		}
	}
	return nil
}

// compileEach compiles the list at a place in the body. depth is that of the filter which has the list.
func (c *compiler) compileEach(at string, filters []*filter, depth int) ([]condition, error) {
	c.conditions += len(filters)
	if c.conditions > maxConditions {
		return nil, apierr.Field("filter", "may have at most %d conditions; "+
			"a list in match.any, match.except or has_id counts as one", maxConditions)
	}
	compiled := make([]condition, len(filters))
	for i, f := range filters {
		one, err := c.compile(fmt.Sprintf("%s[%d]", at, i), f, depth+1)
		if err != nil {
			return nil, err
		}
		compiled[i] = one
	}
	return compiled, nil
}

// compileTest compiles the test of the values at f.Key.
func (c *compiler) compileTest(at string, f *filter) (condition, error) {
	if f.Key == nil || (f.Match == nil) == (f.Range == nil) {
		return condition{}, apierr.Field(at, "needs a key together with either match or range")
	}
	key, err := c.field(at+".key", *f.Key)
	if err != nil {
		return condition{}, err
	}
	if f.Match != nil {
		return c.compileMatch(at+".match", f.Match, key)
	}
	return f.Range.compile(at+".range", key)
}

// allOf is the condition that all conditions hold.
func (c *compiler) allOf(all []condition) condition {
	if len(all) == 1 {
		return all[0]
	}
	// By De Morgan's law, the negations are one negated disjunction, which anyOf can index.
	var conditions, negated []condition
	for _, one := range all {
		if one.negates != nil {
			negated = append(negated, *one.negates)
		} else {
			conditions = append(conditions, one)
		}
	}
	if len(negated) > 0 {
		conditions = append(conditions, not(c.anyOf(negated)))
	}
	if len(conditions) == 1 {
		return conditions[0]
	}
	out := condition{holds: func(p *point) bool {
		for i := range conditions {
			if !conditions[i].holds(p) {
				return false
			}
		}
		return true
	}}
	supersets, subsets := pushdowns(conditions)
	// Leaving a condition out of a conjunction keeps more documents. A superset may do that, but a subset may not.
	out.superset, _ = pushAnd(supersets...)
	out.subset = ifComplete(pushAnd(subsets...))
	for _, one := range conditions {
		out.requires = append(out.requires, one.requires...)
		// Each list of ids has all points that match, so the shortest is the cheapest to read.
		shortest := out.documents == nil || len(one.documents) < len(out.documents)
		if one.documents != nil && shortest {
			out.documents = one.documents
		}
	}
	out.requires = intersectIntervals(out.requires)
	return out
}

// fewAlternatives is the number of alternatives up to which testing each of them is quicker than an index.
const fewAlternatives = 8

// anyOf is the condition that at least one of the conditions holds.
func (c *compiler) anyOf(conditions []condition) condition {
	if len(conditions) == 1 {
		return conditions[0]
	}
	rarest := rarestRequirements(conditions)
	out := condition{requires: unionOf(rarest)}
	if len(conditions) > fewAlternatives {
		out.holds = newAlternativeIndex(&c.fields, conditions, rarest).holds
	} else {
		out.holds = func(p *point) bool {
			return slices.ContainsFunc(conditions, func(one condition) bool { return one.holds(p) })
		}
	}
	supersets, subsets := pushdowns(conditions)
	// Leaving a condition out of a disjunction keeps fewer documents. A subset may do that, but a superset may not.
	out.subset, _ = pushOr(subsets...)
	out.superset = ifComplete(pushOr(supersets...))
	if out.superset == nil {
		out.superset = pushRequirements(rarest)
	}
	if !slices.ContainsFunc(conditions, func(one condition) bool { return one.documents == nil }) {
		out.documents = []string{} // nil would mean all documents
		for _, one := range conditions {
			out.documents = append(out.documents, one.documents...)
		}
	}
	return out
}

func not(c condition) condition {
	if c.negates != nil {
		return *c.negates
	}
	return condition{
		holds:    func(p *point) bool { return !c.holds(p) },
		superset: pushNot(c.subset),
		subset:   pushNot(c.superset),
		negates:  &c,
	}
}

// pushdowns returns the supersets and the subsets of some conditions.
func pushdowns(conditions []condition) (supersets, subsets []*pushdown) {
	for _, c := range conditions {
		supersets = append(supersets, c.superset)
		subsets = append(subsets, c.subset)
	}
	return supersets, subsets
}

func hasID(ids []pointID) condition {
	set := make(map[pointID]bool, len(ids))
	documents := make([]string, len(ids))
	terms := make([]term, len(ids))
	for i, id := range ids {
		set[id] = true
		documents[i] = id.document
		terms[i] = term{value: id}
	}
	return condition{
		holds:     func(p *point) bool { return set[p.id] },
		documents: documents,
		requires:  []requirement{{terms: terms}},
	}
}

// isEmpty is the condition that there is nothing in the field but null and [].
func (c *compiler) isEmpty(f *field) condition {
	out := condition{holds: func(*point) bool { return !f.filled }}
	out.superset, out.subset = c.pushEmpty(f.target)
	return out
}

func (c *compiler) isNull(f *field) condition {
	out := condition{
		holds:    f.anyValue(func(v *value) bool { return absent(v.raw) }),
		requires: []requirement{requireTerm(f, nil)},
	}
	out.superset, out.subset = c.pushNull(f.target)
	return out
}
