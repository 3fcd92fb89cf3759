//go:build generator

package bert

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

// TestWriteGeneratedModels writes the input of testdata/generated.py, which runs it.
func TestWriteGeneratedModels(t *testing.T) {
	folder := os.Getenv("BERT_GENERATED")
	if folder == "" {
		t.Fatal("BERT_GENERATED is not set")
	}
	texts, err := json.Marshal(generatedTexts())
	for name, model := range generatedModels() {
		err = errors.Join(err, os.CopyFS(filepath.Join(folder, name), os.DirFS(model.Write(t))))
	}
	if err := errors.Join(err, os.WriteFile(filepath.Join(folder, "texts.json"), texts, 0o644)); err != nil {
		t.Fatal(err)
	}
}
