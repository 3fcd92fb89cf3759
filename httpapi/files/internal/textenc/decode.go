package textenc

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// BOM is a byte order mark in UTF-8.
const BOM = "\uFEFF"

// ErrInvalid is the error for bytes that are no text in the encoding in which they are read.
var ErrInvalid = errors.New("name its encoding with --encoding")

var errUnnamed = fmt.Errorf("%w, such as windows-1252 for a file from Excel", ErrInvalid)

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
	if marked, ok := markOf(head); ok {
		from = marked
	}
	_, enc, _ := Lookup(name)
	decoder := unicode.BOMOverride(enc.NewDecoder())
	if strings.HasPrefix(from, "utf-16") {
		decoder = strictUTF16{decoder}
	}
	return transform.NewReader(transform.NewReader(raw, decoder), &validator{from: from}), from
}

// markOf returns the encoding of the byte order mark that a text begins with: "utf-16", or "" for UTF-8.
func markOf(head []byte) (name string, ok bool) {
	if bytes.HasPrefix(head, []byte("\xff\xfe")) || bytes.HasPrefix(head, []byte("\xfe\xff")) {
		return "utf-16", true
	}
	return "", bytes.HasPrefix(head, []byte(BOM))
}

// strictUTF16 fails where its decoder writes a U+FFFD that the input doesn't have, as for half of a surrogate pair.
type strictUTF16 struct{ transform.Transformer }

func (s strictUTF16) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	nDst, nSrc, err = s.Transformer.Transform(dst, src, atEOF)
	written := bytes.Count(src[:nSrc], []byte("\xfd\xff")) + bytes.Count(src[:nSrc], []byte("\xff\xfd"))
	if bytes.Count(dst[:nDst], []byte("\uFFFD")) > written {
		return 0, 0, fmt.Errorf("it is not valid UTF-16 text; %w", errUnnamed)
	}
	return nDst, nSrc, err
}

// embeddedUTF16 matches UTF-16 inside another text: a Latin letter, a line end of Windows, or the end of a Greek,
// Cyrillic, Hebrew or Arabic word. It doesn't match the NULs that SQL Server writes for empty cells, or a crash leaves.
var embeddedUTF16 = regexp.MustCompile(`\x00[\w .]\x00|\r\x00\n|[\x03-\x06][ \n]\x00`)

// validator passes UTF-8 through, until it meets a sign of the wrong encoding.
type validator struct {
	transform.NopResetter
	from  string
	lines int
	tail  []byte // the end of the last chunk, in which a match of embeddedUTF16 may begin
}

func (v *validator) Transform(dst, src []byte, atEOF bool) (nDst, nSrc int, err error) {
	if len(src) <= len(dst) && utf8.Valid(src) { // this is many times faster than UTF8Validator
		nDst, nSrc = copy(dst, src), len(src)
	} else {
		nDst, nSrc, err = encoding.UTF8Validator.Transform(dst, src, atEOF)
	}
	valid := dst[:nDst]
	// Two encodings can pass for UTF-8. ISO 2022 has this escape, and UTF-16 a NUL by the end of its first line.
	valid, _, _ = bytes.Cut(valid, []byte("\x1b$"))
	if at := bytes.IndexByte(valid, 0); at >= 0 && v.lines == 0 && !bytes.Contains(valid[:max(at-1, 0)], []byte("\n")) {
		return 0, 0, fmt.Errorf("line 1 has a NUL character, as UTF-16 has; remove it, or %w, such as utf-16le",
			ErrInvalid)
	}
	v.tail = append(v.tail[:copy(v.tail, v.tail[max(len(v.tail)-2, 0):])], valid...)
	if bytes.IndexByte(v.tail, 0) >= 0 {
		if at := embeddedUTF16.FindIndex(v.tail); at != nil {
			before := valid[:max(at[0]-(len(v.tail)-len(valid)), 0)]
			return 0, 0, fmt.Errorf("line %d has UTF-16 inside another encoding, as PowerShell's >> appends it; "+
				"save the whole file in one encoding", v.lines+bytes.Count(before, []byte("\n"))+1)
		}
	}
	if v.from != "" && !strings.HasPrefix(v.from, "utf-16") {
		if at := bytes.IndexFunc(valid, isUnassigned); at >= 0 {
			valid = valid[:at]
		}
	}
	v.lines += bytes.Count(valid, []byte("\n"))
	if len(valid) < nDst || errors.Is(err, encoding.ErrInvalidUTF8) {
		return 0, 0, fmt.Errorf("line %d is not valid %s text; %w", v.lines+1, cmp.Or(v.from, "UTF-8"), errUnnamed)
	}
	return nDst, nSrc, err
}

// isUnassigned reports whether decoders write a rune for a byte that has no letter: U+FFFD, or a C1 control character.
func isUnassigned(r rune) bool { return r == utf8.RuneError || r >= 0x80 && r < 0xa0 }
