package store

import (
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/storage/snippet"
)

func TestLinesAreRecordedOnlyIfThereIsRoom(t *testing.T) {
	many := slices.Repeat([]int{12345}, maxLines)
	for name, c := range map[string]struct {
		lines         []int
		metadataBytes int
		want          string
	}{
		"a few":          {[]int{1, 14, 30}, 100, "1,14,30"},
		"none":           {nil, 100, ""},
		"too many":       {append(many, 12346), 100, ""},
		"large metadata": {many, snippet.OldMetadataBytes - 1000, ""},
	} {
		doc := files.NewDocument("", snippet.Owner{}, "", nil, make([]string, len(c.lines)))
		doc.Lines = c.lines
		files.SetMetadata(&doc.First, "note", strings.Repeat("x", c.metadataBytes))
		new(Source).Mark(doc, "a.md")
		if got := OriginOf("", snippet.Owner{}, doc.First.Metadata); got.File != "a.md" || got.Lines != c.want {
			t.Errorf("%s: the file is %q, and the lines are %.40q", name, got.File, got.Lines)
		}
	}
}
