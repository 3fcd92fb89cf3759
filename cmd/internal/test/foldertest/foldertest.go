// Package foldertest changes a folder, imports it, and checks the collection. The tests of package ingest import it in
// their own process, and the end-to-end tests with snipctl.
package foldertest

import (
	"fmt"
	"testing"

	"github.com/snipdb/snipdb/cmd/internal/ctl/ingest"
)

// Folder is a folder, and the collection into which it is imported.
type Folder struct {
	T          *testing.T
	Base       string // the URL of a node
	Collection string
	Dir        string
	// Importer imports a folder with these flags of snipctl import.
	Importer func(f *Folder, flags ...string) Result
}

// Result is the outcome of an import.
type Result struct {
	Report   *ingest.Report // nil if the import hasn't begun
	Messages string
	Err      error // nil if and only if the exit code is 0
}

// At returns another folder that is imported into the same collection.
func (f *Folder) At(dir string) *Folder {
	other := *f
	other.Dir = dir
	return &other
}

// Run imports the folder, and checks the report: "written unchanged deleted failed". It returns the messages.
func (f *Folder) Run(want string, flags ...string) string {
	f.T.Helper()
	return f.Check(f.Importer(f, flags...), want)
}

// Succeed is Run with --sync, which must end without an error.
func (f *Folder) Succeed(want string) string {
	f.T.Helper()
	result := f.Importer(f, "--sync")
	if result.Err != nil {
		f.T.Fatalf("%v\n%s", result.Err, result.Messages)
	}
	return f.Check(result, want)
}

// Check checks the report of any import as Run does.
func (f *Folder) Check(result Result, want string) string {
	f.T.Helper()
	got := "no report"
	if r := result.Report; r != nil {
		got = fmt.Sprint(r.Documents, r.Unchanged, r.Deleted, r.Failed)
	}
	if got != want {
		f.T.Fatalf("got %s, want %s; %v\n%s", got, want, result.Err, result.Messages)
	}
	return result.Messages
}
