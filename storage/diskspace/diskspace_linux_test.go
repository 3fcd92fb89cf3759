package diskspace

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

func TestBlocksAreCountedInFragments(t *testing.T) {
	for name, stat := range map[string]syscall.Statfs_t{
		"a local disk":                      {Bsize: 4096, Frsize: 4096},
		"a shared folder of Docker Desktop": {Bsize: 1 << 20, Frsize: 4096},
		"no size of fragments":              {Bsize: 4096},
	} {
		stat.Bavail = 10
		stat.Bfree = 20
		stat.Blocks = 100
		if free, total := bytesOf(&stat); free != 10*4096 || total != 100*4096 {
			t.Errorf("%s: %d of %d bytes are free", name, free, total)
		}
	}
}

func TestMeasure(t *testing.T) {
	dir := t.TempDir()
	if free, total, err := Measure(dir); err != nil || free == 0 || free > total {
		t.Errorf("%d of %d bytes are free: %v", free, total, err)
	}
	if _, _, err := Measure(filepath.Join(dir, "missing")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("a missing folder: %v", err)
	}
}
