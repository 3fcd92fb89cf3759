package importer

import (
	"bufio"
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

// errDamaged is the error for text that is mostly UTF-8 but has some invalid bytes.
var errDamaged = errors.New("UTF-8 with invalid bytes")

// Decode converts text to UTF-8. It detects UTF-8 and UTF-16; anything else is read in the named encoding (those
// that browsers know; "" means DefaultEncoding). from is the encoding that was converted, "" for UTF-8. An error
// means that the input is not text, or is in another encoding.
func Decode(raw []byte, named string) (text, from string, err error) {
	var enc encoding.Encoding
	switch {
	case isUTF16(raw) != nil:
		from, enc = "utf-16", isUTF16(raw)
	case utf8.Valid(raw) && !bytes.Contains(raw, []byte{0}):
		return strings.TrimPrefix(string(raw), "\uFEFF"), "", nil
	default:
		if from, enc, err = lookupEncoding(named); err != nil {
			return "", "", err
		}
		if at, damaged := damagedUTF8(raw); damaged && from == DefaultEncoding {
			return "", "", fmt.Errorf("it is %w, the first at offset %d", errDamaged, at)
		}
	}
	decoded, err := enc.NewDecoder().Bytes(raw)
	if err != nil {
		return "", "", fmt.Errorf("read it as %s: %w", from, err)
	}
	if bytes.ContainsFunc(decoded, neverInText) {
		return "", "", fmt.Errorf("it is neither UTF-8 nor %s", from)
	}
	return string(decoded), from, nil
}

// Guessed returns a warning if from is DefaultEncoding, which is only a guess; otherwise "".
func Guessed(from string) string {
	if from != DefaultEncoding {
		return ""
	}
	return "not Unicode and was read as " + from + ": if letters are wrong, name its encoding with --encoding"
}

// UTF8 removes a byte order mark. If the mark indicates UTF-16, the text is converted to UTF-8.
func UTF8(r io.Reader) io.Reader {
	return transform.NewReader(r, unicode.BOMOverride(transform.Nop))
}

// damagedUTF8 reports whether most of what isn't ASCII is valid UTF-8, as in a file that was truncated or put
// together from several. at is the offset of the first invalid byte.
func damagedUTF8(raw []byte) (at int, damaged bool) {
	valid, invalid := 0, 0
	if bytes.HasPrefix(raw, []byte(bom)) {
		valid = len(raw)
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

// neverInText reports whether a rune is a sign of a wrong encoding: a replacement character, or a control
// character.
func neverInText(r rune) bool { return r == utf8.RuneError || r == 0 || r >= 0x80 && r < 0xa0 }

func lookupEncoding(name string) (string, encoding.Encoding, error) {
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

// isUTF16 returns the encoding of text in UTF-16: with a byte order mark, or with so many Latin letters that every
// other byte is zero. Else it returns nil.
func isUTF16(raw []byte) encoding.Encoding {
	if bytes.HasPrefix(raw, []byte("\xff\xfe")) || bytes.HasPrefix(raw, []byte("\xfe\xff")) {
		return unicode.UTF16(unicode.LittleEndian, unicode.ExpectBOM)
	}
	const enough = 8
	var zeros [2]int
	head := raw[:min(len(raw), 1<<10)]
	for i, b := range head {
		if b == 0 {
			zeros[i%2]++
		}
	}
	most := len(head) / 2 * 3 / 4
	switch {
	case len(head) < enough:
	case zeros[1] >= most && zeros[0] == 0:
		return unicode.UTF16(unicode.LittleEndian, unicode.IgnoreBOM)
	case zeros[0] >= most && zeros[1] == 0:
		return unicode.UTF16(unicode.BigEndian, unicode.IgnoreBOM)
	}
	return nil
}

// blank reports whether head is the whole file and contains only white space.
func (in *input) blank(head []byte) bool {
	text, _, err := Decode(head, in.Encoding)
	return len(head) < headBytes && err == nil && strings.TrimSpace(text) == ""
}

// wholeRunes removes an incomplete last character from head, the first bytes of a file.
func wholeRunes(head []byte) []byte {
	if isUTF16(head) != nil {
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

// text streams the input as UTF-8 with Unix line endings. The encoding is detected at the first non-ASCII characters.
// Invalid UTF-8 after that point is passed through, and checkText reports it.
func (in *input) text() io.Reader { return &lineEndReader{r: &textReader{in: in}} }

// textReader converts the encoding, see text.
type textReader struct {
	in      *input
	started bool
	rest    io.Reader // once the encoding is known
}

func (t *textReader) Read(b []byte) (int, error) {
	if t.rest != nil {
		return t.rest.Read(b)
	}
	in := t.in
	head, err := in.raw.Peek(headBytes)
	if len(head) == 0 {
		return 0, err
	}
	if wide := isUTF16(head); wide != nil && !t.started {
		in.from, t.rest = "utf-16", transform.NewReader(in.raw, wide.NewDecoder())
		return t.rest.Read(b)
	}
	t.started = true
	switch ascii := bytes.IndexFunc(head, func(r rune) bool { return r >= utf8.RuneSelf }); {
	case ascii < 0:
		return in.raw.Read(b)
	case ascii > 0:
		return in.raw.Read(b[:min(len(b), ascii)])
	}
	t.rest = in.raw
	if bytes.HasPrefix(head, []byte(bom)) {
		_, err = in.raw.Discard(len(bom))
		return 0, err
	}
	if err == nil {
		head = wholeRunes(head)
	}
	if utf8.Valid(head) {
		return t.rest.Read(b)
	}
	_, from, err := Decode(head, in.Encoding)
	if errors.Is(err, errDamaged) {
		return t.rest.Read(b)
	}
	if err != nil {
		return 0, fmt.Errorf("%w; name its encoding with --encoding", err)
	}
	_, enc, err := lookupEncoding(from)
	in.from, t.rest = from, transform.NewReader(in.raw, enc.NewDecoder())
	return 0, err
}

// bom is a byte order mark in UTF-8.
const bom = "\uFEFF"

// lineEndReader converts the line ends of Windows and old Macs.
type lineEndReader struct {
	r     io.Reader
	after bool // the last byte was a carriage return
}

func (l *lineEndReader) Read(b []byte) (int, error) {
	for {
		n, err := l.r.Read(b)
		if n > 0 && (l.after || bytes.IndexByte(b[:n], '\r') >= 0) {
			out := b[:0]
			for _, c := range b[:n] {
				second := l.after && c == '\n'
				l.after = c == '\r'
				switch {
				case second:
				case l.after:
					out = append(out, '\n')
				default:
					out = append(out, c)
				}
			}
			n = len(out)
		}
		if n > 0 || err != nil || len(b) == 0 {
			return n, err
		}
	}
}

// lines returns the text in a buffered reader, for callers that need to peek.
func (in *input) lines(size int) *bufio.Reader { return bufio.NewReaderSize(in.text(), size) }

// all returns the whole text of a file that is one document.
func (in *input) all(limit int64) (string, error) {
	raw, err := io.ReadAll(io.LimitReader(in.raw, limit+1))
	if err != nil {
		return "", err
	}
	if int64(len(raw)) > limit {
		return "", fmt.Errorf("the file has more than %d bytes", limit)
	}
	text, from, err := Decode(raw, in.Encoding)
	if err != nil {
		return "", fmt.Errorf("%w; repair it, or name its encoding with --encoding", err)
	}
	in.from = from
	return text, nil
}

// checkText returns an error if a text shows that it was decoded with the wrong encoding.
func (in *input) checkText(text string) error {
	switch {
	case !utf8.ValidString(text):
		return errors.New("it has bytes that are not UTF-8; repair the file, or name its encoding with --encoding")
	case in.from != "" && strings.ContainsFunc(text, neverInText):
		return fmt.Errorf("it has characters that %s doesn't have; name the file's encoding with --encoding", in.from)
	}
	return nil
}
