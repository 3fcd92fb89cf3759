package pdf

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
)

// This file makes the copy of a file that pdftops reads. Each change keeps its length, so that all offsets in the file
// stay valid. The changes don't parse the file and may also hit a text, so pdftotext reads the original.

// copyForPrinting returns the name of a temporary file, which the caller must remove.
func copyForPrinting(file string) (string, error) {
	original, err := os.Open(file)
	if err != nil {
		return "", err
	}
	defer original.Close()
	printed, err := os.CreateTemp("", "snipctl-*.pdf")
	if err != nil {
		return "", err
	}
	err = copyWithoutImages(printed, original)
	err = cmp.Or(err, printed.Close())
	if err == nil {
		err = makeStrikeOutsPrintable(printed.Name())
	}
	if err != nil {
		_ = os.Remove(printed.Name())
		return "", err
	}
	return printed.Name(), nil
}

// copyWithoutImages copies a file, and gives its images a subtype that poppler doesn't know and therefore skips.
// pdftops has no option for that, and takes a second and 100 MB to decode one scanned page in JPEG 2000.
//
// An image is a stream, so its dictionary is never compressed or encrypted.
func copyWithoutImages(to io.Writer, from io.Reader) error {
	const subtype, unknown = "Image", "Other"
	const endsName = " \t\r\n/>" // unlike the rest of /ImageMask or /Image1
	in := bufio.NewReader(from)
	out := bufio.NewWriter(to)
	for {
		before, err := in.ReadSlice('/')
		_, _ = out.Write(before) // Flush reports the error
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
			continue
		case errors.Is(err, io.EOF):
			return out.Flush()
		case err != nil:
			return err
		}
		name, _ := in.Peek(len(subtype) + 1) // it is shorter at the end of the file
		if rest, ok := bytes.CutPrefix(name, []byte(subtype)); ok && strings.Contains(endsName, string(rest)) {
			_, _ = in.Discard(len(subtype))
			_, _ = out.WriteString(unknown)
		}
	}
}

var (
	strikeOutAnnotation = regexp.MustCompile(`<<[^<>]*/Subtype\s*/StrikeOut\b[^<>]*>>`)
	annotationFlags     = regexp.MustCompile(`/F\s`)
	annotationType      = regexp.MustCompile(`/Type\s*/Annot\b`)
)

// makeStrikeOutsPrintable sets the flag Print in the strike-out annotations of a file. pdftops draws only those that
// have it. Viewers set it, but some libraries write no flags, and their annotations show on the screen.
//
// The flag takes the place of the optional entry /Type. Annotations in compressed object streams, and those of large
// files, stay as they are.
func makeStrikeOutsPrintable(file string) error {
	const maxSize = 16 << 20 // bytes; the file is read into memory
	info, err := os.Stat(file)
	if err != nil || info.Size() > maxSize {
		return err
	}
	data, err := os.ReadFile(file)
	if err != nil || !bytes.Contains(data, []byte("/StrikeOut")) {
		return err
	}
	data = strikeOutAnnotation.ReplaceAllFunc(data, func(annotation []byte) []byte {
		if annotationFlags.Match(annotation) {
			return annotation
		}
		return annotationType.ReplaceAllFunc(annotation, func(entry []byte) []byte {
			return fmt.Appendf(nil, "%-*s", len(entry), "/F 4")
		})
	})
	return os.WriteFile(file, data, 0o600)
}
