package qdrant

import (
	"encoding/json/jsontext"
)

// fields are the paths that a filter names, as a trie. One pass over a payload finds the values at all of them, so a
// payload is parsed once, however many conditions look at it.
type fields struct {
	root field
	// present are the fields that have a value in the loaded payload.
	present []*field
}

// field is a node of the trie. The trie is compressed (a radix tree), so a path adds at most two nodes, however long
// it is.
type field struct {
	// edge is the path from the parent to this node without its first step, which is the key in the parent's next.
	edge path
	next map[step]*field
	// target is nil unless a condition names the path that ends here.
	target *target
	// needsCounts is set if a condition values_count names that path.
	needsCounts bool

	// The rest describes the loaded payload. An array at the path stands for its elements in values.
	present bool
	filled  bool // there is something other than null and []
	values  []value
	// counts has a number for each value at the path: the length of an array, 0 for null, and otherwise 1. It is only
	// kept if a condition has set needsCounts.
	counts []int
}

// value is a value in a payload.
type value struct {
	raw     jsontext.Value
	keyword any   // as the function keyword returns it
	split   *text // nil until a condition asks for the words
}

// text returns the words of a string. Other values have none.
func (v *value) text() *text {
	if v.split == nil {
		content, _ := v.keyword.(string)
		v.split = newText(content)
	}
	return v.split
}

// add returns the field at a path, creating it if necessary. newMaps is the number of maps that it has allocated.
func (s *fields) add(p path) (f *field, newMaps int) {
	f = &s.root
	for len(p) > 0 {
		if f.next == nil {
			f.next = map[step]*field{}
			newMaps++
		}
		rest := p[1:]
		child := f.next[p[0]]
		if child == nil {
			child = &field{edge: rest}
		}
		common := 0
		for common < min(len(rest), len(child.edge)) && rest[common] == child.edge[common] {
			common++
		}
		if common < len(child.edge) { // the path ends or branches off within the edge
			fork := &field{edge: child.edge[:common], next: map[step]*field{child.edge[common]: child}}
			newMaps++
			child.edge = child.edge[common+1:]
			child = fork
		}
		f.next[p[0]] = child
		f = child
		p = rest[common:]
	}
	return f, newMaps
}

// load gives the fields their values in a payload.
func (s *fields) load(payload jsontext.Value) {
	for _, f := range s.present {
		f.present = false
		f.filled = false
		f.values = nil
		f.counts = nil
	}
	s.present = s.present[:0]
	s.visit(&s.root, payload)
}

// follow walks f.edge from v, and visits f with each value that it reaches. f is nil if the filter uses no field in v.
func (s *fields) follow(f *field, v jsontext.Value) {
	if f == nil {
		return
	}
	f.edge.any(v, func(found jsontext.Value) bool {
		s.visit(f, found)
		return false // go on to the next value
	})
}

// visit adds a value to a field, and its parts to the fields below.
func (s *fields) visit(f *field, v jsontext.Value) {
	if f.target != nil {
		s.note(f, v)
	}
	if f.next == nil {
		return
	}
	for name, member := range members(v) {
		s.follow(f.next[step{name: name}], member)
	}
	for i, element := range elements(v) {
		s.follow(f.next[step{array: true, index: eachElement}], element)
		s.follow(f.next[step{array: true, index: int32(i)}], element)
	}
}

func (s *fields) note(f *field, v jsontext.Value) {
	if !f.present {
		f.present = true
		s.present = append(s.present, f)
	}
	if !absent(v) && string(v) != "[]" {
		f.filled = true
	}
	before := len(f.values)
	if v.Kind() != '[' {
		f.values = append(f.values, value{raw: v, keyword: keyword(v)})
	}
	for _, element := range elements(v) {
		f.values = append(f.values, value{raw: element, keyword: keyword(element)})
	}
	if f.needsCounts {
		count := len(f.values) - before
		if absent(v) {
			count = 0
		}
		f.counts = append(f.counts, count)
	}
}

// anyValue returns the test that one of the field's values passes.
func (f *field) anyValue(passes func(*value) bool) func(*point) bool {
	return func(*point) bool {
		for i := range f.values {
			if passes(&f.values[i]) {
				return true
			}
		}
		return false
	}
}
