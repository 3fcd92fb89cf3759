package store

import (
	"slices"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/wire"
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
		item := files.Item{Lines: c.lines}
		files.SetMetadata(&item.Doc, "note", strings.Repeat("x", c.metadataBytes))
		(&Source{ID: "s", Tracked: true}).Origin(&item).AddTo(&item.Doc)
		if got := OriginOf(&wire.Document{Metadata: item.Doc.Metadata}); got.Source != "s" || got.Lines != c.want {
			t.Errorf("%s: the source is %q, and the lines are %.40q", name, got.Source, got.Lines)
		}
	}
}
