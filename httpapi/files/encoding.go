package files

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/textenc"
)

// ErrEncoding is the error of a file that has bytes which are invalid in its encoding.
var ErrEncoding = textenc.ErrInvalid

// UTF8 removes a byte order mark. If the mark indicates UTF-16, the text is converted to UTF-8.
func UTF8(r io.Reader) io.Reader { return textenc.Unchecked(r, "") }

// labels returns what is known of the file's encoding. declared is what the file says, or "".
func (in *input) labels(declared string) textenc.Labels {
	l := textenc.Labels{Shared: in.Encoding, Declared: declared}
	if !in.single {
		return l
	}
	l.Own = in.Encoding
	// HTTP libraries add a charset unasked, such as "binary", so it has no more weight than a declaration.
	if textenc.IsUTF8(in.Charset) {
		l.Shared = in.Charset
	} else if _, _, err := textenc.Lookup(in.Charset); err == nil || errors.Is(err, textenc.ErrUnsupported) {
		l.Declared = cmp.Or(declared, in.Charset)
	}
	return l
}

// preview returns the first bytes of a file as text, which may have invalid bytes.
func (in *input) preview(head []byte) []byte {
	l := in.labels("")
	// Neither reader can fail.
	text, _ := io.ReadAll(textenc.Unchecked(bytes.NewReader(head), cmp.Or(l.Own, l.Declared)))
	return text
}

// lines streams the input as UTF-8 with Unix line ends, through a buffer of this size. The file is checked first, so
// that invalid bytes refuse all of it. In a file that can't be read twice, late ones only end the reading.
func (in *input) lines(size int) (*bufio.Reader, error) {
	l := in.labels("")
	if l.Declared != "" { // only an upload, which is in memory anyway, can declare the encoding of such a file
		text, err := in.all(limit.MaxInMemory, nil)
		return bufio.NewReaderSize(textenc.WithUnixLineEnds(strings.NewReader(text)), size), err
	}
	var start bytes.Buffer // what the checks have taken from in.raw
	ahead := &limit.Reader{R: in.raw, Left: limit.MaxTextFile, Replay: &start}
	if in.single { // don't keep a pipe waiting
		ahead.Left = size
	}
	check := func(name string) error {
		r := io.MultiReader(bytes.NewReader(start.Bytes()), ahead)
		if in.seekable != nil {
			r = io.NewSectionReader(in.seekable, 0, in.seekable.Size())
		}
		r, in.from = textenc.NewReader(r, name)
		_, err := io.Copy(io.Discard, r)
		return err
	}
	name := l.Own
	err := check(name)
	if errors.Is(err, ErrEncoding) && name == "" && l.Shared != "" {
		name = l.Shared
		err = check(name)
	}
	if err != nil && !errors.Is(err, limit.ErrLarge) {
		return nil, err
	}
	text, _ := textenc.NewReader(io.MultiReader(&start, in.raw), name)
	return bufio.NewReaderSize(textenc.WithUnixLineEnds(text), size), nil
}

// all returns the whole text of a file that is one document. declared finds the encoding that the file declares, and is
// nil if its format can't declare one.
func (in *input) all(maxBytes int64, declared func(raw []byte) string) (text string, err error) {
	raw, err := io.ReadAll(io.LimitReader(in.raw, maxBytes+1))
	switch {
	case err != nil:
	case int64(len(raw)) > maxBytes:
		err = fmt.Errorf("the file has more than %d bytes", maxBytes)
	case declared != nil:
		text, in.from, err = in.labels(declared(raw)).Decode(raw)
	default:
		text, in.from, err = in.labels("").Decode(raw)
	}
	return text, err
}
