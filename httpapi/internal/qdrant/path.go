package qdrant

import (
	"context"
	"encoding/json/jsontext"
	"regexp"
	"strconv"
	"strings"

	"github.com/snipdb/snipdb/httpapi/internal/apierr"
	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/storage/snippet"
)

// path leads to values in a payload: a.b, a[].b, a[0].b or a."b.c". Unlike a path of snipdb's filters, it enters an
// array only where it says so.
type path []step

// step is a member of an object, or with array set, an element.
type step struct {
	name  string
	array bool
	index int32 // or eachElement
}

// eachElement is the index of the step [].
const eachElement = -1

// These bound the steps of a path and the paths of a projection, which take far more memory than their text.
const maxSteps, maxPaths = 2 * snippet.MaxMetadataDepth, 1_000

var (
	nameSyntax  = regexp.MustCompile(`^(?:"[^"]*"|[^."\[\]]+)`)
	indexSyntax = regexp.MustCompile(`^\[[0-9]{0,9}\]`)
)

// parsePath parses names that are joined by dots, each with any number of brackets after it.
func parsePath(field, text string) (p path, err error) {
	p = make(path, 0, min(1+strings.Count(text, ".")+strings.Count(text, "["), maxSteps))
	rest := text
	for len(p) < maxSteps {
		name := nameSyntax.FindString(rest)
		if name == "" {
			break
		}
		p = append(p, step{name: strings.Trim(name, `"`)})
		rest = rest[len(name):]
		for len(p) < maxSteps {
			brackets := indexSyntax.FindString(rest)
			if brackets == "" {
				break
			}
			index, err := strconv.ParseInt(strings.Trim(brackets, "[]"), 10, 32)
			if err != nil { // the brackets are empty
				index = eachElement
			}
			p = append(p, step{array: true, index: int32(index)})
			rest = rest[len(brackets):]
		}
		if rest == "" {
			return p, nil
		}
		if rest[0] != '.' {
			break
		}
		rest = rest[1:]
	}
	return nil, apierr.Field(field,
		`is %.100q, which is no path of at most %d steps, such as a.b, a[].b or a."b.c"`, text, maxSteps)
}

// any reports whether test is true for a value at the path.
func (p path) any(v jsontext.Value, test func(jsontext.Value) bool) bool {
	switch {
	case len(v) == 0:
		return false
	case len(p) == 0:
		return test(v)
	case !p[0].array:
		return p[1:].any(member(v, p[0].name), test)
	}
	for i, element := range elements(v) {
		selected := p[0].index == eachElement || int(p[0].index) == i
		if selected && p[1:].any(element, test) {
			return true
		}
	}
	return false
}

// anyElement is any, except that an array at the end of the path stands for its elements.
func (p path) anyElement(v jsontext.Value, test func(jsontext.Value) bool) bool {
	return p.any(v, func(v jsontext.Value) bool {
		if v.Kind() == '[' {
			return hasElement(v, test)
		}
		return test(v)
	})
}

// projection is a set of paths, as a trie.
type projection struct {
	whole bool // a path ends here
	next  map[step]*projection
	// shownAs, if not empty, is the name that apply gives to the member that leads here.
	shownAs string
}

func newProjection(ctx context.Context, field string, paths []string) (*projection, error) {
	if len(paths) > maxPaths {
		return nil, apierr.Field(field, "may have at most %d paths, it has %d", maxPaths, len(paths))
	}
	root := &projection{}
	for _, text := range paths {
		p, err := parsePath(field, text)
		if err != nil {
			return nil, err
		}
		if err := charge(ctx, field, len(p)*mapBytes); err != nil {
			return nil, err
		}
		at := root
		for _, s := range p {
			if at.next == nil {
				at.next = map[step]*projection{}
			}
			if at.next[s] == nil {
				at.next[s] = &projection{}
			}
			at = at.next[s]
		}
		at.whole = true
	}
	return root, nil
}

// alias makes a projection that includes the top-level key asked take that key's value from the key stored. It changes
// nothing if the projection includes stored too.
func (p *projection) alias(asked, stored step) {
	if below := p.next[asked]; below != nil && below.whole && p.next[stored] == nil {
		p.next[stored] = &projection{whole: true, shownAs: asked.name}
	}
}

// apply appends the parts of v that are under the paths or, if include is false, the other parts. As in Qdrant, a path
// with an index selects nothing.
func (p *projection) apply(b []byte, v jsontext.Value, include bool) []byte {
	switch v.Kind() {
	case '{':
		b = append(b, '{')
		for name, value := range members(v) {
			below := p.next[step{name: name}]
			if below.omits(include) {
				continue
			}
			if below != nil && below.shownAs != "" {
				name = below.shownAs
			}
			b = append(jsonbody.AppendText(appendComma(b), name), ':')
			if below == nil || below.whole {
				b = append(b, value...)
			} else {
				b = below.apply(b, value, include)
			}
		}
		return append(b, '}')
	case '[':
		below := p.next[step{array: true, index: eachElement}]
		if below.omits(include) {
			return append(b, "[]"...)
		}
		if below != nil && !below.whole {
			b = append(b, '[')
			for _, element := range elements(v) {
				b = below.apply(appendComma(b), element, include)
			}
			return append(b, ']')
		}
	}
	return append(b, v...)
}

// omits reports whether apply leaves out the whole value at this node of the trie. p is nil if no path leads there.
func (p *projection) omits(include bool) bool {
	if include {
		return p == nil
	}
	return p != nil && p.whole
}

// appendComma appends a comma, unless an object or an array has just been opened.
func appendComma(b []byte) []byte {
	if last := b[len(b)-1]; last == '{' || last == '[' {
		return b
	}
	return append(b, ',')
}
