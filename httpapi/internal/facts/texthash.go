package facts

import (
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"io"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"
)

// textHashes has the SHA-256 of a trimmed text in three forms. Texts are compared in the composed form (Unicode NFC).
// Earlier releases hashed a text as it was written, so hashField may have one of the other two.
type textHashes struct{ composed, decomposed, written string }

func (h textHashes) all() []string { return []string{h.composed, h.decomposed, h.written} }

func hashesOf(text string) textHashes {
	h := newTextHasher()
	h.add(text)
	return h.sum()
}

// textHasher hashes a text piece by piece, so that a large document is never in memory as a whole.
type textHasher struct {
	composed, decomposed, written hash.Hash
	nfc, nfd                      io.WriteCloser
	begun                         bool
	// pending is the white space at the end so far, which counts only if more text follows.
	pending []byte
}

func newTextHasher() *textHasher {
	h := &textHasher{composed: sha256.New(), decomposed: sha256.New(), written: sha256.New()}
	h.nfc = norm.NFC.Writer(h.composed)
	h.nfd = norm.NFD.Writer(h.decomposed)
	return h
}

func (h *textHasher) add(piece string) {
	if !h.begun {
		piece = strings.TrimLeftFunc(piece, unicode.IsSpace)
	}
	text := strings.TrimRightFunc(piece, unicode.IsSpace)
	if text != "" {
		h.begun = true
		_, _ = io.MultiWriter(h.nfc, h.nfd, h.written).Write(append(h.pending, text...)) // a hash never fails
		h.pending = nil
	}
	h.pending = append(h.pending, piece[len(text):]...)
}

func (h *textHasher) sum() textHashes {
	_ = h.nfc.Close()
	_ = h.nfd.Close()
	return textHashes{
		composed:   hex.EncodeToString(h.composed.Sum(nil)),
		decomposed: hex.EncodeToString(h.decomposed.Sum(nil)),
		written:    hex.EncodeToString(h.written.Sum(nil)),
	}
}
