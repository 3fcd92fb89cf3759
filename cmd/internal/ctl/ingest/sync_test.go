package ingest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/snipdb/snipdb/httpapi/importer"
)

func TestAMovedFolderIsRecognisedByTheHashesOfEarlierReaders(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "a.docx"), []byte("text"), 0o600); err != nil {
		t.Fatal(err)
	}
	files, err := importer.List(dir, importer.Options{})
	if err != nil {
		t.Fatal(err)
	}
	s := newFolderSync(collection{}, origin{Folder: dir}, importer.Options{}, files)
	const released = "bd96c5e7f56fe3bfd4e98a2d21e0b6fe" // by f7ad437
	for hash, want := range map[string]bool{released: true, s.options.Hash(files[0]): true, "other": false} {
		docs := []*storedDocument{{origin: origin{File: "a.docx", Hash: hash}}}
		if got := len(s.cameFromHere(filepath.Join(dir, "gone"), docs)) > 0; got != want {
			t.Errorf("with the hash %s: got %v", hash, got)
		}
	}
}
