package files

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/html"
	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/office"
	"github.com/snipdb/snipdb/httpapi/files/internal/parquet"
	"github.com/snipdb/snipdb/httpapi/files/internal/pdf"
	"github.com/snipdb/snipdb/httpapi/files/internal/split"
)

// This file hands a file to the package that reads its format, and makes records of the result. Excel is in sheet.go.

// convertedRecord returns the record of a file that was converted to Markdown.
func (in *input) convertedRecord(format string, doc markup.Document) record {
	f := make(fields, len(doc.Metadata))
	for name, text := range doc.Metadata {
		f[name] = textValue(text)
	}
	return in.textRecord(format, cmp.Or(doc.Title, path.Base(in.path)), doc.Text, f)
}

func readWord(in *input, yield func(record) bool) error {
	return in.readContainer("word", office.ReadWord, nil, yield)
}

func readPowerPoint(in *input, yield func(record) bool) error {
	return in.readContainer("powerpoint", office.ReadPowerPoint, split.SlideSections, yield)
}

func readEPUB(in *input, yield func(record) bool) error {
	read := func(c *office.Container) (markup.Document, error) { return office.ReadEPUB(c, in.Encoding) }
	return in.readContainer("epub", read, nil, yield)
}

// readContainer reads an Office or EPUB file that is one document. sections is as in record.
func (in *input) readContainer(
	format string, read func(*office.Container) (markup.Document, error),
	sections func(string, split.Options) []split.Section, yield func(record) bool,
) error {
	c, err := in.openContainer()
	if err != nil {
		return err
	}
	doc, err := read(c)
	if err != nil {
		return err
	}
	rec := in.convertedRecord(format, doc)
	rec.sections = sections
	yield(rec)
	return nil
}

// containerKind returns the name of the format of a zip file, or "" if it is an archive of other files.
func (in *input) containerKind() string {
	c, err := in.openContainer()
	if err != nil {
		return ""
	}
	return c.Kind()
}

// compoundFile begins the binary formats of Office 97, and Office files that have a password.
const compoundFile = "\xd0\xcf\x11\xe0"

func (in *input) openContainer() (*office.Container, error) {
	file, err := in.randomAccess()
	if err != nil {
		return nil, err
	}
	head := make([]byte, len(compoundFile))
	_, _ = file.ReadAt(head, 0) // a file that is too short fails the checks below
	switch {
	case string(head) == compoundFile:
		return nil, errors.New("it has a password, or the format of Office 97; save it again without these")
	case !isZip(head):
		return nil, errNoContainer
	}
	archive, err := in.openZip()
	if err != nil {
		return nil, err
	}
	return office.NewContainer(archive, in.Remarks, in.unpacked), nil
}

var errNoContainer = errors.New("it isn't what its name says; rename it, or name its format with --kind")

func readHTML(in *input, yield func(record) bool) error {
	page, err := in.all(limit.MaxMarkup, html.Charset)
	if err != nil {
		return err
	}
	if in.Kind == "" && len(page) <= limit.MaxTextFile && html.IsTemplate(page) {
		yield(in.codeRecord(split.Tidy(page), "html"))
		return nil
	}
	if extension(in.path) == ".xhtml" {
		page = html.FromXHTML(page)
	}
	doc, err := html.Convert(page, in.Remarks)
	if err != nil {
		return err
	}
	yield(in.convertedRecord("html", doc))
	return nil
}

func readPDF(in *input, yield func(record) bool) error {
	doc, err := pdf.Read(in.raw, in.Remarks)
	if err != nil {
		return err
	}
	rec := in.convertedRecord("pdf", doc)
	rec.sections = split.PageSections
	yield(rec)
	return nil
}

// readParquet reads each row like a line of a JSON file.
func readParquet(in *input, yield func(record) bool) error {
	file, err := in.randomAccess()
	if err != nil {
		return err
	}
	rows := 0
	err = parquet.Read(file, in.Remarks, in.unpacked, isEmbeddingList, func(row *parquet.Row) bool {
		rows++
		for _, rec := range in.parquetRecords(row) {
			rec.row = rec.plain && !rec.nested
			if !yield(rec) {
				return false
			}
		}
		return true
	})
	if errors.Is(err, limit.ErrLarge) {
		return fmt.Errorf("row %d: %w", rows+1, err)
	}
	return err
}

// parquetRecords returns the records of a row. It uses the row's Vector only in the usual case: the row has a text and
// no other vector, and no option names it. In any other case, the numbers may become metadata or text.
func (in *input) parquetRecords(row *parquet.Row) []record {
	if row.Vector == nil {
		return in.topRecords(row.JSON, record{})
	}
	f, _ := jsonFields(row.JSON) // topRecords reports an error
	isNamed := in.Vector != "" || slices.ContainsFunc(append([]string{in.ID, in.Title}, in.Text...), isVectorName)
	if _, hasSnippets := f["snippets"]; !isNamed && !hasSnippets && in.findText(f, hasText) {
		records := in.topRecords(row.JSON, record{})
		var vectors []string
		for name, v := range records[0].fields {
			if isVectorName(name) || shortVectorName.MatchString(name) {
				vectors = append(vectors, name+string(v.json))
			}
		}
		if len(records) == 1 && len(vectors) == 1 && strings.HasSuffix(vectors[0], parquet.StandIn) {
			records[0].parsedList = row.Vector
			return records
		}
	}
	return in.topRecords(row.Whole(), record{})
}
