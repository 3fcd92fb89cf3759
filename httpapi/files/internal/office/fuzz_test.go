package office_test

import (
	"encoding/json"
	"slices"
	"testing"
	"unicode/utf8"

	"github.com/snipdb/snipdb/httpapi/files"
	. "github.com/snipdb/snipdb/httpapi/files/internal/officetest"
)

// FuzzParts mutates one file inside an Office or EPUB archive. Mutating the zip archive itself would only produce
// checksum errors.
func FuzzParts(f *testing.F) {
	archives := [][]string{WordParts(wordBody), ExcelParts(recordSheet, otherSheet), slideParts, bookParts,
		NumberedParts(wordMarkup + wordClauses + wordMerged), deckParts(slideShapes), drawnWorkbook()}
	for file, parts := range archives {
		for part := range len(parts) / 2 {
			f.Add(uint(file), uint(part), parts[2*part+1])
		}
	}
	f.Fuzz(func(t *testing.T, file, part uint, content string) {
		parts := slices.Clone(archives[file%uint(len(archives))])
		parts[part%uint(len(parts)/2)*2+1] = content
		result, err := files.ReadFile("f", []byte(ZipOf(t, parts...)), files.Options{Window: 64})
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
