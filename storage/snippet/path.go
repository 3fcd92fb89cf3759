package snippet

import (
	"bytes"
	"iter"
	"strings"
)

// path is the path of a field, in canonical JSON. whole is tried first, as the name of a field with
// dots in it.
type path struct {
	whole []byte
	parts [][]byte
}

func newPath(key string) path {
	p := path{whole: appendString(nil, key)}
	if strings.Contains(key, ".") {
		// Limit the number of parts. A path deeper than MaxMetadataDepth matches nothing, so its rest needn't be split.
		for _, part := range strings.SplitN(key, ".", MaxMetadataDepth+2) {
			p.parts = append(p.parts, appendString(nil, part))
		}
	}
	return p
}

// name returns the path as it is in a filter.
func (p path) name() string { return string(canonicalValue(p.whole).text()) }

// each reports whether fn is true for a value at the path. There may be several, because the path
// also leads through the objects in a list.
func (p path) each(metadata []byte, fn func(raw []byte) bool) bool {
	if raw := member(metadata, p.whole); raw != nil {
		return fn(raw)
	}
	return p.parts != nil && eachAt(metadata, p.parts, fn)
}

func eachAt(raw []byte, parts [][]byte, fn func([]byte) bool) bool {
	if len(parts) == 0 {
		return fn(raw)
	}
	if len(raw) > 0 && raw[0] == '[' {
		for element := range arrayElements(raw) {
			if element[0] == '{' && eachAt(element, parts, fn) {
				return true
			}
		}
		return false
	}
	found := member(raw, parts[0])
	return found != nil && eachAt(found, parts[1:], fn)
}

// any reports whether fn is true for a value at the path, or for an element if that is a list. A
// missing value is null.
func (p path) any(metadata []byte, fn func(operand) bool) bool {
	missing := true
	found := p.each(metadata, func(raw []byte) bool {
		missing = false
		if fn(canonicalValue(raw)) {
			return true
		}
		if raw[0] != '[' {
			return false
		}
		for element := range arrayElements(raw) {
			if fn(canonicalValue(element)) {
				return true
			}
		}
		return false
	})
	if missing {
		return fn(operand{})
	}
	return found
}

// member returns the value of a key of a canonical object, or nil.
func member(object, key []byte) []byte {
	for name, value := range objectFields(object) {
		if bytes.Equal(name, key) {
			return value
		}
	}
	return nil
}

// objectFields yields the quoted names and the values of a canonical object. Other values have
// none. It decodes nothing, because a search with a filter reads the metadata of very many
// documents.
func objectFields(object []byte) iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		if len(object) < 2 || object[0] != '{' {
			return
		}
		for rest := object[1 : len(object)-1]; len(rest) > 0; {
			colon := valueLength(rest)
			end := colon + 1 + valueLength(rest[colon+1:])
			if !yield(rest[:colon], rest[colon+1:end]) {
				return
			}
			rest = rest[min(end+1, len(rest)):] // after the comma
		}
	}
}

// arrayElements yields the elements of a canonical array.
func arrayElements(array []byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for rest := array[1 : len(array)-1]; len(rest) > 0; {
			n := valueLength(rest)
			if !yield(rest[:n]) {
				return
			}
			rest = rest[min(n+1, len(rest)):]
		}
	}
}

// valueLength returns the length of the canonical value at the start of b.
func valueLength(b []byte) int {
	depth := 0
	for i := 0; i < len(b); i++ {
		switch b[i] {
		case '"':
			for i++; b[i] != '"'; i++ {
				if b[i] == '\\' {
					i++
				}
			}
		case '{', '[':
			depth++
			continue
		case '}', ']':
			depth--
		default:
			if depth > 0 {
				continue
			}
			// A number, true, false or null ends before the next delimiter. Canonical JSON has no white space.
			if i+1 < len(b) && !isDelimiter(b[i+1]) {
				continue
			}
		}
		if depth == 0 {
			return i + 1
		}
	}
	return len(b)
}

func isDelimiter(c byte) bool { return c == ',' || c == ':' || c == '}' || c == ']' }
