package sandbox

import (
	"bufio"
	"encoding/gob"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime/debug"
	"slices"
	"syscall"
	"time"

	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/files/internal/pdf"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// The parent writes a job and then its Size bytes of input. The child writes a message for each item, and a last one
// without an item. Then another job may follow. Both run the same program, so the format (gob) needs no version.

type job struct {
	// Name and Options describe the file to parse.
	Name    string
	Options files.Options
	// MaxResult bounds the bytes of the file's documents.
	MaxResult int
	// Split is set if the input is a text to split, and not a file.
	Split *files.SplitOptions

	Size int
	// Temp is the directory for temporary files, which the parent removes after the job.
	Temp string
	// Memory is the limit on address space, and Heap the size from which the child collects garbage eagerly.
	Memory, Heap int64
	Timeout      time.Duration
}

type message struct {
	Item *Item

	// The last message has one of these.
	Notes    []string
	Snippets []string
	Problem  string
	Shortage syscall.Errno
	// Limit is set if the problem is that the documents exceed MaxResult.
	Limit bool
	// Field is as in InputError.
	Field string
}

const (
	// maxStack bounds the stack of a recursive parser. Go's default of 1 GB would use up the memory first.
	maxStack = 64 << 20
	// maxNotes bounds the notes of a file. An archive can have any number of file extensions to list.
	maxNotes = 20
	// exitSignalled is the exit code of a child that has lost one of its programs to a signal from outside.
	exitSignalled = 3
)

// Main runs the jobs from standard input in a child process of a Pool, and returns the exit code.
func Main() int {
	if err := serve(os.Stdin, os.Stdout, parse); err != nil {
		fmt.Fprintln(os.Stderr, "parser:", err)
		return 1
	}
	return 0
}

// parseFunc runs a job. It calls send with each item, and returns the last message.
type parseFunc func(j job, data []byte, send func(Item) error) (message, error)

// serve runs jobs until the parent closes stdin, or ends.
func serve(stdin io.Reader, stdout io.Writer, parse parseFunc) error {
	// The input follows the job on stdin. Given an unbuffered reader, gob would add a buffer and read past the job.
	in := bufio.NewReader(stdin)
	out := bufio.NewWriter(stdout)
	jobs := gob.NewDecoder(in)
	messages := gob.NewEncoder(out)
	debug.SetMaxStack(maxStack)
	// The importer would report a killed program as a fault of the file, or leave out what that program adds.
	pdf.OnSignalled = func() { os.Exit(exitSignalled) }
	var limits processLimits
	for {
		var j job
		switch err := jobs.Decode(&j); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("read the job: %w", err)
		}
		if err := errors.Join(limits.set(j.Memory, j.Timeout), os.Setenv("TMPDIR", j.Temp)); err != nil {
			return fmt.Errorf("limit the process: %w", err)
		}
		debug.SetMemoryLimit(j.Heap)
		data := make([]byte, j.Size)
		if _, err := io.ReadFull(in, data); err != nil {
			return fmt.Errorf("read the input: %w", err)
		}
		last, err := parse(j, data, func(item Item) error { return messages.Encode(message{Item: &item}) })
		if err != nil {
			last = failure(err)
		}
		if err := errors.Join(messages.Encode(last), out.Flush()); err != nil {
			return err
		}
	}
}

// failure returns the last message of a job that has failed.
func failure(err error) message {
	if errno, ok := errors.AsType[syscall.Errno](err); ok && slices.Contains(shortages, errno) {
		return message{Shortage: errno}
	}
	last := message{Problem: forAPI.Replace(err.Error()), Limit: errors.Is(err, files.ErrResultTooLarge)}
	last.Field = parameterIn(err.Error())
	if errors.Is(err, files.ErrEncoding) {
		last.Field = wire.ParamEncoding
	}
	return last
}

func parse(j job, data []byte, send func(Item) error) (message, error) {
	if j.Split != nil {
		return message{Snippets: files.SplitText(string(data), *j.Split)}, nil
	}
	file, err := files.ReadFileWithin(j.Name, data, j.Options, j.MaxResult)
	if err != nil {
		return message{}, err
	}
	for _, f := range file.Failures {
		failed := files.Document{Number: f.Number, First: wire.DocumentInput{ID: f.ID}, HasNoText: f.HasNoText}
		item := Item{Document: failed, Problem: advise(f.Detail, j.Options.InFolder), Field: parameterIn(f.Detail)}
		if f.NeedsEncoding {
			item.Field = wire.ParamEncoding
		}
		if err := send(item); err != nil {
			return message{}, err
		}
	}
	for i := range file.Documents {
		if err := send(itemOf(file.Item(i))); err != nil {
			return message{}, err
		}
	}
	return message{Notes: notesOf(file, j.Options.InFolder)}, nil
}

// itemOf returns the item of a document, or its problem if it exceeds a limit.
func itemOf(item files.Item) Item {
	divided, err := item.Divide()
	if err == nil && divided.Bytes > maxDocument {
		err = fmt.Errorf("the document has more than %d MiB; use snipctl import", maxDocument>>20)
	}
	if err != nil {
		return Item{Document: files.Document{First: wire.DocumentInput{ID: item.Doc.ID}}, Problem: err.Error()}
	}
	return Item{Document: divided}
}

// notesOf returns what was left out of a file, and the importer's other notes.
func notesOf(file *files.Result, inFolder bool) (notes []string) {
	for _, omission := range file.LeftOut {
		notes = append(notes, fmt.Sprintf("left out: %.200s (%d)", omission.What, omission.Count))
	}
	for _, note := range file.Notes {
		notes = append(notes, fmt.Sprintf("%.500s", advise(note, inFolder)))
	}
	if len(notes) > maxNotes {
		notes = append(notes[:maxNotes], fmt.Sprintf("and %d more notes", len(notes)-maxNotes))
	}
	return notes
}
