package snippet

import (
	"context"
	"encoding/json"
)

// Public filters treat a null like a missing field, a list of objects like one object, and the key "a.b" like the b in
// a. An API that is translated to filters may tell these apart, and uses the operator $is for that:
//
//	{"a": {"$is": "null"}}      a is present, and is null or a list that contains null
//	{"a": {"$is": "list"}}      a is a list
//	{"a": {"$is": "object"}}    a is an object
//	{"a.b": {"$is": "dotted"}}  the metadata has the key "a.b"

// ParseInternalFilter is ParseFilter for a filter that a node has made. It also accepts $is and the operators of
// filter_exact.go, which are not part of the API.
func ParseInternalFilter(field string, raw []byte) (*Filter, error) {
	return (&filterParser{internal: true}).parse(field, raw)
}

// shape is the node of $is.
type shape struct {
	path path
	name string
}

// The names of shapes.
const (
	shapeNull   = "null"
	shapeList   = "list"
	shapeObject = "object"
	shapeDotted = "dotted"
)

// dottedField is the field whose terms are the top-level keys with a dot. No metadata can name it, because a quote is
// escaped in the name of a field.
const dottedField = `"`

func parseShape(field string, p path, raw []byte) (node, error) {
	var name string
	_ = json.Unmarshal(raw, &name) // any other value leaves the name empty
	switch name {
	case shapeNull, shapeList, shapeObject, shapeDotted:
		return shape{p, name}, nil
	}
	return nil, fieldErrorf(field, "must be %s, %s, %s or %s", shapeNull, shapeList, shapeObject, shapeDotted)
}

// opening returns the first character of a list or of an object.
func (n shape) opening() byte {
	if n.name == shapeList {
		return '['
	}
	return '{'
}

func (n shape) holds(_ context.Context, m []byte) bool {
	switch n.name {
	case shapeDotted:
		return n.path.parts != nil && member(m, n.path.whole) != nil
	case shapeNull:
		present := n.path.each(m, func([]byte) bool { return true })
		return present && n.path.any(m, func(v operand) bool { return v.kind == kindNull })
	}
	return n.path.each(m, func(raw []byte) bool { return raw[0] == n.opening() })
}

func (n shape) condition() *Condition {
	switch n.name {
	case shapeDotted:
		if _, indexed := n.path.termField(); !indexed {
			return &Condition{Op: OpUnknown}
		}
		key := appendTerm(nil, canonicalValue(n.path.whole), 0)
		return &Condition{Op: OpLookup, Field: dottedField, Terms: []Term{key}}
	case shapeNull:
		return n.path.equalTo([]operand{{kind: kindNull}}, false).simplified()
	}
	return n.path.scan(Range{}, func(_ context.Context, t Term) Truth {
		return truthOf(!t.element() && t[1] == n.opening())
	})
}

// lookup returns nil, because the stored field index has no keys for shapes.
func (shape) lookup() *Lookup { return nil }
