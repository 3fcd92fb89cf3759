package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/snipdb/snipdb/cmd/internal/ctl/display"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// resumePoint is a document after which an export can continue.
type resumePoint struct {
	ID    string     `json:"id"`
	Owner wire.Owner `json:"owner"`
	// documents and bytes measure the file up to the end of the document's line.
	documents int
	bytes     int64
}

// flags returns the flags that make an export continue after p. They include the owner even in a collection with global
// ids, where it is unnecessary but harmless.
func (p resumePoint) flags() string {
	flags := "--after " + display.ShellQuote(p.ID)
	if p.Owner != (wire.Owner{}) {
		flags += " --after-owner " + display.ShellQuote(display.Owner(&p.Owner))
	}
	return flags
}

// findResumePoint finds where to continue a partial export: at the last document whose id equals `after`. It
// returns the zero value if the file has no document up to that id, so that nothing needs to be kept. It returns an
// error if the file has earlier documents but not that id, because continuing could leave a gap.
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
