package textenc

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// DefaultEncoding is assumed for text that is not Unicode. It is a superset of Latin-1's printable characters.
const DefaultEncoding = "windows-1252"

// ErrDamaged is the error for text that is mostly UTF-8 but has some invalid bytes.
var ErrDamaged = errors.New("UTF-8 with invalid bytes")

// Decode converts text to UTF-8. It detects UTF-8 and UTF-16; anything else is read in the named encoding (those
// that browsers know; "" means DefaultEncoding). from is the encoding that was converted, "" for UTF-8. An error
// means that the input is not text, or is in another encoding.
func Decode(raw []byte, named string) (text, from string, err error) {
	var enc encoding.Encoding
	switch {
	case DetectUTF16(raw) != nil:
		from = "utf-16"
		enc = DetectUTF16(raw)
	case utf8.Valid(raw) && !bytes.Contains(raw, []byte{0}):
		return strings.TrimPrefix(string(raw), "\uFEFF"), "", nil
	default:
		if from, enc, err = Lookup(named); err != nil {
			return "", "", err
		}
		// The default is only a guess. Applied to damaged UTF-8, it would garble every valid non-ASCII character.
		if at, damaged := damagedUTF8(raw); damaged && from == DefaultEncoding {
			return "", "", fmt.Errorf("it is %w, the first at offset %d", ErrDamaged, at)
		}
	}
	decoded, err := enc.NewDecoder().Bytes(raw)
	if err != nil {
		return "", "", fmt.Errorf("read it as %s: %w", from, err)
	}
	if bytes.ContainsFunc(decoded, NeverInText) {
		return "", "", fmt.Errorf("it is neither UTF-8 nor %s", from)
	}
	return string(decoded), from, nil
}

// UTF8 removes a byte order mark. If the mark indicates UTF-16, the text is converted to UTF-8.
func UTF8(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}

// damagedUTF8 reports whether most of what isn't ASCII is valid UTF-8, as in a file that was truncated or put
// together from several. at is the offset of the first invalid byte.
func damagedUTF8(raw []byte) (at int, damaged bool) {
	var valid, invalid int
	if bytes.HasPrefix(raw, []byte(BOM)) {
		valid = len(raw) // the mark outweighs any number of invalid bytes
	}
	for i := 0; i < len(raw); {
		r, size := utf8.DecodeRune(raw[i:])
		switch {
		case r == utf8.RuneError && size == 1:
			if invalid == 0 {
				at = i
			}
			invalid++
		case size > 1:
			valid++
		}
		i += size
	}
	return at, invalid > 0 && valid > invalid
}

// NeverInText reports whether a rune is a sign of a wrong encoding: the replacement character, NUL, or a C1 control
// character.
func NeverInText(r rune) bool {
	isC1 := r >= 0x80 && r < 0xa0
	return r == utf8.RuneError || r == 0 || isC1
}

// Lookup returns the canonical name of an encoding, and the encoding. "" means DefaultEncoding.
func Lookup(name string) (string, encoding.Encoding, error) {
	if name == "" {
		name = DefaultEncoding
	}
	enc, err := htmlindex.Get(name)
	if err != nil { // IANA also has the DOS code pages, which spreadsheets still write
		if enc, err := ianaindex.IANA.Encoding(name); err == nil && enc != nil {
			return strings.ToLower(name), enc, nil
		}
		return "", nil, fmt.Errorf(
			"there is no encoding %q; try windows-1252, cp850, iso-8859-2, koi8-r, shift_jis or gbk", name)
	}
	canonical, err := htmlindex.Name(enc)
	return canonical, enc, err
}

// DetectUTF16 returns the encoding of text in UTF-16: with a byte order mark, or with so many Latin letters that every
// other byte is zero. Else it returns nil.
func DetectUTF16(raw []byte) encoding.Encoding {
	if bytes.HasPrefix(raw, []byte("\xff\xfe")) || bytes.HasPrefix(raw, []byte("\xfe\xff")) {
		return unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM)
	}
	const enough = 8 // bytes; fewer are no evidence
	var zeros [2]int // at even and at odd offsets
	head := raw[:min(len(raw), 1<<10)]
	for i, b := range head {
		if b == 0 {
			zeros[i%2]++
		}
	}
	most := len(head) / 2 * 3 / 4 // three quarters of the code units
	switch {
	case len(head) < enough:
	case zeros[1] >= most && zeros[0] == 0:
		return unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	case zeros[0] >= most && zeros[1] == 0:
		return unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	}
	return nil
}

// WholeRunes removes an incomplete last character from head, the first bytes of a file.
func WholeRunes(head []byte) []byte {
	if DetectUTF16(head) != nil {
		return head[:len(head)/2*2]
	}
	for at := len(head) - 1; at >= 0 && at >= len(head)-utf8.UTFMax; at-- {
		if utf8.RuneStart(head[at]) {
			if !utf8.FullRune(head[at:]) {
				return head[:at]
			}
			break
		}
	}
	return head
}

// BOM is a byte order mark in UTF-8.
const BOM = "\uFEFF"
