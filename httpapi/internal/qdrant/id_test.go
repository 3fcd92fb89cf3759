package qdrant

import "testing"

func TestEverySpellingOfAUUIDNamesTheSameDocument(t *testing.T) {
	const canonical = "f81d4fae-7dec-11d0-a765-00a0c91e6bf6"
	for _, spelling := range []string{
		canonical, "{" + canonical + "}", "urn:uuid:" + canonical, "URN:UUID:" + canonical,
		"F81D4FAE-7DEC-11D0-A765-00A0C91E6BF6", "f81d4fae7dec11d0a76500a0c91e6bf6",
	} {
		if id, err := parseID(spelling); err != nil || id.document != canonical || !id.isUUID() {
			t.Errorf("%s names %q: %v", spelling, id.document, err)
		}
	}
}
