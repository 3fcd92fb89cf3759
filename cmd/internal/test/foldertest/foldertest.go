// Package foldertest helps tests to change a folder, import it, and check the resulting collection. The tests of
// package ingest run the import in their own process, and the end-to-end tests run it with snipctl.
package foldertest

import (
	"fmt"
	"strings"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/ingest"
)

// Folder is a folder, and the collection into which it is imported.
type Folder struct {
	T          *testing.T
	Base       string // the URL of a node
	Collection string
	Dir        string
	Token      string // for the requests of the test itself; it may be empty
	// Importer imports a folder with these flags of snipctl import.
	Importer func(f *Folder, flags ...string) Result
}

// Result is the outcome of an import.
type Result struct {
	Report   *ingest.Report // nil if the import hasn't begun
	Messages string
	Err      error // nil if and only if the exit code is 0
	// LacksUnchanged is set if the report doesn't count the unchanged documents.
	LacksUnchanged bool
}

// At returns another folder that is imported into the same collection.
func (f *Folder) At(dir string) *Folder {
	other := *f
	other.Dir = dir
	return &other
}

// Run imports the folder, checks the report, and returns the import's messages. want has the numbers of written,
// unchanged, deleted and failed documents, such as "2 1 0 0".
func (f *Folder) Run(want string, flags ...string) string {
	f.T.Helper()
	return f.Check(f.Importer(f, flags...), want)
}

// Succeed is like Run with the flag --sync, and also fails the test if the import returns an error.
func (f *Folder) Succeed(want string) string {
	f.T.Helper()
	result := f.Importer(f, "--sync")
	if result.Err != nil {
		f.T.Fatalf("%v\n%s", result.Err, result.Messages)
	}
	return f.Check(result, want)
}

// Check compares the report in result with want, which has the same format as for Run. It returns the import's
// messages.
func (f *Folder) Check(result Result, want string) string {
	f.T.Helper()
	got := "no report"
	if r := result.Report; r != nil {
		got = fmt.Sprint(r.Documents, r.Unchanged, r.Deleted, r.Failed)
	}
	if counts := strings.Fields(want); result.LacksUnchanged {
		want = fmt.Sprintf("%s 0 %s %s", counts[0], counts[2], counts[3])
	}
	if got != want {
		f.T.Fatalf("got %s, want %s; %v\n%s", got, want, result.Err, result.Messages)
	}
	return result.Messages
}
