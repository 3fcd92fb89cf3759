package qdrant

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/storage/snippet"
)

// pushdown is a filter of snipdb. Functions that make one return nil if it would exceed a limit.
type pushdown struct {
	json string
	size
	// If the filter is nothing but a $in, field is its field, and list has its values, separated by commas.
	field, list string
}

// size is how much a pushdown uses of the limits.
type size struct {
	tests      int // operators
	conditions int // as snipdb counts them: each value of a $in is one
	bytes      int
	depth      int
}

// everything keeps all documents.
var everything = &pushdown{json: "{}", bytes: len("{}"), depth: 1}

const (
	// maxPushedTests bounds the operators of a pushdown, because snipdb tests each one on each document that it lists.
	// A $in is one operator, and takes constant time.
	maxPushedTests = 256
	// joinBytes is at least what $and, $or or $not add to each of their operands.
	joinBytes = len(`{"$and":[]}`)
)

func (s size) fits() bool {
	return s.tests <= maxPushedTests &&
		s.conditions <= snippet.MaxFilterConditions &&
		s.bytes <= snippet.MaxFilterBytes &&
		s.depth <= snippet.MaxFilterDepth
}

// with returns the size of a $and, $or or $not after it has got another operand.
func (s size) with(operand size) size {
	return size{
		tests:      s.tests + operand.tests,
		conditions: s.conditions + operand.conditions,
		bytes:      s.bytes + operand.bytes + joinBytes,
		depth:      max(s.depth, operand.depth+1),
	}
}

// parse returns the filter, which is nil if p is nil or everything.
func (p *pushdown) parse(ctx context.Context) (*snippet.Filter, error) {
	if p == nil || p == everything {
		return nil, nil
	}
	text := []byte(p.json)
	if err := charge(ctx, "filter", int(jsonbody.FilterBytes(text))); err != nil {
		return nil, err
	}
	// If snipdb refuses the filter after all, no filter is a superset too.
	f, _ := snippet.ParseInternalFilter("filter", text)
	return f, nil
}

// memory returns the bytes that p, which may be nil, takes together with a copy in an enclosing pushdown.
func (p *pushdown) memory() int {
	if p == nil {
		return 0
	}
	return pushdownBytes + 2*len(p.json) + len(p.list)
}

// pushTest returns the test of a field by one operator, whose operand is JSON with so many conditions. The field is ""
// if snipdb's filters can't name it.
func pushTest(field, operator, operand string, conditions int) *pushdown {
	if field == "" || len(field)+len(operand) > snippet.MaxFilterBytes {
		return nil
	}
	json := fmt.Sprintf(`{%s:{"%s":%s}}`, jsonbody.AppendText(nil, field), operator, operand)
	p := &pushdown{json: json, tests: 1, conditions: max(conditions, 1), bytes: len(json), depth: 1}
	if !p.fits() {
		return nil
	}
	return p
}

// pushIn returns the test that a field has one of the n values in a list.
func pushIn(field, list string, n int) *pushdown {
	p := pushTest(field, "$in", "["+list+"]", n)
	if p != nil && n > 0 {
		p.field = field
		p.list = list
	}
	return p
}

// pushKeywords is like pushIn, for values that the function keyword has returned.
func pushKeywords(field string, keywords []any) *pushdown {
	var list []byte
	for i, k := range keywords {
		if i > 0 {
			list = append(list, ',')
		}
		list = appendKeyword(list, k)
		if len(list) > snippet.MaxFilterBytes {
			return nil
		}
	}
	return pushIn(field, string(list), len(keywords))
}

// appendKeyword appends a result of the function keyword as JSON.
func appendKeyword(b []byte, k any) []byte {
	if text, isText := k.(string); isText {
		return jsonbody.AppendText(b, text)
	}
	return fmt.Append(b, k)
}

func pushNot(p *pushdown) *pushdown {
	if p == nil {
		return nil
	}
	negated := &pushdown{json: `{"$not":` + p.json + "}", size: size{}.with(p.size)}
	if !negated.fits() {
		return nil
	}
	return negated
}

// pushAnd returns the conjunction of as many parts as fit. complete is false if one is nil or was left out.
func pushAnd(parts ...*pushdown) (p *pushdown, complete bool) { return join("$and", parts) }

// pushOr is pushAnd for a disjunction. It merges the lists of values that are for the same field.
func pushOr(parts ...*pushdown) (p *pushdown, complete bool) {
	var merged []*pushdown
	var listed []string // the keys of lists, in the order of the parts
	lists := map[string][]string{}
	counts := map[string]int{}
	for _, part := range parts {
		if part == nil || part.field == "" {
			merged = append(merged, part)
			continue
		}
		if lists[part.field] == nil {
			listed = append(listed, part.field)
		}
		lists[part.field] = append(lists[part.field], part.list)
		counts[part.field] += part.conditions
	}
	for _, field := range listed {
		merged = append(merged, pushIn(field, strings.Join(lists[field], ","), counts[field]))
	}
	return join("$or", merged)
}

