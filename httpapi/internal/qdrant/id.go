package qdrant

import (
	"cmp"
	"encoding/json/jsontext"
	"fmt"
	"strconv"
	"strings"
	"uuid"

	"github.com/snipdb/snipdb/httpapi/internal/jsonbody"
	"github.com/snipdb/snipdb/storage/snippet"
)

// pointID names a snippet. Qdrant's ids name the first snippet of a document: a UUID is the document's id, and a number
// is stored as # and 20 digits, so that a listing has Qdrant's order: numbers by value, then UUIDs. The snippets of
// other documents have the ids "DOCUMENT#INDEX", which Qdrant's clients pass on like UUIDs.
type pointID struct {
	document string
	index    int
}

func numberID(n uint64) pointID { return pointID{document: fmt.Sprintf("#%020d", n)} }

// UnmarshalJSON implements json.Unmarshaler.
func (id *pointID) UnmarshalJSON(raw []byte) error {
	if n, err := strconv.ParseUint(string(raw), 10, 64); err == nil {
		*id = numberID(n)
		return nil
	}
	text, _ := textOf(jsontext.Value(raw))
	if at := strings.LastIndexByte(text, '#'); at >= 0 {
		index, err := strconv.ParseUint(text[at+1:], 10, 31)
		if err == nil && snippet.ValidateID("id", text[:at]) == nil {
			*id = pointID{text[:at], int(index)}
			return nil
		}
	} else if u, err := parseUUID(text); err == nil {
		*id = pointID{document: u.String()}
		return nil
	}
	return fmt.Errorf("%.80s is not a valid point ID, which is an unsigned integer or a UUID", raw)
}

// parseUUID also takes the prefix "urn:uuid:" in upper case, which uuid.Parse refuses.
func parseUUID(text string) (uuid.UUID, error) { return uuid.Parse(strings.ToLower(text)) }

// parseID parses an id in a URL, where it has no quotes.
func parseID(text string) (id pointID, err error) {
	raw := []byte(text)
	if _, err := strconv.ParseUint(text, 10, 64); err != nil {
		raw = jsonbody.AppendText(nil, strings.ToValidUTF8(text, "\ufffd"))
	}
	err = id.UnmarshalJSON(raw)
	return id, err
}

func (id pointID) compare(other pointID) int {
	return cmp.Or(strings.Compare(id.document, other.document), cmp.Compare(id.index, other.index))
}

// number returns the id if it is a number.
func (id pointID) number() (n uint64, ok bool) {
	const length = 1 + 20 // see numberID
	if len(id.document) != length || id.document[0] != '#' || id.index != 0 {
		return 0, false
	}
	n, err := strconv.ParseUint(id.document[1:], 10, 64)
	return n, err == nil
}

// isUUID reports whether the id is a UUID in its canonical form: with hyphens, and in lower case. UnmarshalJSON turns
// every other spelling into that one, so a client could not name a document that is stored under another.
func (id pointID) isUUID() bool {
	const canonicalLength = 36
	if id.index != 0 || len(id.document) != canonicalLength {
		return false
	}
	_, err := uuid.Parse(id.document)
	return err == nil && id.document == strings.ToLower(id.document)
}

// String returns the id for an error about a collection of points.
func (id pointID) String() string { return strings.Trim(string(id.appendJSON(nil, true)), `"`) }

// appendJSON appends the id as clients know it. points says whether it is from a collection of points.
func (id pointID) appendJSON(b []byte, points bool) []byte {
	if n, ok := id.number(); ok && points {
		return strconv.AppendUint(b, n, 10)
	}
	if points && id.isUUID() {
		return jsonbody.AppendText(b, id.document)
	}
	return jsonbody.AppendText(b, id.document+"#"+strconv.Itoa(id.index))
}
