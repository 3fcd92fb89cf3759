package qdrant

import (
	"cmp"
	"encoding/json/jsontext"
	"math"
	"slices"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Testing each of 10,000 alternatives on each point would take the product of both numbers. So a long disjunction is
// indexed, as publish-subscribe systems index their subscriptions (predicate indexing): each alternative is filed under
// something that a point must have to match it, and a point is tested only against the alternatives under what it has.

// requirement lists terms and intervals, at least one of which every point that matches a condition has.
type requirement struct {
	terms     []term
	intervals []interval
}

// term is something that a point can have: a keyword or a word in a field, any value in a field if value is nil, or
// without a field a pointID.
type term struct {
	field *field
	value any
}

// word is a token of a text, as the value of a term.
type word string

// axis is the numbers in a field, or its times in Unix seconds.
type axis struct {
	field *field
	times bool
}

// position returns where a value is on the axis.
func (a axis) position(v jsontext.Value) (x float64, onAxis bool) {
	if !a.times {
		return parseNumber(v)
	}
	t, isTime := parseTime(v)
	return float64(t.Unix()), isTime
}

// interval requires a value that is at least low, and a value that is at most high. These may be two elements of an
// array, so two intervals on one axis can be intersected.
type interval struct {
	axis
	low, high float64
}

func requireTerm(f *field, value any) requirement { return requirement{terms: []term{{f, value}}} }

// These limits bound the memory of requirements. Dropping a requirement never changes a result; the condition is just
// tested against more points.
const (
	// maxRequirements bounds the requirements of one condition, because each enclosing conjunction copies them.
	maxRequirements = 64
	// maxTerms bounds the terms of one requirement. Only a few longer lists fit into a filter, and they aren't indexed.
	maxTerms = snippet.MaxFilterConditions
	// maxListedTerms bounds the terms of all long lists in a filter together.
	maxListedTerms = maxConditions
)

// requireAny returns the requirement that a point has at least one of n terms. It returns nil if n exceeds maxTerms.
func requireAny(n int, termAt func(i int) term) []requirement {
	if n > maxTerms {
		return nil
	}
	terms := make([]term, n)
	for i := range terms {
		terms[i] = termAt(i)
	}
	return []requirement{{terms: terms}}
}

// intersectIntervals replaces the requirements that are single intervals on the same axis by one. Frameworks send a
// range as two conditions, each of which alone excludes few points.
func intersectIntervals(all []requirement) []requirement {
	var out []requirement
	first := map[axis]*interval{}
	for _, r := range all {
		if len(r.terms) > 0 || len(r.intervals) != 1 {
			out = append(out, r)
			continue
		}
		next := r.intervals[0]
		if kept := first[next.axis]; kept != nil {
			kept.low = max(kept.low, next.low)
			kept.high = min(kept.high, next.high)
			continue
		}
		copied := []interval{next}
		first[next.axis] = &copied[0]
		out = append(out, requirement{intervals: copied})
	}
	return out
}

// rarestRequirements returns for each alternative the requirement that it shares with the fewest others, or nil if it
// has none. Of a file's path, for example, that is the file's name and not the first folder.
func rarestRequirements(alternatives []condition) []*requirement {
	terms := map[term]int{}
	intervals := map[interval]int{}
	for _, c := range alternatives {
		for _, r := range c.requires {
			for _, t := range r.terms {
				terms[t]++
			}
			for _, in := range r.intervals {
				intervals[in]++
			}
		}
	}
	// How many intervals overlap is a guess: all of those with an open end, and some of the others.
	overlaps := func(in interval) int {
		if math.IsInf(in.low, 0) || math.IsInf(in.high, 0) {
			return len(alternatives)
		}
		return int(math.Sqrt(float64(len(alternatives))))
	}
	rarest := make([]*requirement, len(alternatives))
	for i, c := range alternatives {
		least := math.MaxInt
		for k, r := range c.requires {
			shared := 0
			for _, t := range r.terms {
				shared += terms[t]
			}
			for _, in := range r.intervals {
				shared += intervals[in] + overlaps(in)
			}
			if shared < least {
				least = shared
				rarest[i] = &c.requires[k]
			}
		}
	}
	return rarest
}

// maxUnion bounds the requirement of a disjunction, which each enclosing disjunction would copy again.
const maxUnion = 100

// unionOf returns the requirements of a disjunction, given those of its alternatives: one, or none.
func unionOf(rarest []*requirement) []requirement {
	var union requirement
	for _, r := range rarest {
		if r == nil || len(union.terms)+len(union.intervals)+len(r.terms)+len(r.intervals) > maxUnion {
			return nil
		}
		union.terms = append(union.terms, r.terms...)
		union.intervals = append(union.intervals, r.intervals...)
	}
	return []requirement{union}
}

// pushRequirements returns a superset of a disjunction that has only one test for each field, or nil unless all
// alternatives require keywords.
func pushRequirements(rarest []*requirement) *pushdown {
	var listed []*field // the keys of keywords, in the order of the alternatives
	keywords := map[*field][]any{}
	seen := map[term]bool{}
	for _, r := range rarest {
		if r == nil || len(r.intervals) > 0 {
			return nil
		}
		for _, t := range r.terms {
			switch t.value.(type) {
			case nil, word, pointID:
				return nil
			}
			if seen[t] {
				continue
			}
			if len(seen) == snippet.MaxFilterConditions {
				return nil
			}
			seen[t] = true
			if keywords[t.field] == nil {
				listed = append(listed, t.field)
			}
			keywords[t.field] = append(keywords[t.field], t.value)
		}
	}
	parts := make([]*pushdown, len(listed))
	for i, f := range listed {
		parts[i] = pushKeywords(f.target.field, keywords[f])
	}
	return ifComplete(pushOr(parts...))
}

// alternativeIndex evaluates a disjunction. Its lists have indexes into alternatives.
type alternativeIndex struct {
	fields       *fields
	alternatives []func(*point) bool
	byTerm       map[term][]int
	byInterval   map[axis]intervalTree
	hasWords     map[*field]bool
	// unfiled are the alternatives without a requirement, which are tested on every point.
	unfiled []int
	// round counts the points, and tested has the round in which each alternative was last tested.
	round  int
	tested []int
}

func newAlternativeIndex(s *fields, alternatives []func(*point) bool, rarest []*requirement) *alternativeIndex {
	x := &alternativeIndex{
		fields:       s,
		alternatives: alternatives,
		byTerm:       map[term][]int{},
		byInterval:   map[axis]intervalTree{},
		hasWords:     map[*field]bool{},
		tested:       make([]int, len(alternatives)),
	}
	for i, r := range rarest {
		if r == nil {
			x.unfiled = append(x.unfiled, i)
			continue
		}
		for _, t := range r.terms {
			x.byTerm[t] = append(x.byTerm[t], i)
			if _, isWord := t.value.(word); isWord {
				x.hasWords[t.field] = true
			}
		}
		for _, in := range r.intervals {
			node := intervalNode{low: in.low, high: in.high, alternative: i}
			x.byInterval[in.axis] = append(x.byInterval[in.axis], node)
		}
	}
	for _, tree := range x.byInterval {
		slices.SortFunc(tree, func(a, b intervalNode) int { return cmp.Compare(a.low, b.low) })
		tree.setReach()
	}
	return x
}

// holds reports whether any alternative holds for a point, whose payload is loaded.
func (x *alternativeIndex) holds(p *point) bool {
	x.round++
	test := func(i int) bool {
		if x.tested[i] == x.round {
			return false
		}
		x.tested[i] = x.round
		return x.alternatives[i](p)
	}
	if slices.ContainsFunc(x.unfiled, test) || x.anyUnder(term{value: p.id}, test) {
		return true
	}
	return slices.ContainsFunc(x.fields.present, func(f *field) bool {
		return x.anyByTerms(f, test) || x.anyOnAxis(axis{f, false}, test) || x.anyOnAxis(axis{f, true}, test)
	})
}

func (x *alternativeIndex) anyUnder(t term, test func(int) bool) bool {
	return slices.ContainsFunc(x.byTerm[t], test)
}

// anyByTerms tests the alternatives under the terms of a field.
func (x *alternativeIndex) anyByTerms(f *field, test func(int) bool) bool {
	for i := range f.values {
		v := &f.values[i]
		if v.keyword != nil && x.anyUnder(term{f, v.keyword}, test) {
			return true
		}
		if !x.hasWords[f] {
			continue
		}
		for _, token := range v.text().tokens {
			if x.anyUnder(term{f, word(token)}, test) {
				return true
			}
		}
	}
	return x.anyUnder(term{field: f}, test)
}

// anyOnAxis tests the alternatives whose intervals overlap the span of a field's values.
func (x *alternativeIndex) anyOnAxis(a axis, test func(int) bool) bool {
	tree := x.byInterval[a]
	if tree == nil {
		return false
	}
	lowest := math.Inf(1)
	highest := math.Inf(-1)
	for _, v := range a.field.values {
		if position, onAxis := a.position(v.raw); onAxis {
			lowest = min(lowest, position)
			highest = max(highest, position)
		}
	}
	return lowest <= highest && tree.anyOverlap(lowest, highest, test)
}

// intervalTree is an augmented interval tree in a slice that is sorted by low. The root is the middle element, and the
// two halves are its subtrees.
type intervalTree []intervalNode

type intervalNode struct {
	low, high   float64
	reach       float64 // the highest high in the node's subtree
	alternative int
}

// setReach sets the reach of all nodes, and returns that of the root.
func (t intervalTree) setReach() float64 {
	if len(t) == 0 {
		return math.Inf(-1)
	}
	root := len(t) / 2
	t[root].reach = max(t[root].high, t[:root].setReach(), t[root+1:].setReach())
	return t[root].reach
}

// anyOverlap reports whether test is true for an alternative whose interval overlaps a span.
func (t intervalTree) anyOverlap(lowest, highest float64, test func(int) bool) bool {
	root := len(t) / 2
	switch {
	case len(t) == 0 || t[root].reach < lowest:
		return false
	case t[:root].anyOverlap(lowest, highest, test):
		return true
	case t[root].low > highest: // the intervals in the right subtree begin too high as well
		return false
	case t[root].high >= lowest && test(t[root].alternative):
		return true
	}
	return t[root+1:].anyOverlap(lowest, highest, test)
}
