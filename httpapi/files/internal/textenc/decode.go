package textenc

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/htmlindex"
	"golang.org/x/text/encoding/ianaindex"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// BOM is a byte order mark in UTF-8.
const BOM = "\uFEFF"

// ErrInvalid is the error for bytes that are no text in the encoding in which they are read.
var ErrInvalid = errors.New("name its encoding with --encoding, such as windows-1252 for a file from Excel")

// Lookup returns the encoding that browsers know by a name, and its canonical name. For UTF-8 and "", that name is "",
// and the encoding changes nothing. So it is with an error.
func Lookup(name string) (string, encoding.Encoding, error) {
	enc, err := htmlindex.Get(cmp.Or(name, "utf-8"))
	if err != nil { // IANA also has the DOS code pages, which spreadsheets still write
		if enc, err := ianaindex.IANA.Encoding(name); err == nil && enc != nil {
			return strings.ToLower(name), enc, nil
		}
		return "", encoding.Nop, fmt.Errorf(
			"there is no encoding %q; try windows-1252, cp850, iso-8859-2, koi8-r, shift_jis or gbk", name)
	}
	if enc == unicode.UTF8 {
		return "", encoding.Nop, nil
	}
	canonical, err := htmlindex.Name(enc)
	return canonical, enc, err
}

// Unchecked converts text to UTF-8 from the encoding of its byte order mark, or else from the named one.
func Unchecked(r io.Reader, name string) io.Reader {
	_, enc, _ := Lookup(name)
	return transform.NewReader(r, unicode.BOMOverride(enc.NewDecoder()))
}

// NewReader is like Unchecked, but fails with ErrInvalid. from is the encoding that is converted, "" for UTF-8.
func NewReader(r io.Reader, name string) (text io.Reader, from string) {
	raw := bufio.NewReader(r)
	head, _ := raw.Peek(len(BOM)) // an error comes again with the next read
	from, _, _ = Lookup(name)
	switch {
	case bytes.HasPrefix(head, []byte(BOM)):
		from = ""
	case bytes.HasPrefix(head, []byte("\xff\xfe")), bytes.HasPrefix(head, []byte("\xfe\xff")):
		from = "utf-16"
	}
	return transform.NewReader(Unchecked(raw, name), &validator{from: from}), from
}

// Decode is NewReader for a whole text.
func Decode(raw []byte, name string) (text, from string, err error) {
	r, from := NewReader(bytes.NewReader(raw), name)
	var out strings.Builder
	out.Grow(len(raw))
	_, err = io.Copy(&out, r)
	return out.String(), from, err
}

// DecodeDeclared decodes a page or a part of a message in the encoding that it declares. Declarations outlive
// conversions, so a text that isn't valid in that encoding is read as UTF-8, or else in the named one.
func DecodeDeclared(raw []byte, declared, named string) (text, from string, err error) {
	_, enc, _ := Lookup(declared)
	_, acceptsAnything := enc.(*charmap.Charmap)
	names := []string{declared, "", named}
	if acceptsAnything {
		names = []string{"", declared, named}
	}
	for _, name := range names {
		if text, from, err = Decode(raw, name); err == nil {
			break
		}
	}
	return text, from, err
}

// validator passes UTF-8 through, until it meets a sign of the wrong encoding.
type validator struct {
	transform.NopResetter
	from  string
	lines int
}

func (v *validator) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	nDst, nSrc, err = encoding.UTF8Validator.Transform(dst, src, atEOF)
	valid := dst[:nDst]
	// Two encodings can pass for UTF-8. ISO-2022-JP has this escape, and UTF-16 a NUL by the end of its first line.
	valid, _, _ = bytes.Cut(valid, []byte("\x1b$B"))
	if at := bytes.IndexByte(valid, 0); at >= 0 && v.lines == 0 && !bytes.Contains(valid[:max(at-1, 0)], []byte("\n")) {
		return 0, 0, fmt.Errorf("line 1 has a NUL character, as UTF-16 has; remove it, or %w", ErrInvalid)
	}
	if v.from != "" {
		if at := bytes.IndexFunc(valid, isUnassigned); at >= 0 {
			valid = valid[:at]
		}
	}
	v.lines += bytes.Count(valid, []byte("\n"))
	if len(valid) < nDst || errors.Is(err, encoding.ErrInvalidUTF8) {
		return 0, 0, fmt.Errorf("line %d is not valid %s text; %w", v.lines+1, cmp.Or(v.from, "UTF-8"), ErrInvalid)
	}
	return nDst, nSrc, err
}

// isUnassigned reports whether decoders write a rune for a byte that has no letter: U+FFFD, or a C1 control character.
func isUnassigned(r rune) bool { return r == utf8.RuneError || r >= 0x80 && r < 0xa0 }
