package ingest

import (
	"testing"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/wire"
)

func TestARecordIsRecognisedWithoutItsSpeakerAndCells(t *testing.T) {
	stored := &wire.Document{ID: "7", Snippets: []wire.Snippet{{Content: "pays late"}}}
	for text, want := range map[string]bool{
		"pays late":                     true,
		"Ana: pays late":                true,
		"pays late\n\nTown: Leeds":      true,
		"Ana: pays late\n\nTown: Leeds": true,
		"pays late or never":            false,
		"Ana: pays":                     false,
	} {
		item := &files.Item{File: "f.csv", Doc: wire.DocumentInput{ID: "7", Content: wire.Content{text}}}
		if got := (&folderSync{placer: &placer{}}).isEarlierImport(stored, item); got != want {
			t.Errorf("%q: got %v", text, got)
		}
	}
}

func TestARowIsRecognisedWithItsUnparsedVector(t *testing.T) {
	stored := &wire.Document{ID: "7", Metadata: []byte(`{"embedding":"[1,2]"}`)}
	stored.Snippets = []wire.Snippet{{Content: "Ana: pays late\n\nTown: Leeds"}}
	for text, want := range map[string]bool{"pays late": true, "pays": false} {
		doc := wire.DocumentInput{ID: "7", Snippets: []wire.SnippetInput{{Content: text}}}
		item := &files.Item{File: "f.csv", Doc: doc}
		if got := (&folderSync{placer: &placer{}}).isEarlierImport(stored, item); got != want {
			t.Errorf("%q: got %v", text, got)
		}
	}
}
