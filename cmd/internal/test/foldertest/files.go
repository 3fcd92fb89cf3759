package foldertest

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
)

// Write writes files, given as pairs of path and content. The content "" removes a file.
func (f *Folder) Write(files ...string) {
	f.T.Helper()
	for i := 0; i < len(files); i += 2 {
		name := filepath.Join(f.Dir, files[i])
		err := os.RemoveAll(name)
		if files[i+1] != "" {
			_ = os.MkdirAll(filepath.Dir(name), 0o700) // if this fails, so does WriteFile
			err = os.WriteFile(name, []byte(files[i+1]), 0o600)
		}
		if err != nil {
			f.T.Fatal(err)
		}
	}
}

// Notes writes n files, numbered from 0. name is the format of their names, such as "%d.md".
func (f *Folder) Notes(name string, n int) {
	for i := range n {
		f.Write(fmt.Sprintf(name, i), fmt.Sprintf("Note number %d.", i))
	}
}

// Create writes a file, which may be empty.
func (f *Folder) Create(name string, content []byte) {
	f.T.Helper()
	name = filepath.Join(f.Dir, name)
	_ = os.MkdirAll(filepath.Dir(name), 0o700) // if this fails, so does WriteFile
	if err := os.WriteFile(name, content, 0o600); err != nil {
		f.T.Fatal(err)
	}
}

// Truncate empties a file.
func (f *Folder) Truncate(name string) {
	f.T.Helper()
	if err := os.Truncate(filepath.Join(f.Dir, name), 0); err != nil {
		f.T.Fatal(err)
	}
}

// Move renames a file or subfolder. Both paths are relative to the folder, and may point outside it.
func (f *Folder) Move(from, to string) {
	f.T.Helper()
	to = filepath.Join(f.Dir, to)
	_ = os.MkdirAll(filepath.Dir(to), 0o700) // if this fails, so does Rename
	if err := os.Rename(filepath.Join(f.Dir, from), to); err != nil {
		f.T.Fatal(err)
	}
}

// MoveTo moves the folder itself, and returns it at its new path.
func (f *Folder) MoveTo(name string) *Folder {
	f.Move(".", "../"+name)
	return f.At(filepath.Join(f.Dir, "..", name))
}

// Elsewhere is where CopyTo hides the original folder while a test simulates another machine.
const Elsewhere = "../elsewhere/original"

// CopyTo simulates a partial copy of the folder on another machine. It moves the original to Elsewhere, and returns a
// new folder with the given name. The new folder has only the files for which arrived returns true.
func (f *Folder) CopyTo(name string, arrived func(file string) bool) *Folder {
	f.Move(".", Elsewhere)
	copied := f.At(filepath.Join(f.Dir, "..", name))
	copied.Receive(arrived)
	return copied
}

// Receive continues the copy that CopyTo has begun: it copies the original's files for which arrived returns true.
func (f *Folder) Receive(arrived func(file string) bool) {
	f.T.Helper()
	if err := os.MkdirAll(f.Dir, 0o700); err != nil {
		f.T.Fatal(err)
	}
	original := os.DirFS(filepath.Join(f.Dir, Elsewhere))
	err := fs.WalkDir(original, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || !arrived(name) {
			return err
		}
		content, err := fs.ReadFile(original, name)
		f.Create(name, content)
		return err
	})
	if err != nil {
		f.T.Fatal(err)
	}
}

// ComeBack undoes CopyTo: it deletes the copy, and moves the original back to its path.
func (f *Folder) ComeBack(copied *Folder) {
	copied.Write(".", "")
	f.Move(Elsewhere, ".")
}

// Unmount simulates unmounting a drive from the subfolder dir. It moves the files to ../drive, and leaves dir empty.
func (f *Folder) Unmount(dir string) {
	f.Move(dir, "../drive")
	f.Write(dir+"/x", "x", dir+"/x", "")
}

// Mount undoes Unmount.
func (f *Folder) Mount(dir string) {
	f.Write(dir, "")
	f.Move("../drive", dir)
}

// NumberedRows returns a table without ids, whose rows have the numbers from first to last.
func NumberedRows(first, last int) string {
	var text strings.Builder
	text.WriteString("text\n")
	for i := first; i <= last; i++ {
		fmt.Fprintf(&text, "row %d.\n", i)
	}
	return text.String()
}

// DeleteNotes deletes the files of Notes that have the numbers first to end-1.
func (f *Folder) DeleteNotes(name string, first, end int) {
	for i := first; i < end; i++ {
		f.Write(fmt.Sprintf(name, i), "")
	}
}

// Below returns a predicate for CopyTo that selects the files of Notes whose number is below number, in any subfolder.
func Below(number int) func(file string) bool {
	return func(file string) bool {
		var n int
		_, err := fmt.Sscanf(path.Base(file), "%d.", &n)
		return err == nil && n < number
	}
}
