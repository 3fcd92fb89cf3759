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
	var out, errOut bytes.Buffer
	cmd := exec.CommandContext(ctx, program, "-q", "-enc", "UTF-8", "-htmlmeta", file.Name(), "-")
	cmd.Stdout, cmd.Stderr = &out, &errOut
	if err := cmd.Run(); err != nil {
		if ctx.Err() != nil {
			return fmt.Errorf("pdftotext took longer than %s", pdfTimeout)
		}
		return fmt.Errorf("pdftotext can't read it: %w %s", err, strings.TrimSpace(errOut.String()))
	}
	page := out.String()
	_, title, f, err := fromHTML(page[:max(strings.Index(page, "<body"), 0)], remarks{})
	if err != nil {
		return err
	}
	_, text, _ := strings.Cut(page, "<pre>") // pdftotext doesn't escape the text
	text = strings.ReplaceAll(text[:max(strings.LastIndex(text, "</pre>"), 0)], "\f", "\n\n")
	if strings.TrimSpace(text) == "" {
		return errors.New("the PDF file has no text; if it was scanned, run it through text recognition first, such as ocrmypdf")
	}
	yield(in.textRecord("pdf", cmp.Or(title, path.Base(in.path)), text, f))
	return nil
}
