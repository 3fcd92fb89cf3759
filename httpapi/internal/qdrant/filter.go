package qdrant

import (
	"context"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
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
	Count   *bounds `json:"values_count"`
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

// UnmarshalJSONFrom implements json.UnmarshalerFrom.
func (l *idList) UnmarshalJSONFrom(d *jsontext.Decoder) error {
	if d.PeekKind() == 'n' {
		return errors.New("null is no list of ids")
	}
	return json.UnmarshalDecode(d, (*[]pointID)(l))
}

// condition is a compiled filter. Only its function holds is needed after compilation. A closure must therefore capture
// that function instead of the whole condition, so that the other fields can be freed.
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
	// empty is set if the filter has no clause.
	empty bool
}

// selection is the points that a request means. It belongs to one goroutine.
type selection struct {
	holds  func(*point) bool
	filter *snippet.Filter
	// documents is condition.documents, sorted and without duplicates.
	documents []string
	// superset and subset are the condition's, for counts. filter is the superset.
	superset, subset *pushdown
}

// The limits of a filter. The request's account bounds its memory.
const (
	maxFilterDepth = 32
	// maxConditions counts a list of values or ids as one condition.
	maxConditions = 100_000
	// maxQueryBytes bounds the texts of all conditions text and text_any together.
	maxQueryBytes = 2 << 20
)

// selection compiles the filter, which may be nil, for a collection of points or another one.
func (f *filter) selection(ctx context.Context, points bool) (selection, error) {
	return (&compiler{points: points}).selection(ctx, f)
}

func (c *compiler) selection(ctx context.Context, f *filter) (selection, error) {
	if f == nil {
		return selection{holds: func(*point) bool { return true }, superset: everything, subset: everything}, nil
	}
	root, err := c.compile(ctx, "filter", f, 0)
	if err != nil {
		return selection{}, err
	}
	if root.empty {
		return c.selection(ctx, nil)
	}
	slices.Sort(root.documents)
	s := selection{documents: slices.Compact(root.documents)}
	holds := root.holds
	s.holds = func(p *point) bool {
		c.fields.load(p.payload)
		return holds(p)
	}
	s.filter, err = root.superset.parse(ctx)
	if s.filter != nil {
		s.superset = root.superset
	}
	if s.documents == nil { // else reading these documents is quicker than an index
		s.subset = root.subset
	}
	return s, err
}

// compiler turns one filter into a condition.
type compiler struct {
	points bool // the collection is one of points, so a payload is a document's metadata
	exact  bool // the pushdowns may use $exactly and $during
	fields fields
	// conditions and queryBytes are how much of their limits the filter has used.
	conditions, queryBytes int
	// shapeBytes is the size of the pushdowns that test shapes so far.
	shapeBytes int
	// listedTerms counts the terms of the long requirements so far.
	listedTerms int
}

// field returns the field that key names. at is the key's JSON path in the request's body.
func (c *compiler) field(ctx context.Context, at, key string) (*field, error) {
	p, err := parsePath(at, key)
	if err != nil {
		return nil, err
	}
	p = p.resolved(c.points)
	f, newMaps := c.fields.add(p)
	if f.target != nil {
		return f, nil
	}
	f.target = newTarget(p, c.points)
	return f, charge(ctx, at, fieldBytes+newMaps*mapBytes+cap(p)*stepBytes+len(key))
}

// compile compiles a filter, all of whose clauses must hold. at is its JSON path in the body.
func (c *compiler) compile(ctx context.Context, at string, f *filter, depth int) (condition, error) {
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
	clauses, err := c.compileEach(ctx, at+".must", f.Must, depth)
	if err != nil {
		return condition{}, err
	}
	mustNot, err := c.compileEach(ctx, at+".must_not", f.MustNot, depth)
	if err != nil {
		return condition{}, err
	}
	clauses = slices.Grow(clauses, len(mustNot))
	for _, one := range mustNot {
		clauses = append(clauses, not(one))
	}
	if len(f.Should) > 0 { // an empty list is no clause, whereas anyOf(nil) would match nothing
		should, err := c.compileEach(ctx, at+".should", f.Should, depth)
		if err != nil {
			return condition{}, err
		}
		clauses = append(clauses, c.anyOf(should))
	}
	nested := len(clauses) // the clauses so far were charged by the recursive calls
	if f.HasID != nil {
		if err := charge(ctx, at+".has_id", len(f.HasID)*idBytes); err != nil {
			return condition{}, err
		}
		clauses = append(clauses, hasID(f.HasID))
	}
	if f.IsEmpty != nil {
		key, err := c.field(ctx, at+".is_empty.key", f.IsEmpty.Key)
		if err != nil {
			return condition{}, err
		}
		clauses = append(clauses, c.isEmpty(key))
	}
	if f.IsNull != nil {
		key, err := c.field(ctx, at+".is_null.key", f.IsNull.Key)
		if err != nil {
			return condition{}, err
		}
		clauses = append(clauses, c.isNull(key))
	}
	if f.Key != nil || f.valueTests() > 0 {
		test, err := c.compileTest(ctx, at, f)
		if err != nil {
			return condition{}, err
		}
		clauses = append(clauses, test)
	}
	size := conditionBytes
	for i := nested; i < len(clauses); i++ {
		clauses[i].requires = slices.DeleteFunc(clauses[i].requires, c.exceedsTerms)
		size += clauses[i].hintBytes()
	}
	if err := charge(ctx, at, size); err != nil {
		return condition{}, err
	}
	return c.allOf(clauses), nil
}

