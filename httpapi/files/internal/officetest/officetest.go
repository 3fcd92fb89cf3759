// Package officetest builds Word and Excel files for the tests of package office and of the importer. A file is a list
// of parts, as pairs of name and content, which a test can change before ZipOf packs them.
package officetest

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io"
	"strings"
	"testing"
)

// ZipOf returns a zip archive of files, given as pairs of name and content.
func ZipOf(tb testing.TB, files ...string) string {
	tb.Helper()
	var b bytes.Buffer
	w := zip.NewWriter(&b)
	for i := 0; i < len(files); i += 2 {
		file, err := w.Create(files[i])
		if err == nil {
			_, err = io.WriteString(file, files[i+1])
		}
		if err != nil {
			tb.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		tb.Fatal(err)
	}
	return b.String()
}

// Relationships returns a part with relationships, given as pairs of kind and target. Their ids are r1, r2 and so on.
func Relationships(pairs ...string) string {
	var out strings.Builder
	out.WriteString("<Relationships>")
	for i := 0; i < len(pairs); i += 2 {
		fmt.Fprintf(&out, `<Relationship Id="r%d" Type="http://example.org/%s" Target="%s"/>`,
			i/2+1, pairs[i], pairs[i+1])
	}
	return out.String() + "</Relationships>"
}
