package exportfile

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/snipdb/snipdb/cmd/internal/ctl/remote"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// TimesSuffix ends the name of the times file, which earlier releases wrote beside an export. It contains the saved_at
// of each document that had changed since its text was written. Today's exports have that field in their lines.
const TimesSuffix = ".snipdb-times"

// savedTime is a line of the times file.
type savedTime struct {
	ID      string      `json:"id"`
	Owner   *wire.Owner `json:"owner,omitempty"`
	SavedAt wire.Time   `json:"saved_at"`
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
