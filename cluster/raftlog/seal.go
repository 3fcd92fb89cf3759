package raftlog

import (
	"errors"
	"os"
)

// A deleted entry stays in its file until the file is removed, or used again and overwritten that far. To erase
// entries, a purge seals the files, deletes the entries in them, and removes the files. A node at rest does the same to
// free their space.

// Seal makes the log continue in a file that has never had an entry, and returns the last index in the files before
// that one. These are not used again, but removed once their entries are deleted. A restart forgets the seal.
func (f *Files) Seal() (last uint64, err error) {
	f.changes.Lock()
	defer f.changes.Unlock()
	if err := f.sync(); err != nil {
		return 0, err
	}
	f.sealed = f.removed + uint32(len(f.files))
	if f.end > 0 {
		err = f.beginFile()
	} else {
		// The last file has no frame yet, so the log can continue in it. But it may be a reused file that still has old
		// entries, so truncate it.
		f.sealed--
		f.size = 0
		f.unsynced = true
		err = errors.Join(f.files[len(f.files)-1].Truncate(0), f.sync())
	}
	_, last = f.bounds()
	return last, err
}

// RemoveSealed removes the sealed files whose entries are all deleted.
func (f *Files) RemoveSealed() error {
	f.changes.Lock()
	defer f.changes.Unlock()
	return f.removeFiles()
}

// takeReusable takes the oldest file out of the log if it has no entries and isn't sealed.
func (f *Files) takeReusable() *os.File {
	if f.removed < f.sealed {
		return nil
	}
	return f.takeUnused(0)
}

// Seal begins a new file, and returns the last index in the older ones, for EraseSealed.
func (l *Log) Seal() (last uint64, err error) {
	err = l.guard.do("seal the files", func() (err error) {
		last, err = l.store.Seal()
		return err
	})
	return last, err
}

// EraseSealed deletes the entries up to last, which Seal has returned, and removes their files. A snapshot must have
// these entries.
func (l *Log) EraseSealed(last uint64) error {
	if err := l.DeleteRange(0, last); err != nil {
		return err
	}
	return l.guard.do("remove the sealed files", l.store.RemoveSealed)
}
