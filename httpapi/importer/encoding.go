package importer

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/transform"

	"github.com/snipdb/snipdb/httpapi/importer/internal/textenc"
)

// DefaultEncoding is assumed for text that is not Unicode. It is a superset of Latin-1's printable characters.
const DefaultEncoding = textenc.DefaultEncoding

// Decode converts text to UTF-8. It detects UTF-8 and UTF-16; anything else is read in the named encoding (those
// that browsers know; "" means DefaultEncoding). from is the encoding that was converted, "" for UTF-8. An error
// means that the input is not text, or is in another encoding.
func Decode(raw []byte, named string) (text, from string, err error) {
	return textenc.Decode(raw, named)
}

// UTF8 removes a byte order mark. If the mark indicates UTF-16, the text is converted to UTF-8.
func UTF8(r io.Reader) io.Reader { return textenc.UTF8(r) }

// Guessed returns a warning if from is DefaultEncoding, which is only a guess; otherwise "".
func Guessed(from string) string {
	if from != DefaultEncoding {
		return ""
	}
	return "not Unicode and was read as " + from + ": if letters are wrong, name its encoding with --encoding"
}

// blank reports whether head is the whole file and contains only white space.
func (in *input) blank(head []byte) bool {
	text, _, err := Decode(head, in.Encoding)
	return len(head) < headBytes && err == nil && strings.TrimSpace(text) == ""
}

// text streams the input as UTF-8 with Unix line endings. The encoding is detected at the first non-ASCII characters.
// Invalid UTF-8 after that point is passed through, and checkText reports it.
func (in *input) text() io.Reader { return textenc.WithUnixLineEnds(&textReader{in: in}) }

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
	if wide := textenc.DetectUTF16(head); wide != nil && !t.started {
		in.from = "utf-16"
		t.rest = transform.NewReader(in.raw, wide.NewDecoder())
		return t.rest.Read(b)
	}
	t.started = true
	// ASCII says nothing about the encoding, so pass it through until the head begins with another byte.
	switch ascii := bytes.IndexFunc(head, func(r rune) bool { return r >= utf8.RuneSelf }); {
	case ascii < 0:
		return in.raw.Read(b)
	case ascii > 0:
		return in.raw.Read(b[:min(len(b), ascii)])
	}
	t.rest = in.raw
	if bytes.HasPrefix(head, []byte(textenc.BOM)) {
		_, err = in.raw.Discard(len(textenc.BOM))
		return 0, err
	}
	if err == nil { // the file goes on, so the head may end inside a character
		head = textenc.WholeRunes(head)
	}
	if utf8.Valid(head) {
		return t.rest.Read(b)
	}
	_, from, err := Decode(head, in.Encoding)
	if errors.Is(err, textenc.ErrDamaged) { // checkText then fails only the records with invalid bytes
		return t.rest.Read(b)
	}
	if err != nil {
		return 0, fmt.Errorf("%w; name its encoding with --encoding", err)
	}
	_, enc, err := textenc.Lookup(from)
	in.from = from
	t.rest = transform.NewReader(in.raw, enc.NewDecoder())
	return 0, err
}

// lines returns the text in a buffered reader, for callers that need to peek.
func (in *input) lines(size int) *bufio.Reader { return bufio.NewReaderSize(in.text(), size) }

// all returns the whole text of a file that is one document.
func (in *input) all(maxBytes int64) (string, error) {
	raw, err := io.ReadAll(io.LimitReader(in.raw, maxBytes+1))
	if err != nil {
		return "", err
	}
	if int64(len(raw)) > maxBytes {
		return "", fmt.Errorf("the file has more than %d bytes", maxBytes)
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
	case in.from != "" && strings.ContainsFunc(text, textenc.NeverInText):
		return fmt.Errorf("it has characters that %s doesn't have; name the file's encoding with --encoding", in.from)
	}
	return nil
}
