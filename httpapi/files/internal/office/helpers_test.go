package office_test

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/files"
	. "github.com/snipdb/snipdb/httpapi/files/internal/officetest"
)

// remarked imports a file. It returns a line "id|title|snippets|metadata" for each document, with ¶ between snippets
// and ⏎ for a line break, and a last line for what is left out.
func remarked(t *testing.T, name, content string) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	source, err := files.Open(file, files.Options{})
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for item := range source.Items {
		doc := item.Doc
		line := fmt.Sprintf("%s|%s|%s|%s", doc.ID, doc.Title, strings.Join(doc.Content, "¶"), []byte(doc.Metadata))
		if item.Err != nil {
			line = "error: " + item.Err.Error()
		}
		lines = append(lines, strings.ReplaceAll(line, "\n", "⏎"))
	}
	if len(source.LeftOut) > 0 {
		lines = append(lines, "left out: "+strings.TrimPrefix(fmt.Sprint(source.LeftOut), "map"))
	}
	return strings.Join(lines, "\n")
}

// read is like remarked, without the line for what is left out.
func read(t *testing.T, name, content string) string {
	t.Helper()
	documents, _, _ := strings.Cut(remarked(t, name, content), "\nleft out: ")
	return documents
}

// shownText returns the snippets of a file that is one document, and what is left out.
func shownText(t *testing.T, name string, parts []string) string {
	t.Helper()
	document, leftOut, _ := strings.Cut(remarked(t, name, ZipOf(t, parts...)), "\n")
	fields := strings.SplitN(document, "|", 3)
	text, _, _ := strings.Cut(fields[len(fields)-1], `|{"format"`)
	return strings.TrimSpace(text + " " + leftOut)
}

func gzipOf(t *testing.T, text string) string {
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	_, err := w.Write([]byte(text))
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return compressed.String()
}
