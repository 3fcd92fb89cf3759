package files

import (
	"crypto/sha256"
	"encoding/hex"
	"io"
	"slices"
	"strings"
	"testing"
)

// The hashes that earlier releases have stored still identify a file, whichever reader they had.
func TestEarlierHashesCoverEachVersionOfAReader(t *testing.T) {
	open := func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader("text")), nil }
	h := sha256.Sum256([]byte("1 1000 0 \"\" \"\" \"\" \"\"\ntext"))
	first := hex.EncodeToString(h[:16])
	for _, name := range []string{"a.md", "a.pdf", "a.html", "a.epub", "a.go", "a.ipynb", "a.docx", "a.pptx"} {
		if all := new(Options).EarlierHashes(name, open); slices.Index(all, first) < 1 {
			t.Errorf("%s has had the hashes %q, which should include %q", name, all, first)
		}
	}
}
