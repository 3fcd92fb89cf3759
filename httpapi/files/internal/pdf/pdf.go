package pdf

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/snipdb/snipdb/httpapi/files/internal/html"
	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/report"
)

const (
	// pdfTimeout is how long pdftotext may take for one file.
	pdfTimeout = 2 * time.Minute
	// maxPDF bounds the file, which pdftotext needs on disk.
	maxPDF = 1 << 30
)

// missingPoppler returns an error that tells the user how to install poppler. It inspects root, the system's root
// directory, to choose the advice.
func missingPoppler(root fs.FS) error {
	// A Linux without a shell is a minimal container image, which has no package manager either.
	if _, err := fs.Stat(root, "bin/sh"); err != nil && runtime.GOOS == "linux" {
		return errors.New("PDF files need pdftotext, which this container image lacks; build the image with " +
			`"--build-arg BASE=poppler", or run "snipctl import" on a machine that has poppler`)
	}
	return errors.New("PDF files need pdftotext; install it with " +
		`"apt install poppler-utils", "dnf install poppler-utils" or "brew install poppler"`)
}

// Read extracts the text and title of a PDF file with poppler's pdftotext. Form feeds separate the pages.
func Read(r io.Reader, remarks report.Remarks) (markup.Document, error) {
	program, err := exec.LookPath("pdftotext")
	if err != nil {
		return markup.Document{}, missingPoppler(os.DirFS("/"))
	}
	file, err := os.CreateTemp("", "snipctl-*.pdf")
	if err != nil {
		return markup.Document{}, err
	}
	defer os.Remove(file.Name())
	n, err := io.Copy(file, io.LimitReader(r, maxPDF+1))
	err = cmp.Or(err, file.Close())
	if err != nil {
		return markup.Document{}, err
	}
	if n > maxPDF {
		return markup.Document{}, fmt.Errorf("the file has more than %d bytes", maxPDF)
	}
	ctx, cancel := context.WithTimeout(context.Background(), pdfTimeout)
	defer cancel()
	struck, strikeOutErr := findStrikeOuts(ctx, file.Name())
	layout := layoutReader{left: limit.MaxTextFile, struck: struck, garbled: map[int]bool{}}
	if err := runPDFToText(ctx, program, file.Name(), "-bbox-layout", layout.read); err != nil {
		return markup.Document{}, err
	}
	pages := layout.pages
	joinDividedWords(pages, layout.head.String())
	if slices.ContainsFunc(pages, hasRightToLeft) {
		// Without an option for the layout, pdftotext writes plain text.
		if err := runPDFToText(ctx, program, file.Name(), "-q", replacingRightToLeft(pages)); err != nil {
			return markup.Document{}, err
		}
	}
	replaceSymbols(ctx, file.Name(), pages)
	// The head has the title and the author as a web page has them.
	doc, err := html.Convert(layout.head.String(), report.Remarks{})
	if err != nil {
		return markup.Document{}, err
	}
	if printedByOffice.MatchString(doc.Title) {
		doc.Title = ""
	}
	if slices.Contains(madeUpAuthors, doc.Metadata["author"]) {
		delete(doc.Metadata, "author")
	}
	text := strings.Join(pages, "\f")
	if isBlank(text) {
		return markup.Document{}, errors.New("the PDF file has no text; if it was scanned, " +
			"run it through text recognition first, such as ocrmypdf")
	}
	if len(text) > limit.MaxTextFile {
		return markup.Document{}, limit.ErrTooMuchText
	}
	countUnread(ctx, file.Name(), &layout, remarks)
	noteStrikeOuts(remarks, pages, struck, strikeOutErr)
	doc.Text = text
	return doc, nil
}

// noteStrikeOuts says that text was marked as struck out, and where it couldn't be. The other arguments are the results
// of findStrikeOuts.
func noteStrikeOuts(remarks report.Remarks, pages []string, struck []struckLines, err error) {
	var marked, missed bool
	for i, page := range pages[:min(len(pages), len(struck))] {
		if len(struck[i]) > 0 {
			marked = marked || strings.Contains(page, strikeMark)
			missed = missed || hasRightToLeft(page)
		}
	}
	if marked {
		remarks.Note("text of a PDF file that has a line through it is marked as struck out, with " + strikeMark)
	}
	if missed {
		remarks.Note("struck-out text of a PDF file isn't marked on pages with Arabic or Hebrew")
	}
	if err != nil && len(struck) < len(pages) {
		remarks.Note(fmt.Sprintf("struck-out text of a PDF file isn't marked from page %d on: %v", len(struck)+1, err))
	}
}

