package snippet

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"unicode/utf8"
)

// CanonicalMetadata checks that raw is one JSON object within the limits and
// returns its canonical form: keys sorted by bytes, no white space, numbers
// as written. Empty input and JSON null give nil, which means {}. Duplicate keys
// keep the last value. The error is a *FieldError.
func CanonicalMetadata(field string, raw []byte) ([]byte, error) {
	raw = bytes.TrimSpace(raw)
	if len(raw) == 0 || bytes.Equal(raw, []byte("null")) {
		return nil, nil
	}
	if raw[0] != '{' {
		return nil, fieldErrorf(field, "must be a JSON object")
	}
	if !utf8.Valid(raw) {
		return nil, fieldErrorf(field, "must be valid UTF-8")
	}
	out, err := canonicalJSON(nil, raw, 0)
	if err != nil {
		return nil, fieldErrorf(field, "is not usable: %v", err)
	}
	if len(out) > MaxMetadataBytes {
		return nil, fieldErrorf(field, "may have at most %d bytes, it has %d", MaxMetadataBytes, len(out))
	}
	if string(out) == "{}" {
		return nil, nil
	}
	return out, nil
}

// MergeMetadata applies an RFC 7396 merge patch. Arguments and result are canonical. The state
// machine calls it, so it must be deterministic.
func MergeMetadata(doc, patch []byte) ([]byte, error) {
	if len(patch) == 0 {
		return doc, nil
	}
	if isCanonical(doc) && isCanonical(patch) {
		merged := appendSpliced(make([]byte, 0, len(doc)+len(patch)), doc, patch)
		// CanonicalMetadata has the rules for a result that is empty or too large.
		if len(merged) > len("{}") && len(merged) <= MaxMetadataBytes {
			return merged, nil
		}
	}
	merged, err := mergePatch(doc, patch)
	if err != nil {
		return nil, err
	}
	return CanonicalMetadata("metadata", merged)
}

// canonicalJSON appends the canonical form of raw to dst.
func canonicalJSON(dst, raw []byte, depth int) ([]byte, error) {
	raw = bytes.TrimSpace(raw)
	if len(raw) == 0 {
		return nil, fmt.Errorf("a value is missing")
	}
	var compact bytes.Buffer
	if err := json.Compact(&compact, raw); err != nil {
		return nil, err
	}
	return appendCanonical(slices.Grow(dst, compact.Len()), compact.Bytes(), depth)
}

// appendCanonical is canonicalJSON for valid JSON without white space, which it can split without decoding it.
func appendCanonical(dst, raw []byte, depth int) ([]byte, error) {
	if depth > MaxMetadataDepth {
		return nil, fmt.Errorf("nested deeper than %d levels", MaxMetadataDepth)
	}
	var err error
	switch raw[0] {
	case '{':
		dst = append(dst, '{')
		for i, f := range sortedFields(raw) {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = append(appendString(dst, string(f.name)), ':')
			if dst, err = appendCanonical(dst, f.value, depth+1); err != nil {
				return nil, err
			}
		}
		return append(dst, '}'), nil
	case '[':
		dst = append(dst, '[')
		for rest := raw[1 : len(raw)-1]; len(rest) > 0; {
			if rest[0] == ',' {
				rest = rest[1:]
				dst = append(dst, ',')
			}
			element := rest[:valueLength(rest)]
			rest = rest[len(element):]
			if dst, err = appendCanonical(dst, element, depth+1); err != nil {
				return nil, err
			}
		}
		return append(dst, ']'), nil
	case '"':
		if !isPlainString(raw) {
			return appendString(dst, string(unquote(raw))), nil
		}
	}
	return append(dst, raw...), nil
}

// objectField is a field of a JSON object, with its name decoded.
type objectField struct{ name, value []byte }

// sortedFields returns the fields of a valid object without white space, by name. Of equal names it keeps the last.
func sortedFields(object []byte) []objectField {
	fields := make([]objectField, 0, 8) // growing from nothing takes a fifth of the time of CanonicalMetadata
	for name, value := range objectFields(object) {
		fields = append(fields, objectField{unquote(name), value})
	}
	slices.Reverse(fields) // CompactFunc keeps the first
	slices.SortStableFunc(fields, func(a, b objectField) int { return bytes.Compare(a.name, b.name) })
	return slices.CompactFunc(fields, func(a, b objectField) bool { return bytes.Equal(a.name, b.name) })
}

// isPlainString reports whether the bytes between the quotes of a valid JSON string are its text.
func isPlainString(quoted []byte) bool {
	return bytes.IndexByte(quoted, '\\') < 0 && utf8.Valid(quoted)
}

// unquote returns the text of a valid JSON string.
func unquote(quoted []byte) []byte {
	if isPlainString(quoted) {
		return quoted[1 : len(quoted)-1]
	}
	var text string
	_ = json.Unmarshal(quoted, &text) // it is valid
	return []byte(text)
}

// mergePatch is RFC 7396, section 2.
func mergePatch(target, patch []byte) (json.RawMessage, error) {
	patch = bytes.TrimSpace(patch)
	if len(patch) == 0 || patch[0] != '{' {
		return patch, nil
	}
	merged := map[string]json.RawMessage{}
	target = bytes.TrimSpace(target)
	if len(target) > 0 && target[0] == '{' {
		if err := json.Unmarshal(target, &merged); err != nil {
			return nil, err
		}
	}
	var changes map[string]json.RawMessage
	if err := json.Unmarshal(patch, &changes); err != nil {
		return nil, err
	}
	for k, change := range changes { // in any order, because each key is set once
		if bytes.Equal(bytes.TrimSpace(change), []byte("null")) {
			delete(merged, k)
			continue
		}
		value, err := mergePatch(merged[k], change)
		if err != nil {
			return nil, err
		}
		merged[k] = value
	}
	return json.Marshal(merged)
}

// appendString appends s as a JSON string without HTML escapes.
func appendString(dst []byte, s string) []byte {
	const hex = "0123456789abcdef"
	dst = append(dst, '"')
	for _, r := range s {
		switch {
		case r == '"' || r == '\\':
			dst = append(dst, '\\', byte(r))
		case r < 0x20:
			dst = append(dst, '\\', 'u', '0', '0', hex[r>>4], hex[r&15])
		default:
			dst = utf8.AppendRune(dst, r)
		}
	}
	return append(dst, '"')
}
