package files

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/lazy"
	"github.com/snipdb/snipdb/httpapi/files/internal/parquet"
)

// reader reads one kind of file. It calls yield for each document, until that returns false or the file ends. An
// error means that the file can't be read further.
type reader func(in *input, yield func(record) bool) error

// kind is a kind of file.
type kind struct {
	name       string
	extensions []string
	read       reader
	// begins reports whether a file's first bytes look like this format. It is called only for text, and only if the
	// file name doesn't determine the format. It may be nil.
	begins func(in *input, head []byte) bool
	// whole means that a file is one document.
	whole bool
	// zipped means that a file is a zip archive.
	zipped bool
	// version is part of VersionOf. Increase it only if the stored documents of unchanged files must be replaced.
	version int
}

// kinds lists the supported formats, in the order in which detection tries them.
var kinds = []kind{
	{name: "pdf", extensions: []string{".pdf"}, read: readPDF, whole: true, version: 3},
	{name: "json", extensions: []string{".json", ".ndjson", ".jsonl", ".geojson"}, read: withVectorVote(readJSON),
		begins: func(_ *input, head []byte) bool { return beginsJSON(head) }},
	{name: "html", extensions: []string{".html", ".htm", ".xhtml"}, read: readHTML, whole: true, version: 3,
		begins: func(_ *input, head []byte) bool { return beginsHTML.Match(head) }},
	{name: "mail", extensions: []string{".eml", ".mbox", ".mbx"}, read: readMail,
		begins: func(_ *input, head []byte) bool { return beginsMail().Match(head) }},
	{name: "markdown", extensions: []string{".md", ".markdown", ".mdown", ".mdx"}, read: readMarkdown, whole: true,
		begins: func(_ *input, head []byte) bool { return frontMatter(string(head)) != nil }, version: 1},
	{name: "table", extensions: []string{".csv", ".tsv", ".tab", ".psv"}, read: withVectorVote(readTable),
		begins: beginsTable},
	{name: "text", extensions: []string{".txt", ".text", ".rst", ".adoc", ".asciidoc", ".org", ".tex", ".log"},
		read: readText, begins: func(*input, []byte) bool { return true }},
	{name: "code", read: readCode, whole: true, version: 2}, // see languages
	{name: "notebook", extensions: []string{".ipynb"}, read: readNotebook, whole: true, version: 1},
	{name: "word", extensions: []string{".docx", ".docm", ".dotx"}, read: readWord,
		whole: true, zipped: true, version: 1},
	{name: "excel", extensions: []string{".xlsx", ".xlsm", ".xltx"}, read: readExcel, zipped: true},
	{name: "powerpoint", extensions: []string{".pptx", ".pptm", ".ppsx", ".potx"}, read: readPowerPoint,
		whole: true, zipped: true, version: 2},
	{name: "epub", extensions: []string{".epub"}, read: readEPUB, whole: true, zipped: true, version: 2},
	{name: "parquet", extensions: []string{".parquet", ".pq"}, read: withVectorVote(readParquet)},
}

// archiveKind is a zip archive of other files.
var archiveKind = &kind{name: "zip"}

var (
	beginsHTML = regexp.MustCompile(`(?i)^\s*(<\?xml[^>]*>\s*)?(<!--.*?-->\s*)*<(!doctype html|html|head|body)\b`)
	// changelog matches the names of changelogs that have no extension of a text: NEWS, changelog.Debian, CHANGES-2.1.
	changelog = regexp.MustCompile(`(?i)^(change[_-]?log|changes|news|history|releases|release[_-]?notes)` +
		`([._-](debian|old|upstream|v?\d[\d.x-]*))*$`)
	// beginsMail matches an mbox "From " line, or a mail header followed by a second header that is specific to mail.
	beginsMail = lazy.Regexp(`(?m)\A(?:From \S+.* \d\d:\d\d|(?i:return-path|received|delivered-to|from|to|` +
		`subject|date|message-id|mime-version|x-[\w-]+): [^\n]*\n(?s:.{0,900}?)` +
		`^(?i:message-id|mime-version|received|subject|from):)`)
)

