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
	out, errOut := boundedBuffer{left: maxTextFile}, boundedBuffer{left: 1 << 10}
	cmd := exec.CommandContext(ctx, program, "-q", "-enc", "UTF-8", "-htmlmeta", file.Name(), "-")
	cmd.Stdout, cmd.Stderr = &out, &errOut
	if err := cmd.Run(); err != nil {
		if out.left < 0 {
			return errTooMuchText
		}
		if ctx.Err() != nil {
			return fmt.Errorf("pdftotext took longer than %s", pdfTimeout)
		}
		return fmt.Errorf("pdftotext can't read it; it may be damaged, or have a password: %w %s",
			err, strings.TrimSpace(errOut.text.String()))
	}
	page := out.text.String()
	_, title, f, err := fromHTML(page[:max(strings.Index(page, "<body"), 0)], remarks{})
	if err != nil {
		return err
	}
	_, text, _ := strings.Cut(page, "<pre>") // pdftotext doesn't escape the text
	text = text[:max(strings.LastIndex(text, "</pre>"), 0)]
	if strings.TrimSpace(text) == "" {
		return errors.New("the PDF file has no text; if it was scanned, run it through text recognition first, such as ocrmypdf")
	}
	text = strings.TrimSuffix(strings.TrimRight(text, "\n"), "\f")
	for page := range strings.SplitSeq(text, "\f") {
		if strings.TrimSpace(page) == "" {
			in.leaveOut("pages without text, which may be scanned", 1)
		}
	}
	rec := in.textRecord("pdf", cmp.Or(title, path.Base(in.path)), text, f)
	rec.sections = pageSections
	yield(rec)
	return nil
}

// pageSections returns a section for each page of a text with form feeds.
func pageSections(text string, _ SplitOptions) (sections []section) {
	for i, page := range strings.Split(tidy(text), "\f") {
		if blocks := paragraphs(page); len(blocks) > 0 {
			sections = append(sections, section{path: []string{"Page " + strconv.Itoa(i+1)}, level: 1, blocks: blocks})
		}
	}
	return sections
}

// boundedBuffer takes a program's output, and fails when there is too much.
type boundedBuffer struct {
	text bytes.Buffer
	left int
}

func (b *boundedBuffer) Write(p []byte) (int, error) {
	if b.left -= len(p); b.left < 0 {
		return 0, errTooMuchText
	}
	return b.text.Write(p)
}
