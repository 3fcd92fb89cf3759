package importer

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	// pdfTimeout is how long pdftotext may take for one file.
	pdfTimeout = 2 * time.Minute
	// maxPDF bounds the file, which pdftotext needs on disk.
	maxPDF = 1 << 30
)

// readPDF extracts the text and title of a PDF file with poppler's pdftotext.
func readPDF(in *input, yield func(record) bool) error {
	program, err := exec.LookPath("pdftotext")
	if err != nil {
		return errors.New("PDF files need pdftotext; install it with \"apt install poppler-utils\", " +
			"\"dnf install poppler-utils\" or \"brew install poppler\"")
	}
	file, err := os.CreateTemp("", "snipctl-*.pdf")
	if err != nil {
		return err
	}
	defer os.Remove(file.Name())
	n, err := io.Copy(file, io.LimitReader(in.raw, maxPDF+1))
	if err = cmp.Or(err, file.Close()); err != nil {
		return err
	}
	if n > maxPDF {
		return fmt.Errorf("the file has more than %d bytes", maxPDF)
	}
	ctx, cancel := context.WithTimeout(context.Background(), pdfTimeout)
	defer cancel()
	layout := layoutReader{left: maxTextFile}
	if err := runPDFToText(ctx, program, file.Name(), "-bbox-layout", layout.read); err != nil {
		return err
	}
	pages := layout.pages
	joinDividedWords(pages, layout.head.String())
	if slices.ContainsFunc(pages, hasRightToLeft) {
		if err := runPDFToText(ctx, program, file.Name(), "-q", replacingRightToLeft(pages)); err != nil {
			return err
		}
	}
	replaceSymbols(ctx, file.Name(), pages)
	_, title, f, err := fromHTML(layout.head.String(), remarks{})
	if err != nil {
		return err
	}
	if printedByOffice.MatchString(title) {
		title = ""
	}
	text := strings.Join(pages, "\f")
	if isBlank(text) {
		return errors.New("the PDF file has no text; if it was scanned, " +
			"run it through text recognition first, such as ocrmypdf")
	}
	if len(text) > maxTextFile {
		return errTooMuchText
	}
	for _, page := range pages {
		if isBlank(page) {
			in.leaveOut("pages without text, which may be scanned", 1)
		}
	}
	rec := in.textRecord("pdf", cmp.Or(title, path.Base(in.path)), text, f)
	rec.sections = pageSections
	yield(rec)
	return nil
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
	if err := read(out); err != nil {
		_ = cmd.Process.Kill() // it may have ended
		_ = cmd.Wait()
		return err
	}
	switch err := cmd.Wait(); {
	case err == nil:
		return nil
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

func hasRightToLeft(page string) bool { return strings.ContainsFunc(page, isRightToLeft) }

// replacingRightToLeft returns a function that takes the pages with such scripts from the plain text of pdftotext.
func replacingRightToLeft(pages []string) func(io.Reader) error {
	return func(r io.Reader) error {
		text, err := io.ReadAll(io.LimitReader(r, maxTextFile+1))
		if len(text) > maxTextFile {
			return errTooMuchText
		}
		for i, page := range strings.SplitN(string(text), "\f", len(pages)+1) {
			if i < len(pages) && hasRightToLeft(pages[i]) {
				pages[i] = page
			}
		}
		return err
	}
}

// pageSections returns a section for each page of a text with form feeds.
func pageSections(text string, _ SplitOptions) (sections []section) {
	for i, page := range strings.Split(tidy(text), "\f") {
		var blocks []block
		for _, b := range paragraphs(page) {
			blocks = append(blocks, withTable(b)...)
		}
		if len(blocks) > 0 {
			sections = append(sections, section{path: []string{"Page " + strconv.Itoa(i+1)}, level: 1, blocks: blocks})
		}
	}
	return sections
}

// firstBytes keeps the beginning of what a program writes.
type firstBytes []byte

func (b *firstBytes) Write(p []byte) (int, error) {
	const kept = 1 << 10
	*b = append(*b, p[:min(len(p), kept-len(*b))]...)
	return len(p), nil
}
