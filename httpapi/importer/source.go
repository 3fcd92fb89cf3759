package importer

import (
	"archive/tar"
	"archive/zip"
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// Item is one document of a source.
type Item struct {
	// Number counts from 1: the line of a file with a document per line, or the place in the input.
	Number int
	// Doc is the document, if Err is nil.
	Doc wire.DocumentInput
	// From is the encoding that the text was converted from, "" if it was UTF-8.
	From string
	// Err is set if this document could not be read. Others may follow.
	Err error
}

// Source yields the documents of an input in a fixed order. It may be ranged
// over once.
type Source struct {
	Items iter.Seq[Item]
	// Share returns how much of the input is done after so many items, 0 to 1; 0 if
	// that is not known.
	Share func(items int) float64
	// PassedOver counts the files that hold no documents, by reason. It grows while Items is read.
	PassedOver map[string]int
}

// listed returns the source of a list of inputs.
func listed[T any](list []T, read func(T) Item) Source {
	return Source{
		Items: func(yield func(Item) bool) {
			for i, one := range list {
				item := read(one)
				item.Number = i + 1
				if !yield(item) {
					return
				}
			}
		},
		Share: func(items int) float64 { return float64(items) / float64(len(list)) },
	}
}

var (
	// ErrInput is the error of the last item if the input can't be read further.
	ErrInput = errors.New("reading stopped")
	// ErrSkip is the error of an item that has nothing to import.
	ErrSkip = errors.New("nothing to import")
	// errNothing is the error of a file that has no documents at all.
	errNothing = errors.New("it has no documents")
	// errStopped ends the reading because nobody wants more items.
	errStopped = errors.New("stopped")
)

// Options say how files are read. The zero value works for most.
type Options struct {
	// Prefix is put in front of every id.
	Prefix string
	// Target is the size of snippets, see Split.
	Target int
	// Encoding is that of files that are not Unicode, see Decode.
	Encoding string
	// Kind is the kind of all files; "" recognises each by its name and content. See Kinds.
	Kind string
	// ID, Title and Text name the fields that hold the id, the title and the text. If empty, common names are tried.
	ID, Title string
	Text      []string
	// DropVectors leaves out the vectors of exports of other databases.
	DropVectors bool
	// Separator is the column separator of tables; 0 detects it.
	Separator rune
	// Dates is the order of ambiguous dates such as 01/02/2024: DayFirst, MonthFirst, or AsText to keep all dates
	// as they are. Decimals is the decimal mark: Point, Comma, or AsText to keep all numbers as they are.
	Dates, Decimals string
}

// check reports a mistake in the options.
func (o *Options) check() error {
	if _, _, err := lookupEncoding(o.Encoding); err != nil {
		return fmt.Errorf("importer: %w", err)
	}
	if o.Kind != "" && kindNamed(o.Kind) == nil {
		return fmt.Errorf("importer: there is no kind of file %q; there are %s", o.Kind, strings.Join(Kinds(), ", "))
	}
	return nil
}

// Open yields the documents of a file, or of all files below a folder, sorted by path. It skips hidden files and files
// of unknown formats.
func Open(name string, o Options) (Source, error) {
	if err := o.check(); err != nil {
		return Source{}, err
	}
	info, err := os.Stat(name)
	if err != nil {
		return Source{}, err
	}
	f := newFiles(o)
	if !info.IsDir() {
		f.single = true
		f.total = info.Size()
		base := filepath.Base(name)
		if !info.Mode().IsRegular() {
			base = "" // a pipe, whose name means nothing
		}
		return f.source(func() error { return f.disk(base, name) }), nil
	}
	if name, err = filepath.EvalSymlinks(name); err != nil {
		return Source{}, err
	}
	found, err := f.list(name)
	if err != nil {
		return Source{}, fmt.Errorf("importer: walk %s: %w", name, err)
	}
	return f.source(func() error {
		for _, file := range found {
			rel, err := filepath.Rel(name, file)
			if err == nil {
				err = f.disk(filepath.ToSlash(rel), file)
			}
			if err != nil {
				return err
			}
		}
		return nil
	}), nil
}

// Stream yields the documents of an input without a name, such as standard input.
func Stream(r io.Reader, o Options) (Source, error) {
	if err := o.check(); err != nil {
		return Source{}, err
	}
	f := newFiles(o)
	f.single = true
	return f.source(func() error { return f.stream("", &stickyEOFReader{r: r}, 0) }), nil
}

// stickyEOFReader keeps returning the first error. A terminal would otherwise wait for more input after the user has
// typed Ctrl-D.
type stickyEOFReader struct {
	r   io.Reader
	err error
}

func (e *stickyEOFReader) Read(b []byte) (n int, err error) {
	if e.err == nil {
		n, e.err = e.r.Read(b)
	}
	return n, e.err
}

// files reads one input, which may have several files.
type files struct {
	Options
	single     bool // the input is one file, and no archive
	passedOver map[string]int
	total      int64        // bytes; 0 if that is not known
	done       atomic.Int64 // bytes

	yield  func(Item) bool
	number int // of the last item
	// stopped is set if nobody wants more items.
	stopped bool
	seen    seenIDs
}

func newFiles(o Options) *files {
	return &files{Options: o, passedOver: map[string]int{}, seen: seenIDs{}}
}

// source returns a Source whose Items calls read, which passes each item to f.yield.
func (f *files) source(read func() error) Source {
	return Source{
		PassedOver: f.passedOver,
		Share: func(int) float64 {
			if f.total == 0 {
				return 0
			}
			return min(1, float64(f.done.Load())/float64(f.total))
		},
		Items: func(yield func(Item) bool) {
			f.yield = yield
			err := read()
			if err == nil && f.number == 0 && !f.single {
				err = fmt.Errorf("there is no file that can be imported (%s)", f.reasons())
			}
			if err != nil && !errors.Is(err, errStopped) {
				yield(Item{Number: f.number + 1, Err: fmt.Errorf("%w: %w", ErrInput, err)})
			}
		},
	}
}

// reasons says why files were passed over.
func (f *files) reasons() string {
	if len(f.passedOver) == 0 {
		return "it is empty"
	}
	var out []string
	for _, reason := range slices.Sorted(maps.Keys(f.passedOver)) {
		out = append(out, fmt.Sprintf("%d %s", f.passedOver[reason], reason))
	}
	return "passed over: " + strings.Join(out, ", ")
}

// hidden reports whether a name is that of a hidden file, an Office lock file or macOS archive metadata.
func hidden(base string) bool {
	return strings.HasPrefix(base, ".") || strings.HasPrefix(base, "~$") || base == "__MACOSX"
}

// list returns the files below dir, sorted by path.
func (f *files) list(dir string) (found []string, err error) {
	err = filepath.WalkDir(dir, func(name string, entry fs.DirEntry, err error) error {
		switch {
		case name == dir:
			return err
		case hidden(entry.Name()):
			f.passedOver["hidden"]++
			if entry.IsDir() {
				return filepath.SkipDir
			}
		case entry.IsDir() && err == nil:
		case !entry.Type().IsRegular() && err == nil:
			f.passedOver["links and special files"]++
		default: // a folder that can't be read gets the error of a file
			found = append(found, name)
			if info, err := entry.Info(); err == nil {
				f.total += info.Size()
			}
		}
		return nil
	})
	slices.Sort(found)
	return found, err
}

// disk reads a file on disk. name is its path below the folder.
func (f *files) disk(name, local string) error {
	file, err := os.Open(local)
	if err != nil {
		return f.fileError(name, err)
	}
	defer file.Close()
	return f.stream(name, &countingFile{file, &f.done}, 0)
}

// countingFile counts the bytes read from a file, for the progress display.
type countingFile struct {
	*os.File
	done *atomic.Int64
}

func (c *countingFile) Read(b []byte) (int, error) {
	n, err := c.File.Read(b)
	c.done.Add(int64(n))
	return n, err
}

// WriteTo overrides os.File's WriteTo, which would bypass the counting Read.
func (c *countingFile) WriteTo(w io.Writer) (int64, error) {
	return io.Copy(w, struct{ io.Reader }{c})
}

const (
	// headBytes is how much of a file is examined to detect its format.
	headBytes = 16 << 10
	// maxArchives is how deeply archives may be nested.
	maxArchives = 3
)

// input is one file that is being read, after it was unpacked.
type input struct {
	*Options
	path string // below the folder or in the archive; "" for a stream without a name
	raw  *bufio.Reader
	from string // the encoding that was converted, as in Item
	pack string // the name of the compression, "" if there is none
	// count is the number of records so far.
	count int
}

// stream reads one file. depth is the number of archives that it is in.
func (f *files) stream(name string, r io.Reader, depth int) error {
	in := &input{Options: &f.Options, path: name, raw: bufio.NewReaderSize(r, headBytes)}
	release, err := in.unpack()
	defer release()
	if err != nil {
		return f.fileError(name, err)
	}
	head, err := in.raw.Peek(headBytes)
	if err != nil && !errors.Is(err, io.EOF) {
		return f.fileError(name, err)
	}
	switch {
	case f.single && in.blank(head):
		return nil // the export of an empty collection
	case isTar(head):
		return f.tar(in, depth+1)
	case bytes.HasPrefix(head, []byte("PK\x03\x04")) && unreadable[extension(in.path)] == "":
		file, ok := r.(*countingFile)
		if !ok || in.pack != "" {
			return f.fileError(name, errors.New("a zip archive is read from a file only; unpack it first"))
		}
		return f.zip(in.path, file, depth+1)
	}
	kind, why := in.detectKind(head, f.single)
	if kind == nil {
		if !f.single && why == nil {
			f.passedOver[orNone(extension(in.path))]++
			return nil
		}
		return f.fileError(in.path, why)
	}
	before := f.number
	err = kind.read(in, func(rec record) bool { return f.record(in, rec) })
	switch {
	case f.stopped:
		return errStopped
	case errors.Is(err, errNothing) && !f.single && f.number == before:
		f.passedOver[fmt.Sprintf("%s without texts", extension(in.path))]++
		return nil
	case err != nil:
		return f.fileError(in.path, err)
	}
	return nil
}

func orNone(extension string) string {
	if extension == "" {
		return "no extension"
	}
	return extension
}

// fileError handles a file that can't be read to its end. In a folder or archive it yields a failed item and returns
// nil, so that the import continues with the next file.
func (f *files) fileError(name string, err error) error {
	if errors.Is(err, errStopped) || f.single {
		return err
	}
	f.number++
	item := Item{Number: f.number, Err: err}
	item.Doc.ID = f.Prefix + name
	if !f.yield(item) {
		return errStopped
	}
	return nil
}

func isTar(head []byte) bool { return len(head) > 262 && string(head[257:262]) == "ustar" }

// inArchive reads a file of an archive.
func (f *files) inArchive(name string, regular bool, depth int, r io.Reader) error {
	name = strings.TrimPrefix(path.Clean("/"+strings.ReplaceAll(name, `\`, "/")), "/")
	switch {
	case slices.ContainsFunc(strings.Split(name, "/"), hidden):
		f.passedOver["hidden"]++
	case !regular:
		f.passedOver["links and special files"]++
	case depth > maxArchives:
		return f.fileError(name, fmt.Errorf("it is in more than %d archives", maxArchives))
	default:
		return f.stream(name, r, depth)
	}
	return nil
}

// within returns the path of a file in an archive. If the archive is the whole input, its name is left out, so its
// files get the same ids as in an unpacked folder.
func (f *files) within(archive, name string) string {
	if f.single {
		return name
	}
	return archive + "/" + name
}

func (f *files) tar(in *input, depth int) error {
	archive, alone := tar.NewReader(in.raw), f.single
	for {
		entry, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return f.fileError(in.path, fmt.Errorf("the archive is damaged: %w", err))
		}
		if entry.Typeflag == tar.TypeDir {
			continue
		}
		name := entry.Name
		if !alone {
			name = f.within(in.path, name)
		}
		f.single = false
		if err := f.inArchive(name, entry.Typeflag == tar.TypeReg, depth, archive); err != nil {
			return err
		}
	}
}

func (f *files) zip(name string, file *countingFile, depth int) error {
	info, err := file.Stat()
	if err != nil {
		return f.fileError(name, err)
	}
	archive, err := zip.NewReader(file, info.Size())
	if err != nil {
		return f.fileError(name, fmt.Errorf("the archive is damaged: %w", err))
	}
	alone := f.single
	f.single = false
	for _, entry := range archive.File {
		if entry.FileInfo().IsDir() {
			continue
		}
		inside := entry.Name
		if entry.NonUTF8 && !utf8.ValidString(inside) { // macOS doesn't say that it is UTF-8
			inside, _ = charmap.CodePage437.NewDecoder().String(inside) // it has a character for every byte
		}
		if !alone {
			inside = f.within(name, inside)
		}
		r, err := entry.Open()
		if err == nil {
			err = f.inArchive(inside, entry.Mode().IsRegular(), depth, r)
			r.Close()
		} else {
			err = f.fileError(inside, err)
		}
		if err != nil {
			return err
		}
		f.done.Add(int64(entry.CompressedSize64))
	}
	return nil
}