// exceedsTerms adds the terms of a long requirement to c.listedTerms, and reports whether the total now exceeds
// maxListedTerms. A short requirement is always allowed.
func (c *compiler) exceedsTerms(r requirement) bool {
	if len(r.terms) <= maxUnion {
		return false
	}
	c.listedTerms += len(r.terms)
	return c.listedTerms > maxListedTerms
}

// hintBytes returns the size of a condition's pushdowns and requirements. Their limits keep it small enough to be
// charged after they are made.
func (c *condition) hintBytes() int {
	size := c.superset.memory()
	if c.subset != c.superset {
		size += c.subset.memory()
	}
	for _, r := range c.requires {
		size += (len(r.terms) + len(r.intervals)) * termBytes
	}
	return size
}

// refuseIfOnlyUnknown refuses a filter that has no clause or test, but an unknown member that is null. Such members
// are otherwise ignored. Here it may be a misspelled condition, and without it the filter would match every point.
func (f *filter) refuseIfOnlyUnknown(at string) error {
	hasClause := f.Must != nil || f.Should != nil || f.MustNot != nil
	hasTest := f.HasID != nil || f.Key != nil || f.IsEmpty != nil || f.IsNull != nil
	if hasClause || hasTest {
		return nil
	}
	// Clients send min_should with an empty filter.
	if name, found := f.Rest.first(func(name string, _ jsontext.Value) bool { return name != "min_should" }); found {
		return apierr.Field(at+"."+name, "is no condition")
	}
	return nil
}

// compileEach compiles a list of filters. at is the list's JSON path in the body, and depth is the nesting depth of the
// filter that contains the list.
func (c *compiler) compileEach(ctx context.Context, at string, filters []*filter, depth int) ([]condition, error) {
	c.conditions += len(filters)
	if c.conditions > maxConditions {
		return nil, apierr.Field("filter", "may have at most %d conditions; "+
			"a list in match.any, match.except or has_id counts as one", maxConditions)
	}
	var compiled []condition // not preallocated, because the items haven't been charged yet
	for i, f := range filters {
		one, err := c.compile(ctx, fmt.Sprintf("%s[%d]", at, i), f, depth+1)
		if err != nil {
			return nil, err
		}
		compiled = append(compiled, one)
	}
	return compiled, nil
}

// valueTests returns how many tests of the values at f.Key the filter has.
func (f *filter) valueTests() int {
	n := 0
	for _, given := range []bool{f.Match != nil, f.Range != nil, f.Count != nil} {
		if given {
			n++
		}
	}
	return n
}

// compileTest compiles the test of the values at f.Key.
func (c *compiler) compileTest(ctx context.Context, at string, f *filter) (condition, error) {
	if f.Key == nil || f.valueTests() != 1 {
		return condition{}, apierr.Field(at, "needs a key together with one of match, range and values_count")
	}
	key, err := c.field(ctx, at+".key", *f.Key)
	if err != nil {
		return condition{}, err
	}
	if f.Match != nil {
		return c.compileMatch(ctx, at+".match", f.Match, key)
	}
	if f.Count != nil {
		return f.Count.compileCount(at+".values_count", key)
	}
	return c.compileRange(at+".range", f.Range, key)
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
	tests := testsOf(conditions)
	out := condition{empty: len(all) == 0, holds: func(p *point) bool {
		for _, holds := range tests {
			if !holds(p) {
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
		room := maxRequirements - len(out.requires)
		out.requires = append(out.requires, one.requires[:min(room, len(one.requires))]...)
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
	tests := testsOf(conditions)
	if len(conditions) > fewAlternatives {
		out.holds = newAlternativeIndex(&c.fields, tests, rarest).holds
	} else {
		out.holds = func(p *point) bool {
			return slices.ContainsFunc(tests, func(holds func(*point) bool) bool { return holds(p) })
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
	holds := c.holds
	return condition{
		holds:    func(p *point) bool { return !holds(p) },
		superset: pushNot(c.subset),
		subset:   pushNot(c.superset),
		negates:  &c,
	}
}

func testsOf(conditions []condition) []func(*point) bool {
	tests := make([]func(*point) bool, len(conditions))
	for i := range conditions {
		tests[i] = conditions[i].holds
	}
	return tests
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
	sorted := slices.Clone(ids)
	slices.SortFunc(sorted, pointID.compare)
	out := condition{
		documents: make([]string, len(sorted)),
		requires:  requireAny(len(sorted), func(i int) term { return term{value: sorted[i]} }),
	}
	for i, id := range sorted {
		out.documents[i] = id.document
	}
	out.holds = func(p *point) bool {
		_, found := slices.BinarySearchFunc(sorted, p.id, pointID.compare)
		return found
	}
	return out
}

// isEmpty is the condition that there is nothing in the field but null and [].
func (c *compiler) isEmpty(f *field) condition {
	out := condition{holds: func(*point) bool { return !f.filled }}
	out.superset, out.subset = c.pushShape(f.target, pushEmpty)
	return out
}

func (c *compiler) isNull(f *field) condition {
	out := condition{
		holds:    f.anyValue(func(v *value) bool { return absent(v.raw) }),
		requires: []requirement{requireTerm(f, nil)},
	}
	out.superset, out.subset = c.pushShape(f.target, pushNull)
	return out
}