// unreadable maps the extensions of unsupported document formats to advice on how to convert them.
var unreadable = map[string]string{
	".doc": asWord, ".odt": asWord, ".rtf": asWord, ".pages": asWord,
	".ppt": asSlides, ".odp": asSlides,
	".xls": asExcel, ".xlsb": asExcel, ".ods": asExcel, ".numbers": asExcel,
	".mobi": "convert it to EPUB first",
	".msg":  asMail, ".pst": asMail, ".ost": asMail,
	".sqlite": "export it as CSV or JSON first",
}

// maybeText has the extensions that don't determine the format when the input is a single file: a .log file may contain
// JSON.
var maybeText = map[string]bool{".txt": true, ".text": true, ".log": true}

const (
	asWord   = "save it as .docx first"
	asSlides = "save it as .pptx first"
	asExcel  = "save it as .xlsx first"
	asMail   = "export the messages as .eml or .mbox first"
)

// Kinds returns the names that Options.Kind takes.
func Kinds() []string {
	names := make([]string, len(kinds))
	for i, k := range kinds {
		names[i] = k.name
	}
	return names
}

func kindNamed(name string) *kind {
	for i := range kinds {
		if kinds[i].name == name {
			return &kinds[i]
		}
	}
	return nil
}

// kindOfName returns the format that a file's name stands for, or nil.
func kindOfName(name string) *kind {
	if languageOf(name) != "" {
		return kindNamed("code")
	}
	if strings.EqualFold(path.Base(name), "README") {
		return kindNamed("text")
	}
	for i := range kinds {
		if slices.Contains(kinds[i].extensions, extension(name)) {
			return &kinds[i]
		}
	}
	return nil
}

func isZip(head []byte) bool { return bytes.HasPrefix(head, []byte("PK\x03\x04")) }

func extension(name string) string { return strings.ToLower(path.Ext(name)) }

// detectKind returns a file's format: from the options, else from its name, else from its first bytes. In a folder or
// archive, a file with an unknown name is imported only if it is a PDF, a changelog or, without an extension, a
// mailbox. For any other such file both results are nil, and the file is skipped. If why is not nil, the file can't be
// read.
func (in *input) detectKind(head []byte, single bool) (found *kind, why error) {
	ext := extension(in.path)
	if isZip(head) {
		// The content decides: Office files are often renamed, or arrive without a name.
		found := cmp.Or(kindNamed(in.containerKind()), kindNamed(in.Kind), kindOfName(in.path))
		if found != nil && found.zipped {
			return found, nil
		}
		if unreadable[ext] == "" {
			return archiveKind, nil
		}
	}
	if in.Kind != "" {
		return kindNamed(in.Kind), nil
	}
	if isPDF(head) {
		return kindNamed("pdf"), nil
	}
	if parquet.Begins(head) {
		return kindNamed("parquet"), nil
	}
	if advice := unreadable[ext]; advice != "" {
		return nil, fmt.Errorf("%s files can't be read; %s", ext, advice)
	}
	contentDecides := single && maybeText[ext]
	if found := kindOfName(in.path); found != nil && !contentDecides {
		return found, nil
	}
	if in.ConfigFiles && configLanguages[ext] != "" {
		return kindNamed("code"), nil
	}
	isChangelog := changelog.MatchString(path.Base(in.path))
	if !single && ext != "" && !isChangelog {
		return nil, nil
	}
	text := in.preview(head)
	if bytes.IndexByte(text, 0) >= 0 {
		if single && !contentDecides {
			return nil, errors.New("it is no text, and no kind of file that can be read")
		}
		return kindOfName(in.path), nil
	}
	if !single {
		if beginsMail().Match(text) {
			return kindNamed("mail"), nil
		}
		if isChangelog {
			return kindNamed("text"), nil
		}
		return nil, nil
	}
	if len(bytes.TrimSpace(text)) == 0 {
		return kindNamed("text"), nil
	}
	for i := range kinds {
		if kinds[i].begins != nil && kinds[i].begins(in, text) {
			return &kinds[i], nil
		}
	}
	return nil, errors.New("its kind is not known") // not reached: everything may be text
}

func isPDF(head []byte) bool { return bytes.HasPrefix(bytes.TrimSpace(head), []byte("%PDF-")) }
