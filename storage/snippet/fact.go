package snippet

import "bytes"

// FactHashField is the metadata field in which remember stores the hash of a fact's text.
const FactHashField = "text_sha256"

// IsFact reports whether a document with this canonical metadata was stored by remember.
func IsFact(metadata []byte) bool {
	key := []byte(`"` + FactHashField + `"`)
	return bytes.Contains(metadata, key) && member(metadata, key) != nil // Contains is much faster than parsing
}
