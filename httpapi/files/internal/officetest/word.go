package officetest

import (
	"fmt"
	"strings"
)

// WordParts returns a Word file with this body, styles for headings, a footnote and a picture.
func WordParts(body string) []string {
	return []string{
		"[Content_Types].xml", "<Types/>",
		"_rels/.rels", Relationships("officeDocument", "word/document.xml"),
		"word/document.xml", "<w:document><w:body>" + body + "</w:body></w:document>",
		"word/_rels/document.xml.rels",
		Relationships("styles", "styles.xml", "footnotes", "/word/notes.xml", "image", "a.png"),
		"word/styles.xml", `<w:styles><w:style w:styleId="berschrift1"><w:name w:val="heading 1"/></w:style>` +
			`<w:style w:styleId="Own"><w:name w:val="Own"/><w:basedOn w:val="berschrift1"/></w:style></w:styles>`,
		"word/notes.xml", `<w:footnotes><w:footnote w:id="0"><w:p/></w:footnote><w:footnote w:id="2">` +
			Paragraph("", "In May.") + `</w:footnote></w:footnotes>`,
	}
}

// Paragraph returns a paragraph of one run.
func Paragraph(style, text string) string {
	return `<w:p><w:pPr><w:pStyle w:val="` + style + `"/></w:pPr><w:r><w:t>` + text + `</w:t></w:r></w:p>`
}

// WordRun returns a run of text.
func WordRun(properties, text string) string {
	return "<w:r><w:rPr>" + properties + "</w:rPr><w:t>" + text + "</w:t></w:r>"
}

// WordLine returns a paragraph of these runs.
func WordLine(runs ...string) string { return "<w:p>" + strings.Join(runs, "") + "</w:p>" }

// MathOf returns an element of an equation. Its arguments are pairs of name and content.
func MathOf(name string, arguments ...string) string {
	var out strings.Builder
	for i := 0; i < len(arguments); i += 2 {
		content := arguments[i+1]
		if !strings.HasPrefix(content, "<") {
			content = "<m:r><m:t>" + content + "</m:t></m:r>"
		}
		out.WriteString("<m:" + arguments[i] + ">" + content + "</m:" + arguments[i] + ">")
	}
	return "<m:" + name + ">" + out.String() + "</m:" + name + ">"
}

// NumberedParts returns a Word file with this body, numbered lists and headings, and the link "web".
func NumberedParts(body string) []string {
	level := func(at int, format, pattern, more string) string {
		return fmt.Sprintf(
			`<w:lvl w:ilvl="%d"><w:start w:val="1"/><w:numFmt w:val="%s"/><w:lvlText w:val="%s"/>%s</w:lvl>`,
			at, format, pattern, more)
	}
	return []string{
		"[Content_Types].xml", "<Types/>",
		"word/document.xml", "<w:document><w:body>" + body + "</w:body></w:document>",
		"word/_rels/document.xml.rels", strings.Replace(Relationships("styles", "s.xml", "numbering", "n.xml"), "</",
			`<Relationship Id="web" Type="a/hyperlink" Target="https://example.org/a" TargetMode="External"/></`, 1),
		"word/s.xml", `<w:styles><w:style w:styleId="Up"><w:rPr><w:vertAlign w:val="superscript"/></w:rPr></w:style>` +
			`<w:style w:styleId="Power"><w:basedOn w:val="Up"/></w:style>` +
			`<w:style w:styleId="H1"><w:name w:val="heading 1"/><w:pPr><w:numPr><w:numId w:val="3"/></w:numPr>` +
			`</w:pPr></w:style>` +
			`<w:style w:styleId="H2"><w:name w:val="heading 2"/><w:pPr><w:numPr><w:numId w:val="3"/></w:numPr>` +
			`</w:pPr></w:style></w:styles>`,
		"word/n.xml", `<w:numbering><w:abstractNum w:abstractNumId="0">` + level(0, "decimal", "%1.", "") +
			level(1, "decimal", "%1.%2", "") + level(2, "lowerLetter", "(%3)", "") +
			`</w:abstractNum><w:abstractNum w:abstractNumId="1">` +
			level(0, "upperRoman", "Article %1", "") +
			level(1, "decimalZero", "%1.%2", `<w:isLgl/><w:pStyle w:val="H2"/>`) +
			`</w:abstractNum><w:num w:numId="1"><w:abstractNumId w:val="0"/></w:num><w:num w:numId="2">` +
			`<w:abstractNumId w:val="0"/>` +
			`<w:lvlOverride w:ilvl="0"><w:startOverride w:val="7"/></w:lvlOverride></w:num>` +
			`<w:num w:numId="3"><w:abstractNumId w:val="1"/></w:num></w:numbering>`,
	}
}
