package office_test

import (
	"encoding/json"
	"slices"
	"testing"
	"unicode/utf8"

	"github.com/snipdb/snipdb/httpapi/importer"
	. "github.com/snipdb/snipdb/httpapi/importer/internal/officetest"
)

// FuzzParts mutates one file inside an Office or EPUB archive. Mutating the zip archive itself would only produce
// checksum errors.
func FuzzParts(f *testing.F) {
	files := [][]string{WordParts(wordBody), ExcelParts(recordSheet, otherSheet), slideParts, bookParts,
		NumberedParts(wordMarkup + wordClauses + wordMerged), deckParts(slideShapes), drawnWorkbook()}
	for file, parts := range files {
		for part := range len(parts) / 2 {
			f.Add(uint(file), uint(part), parts[2*part+1])
		}
	}
	f.Fuzz(func(t *testing.T, file, part uint, content string) {
		parts := slices.Clone(files[file%uint(len(files))])
		parts[part%uint(len(parts)/2)*2+1] = content
		result, err := importer.ReadFile("f", []byte(ZipOf(t, parts...)), importer.Options{Window: 64})
		if err != nil {
			return
		}
		for _, doc := range result.Documents {
			if doc.ID == "" || !utf8.ValidString(doc.Title) || len(doc.Metadata) > 0 && !json.Valid(doc.Metadata) {
				t.Errorf("got %+v", doc)
			}
		}
	})
}