// join is pushAnd and pushOr. It takes the smallest parts first, so that a long list doesn't crowd out the others.
func join(operator string, all []*pushdown) (p *pushdown, complete bool) {
	parts := slices.DeleteFunc(slices.Clone(all), func(part *pushdown) bool { return part == nil })
	if len(parts) == 0 {
		return nil, false
	}
	if len(parts) == 1 {
		return parts[0], len(all) == 1
	}
	slices.SortStableFunc(parts, func(a, b *pushdown) int { return cmp.Compare(a.conditions, b.conditions) })
	var taken []string
	var total size
	for _, part := range parts {
		if grown := total.with(part.size); grown.fits() {
			total = grown
			taken = append(taken, part.json)
		}
	}
	if len(taken) == 0 {
		return nil, false
	}
	json := fmt.Sprintf(`{"%s":[%s]}`, operator, strings.Join(taken, ","))
	return &pushdown{json: json, size: total}, len(taken) == len(all)
}

// ifComplete returns the result of pushAnd or pushOr, or nil if a part is missing.
func ifComplete(p *pushdown, complete bool) *pushdown {
	if !complete {
		return nil
	}
	return p
}

// target is a path of the payload as snipdb's filters see it.
type target struct {
	// field is the field to use in a snipdb filter, or "" if there is none. A filter on it sees all values at the path,
	// and possibly more.
	field string
	// path is the path within the document's metadata.
	path path
}

// newTarget translates a path. points says that the collection is one of points, whose payloads are the metadata.
func newTarget(key path, points bool) *target {
	if !points {
		// Here the document's metadata is the payload's member "metadata". Nested paths are left out, because the
		// metadata may also have the key "a.b", which hides the b in a.
		if len(key) != 2 || key[0].name != "metadata" || key[1].array {
			return &target{}
		}
		key = key[1:]
	}
	var names []string
	for i, s := range key {
		if s.array {
			// snipdb enters an array without a step for it, but it doesn't enter arrays in arrays. A final step is
			// such a case too, because a condition enters the array that it leads to.
			last := i == len(key)-1
			if last || key[i+1].array {
				return &target{}
			}
			continue
		}
		if s.name == "" || s.name[0] == '$' || strings.Contains(s.name, ".") {
			return &target{} // in snipdb's filters, $ begins an operator and a dot separates names
		}
		names = append(names, s.name)
	}
	return &target{field: strings.Join(names, "."), path: key}
}

// topLevel reports whether the path is one name. snipdb's filters then find exactly the values at the path.
func (t *target) topLevel() bool { return len(t.path) == 1 }

// hasShape returns a test by the operator $is.
func hasShape(field, shape string) *pushdown {
	return pushTest(field, "$is", `"`+shape+`"`, 1)
}

// mismatches returns the documents in which snipdb's filters may find other values than those at a nested path: they
// enter a list where the path doesn't, accept an object where it enters a list, and take the key "a.b" for the b in a.
// The result is nil if no filter can find these documents.
func (t *target) mismatches() *pushdown {
	if t.field == "" {
		return nil
	}
	var names []string
	var tests []*pushdown
	for i, s := range t.path[:len(t.path)-1] {
		if s.array && s.index != eachElement {
			return nil // snipdb's filters also find the other elements
		}
		if s.array {
			continue
		}
		names = append(names, s.name)
		unexpected := "list"
		if t.path[i+1].array {
			unexpected = "object"
		}
		tests = append(tests, hasShape(strings.Join(names, "."), unexpected))
	}
	return ifComplete(pushOr(append(tests, hasShape(t.field, "dotted"))...))
}

// atPath narrows a test of the target's field to the documents in which that field has exactly the values at the path.
func (t *target) atPath(test *pushdown) *pushdown {
	if t.topLevel() {
		return test
	}
	return ifComplete(pushAnd(test, pushNot(t.mismatches())))
}

// subsetAt is atPath within maxShapeBytes. test may be nil.
func (c *compiler) subsetAt(t *target, test *pushdown) *pushdown {
	if t.topLevel() || test == nil {
		return test
	}
	_, subset := c.pushShape(t, func(t *target) (_, _ *pushdown) { return nil, t.atPath(test) })
	return subset
}

// maxShapeBytes bounds the total size of the pushdowns that test shapes in one filter. They can be large,
// because each repeats every prefix of its path. Beyond this size they would never fit into a snipdb filter.
const maxShapeBytes = 4 * snippet.MaxFilterBytes

// pushShape calls push, such as pushEmpty. It returns nil instead if the filter's pushdowns would exceed maxShapeBytes.
func (c *compiler) pushShape(t *target, push func(*target) (_, _ *pushdown)) (superset, subset *pushdown) {
	if c.shapeBytes+len(t.field)*len(t.path) > maxShapeBytes {
		return nil, nil
	}
	superset, subset = push(t)
	c.shapeBytes += superset.memory() + subset.memory()
	return superset, subset
}

// pushEmpty returns the superset and the subset of is_empty.
func pushEmpty(t *target) (superset, subset *pushdown) {
	superset = pushTest(t.field, "$in", "[null,[]]", 2) // null also stands for a missing field
	if !t.topLevel() {
		superset = ifComplete(pushOr(superset, t.mismatches()))
	}
	subset = pushTest(t.field, "$exists", "false", 1)
	if slices.ContainsFunc(t.path, func(s step) bool { return s.array }) {
		return superset, subset // of several values, one may be [] and another not
	}
	containsEmpty := pushTest(t.field, "$contains", "[]", 1) // $eq also accepts such a list
	emptyList := ifComplete(pushAnd(pushTest(t.field, "$eq", "[]", 1), pushNot(containsEmpty)))
	subset, _ = pushOr(subset, emptyList)
	return superset, subset
}

// pushNull returns the superset and the subset of is_null.
func pushNull(t *target) (superset, subset *pushdown) {
	null := hasShape(t.field, "null")
	return null, t.atPath(null)
}
