package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/wire"
	"github.com/snipdb/snipdb/storage/atomicfile"
)

// partialSuffix ends the name of an export until it is complete.
const partialSuffix = ".partial"

// resumePoint is a document after which an export can continue.
type resumePoint struct {
	ID    string     `json:"id"`
	Owner wire.Owner `json:"owner"`
	// documents and bytes measure the file up to the end of the document's line.
	documents int
	bytes     int64
}

// flags returns the flags that continue at p. The owner does no harm in a collection with global ids.
func (p resumePoint) flags() string {
	flags := "--after " + shellQuote(p.ID)
	if p.Owner != (wire.Owner{}) {
		flags += " --after-owner " + shellQuote(display.Owner(&p.Owner))
	}
	return flags
}

// shellQuote quotes text for a shell. It prefers double quotes, which also work on Windows.
func shellQuote(text string) string {
	if strings.ContainsAny(text, "\"$`\\!") {
		return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
	}
	return `"` + text + `"`
}

// findResumePoint returns the last document with the id after in a partial export. It returns the zero point if the
// file has nothing that an export after that id would lack, and an error if it has, but the two wouldn't join.
func findResumePoint(partial, after string) (found resumePoint, err error) {
	file, err := os.Open(partial)
	if errors.Is(err, fs.ErrNotExist) {
		return found, nil
	}
	if err != nil {
		return found, err
	}
	defer file.Close()
	in := bufio.NewReaderSize(file, 1<<20)
	for {
		line, err := in.ReadBytes('\n')
		if errors.Is(err, io.EOF) { // a full disk may have left half a line
			break
		}
		if err != nil {
			return found, err
		}
		next := resumePoint{documents: found.documents + 1, bytes: found.bytes + int64(len(line))}
		if err := json.Unmarshal(line, &next); err != nil {
			return found, fmt.Errorf("line %d of %s is damaged; export again without --after: %w",
				next.documents, partial, err)
		}
		if next.ID > after { // exports are sorted by id
			break
		}
		found = next
	}
	if found.documents > 0 && found.ID != after {
		return found, fmt.Errorf("%s is an unfinished export without the id %q; remove it, or continue it with %s",
			partial, after, found.flags())
	}
	return found, nil
}

// writeFile writes to a temporary file, after its first keep bytes, and renames it when it is complete. Unlike
// atomicfile.Write, it keeps what a failed export has written. It has no buffer, so that every line that an export has
// counted is in the file.
func writeFile(name string, keep int64, write func(io.Writer) error) error {
	partial := name + partialSuffix
	file, err := os.OpenFile(partial, os.O_WRONLY|os.O_CREATE, 0o666)
	if err != nil {
		return err
	}
	out := &tailWriter{file: file, offset: keep}
	err = write(out)
	if err == nil {
		err = file.Truncate(out.offset) // there may have been nothing to write
	}
	err = cmp.Or(err, file.Sync(), file.Close())
	if err != nil {
		return fmt.Errorf("%s is not complete: %w", partial, err)
	}
	if err := os.Rename(partial, name); err != nil {
		return err
	}
	// A directory that may be written but not read can't be synced. The export is complete all the same.
	if err := atomicfile.SyncDir(filepath.Dir(name)); !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return nil
}

// tailWriter replaces the end of a file. It truncates the file only at the first write, so that an export that reaches
// no node leaves an earlier one as it is.
type tailWriter struct {
	file      *os.File
	offset    int64
	truncated bool
}

func (w *tailWriter) Write(p []byte) (int, error) {
	if !w.truncated {
		if err := w.file.Truncate(w.offset); err != nil {
			return 0, err
		}
		w.truncated = true
	}
	n, err := w.file.WriteAt(p, w.offset)
	w.offset += int64(n)
	return n, err
}
