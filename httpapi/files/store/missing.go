package store

import "fmt"

// maxMissing is how many files a sync deletes without being forced to. More suggest a copy in progress, or a drive that
// isn't mounted.
const maxMissing = 20

// Absence says why a folder's listing lacks a file whose documents are stored.
type Absence int

const (
	// Gone means that nothing is known of the file.
	Gone Absence = iota
	// Renamed means that another file has its content.
	Renamed
	// Skipped means that the file may exist, but is ignored or out of reach.
	Skipped
)

// HoldBack decides which deletions a sync holds back unless it is forced, and returns the reason for each such file.
// stored is the number of files that have documents, and missing has those of them that the folder's listing lacks.
func HoldBack(stored int, missing map[string]Absence) (held map[string]string) {
	count := map[Absence]int{}
	for _, absence := range missing {
		count[absence]++
	}
	gone := count[Gone]
	isSuspicious := gone > maxMissing || gone == stored-count[Skipped]
	held = map[string]string{}
	for file, absence := range missing {
		switch {
		case absence == Skipped:
			held[file] = "documents stay whose files may exist, but are ignored, passed over or behind a link"
		case absence == Gone && isSuspicious:
			held[file] = fmt.Sprintf("%d of %d files are missing; in case the folder is incomplete or isn't "+
				"mounted, their documents stay", gone, stored)
		}
	}
	return held
}
