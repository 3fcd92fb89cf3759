package storage

import (
	"errors"

	"github.com/snipdb/snipdb/storage/internal/rocks"
	"github.com/snipdb/snipdb/storage/snippet"
)

// The errors that callers branch on.
var (
	// ErrCorrupt means that a file, row or key is not what was written.
	ErrCorrupt = snippet.ErrCorrupt
	// ErrClosed means that the database, view or batch is closed.
	ErrClosed = rocks.ErrClosed
	// ErrFormat means that the directory is no database of snipdb.
	ErrFormat = errors.New("the data has no format that snipdb knows")
	// ErrLevel means that the data has a higher format level than this release knows.
	ErrLevel = errors.New("this node needs a newer release of snipdb")
	// ErrEarly means that a build from before the first release wrote the data.
	ErrEarly = errors.New("no release of snipdb reads this data")
	// ErrReadOnly means that the database was opened for reading.
	ErrReadOnly = errors.New("the database is open for reading only")
	// ErrPosition means that a commit would move the position back.
	ErrPosition = errors.New("the position must not go back")
)
