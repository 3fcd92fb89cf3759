package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestCheckNewest(t *testing.T) {
	dir := t.TempDir()
	s := open(t, "file://"+dir)
	create(t, s, 1, files{"1.sst": "first"})
	if err := s.CheckNewest(t.Context(), "c"); err != nil {
		t.Errorf("an intact backup: %v", err)
	}

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.CheckNewest(ended, "c"); !errors.Is(err, context.Canceled) {
		t.Errorf("after the context has ended: %v", err)
	}

	if err := os.RemoveAll(filepath.Join(dir, dataPrefix)); err != nil {
		t.Fatal(err)
	}
	if err := s.CheckNewest(t.Context(), "c"); !errors.Is(err, ErrDamaged) {
		t.Errorf("a backup without its files: %v", err)
	}
}
