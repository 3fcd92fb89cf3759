// Package storagetest gives the tests of other layers an empty store quickly.
package storagetest

import (
	"io/fs"
	"os"
	"sync"
	"testing/fstest"

	"github.com/snipdb/snipdb/storage"
)

// emptyStore has the files of a store without data, once a test has needed them.
var emptyStore struct {
	mu    sync.Mutex
	files fstest.MapFS
}

// OpenEmpty is storage.OpenStore for a new directory. Only the first call creates a store, and the others copy it.
// Creating one takes longer than most tests, because RocksDB writes and parses all options for each new column family.
func OpenEmpty(dir string, o storage.Options, shared *storage.Shared) (*storage.Store, error) {
	if err := writeEmptyStore(dir, shared); err != nil {
		return nil, err
	}
	return storage.OpenStore(dir, o, shared)
}

func writeEmptyStore(dir string, shared *storage.Shared) error {
	emptyStore.mu.Lock()
	defer emptyStore.mu.Unlock()
	if emptyStore.files != nil {
		return os.CopyFS(dir, emptyStore.files)
	}
	store, err := storage.OpenStore(dir, storage.Options{Profile: storage.Small}, shared)
	if err != nil {
		return err
	}
	if err := store.Close(); err != nil {
		return err
	}
	created := os.DirFS(dir)
	files := fstest.MapFS{}
	err = fs.WalkDir(created, ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files[name] = new(fstest.MapFile)
			files[name].Data, err = fs.ReadFile(created, name)
		}
		return err
	})
	if err == nil {
		emptyStore.files = files
	}
	return err
}
