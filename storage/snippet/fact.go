package snippet

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"strconv"
)

// The metadata fields that tie the versions of a fact together. Package httpapi/internal/facts has their rules.
const (
	// FactHashField marks a fact, which is a document that remember has stored. It has the hash of the remembered text.
	FactHashField = "text_sha256"
	// LinkField marks a former version, and has the id of its successor.
	LinkField = "_snipdb_replaced_by"
	// MarkField is an object that describes the link. It is valid only while its member "by" equals LinkField, because
	// a program may change the link alone.
	MarkField = "_snipdb_replaced_text"
	// ReturnsMember, inside MarkField, has Link.ReturnsMs.
	ReturnsMember = "returns_ms"
	// SuccessorField marks a document that is no fact, but to which former versions may link. With it, a write can tell
	// from the document alone that it affects no other.
	SuccessorField = "_snipdb_successor"
)

// Link ties a former version to its successor. The zero Link is none.
type Link struct {
	To string
	// ReturnsMs is when the version is current again, in Unix milliseconds, or 0 if it was replaced for good.
	ReturnsMs int64
}

// At returns the link, or none if it has run out by that time.
func (l Link) At(ms int64) Link {
	if l.ReturnsMs != 0 && l.ReturnsMs <= ms {
		return Link{}
	}
	return l
}

// ForGood reports whether the link hides its version until that version expires.
func (l Link) ForGood() bool { return l.To != "" && l.ReturnsMs == 0 }

// LinkOf returns the link in canonical metadata. isDated is false if the link doesn't say when it ends, because it was
// written below format level 14, or by another program. Such a link may be void.
func LinkOf(metadata []byte) (l Link, isDated bool) {
	successor := field(metadata, `"`+LinkField+`"`)
	if successor == nil {
		return Link{}, false
	}
	var to string
	if json.Unmarshal(successor, &to) != nil || ValidateID("id", to) != nil {
		return Link{}, false
	}
	mark := field(metadata, `"`+MarkField+`"`)
	returnsMs, err := strconv.ParseInt(string(field(mark, `"`+ReturnsMember+`"`)), 10, 64)
	if err != nil || returnsMs < 0 || !bytes.Equal(field(mark, `"by"`), successor) {
		return Link{To: to}, false
	}
	return Link{To: to, ReturnsMs: returnsMs}, true
}

// LinkFields returns the values of LinkField and MarkField in canonical metadata. A missing one is nil.
func LinkFields(metadata []byte) (link, mark []byte) {
	return field(metadata, `"`+LinkField+`"`), field(metadata, `"`+MarkField+`"`)
}

// UnlinkPatch is the merge patch that removes a link.
const UnlinkPatch = `{"` + LinkField + `":null,"` + MarkField + `":null}`

// IsFact reports whether a document with this canonical metadata was stored by remember.
func IsFact(metadata []byte) bool { return field(metadata, `"`+FactHashField+`"`) != nil }

// HasFactHash is IsFact with the check that the field has the form of a SHA-256. It decides what may be erased, because
// a program may have a field of its own with that name.
func HasFactHash(metadata []byte) bool {
	hash, err := hex.DecodeString(string(bytes.Trim(field(metadata, `"`+FactHashField+`"`), `"`)))
	return err == nil && len(hash) == sha256.Size
}

// MayBeSuccessor reports whether former versions may link to a document with this canonical metadata.
func MayBeSuccessor(metadata []byte) bool {
	return IsFact(metadata) || field(metadata, `"`+SuccessorField+`"`) != nil
}

// field is member for a name that few objects have.
func field(object []byte, quotedName string) []byte {
	if !bytes.Contains(object, []byte(quotedName)) { // this is much faster than parsing
		return nil
	}
	return member(object, []byte(quotedName))
}
