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

// TimesSuffix ends the name of the file with the saved_at of the documents that have changed since their text was
// written. These times have a file of their own, because older releases refuse a line that has one.
const TimesSuffix = ".snipdb-times"

// savedTime is a line of that file.
type savedTime struct {
	ID      string      `json:"id"`
	Owner   *wire.Owner `json:"owner,omitempty"`
	SavedAt wire.Time   `json:"saved_at"`
}

// An Export is client.Client.Export for one collection.
type Export func(io.Writer, client.ExportQuery) (client.ExportSummary, error)

// WithTimes exports lines with saved_at. If the cluster is too old for that, it says so, and exports them without.
func (export Export) WithTimes(
	w io.Writer, query client.ExportQuery, messages io.Writer,
) (client.ExportSummary, error) {
	query.WithSavedAt = true
	sum, err := export(w, query)
	if !RefusesTimes(err) {
		return sum, err
	}
	fmt.Fprintln(messages, "the times of appends and patches are not in the export: the cluster is too old")
	query.WithSavedAt = false
	return export(w, query)
}

// split writes the times apart from the documents, unless the query wants them in the lines.
func (export Export) split(
	documents, times io.Writer, query client.ExportQuery, messages io.Writer,
) (client.ExportSummary, error) {
	if !query.WithSavedAt {
		documents = timeSplitter{documents, times}
	}
	return export.WithTimes(documents, query, messages)
}

// StreamDocuments writes the documents of an export to a pipe, which has no file beside it. It says if times are lost.
func StreamDocuments(
	w io.Writer, query client.ExportQuery, export Export, messages io.Writer,
) (client.ExportSummary, error) {
	var lost lineCounter
	sum, err := export.split(w, &lost, query, messages)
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

// WriteDocuments writes the documents of an export to a file, after the first keep bytes of an unfinished one. If there
// are times, it writes these beside it, and says so.
func WriteDocuments(
	name string, keep int64, query client.ExportQuery, export Export, messages io.Writer,
) (sum client.ExportSummary, err error) {
	times, err := openTimes(name, keep > 0)
	if err != nil {
		return sum, err
	}
	defer times.file.Close()
	err = Write(name, keep, func(documents io.Writer) (err error) {
		sum, err = export.split(documents, times, query, messages)
		if err := cmp.Or(err, times.file.Sync()); err != nil {
			return err
		}
		// The times of an earlier export must never lie beside these documents.
		if err := os.Remove(times.name); !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		return nil
	})
	if err != nil {
		if info, statErr := times.file.Stat(); statErr == nil && info.Size() == 0 {
			_ = os.Remove(times.file.Name()) // an empty one does no harm
		}
		return sum, err
	}
	sum.LastID = "" // the documents are complete, so no error may advise to continue them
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

// RefusesTimes reports whether a read has failed because the cluster is too old for with_saved_at.
func RefusesTimes(err error) bool {
	e, ok := errors.AsType[*client.Error](err)
	return ok && e.Problem.Code == wire.CodeInvalidParameter && e.Problem.Field == wire.ParamWithSavedAt
}

// timeSplitter moves saved_at from the lines of an export to another file. Each write must be one line.
type timeSplitter struct{ documents, times io.Writer }

func (s timeSplitter) Write(line []byte) (int, error) {
	document := line
	var saved []byte
	// Without the field, a line ends with the list of its snippets.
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
	// This also writes nothing, which drops the times of an earlier export together with its documents.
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
