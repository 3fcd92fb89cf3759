package exportfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// TimesSuffix ends the name of the times file, which accompanies an export. It has the saved_at of each document that
// has changed since its text was written. The times are in a separate file, because older releases refuse to import a
// line with saved_at.
const TimesSuffix = ".snipdb-times"

// savedTime is a line of the times file.
type savedTime struct {
	ID      string      `json:"id"`
	Owner   *wire.Owner `json:"owner,omitempty"`
	SavedAt wire.Time   `json:"saved_at"`
}

// An Export is client.Client.Export for one collection.
type Export func(io.Writer, client.ExportQuery) (client.ExportSummary, error)

// split runs the export, and moves each saved_at from its line to the writer times. With query.WithSavedAt, the field
// stays in the line instead.
func (export Export) split(documents, times io.Writer, query client.ExportQuery) (client.ExportSummary, error) {
	if !query.WithSavedAt {
		documents = timeSplitter{documents, times}
	}
	query.WithSavedAt = true
	return export(documents, query)
}

// StreamDocuments writes the documents of an export to a pipe. A pipe has no times file, so StreamDocuments prints a
// message if any saved_at is left out.
func StreamDocuments(
	w io.Writer, query client.ExportQuery, export Export, messages io.Writer,
) (client.ExportSummary, error) {
	var lost lineCounter
	sum, err := export.split(w, &lost, query)
	if lost > 0 {
		fmt.Fprintf(messages, "the times of appends and patches, by which MCP lists memories, are left out of %d of "+
			"the lines; to keep them, add --with-saved-at\n", lost)
	}
	return sum, err
}

type lineCounter int

func (n *lineCounter) Write(p []byte) (int, error) {
	*n += lineCounter(bytes.Count(p, []byte("\n")))
	return len(p), nil
}

// WriteDocuments writes the documents of an export to a file. keep is the number of bytes to keep of an unfinished
// export. If any document has a saved_at, WriteDocuments also writes the times file, and prints its name.
func WriteDocuments(
	name string, keep int64, query client.ExportQuery, export Export, messages io.Writer,
) (sum client.ExportSummary, err error) {
	times, err := openTimes(name, keep > 0)
	if err != nil {
		return sum, err
	}
	defer times.file.Close()
	err = Write(name, keep, func(documents io.Writer) (err error) {
		sum, err = export.split(documents, times, query)
		if err := cmp.Or(err, times.file.Sync()); err != nil {
			return err
		}
		// Remove an earlier export's times file first, so that an import can't apply it to the new documents.
		if err := os.Remove(times.name); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
	if err != nil {
		if info, statErr := times.file.Stat(); statErr == nil && info.Size() == 0 {
			_ = os.Remove(times.file.Name()) // if this fails, the empty file does no harm
		}
		return sum, err
	}
	// All documents are written, so a later error must not come with advice on how to continue the export.
	sum.LastID = ""
	if times.offset == 0 {
		return sum, os.Remove(times.file.Name())
	}
	if err := times.finish(nil); err != nil {
		return sum, err
	}
	fmt.Fprintf(messages, "the times of appends and patches are in %s; keep it beside the export\n", times.name)
	return sum, nil
}

// openTimes opens the temporary file for the times. A continued export keeps its complete lines.
func openTimes(name string, continues bool) (*partialFile, error) {
	name += TimesSuffix
	if !continues {
		return openPartial(name, 0)
	}
	kept, err := os.ReadFile(name + PartialSuffix)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return openPartial(name, int64(bytes.LastIndexByte(kept, '\n')+1))
}

// timeSplitter moves saved_at from the lines of an export to another file. Each write must be one line.
type timeSplitter struct{ documents, times io.Writer }

func (s timeSplitter) Write(line []byte) (int, error) {
	document := line
	var saved []byte
	// saved_at is the last field of a line. A line without it ends with the list of snippets.
	at := -1
	if !bytes.HasSuffix(line, []byte("]}\n")) {
		at = bytes.LastIndex(line, []byte(`],"saved_at":`))
	}
	if at >= 0 {
		var t savedTime
		if err := json.Unmarshal(line, &t); err != nil {
			return 0, err
		}
		saved, _ = json.Marshal(t) // can't fail for decoded JSON
		saved = append(saved, '\n')
		document = append(line[:at:at], "]}\n"...)
	}
	// Write even if saved is empty. The first write truncates a partialFile, and an earlier export's times must be
	// dropped together with its documents.
	if _, err := s.times.Write(saved); err != nil {
		return 0, err
	}
	if _, err := s.documents.Write(document); err != nil {
		return 0, err
	}
	return len(line), nil
}

// Times has the saved_at of an export's documents, in Unix milliseconds, by remote.DocumentKey.
type Times map[string]int64

// Of returns the time of a document, or nil.
func (t Times) Of(id string, owner *wire.Owner) *wire.Time {
	ms, found := t[remote.DocumentKey(id, owner)]
	if !found {
		return nil
	}
	return &wire.Time{Time: time.UnixMilli(ms)}
}

// ReadTimes reads a file with the suffix TimesSuffix.
func ReadTimes(name string) (Times, error) {
	file, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	times := Times{}
	for lines := json.NewDecoder(file); ; {
		var t savedTime
		err := lines.Decode(&t)
		if errors.Is(err, io.EOF) {
			return times, nil
		}
		if err != nil {
			return nil, fmt.Errorf("%s is damaged; export again, or remove it to import without its times: %w",
				file.Name(), err)
		}
		times[remote.DocumentKey(t.ID, t.Owner)] = t.SavedAt.UnixMilli()
	}
}