// runPDFToText runs pdftotext with an option, and calls read with its output.
func runPDFToText(ctx context.Context, program, file, option string, read func(io.Reader) error) error {
	return runPoppler(ctx, exec.CommandContext(ctx, program, "-enc", "UTF-8", option, file, "-"), read)
}

// runPoppler runs a program of poppler, and calls read with its output. Its errors are worded for pdftotext.
func runPoppler(ctx context.Context, cmd *exec.Cmd, read func(io.Reader) error) error {
	var complaints firstBytes
	cmd.Stderr = &complaints
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return fmt.Errorf("pdftotext can't be started: %w", err)
	}
	readErr := read(out)
	if readErr != nil {
		// If there is no more output, the program has ended, and its end may be what has cut the output off.
		if more, _ := out.Read(make([]byte, 1)); more > 0 {
			_ = cmd.Process.Kill() // the process may have exited already
			_ = cmd.Wait()
			return readErr
		}
	}
	err = cmd.Wait()
	switch {
	case ctx.Err() == nil && wasSignalled(cmd.ProcessState):
		OnSignalled()
		return fmt.Errorf("pdftotext was ended from outside, perhaps for lack of memory: %w", err)
	case readErr != nil || err == nil:
		return readErr
	case ctx.Err() != nil:
		return fmt.Errorf("pdftotext took longer than %s", pdfTimeout)
	case bytes.Contains(complaints, []byte("Incorrect password")):
		return errors.New("the PDF file has a password; save a copy without one")
	case cmd.ProcessState.ExitCode() == 1: // it can't open the file
		return errors.New("the PDF file is damaged or incomplete, or is no PDF file; download or save it again")
	case cmd.ProcessState.ExitCode() == 3:
		return errors.New("the PDF file doesn't permit copying its text; save a copy that does")
	default:
		return fmt.Errorf("pdftotext failed; the file may be damaged, or need too much memory: %w %.200q",
			err, complaints)
	}
}

// OnSignalled is called when a signal from outside has ended a program of poppler. Set it before the first Read.
var OnSignalled = func() {}

// wasSignalled reports whether a process has died of a signal that no fault of its own raises.
func wasSignalled(state *os.ProcessState) bool {
	outside := []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM, syscall.SIGINT, syscall.SIGQUIT, syscall.SIGHUP}
	return state != nil && slices.Contains(outside, state.Sys().(syscall.WaitStatus).Signal())
}

func hasRightToLeft(page string) bool { return strings.ContainsFunc(page, isRightToLeft) }

// replacingRightToLeft returns a function that takes the pages with such scripts from the plain text of pdftotext.
func replacingRightToLeft(pages []string) func(io.Reader) error {
	return func(r io.Reader) error {
		text, err := io.ReadAll(io.LimitReader(r, limit.MaxTextFile+1))
		if len(text) > limit.MaxTextFile {
			return limit.ErrTooMuchText
		}
		for i, page := range strings.SplitN(string(text), "\f", len(pages)+1) {
			if i < len(pages) && hasRightToLeft(pages[i]) {
				pages[i] = page
			}
		}
		return err
	}
}

// firstBytes keeps the beginning of what a program writes.
type firstBytes []byte

func (b *firstBytes) Write(p []byte) (int, error) {
	const kept = 1 << 10
	*b = append(*b, p[:min(len(p), kept-len(*b))]...)
	return len(p), nil
}

// printedByOffice matches the title that Office gives a PDF file when it prints: its own name, and that of the file.
var printedByOffice = regexp.MustCompile(`^Microsoft (Office )?(Word|PowerPoint|Excel|Visio) - `)

// madeUpAuthors are what ReportLab writes if a program names no author.
var madeUpAuthors = []string{"(anonymous)", "anonymous"}

func isBlank(text string) bool { return strings.TrimSpace(text) == "" }
