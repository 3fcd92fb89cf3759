package ingest

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"iter"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/files/store"
)

// errChanged refuses a file whose documents may not be those of its hash, or may differ from pass to pass.
var errChanged = errors.New("the file has changed while it was read; import it again")

// localFile is a file on disk. --watch keeps it from run to run while its size and its time stay the same.
type localFile struct {
	files.File
	sha256 string
	// documents and reported count for the progress.
	documents, reported int
}

// hash returns the file's SHA-256, or "" if it can't be read. The parser then reports why.
func (f *localFile) hash() string {
	if f.sha256 != "" {
		return f.sha256
	}
	file, err := f.Open()
	if err != nil {
		return ""
	}
	defer file.Close()
	h := sha256.New()
	// The buffer of io.Copy would take most of the time of a folder of small files.
	if _, err := io.CopyBuffer(h, struct{ io.Reader }{file}, make([]byte, min(f.Size+1, 256<<10))); err != nil {
		return ""
	}
	f.sha256 = hex.EncodeToString(h.Sum(nil))
	return f.sha256
}

// fileReader yields the documents of a file as often as package store asks. It keeps them in memory, unless they take
// more than maxHeldBytes. Then it parses the file again for each pass.
type fileReader struct {
	*namedImport
	file    *localFile
	options files.Options

	held   []parsed
	isHeld bool
	// isCounted is set once the report has the parser's remarks.
	isCounted bool
}

// parsed is a document, or why it can't be read.
type parsed struct {
	doc *files.Document
	err error
}

func (r *fileReader) documents(yield func(*files.Document, error) bool) {
	if !r.isCounted {
		r.isCounted = true
		r.scan()
	}
	if r.isHeld {
		for _, p := range r.held {
			if !yield(p.doc, p.err) {
				return
			}
		}
		return
	}
	if r.file.HasChanged() {
		yield(&files.Document{}, &store.FileError{Err: errChanged})
		return
	}
	for p := range r.parse(r.job.withMetadata(r.file.Read(r.options)).Items) {
		if !yield(p.doc, p.err) {
			return
		}
	}
}

// scan reads the whole file, and adds the parser's remarks to the report.
func (r *fileReader) scan() {
	source := r.job.withMetadata(r.file.Read(r.options))
	size, documents := 0, 0
	counted := func(yield func(files.Item) bool) {
		for item := range r.creating(source.Items) {
			size += item.Size()
			r.count(func(report *Report) {
				if errors.Is(item.Err, files.ErrSkip) {
					report.Skipped++
				} else if item.Err == nil && item.From != "" {
					report.Converted[item.From]++
				}
			})
			if !yield(item) {
				return
			}
		}
	}
	for p := range r.parse(counted) {
		documents++
		if r.held = append(r.held, p); size > maxHeldBytes {
			r.held = nil
		}
	}
	r.isHeld = size <= maxHeldBytes
	r.dimension = source.Dimension()
	r.count(func(report *Report) {
		r.file.documents, r.file.reported = documents, 0
		addCounts(report.PassedOver, source.PassedOver)
		addCounts(report.LeftOut, source.LeftOut)
		addCounts(report.Notes, source.Notes)
	})
}

func addCounts(to, from map[string]int) {
	for what, n := range from {
		to[what] += n
	}
}

// parse turns items into what store.File.Documents yields.
func (r *fileReader) parse(items iter.Seq[files.Item]) iter.Seq[parsed] {
	return func(yield func(parsed) bool) {
		hasDocuments := false
		for item := range items {
			if errors.Is(item.Err, files.ErrSkip) {
				continue
			}
			hasDocuments = true
			doc, err := item.Divide()
			if err != nil {
				doc = files.Document{Number: item.Number, HasNoText: errors.Is(err, files.ErrNoText)}
				doc.First.ID = item.Doc.ID
			}
			if files.RefusesFile(err) {
				err = &store.FileError{Err: err}
			}
			if err = cmp.Or(r.interrupted(), err); !yield(parsed{&doc, err}) || r.interrupted() != nil {
				return
			}
		}
		if hasDocuments && (r.file.hash() == "" || r.file.HasChanged()) {
			yield(parsed{&files.Document{}, &store.FileError{Err: errChanged}})
		}
	}
}
