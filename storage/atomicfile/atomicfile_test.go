package atomicfile

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
)

// What survives a power cut is tested in cmd/internal/test/crashmatrix, which has the disks for it.

// onlyFile returns the content of path, and fails if its directory has another file.
func onlyFile(t *testing.T, path string) string {
	t.Helper()
	entries, err := os.ReadDir(filepath.Dir(path))
	if err != nil || len(entries) != 1 {
		t.Fatalf("the directory has %v (%v), want one file", entries, err)
	}
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(content)
}

func TestAFailedWriteKeepsTheOldFile(t *testing.T) {
	failure := errors.New("failed on purpose")
	for name, c := range map[string]struct {
		content      io.Reader
		beforeRename func() error
	}{
		"the content breaks off": {content: io.MultiReader(strings.NewReader("half"), iotest.ErrReader(failure))},
		"the failpoint fails":    {content: strings.NewReader("new"), beforeRename: func() error { return failure }},
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "file")
			if err := Write(path, strings.NewReader("old"), Options{Mode: 0o600}); err != nil {
				t.Fatal(err)
			}
			err := Write(path, c.content, Options{Mode: 0o600, BeforeRename: c.beforeRename})
			if !errors.Is(err, failure) {
				t.Errorf("got the error %v, want %v", err, failure)
			}
			if got := onlyFile(t, path); got != "old" {
				t.Errorf("the file has %q, want the old content", got)
			}
		})
	}
}

func TestALeftoverPassesOnNeitherContentNorMode(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	if err := os.WriteFile(path+".tmp", []byte("what a crash has left"), 0o644); err != nil {
		t.Fatal(err)
	}
	if err := Write(path, strings.NewReader("new"), Options{Mode: 0o600}); err != nil {
		t.Fatal(err)
	}
	if got := onlyFile(t, path); got != "new" {
		t.Errorf("the file has %q, want the new content", got)
	}
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	if mode := info.Mode().Perm(); mode != 0o600 {
		t.Errorf("the mode is %o, want 600", mode)
	}
}

func TestSharedWritesMayOverlap(t *testing.T) {
	path := filepath.Join(t.TempDir(), "file")
	contents := []string{"the first writer's", "the second's"}
	// Neither writer renames before both have written their temporary file.
	var written, done sync.WaitGroup
	written.Add(len(contents))
	waitForBoth := func() error {
		written.Done()
		written.Wait()
		return nil
	}
	for _, content := range contents {
		done.Go(func() {
			options := Options{Mode: 0o600, Shared: true, BeforeRename: waitForBoth}
			err := Write(path, strings.NewReader(content), options)
			if err != nil {
				t.Error(err)
			}
		})
	}
	done.Wait()
	if got := onlyFile(t, path); got != contents[0] && got != contents[1] {
		t.Errorf("the file has %q, want one of %q", got, contents)
	}
}
