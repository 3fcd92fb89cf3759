package files

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/snipdb/snipdb/httpapi/wire"
)

// Result is what ReadFile makes of a file. It can be encoded as JSON.
type Result struct {
	// Documents have their texts in Content, or in Snippets if they have vectors. A document may be too large for one
	// write; see Item.Divide.
	Documents []wire.DocumentInput `json:"documents"`
	// Failures are the records, or the files of an archive, that could not be read.
	Failures []Failure `json:"failures,omitempty"`
	// LeftOut is what the file has and the documents don't, sorted by What.
	LeftOut []Omission `json:"left_out,omitempty"`
	// Notes are sentences about decisions that the user may want to know of, such as the field that is taken as text.
	Notes []string `json:"notes,omitempty"`

	places []place // of Documents; whole items would double the memory of a table
}

type place struct {
	path     string
	lines    []int
	exported bool
}

// Item returns one of Documents, with what an upload records of it.
func (r *Result) Item(i int) Item {
	return Item{Doc: r.Documents[i], Path: r.places[i].path, Lines: r.places[i].lines, Exported: r.places[i].exported}
}

// Failure is a part of a file that could not be read.
type Failure struct {
	// Number is the position of the failed record in the file: see Item.Number.
	Number int    `json:"number"`
	ID     string `json:"id,omitempty"`
	Detail string `json:"detail"`
	// HasNoText is set for ErrNoText, and NeedsEncoding for ErrEncoding.
	HasNoText     bool `json:"-"`
	NeedsEncoding bool `json:"-"`
}

// Omission counts the parts of one kind that were left out: 3 "pictures".
type Omission struct {
	What  string `json:"what"`
	Count int    `json:"count"`
}

const (
	// maxResultBytes bounds the documents that ReadFile holds in memory.
	maxResultBytes = 256 << 20
	// maxFailures is how many failures ReadFile lists. It counts the others in LeftOut.
	maxFailures = 1000
)

// ReadFile returns the documents of one file or archive. name determines the format and the ids, and may have folders
// in it. An error means that the file is damaged, of an unknown format or beyond a limit. Its text is for the user.
func ReadFile(name string, data []byte, o Options) (*Result, error) {
	return ReadFileWithin(name, data, o, maxResultBytes)
}

// ErrResultTooLarge means that the documents of a file exceed the memory that they may take.
var ErrResultTooLarge = errors.New("its documents are too large")

// ReadFileWithin is ReadFile for documents of at most maxBytes. With more, it stops early with ErrResultTooLarge.
func ReadFileWithin(name string, data []byte, o Options, maxBytes int) (*Result, error) {
	if err := o.check(); err != nil {
		return nil, err
	}
	f := newFiles(o)
	f.single = !o.InFolder
	f.file = name
	source := f.source(func() error {
		return f.seekable(name, io.NewSectionReader(bytes.NewReader(data), 0, int64(len(data))))
	})
	result := &Result{Documents: []wire.DocumentInput{}}
	held := 0 // bytes
	for item := range source.Items {
		var stopped *inputError
		switch {
		case errors.As(item.Err, &stopped):
			return nil, stopped.error
		case RefusesFile(item.Err):
			return nil, item.Err
		case errors.Is(item.Err, ErrSkip):
			f.remarks.LeaveOut("records without a text", 1)
		case item.Err != nil && len(result.Failures) == maxFailures:
			f.remarks.LeaveOut("further records that can't be read", 1)
		case item.Err != nil:
			result.Failures = append(result.Failures, Failure{
				Number: item.Number, ID: item.Doc.ID, Detail: item.Err.Error(),
				HasNoText: errors.Is(item.Err, ErrNoText), NeedsEncoding: errors.Is(item.Err, ErrEncoding),
			})
		default:
			held += item.Size()
			if held > maxBytes {
				return nil, fmt.Errorf("%w: more than %d MiB", ErrResultTooLarge, maxBytes>>20)
			}
			result.Documents = append(result.Documents, item.Doc)
			result.places = append(result.places, place{item.Path, item.Lines, item.Exported})
		}
	}
	for reason, n := range source.PassedOver {
		f.remarks.LeaveOut("files: "+reason, n)
	}
	for _, what := range slices.Sorted(maps.Keys(source.LeftOut)) {
		result.LeftOut = append(result.LeftOut, Omission{what, source.LeftOut[what]})
	}
	result.Notes = slices.Sorted(maps.Keys(source.Notes))
	return result, nil
}

// Size estimates the memory that the item's document takes, in bytes.
func (i Item) Size() int {
	const overhead = 256
	doc := &i.Doc
	n := overhead + len(doc.ID) + len(doc.Title) + len(doc.Metadata) + length(doc.Content)
	for _, s := range doc.Snippets {
		n += snippetOverhead + len(s.Content) + 4*len(s.Vector) + len(s.VectorBase64)
	}
	return n
}

// inputError is an ErrInput with its cause.
type inputError struct{ error }

func (e *inputError) Error() string   { return ErrInput.Error() + ": " + e.error.Error() }
func (e *inputError) Unwrap() []error { return []error{ErrInput, e.error} }

// length returns the bytes of all texts together.
func length(texts []string) (n int) {
	for _, text := range texts {
		n += len(text)
	}
	return n
}
