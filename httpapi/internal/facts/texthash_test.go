package facts

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	"golang.org/x/text/unicode/norm"
)

func TestTheHashOfATextIsIndependentOfItsPieces(t *testing.T) {
	const text = " \n Zoe\u0308 mag \t K\u00e4se \u1112\u1161\u11ab \n"
	sum := func(s string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.TrimSpace(s)))) }
	want := textHashes{composed: sum(norm.NFC.String(text)), decomposed: sum(norm.NFD.String(text)), written: sum(text)}
	for second := range text {
		for first := range text[:second] {
			h := newTextHasher()
			h.add(text[:first])
			h.add(text[first:second])
			h.add(text[second:])
			if got := h.sum(); got != want {
				t.Errorf("cut at %d and %d: got %v, want %v", first, second, got, want)
			}
		}
	}
}
