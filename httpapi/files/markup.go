package files

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/snipdb/snipdb/httpapi/files/internal/html"
	"github.com/snipdb/snipdb/httpapi/files/internal/markup"
	"github.com/snipdb/snipdb/httpapi/files/internal/report"
)

// This file converts the markup that a record declares for its text: HTML, and struck-out parts.

var (
	// typeNames are the fields that declare the format of the text beside them.
	typeNames = []string{"contenttype", "mimetype", "mediatype", "bodytype", "bodyformat", "format", "type"}
	htmlType  = regexp.MustCompile(`(?i)^(x?html|text/html|application/xhtml\+xml)\s*(;|$)`)
	// htmlName matches the fields whose own name declares HTML, such as body_html and "Body (HTML)".
	htmlName = regexp.MustCompile(`(?i)^html|html\)?$`)
	// anyMarkup matches a tag or an entity. A crawler declares a page's type also for the text that it has extracted.
	anyMarkup = regexp.MustCompile(`</?[A-Za-z][^<>]*>|&#?\w+;`)
	// usualTag matches the tags by which a text that declares nothing seems to be HTML.
	usualTag = regexp.MustCompile(`(?i)</(p|div|span|a|li|td|b|i|strong|em|h\d)>|<br ?/?>`)
	// struckStyle matches how Slack, Notion and Atlassian say in a part's style that it is struck out.
	struckStyle = regexp.MustCompile(`"strike(through)?"(:true|})`)
)

// declaresHTML reports whether a field says that the text beside it is HTML.
func (f fields) declaresHTML() bool {
	return f.find(typeNames, func(v value) bool { return !v.inner && htmlType.MatchString(v.text) }) != ""
}

// fromHTML converts HTML to Markdown. It keeps a text that can't be converted, and says so.
func fromHTML(text string, r report.Remarks) string {
	if !anyMarkup.MatchString(text) {
		return text
	}
	doc, err := html.Convert(text, r)
	if err != nil {
		r.Note(fmt.Sprintf("a field keeps its HTML tags, because it can't be converted: %v", err))
		return text
	}
	return doc.Text
}

// convertHTML converts those of a record's fields that are declared as HTML and may become its text. texts names the
// fields that are known to be the text.
func (in *input) convertHTML(rec *record, texts []string) {
	for name, v := range rec.fields {
		isText := slices.Contains(texts, name)
		mayBeText := isText || len(in.Text) == 0 && (len(texts) == 0 || rec.row)
		switch {
		case !mayBeText || !strings.ContainsAny(v.text, "<&"):
		case htmlName.MatchString(name), isText && rec.fields.declaresHTML():
			rec.fields[name] = textValue(fromHTML(v.text, in.Remarks))
			rec.optional = rec.optional || isText && !hasText(rec.fields[name]) // it has only a picture
		case usualTag.MatchString(v.text):
			in.Note(fmt.Sprintf("the field %.60q keeps its HTML tags; to convert them, end its name with _html, "+
				"or add a field content_type with the value html", name))
		}
	}
}

// formatted returns the text of a part with the markup that the part's other fields declare.
func (part fields) formatted(text string, r report.Remarks) string {
	if part.declaresHTML() {
		text = fromHTML(text, r)
	}
	isStruck := part["type"].text == "strikethrough" // Telegram
	for _, name := range []string{"style", "annotations", "marks"} {
		isStruck = isStruck || struckStyle.Match(part[name].json)
	}
	if isStruck {
		return markup.StruckOut(text)
	}
	return text
}
