package clients

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"golang.org/x/text/encoding/charmap"

	. "github.com/snipdb/snipdb/cmd/internal/test/e2e"
	"github.com/snipdb/snipdb/cmd/internal/test/proctest"
	"github.com/snipdb/snipdb/httpapi/apitest"
	"github.com/snipdb/snipdb/httpapi/client"
	"github.com/snipdb/snipdb/httpapi/files"
	"github.com/snipdb/snipdb/httpapi/wire"
)

const consoleTests = "../../../../../httpapi/testdata/clients/console"

// waySet is a set of the ways to store a folder.
type waySet int

const (
	bySnipctl waySet = 1 << iota
	byUploads
	byPython
	byTypeScript
	byConsole
)

func (s waySet) has(way waySet) bool { return s&way != 0 }

// storingWay stores folders. An error is one of the test's machinery, not a refusal.
type storingWay struct {
	id    waySet
	name  string
	store func(storeRequest) (storeResult, error)
}

type storeRequest struct {
	Collection string `json:"collection"`
	Folder     string `json:"folder"`
	Sync       bool   `json:"sync"`
	NoIgnore   bool   `json:"noIgnore"`
}

type storeResult struct {
	// Report is what the user is told.
	Report string
	Failed bool
}

// installConsoleTests returns the programs that use the console, and the path of the browser in which they do so.
func installConsoleTests(t *testing.T, unchecked string) (_ *apitest.Program, browser string) {
	browser, err := exec.LookPath("chromium")
	if err != nil {
		t.Skipf("%s: %v", unchecked, err)
	}
	console := apitest.NewProgram(t, consoleTests, unchecked)
	console.InstallNode(t)
	return console, browser
}

// startWays starts Python, Node.js and the browser once for all scenarios.
func startWays(t *testing.T, node *proctest.Node) []storingWay {
	const unchecked = "the five ways to store files"
	if _, err := exec.LookPath("pdftotext"); err != nil {
		t.Skipf("%s: %v", unchecked, err)
	}
	python := apitest.Python(t, filepath.Join(PythonClient, "requirements-dev.txt"), unchecked)
	console, browser := installConsoleTests(t, unchecked)
	snipctl := proctest.Binary(t, "snipctl")
	return []storingWay{
		{bySnipctl, "snipctl", func(r storeRequest) (storeResult, error) {
			return importWithSnipctl(t.Context(), snipctl, node, r)
		}},
		{byUploads, "uploads", func(r storeRequest) (storeResult, error) {
			return uploadEachFile(t.Context(), node, r)
		}},
		{byPython, "python", startStorer(t, PythonClient, python, "tests/store_folders.py", node.URL)},
		{byTypeScript, "typescript", startStorer(t, typescriptClient, "node", "test/store-folders.js", node.URL)},
		{byConsole, "console", startStorer(t, console.Dir, "node", "store-folders.js", browser, node.URL)},
	}
}

func importWithSnipctl(ctx context.Context, snipctl string, node *proctest.Node, r storeRequest) (storeResult, error) {
	cmd := exec.CommandContext(ctx, snipctl, "--endpoints", node.URL, "import", r.Collection, r.Folder, "--quiet",
		"--sync="+strconv.FormatBool(r.Sync), "--no-ignore="+strconv.FormatBool(r.NoIgnore))
	output, err := cmd.CombinedOutput()
	if _, exited := errors.AsType[*exec.ExitError](err); exited {
		return storeResult{Report: string(output), Failed: true}, nil
	}
	return storeResult{Report: string(output)}, err
}

// uploadEachFile uses the Go client. That reads no folders, so the importer lists the files.
func uploadEachFile(ctx context.Context, node *proctest.Node, r storeRequest) (result storeResult, err error) {
	options := files.Options{NoIgnore: r.NoIgnore}
	if !r.NoIgnore {
		options.SkipFolders = []string{"node_modules", "site-packages"}
	}
	listed, err := files.List(r.Folder, options)
	if err != nil {
		return result, err
	}
	contents := map[string][]byte{}
	var listing wire.SyncInput
	plan := &wire.SyncResult{}
	for _, file := range listed.Files {
		if file.IsEmpty {
			continue
		}
		content, err := os.ReadFile(filepath.Join(r.Folder, file.Path))
		if errors.Is(err, fs.ErrNotExist) { // List has converted the name to UTF-8
			original, _ := charmap.Windows1252.NewEncoder().String(file.Path) // ReadFile reports a failure
			content, err = os.ReadFile(filepath.Join(r.Folder, original))
		}
		if err != nil {
			return result, err
		}
		contents[file.Path] = content
		hash := fmt.Sprintf("%x", sha256.Sum256(content))
		listing.Files = append(listing.Files, wire.SyncFile{Path: file.Path, SHA256: hash})
		plan.Send = append(plan.Send, wire.FileToSend{Path: file.Path})
	}
	cl, err := client.New([]string{node.URL}, client.Options{AttemptTimeout: time.Minute})
	if err != nil {
		return result, err
	}
	defer cl.Close()
	f := client.File{Source: r.Folder, InFolder: true, Sync: r.Sync}
	if r.Sync {
		plan, _, err = cl.SyncFolder(ctx, r.Collection, f, listing)
		if err != nil {
			return result, err
		}
	}
	for _, file := range plan.Send {
		f.Name, f.Data, f.TakesOver = file.Path, contents[file.Path], file.TakesOver
		if stored, _, err := cl.ImportFile(ctx, r.Collection, f); err != nil || stored.Failed > 0 {
			result.Failed = true
			result.Report += fmt.Sprint(stored, err)
			listing.Failed = append(listing.Failed, file.Path)
		}
	}
	if len(plan.Missing) > 0 {
		listing.Delete, listing.MissingRevisions = true, plan.MissingRevisions
		_, _, err = cl.SyncFolder(ctx, r.Collection, f, listing)
	}
	return result, err
}

// startStorer starts a program that reads a storeRequest from each line of its input, and prints a storeResult.
func startStorer(t *testing.T, dir string, command ...string) func(storeRequest) (storeResult, error) {
	// The context isn't the test's, which would kill the program before it has closed its browser.
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), CacheBytecode, "PYTHONPATH=src")
	cmd.Stderr = os.Stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := errors.Join(stdin.Close(), cmd.Wait()); err != nil {
			t.Errorf("%s: %v", cmd, err)
		}
	})
	requests := json.NewEncoder(stdin)
	results := json.NewDecoder(stdout)
	return func(r storeRequest) (result storeResult, err error) {
		if err := errors.Join(requests.Encode(r), results.Decode(&result)); err != nil {
			return result, fmt.Errorf("%s: %w", cmd, err)
		}
		return result, nil
	}
}
