package snippet

import (
	"bytes"
	"encoding/json"
	"unicode/utf8"
)

// The state machine merges metadata while all other writes wait. Stored metadata and patches are canonical, so their
// fields are sorted, and a merge can copy the untouched ones without decoding them. TestSpliceEqualsMergePatch checks
// that this gives the same bytes as the general way.

// isCanonical reports whether raw is an object that CanonicalMetadata would leave as it is, whatever its size.
func isCanonical(raw []byte) bool {
	if len(raw) == 0 || raw[0] != '{' || !utf8.Valid(raw) || !json.Valid(raw) {
		return false
	}
	var lastNames [MaxMetadataDepth][]byte // of the objects that are open; nil before an object's first name
	depth := -1
	for i := 0; i < len(raw); i++ {
		switch raw[i] {
		case ' ', '\t', '\n', '\r':
			return false
		case '{', '[':
			depth++
			if depth == len(lastNames) {
				return false
			}
			lastNames[depth] = nil
		case '}', ']':
			depth--
		case '"':
			quoted := raw[i : i+valueLength(raw[i:])]
			i += len(quoted) - 1
			text := unquote(quoted)
			hasEscapes := bytes.IndexByte(quoted, '\\') >= 0
			if hasEscapes && !bytes.Equal(appendString(nil, string(text)), quoted) {
				return false
			}
			if isName := raw[i+1] == ':'; !isName {
				continue
			}
			if last := lastNames[depth]; last != nil && bytes.Compare(last, text) >= 0 {
				return false
			}
			lastNames[depth] = text
		}
	}
	return true
}

// appendSpliced appends what mergePatch makes of canonical values, in canonical form. It is a merge of two sorted lists
// of fields.
func appendSpliced(dst, target, patch []byte) []byte {
	if patch[0] != '{' {
		return append(dst, patch...)
	}
	var rest []byte // the fields of the target that are neither copied nor replaced yet
	if len(target) > 0 && target[0] == '{' {
		rest = target[1 : len(target)-1]
	}
	dst = append(dst, '{')
	appendField := func(field []byte) {
		if dst[len(dst)-1] != '{' {
			dst = append(dst, ',')
		}
		dst = append(dst, field...)
	}
	for name, change := range objectFields(patch) {
		var old []byte
		for len(rest) > 0 && old == nil {
			colon := valueLength(rest)
			order := bytes.Compare(unquote(rest[:colon]), unquote(name))
			if order > 0 {
				break
			}
			end := colon + 1 + valueLength(rest[colon+1:])
			if order == 0 {
				old = rest[colon+1 : end]
			} else {
				appendField(rest[:end])
			}
			rest = bytes.TrimPrefix(rest[end:], []byte(","))
		}
		if string(change) != "null" {
			appendField(name)
			dst = appendSpliced(append(dst, ':'), old, change)
		}
	}
	if len(rest) > 0 {
		appendField(rest)
	}
	return append(dst, '}')
}
