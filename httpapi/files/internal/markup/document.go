package markup

import (
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/lazy"
)

// Document is what a reader makes of a file that is one text.
type Document struct {
	Title string // "" if the file has none of its own
	Text  string // Markdown
	// Metadata has what the file says about itself, such as "author" and "language".
	Metadata map[string]string
}

// madeUpTitle matches the titles that programs give a file whose author has given it none: the default of a template or
// an editor, or the name of the file from which this one was made.
var madeUpTitle = lazy.Regexp(`(?i)^(microsoft (office )?(word|powerpoint|excel) - )?[(\[<]?(` +
	`(untitled|unnamed|new|blank|unbenanntes|neues?|nouveau|nuevo|nuovo)[ _]?` +
	`(microsoft word )?(document|page|presentation|spreadsheet|design|dokument|seite|documento)|` +
	`untitled|unnamed|unknown|unspecified|none|null|no title|title|insert title here|page title|about:blank|` +
	`unbenannt|ohne titel|(document )?sans (titre|nom)|(documento )?(sin título|sem título|senza titolo)|naamloos|` +
	`без названия|без имени|無題|无标题(文档)?|未命名|제목 없음|` +
	`(word |pdf )?document|doc|dokument|documento|документ|(powerpoint[ -])?(presentation|präsentation)|` +
	`présentation powerpoint|presentación de powerpoint|presentazione standard di powerpoint|` +
	`apresentação do powerpoint|презентация powerpoint|powerpoint 演示文稿|powerpoint プレゼンテーション` +
	`)([ _-]?\d{1,2}|[ _-]?\(\d{1,2}\))?[)\]>]?$|` +
	// These are the defaults of ReportLab, R, gnuplot, SAS, enscript, a2ps, CUPS and Windows' printing of pictures.
	`^(\(anonymous\)|r graphics output|gnuplot plot|(sas|enscript|a2ps) output|\(?stdin\)?|full page photo)$|` +
	// A browser prints a page without a title under its file's name or its data URL. Ghostscript takes the former too.
	`^\S+\.(html?|e?ps|tex)$|^data:text/html|` +
	`^(slide|folie|diapositive|diapositiva|слайд|layout) 1$|^(book|sheet|mappe|classeur)\d{1,2}$|` +
	`\S\.(docx?|dotx?|rtf|od[tps]|xlsx?|pptx?|pdf|dvi|indd|qx[dp]|cdr|tmp)( \[[^\]]+\])?$|^([a-z]:\\|file://)`)

// OwnTitle returns the title of a file, or "" if a program has made it up.
func OwnTitle(title string) string {
	const longest = 300 // bytes; more than any file's name
	if len(title) <= longest && madeUpTitle().MatchString(strings.TrimSpace(title)) {
		return ""
	}
	return title
}
