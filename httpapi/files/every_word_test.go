package files

import (
	"encoding/json/v2"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	. "github.com/snipdb/snipdb/httpapi/files/internal/officetest"
	"github.com/snipdb/snipdb/httpapi/wire"
)

// wordList hands out words that occur nowhere else, and remembers what must become of them.
type wordList struct {
	stored  []string
	counted map[string]int // by their name in the report
}

// fill replaces each "§" in a form with a word that must be stored, and each "§(what)" with one that is counted.
func (w *wordList) fill(form string) string {
	return regexp.MustCompile(`§(\([^)]+\))?`).ReplaceAllStringFunc(form, func(mark string) string {
		if what := strings.Trim(mark, "§()"); what != "" {
			w.counted[what]++
			return "gone"
		}
		n := len(w.stored)
		w.stored = append(w.stored, fmt.Sprintf("qu%c%cx", 'a'+n/26, 'a'+n%26))
		return w.stored[n]
	})
}

func TestEveryWordIsStoredOrCounted(t *testing.T) {
	needPDFToText(t)
	type row struct {
		Text string   `parquet:"text"`
		Tags []string `parquet:"tags,list"`
		Blob []byte   `parquet:"blob"`
	}
	long := strings.Repeat("a", shortText)
	line := "<a:p><a:r><a:t>§</a:t></a:r></a:p>"
	files := map[string][]string{ // the content, or the parts of a zip file
		"f.pdf": {pdfColumnAt(72, "§ §/§") + pdfColumnAt(300, "§/§")},
		"f.json": {`{"title":"§","id":"§","tags":["§"],"by":{"name":"§"},` +
			`"blob":"§(fields "blob" around documents)` + long +
			`","§":[{"title":"§","content":"§"},"§(strings in lists of documents)",{"role":"user","content":[` +
			`{"type":"text","text":"§"},{"type":"tool_use","input":{"to":"§","list":["§"],` +
			`"order_id":"§","role":"§","language":"§"}},` +
			`{"type":"tool_result","content":[{"type":"text","text":"§"}]},` +
			`{"type":"image","url":"data:§(pictures, links and signatures in messages)"}]}]}`},
		"f.jsonl": {`{"§":{"text":"§"},"§":{"§":[{"text":"§"}]},"bo":{"n":"§(fields "bo" around documents)"}}` + "\n" +
			`{"ids":["§"],"documents":["§"],"shelf":"§"}`},
		"f.html": {`<title>§</title><script>§(scripts)</script><nav>§(menus and footers of pages)</nav><h1>§</h1>` +
			`<p hidden>§</p><table><tr><th>§<th>§<tr><td>§<td>§</table><details><summary>§</summary>§</details>`},
		"f.mbox": {"From \nFrom: § <a@b>\nBcc: §@b\nSubject: §\n" + mailGroup("mixed", mailPart("text/html", "§"),
			mailGroup("alternative", mailPart("text/plain", "§(alternative versions of messages)"),
				mailPart("text/html", "§ §")),
			mailPart("image/png; name=§", "§(attachments)")) + "§(texts after the last part of a message)\n" +
			"From \nTo: §@b\nSubject: §\n\n§\n\nFrom 10:00 §\n"},
		"f.md":  {"---\ntags: [§]\n---\n# §\n## §\n## § > §\n§\n\n| § |\n|-|\n| § |\n\n```\n§\n```\n<!-- § -->\n# §"},
		"f.csv": {"§\n§\n§\nid,text,§\n§,§ 24\" §,§\n§,\"§,\n§\",§\n§,\"§\" §,§\n"},
		"f.tsv": {"# § §\n§\t§\n§\t§\t§\n§\n"},
		"f.rst": {"=====\n§\n=====\n§\n~~~~~\n\n§\n~~~~~\n§::\n\n  §\n\n.. §\n"},
		"f.py":  {"# §\n@§\ndef § ():\n  return '§'\n"},
		"f.ipynb": {`{"cells":[{"cell_type":"markdown","source":["§"]},{"cell_type":"raw","source":"§"},` +
			`{"cell_type":"code","source":"§","outputs":[{"text":"§(outputs of notebooks)"}]}]}`},
		"f.docx": WordParts(Paragraph("Own", "§") + WordLine(WordRun("<w:strike/>", "§"),
			WordRun("<w:vanish/>", "§(hidden texts)")) +
			"<w:tbl><w:tr><w:tc>" + Paragraph("", "§") + "</w:tc></w:tr></w:tbl>"),
		"f.xlsx": ExcelParts(SheetOf("id,text,§\n§,§,§,§\n"), SheetOf("§\n§,§\n§,§,§\n")),
		"f.xlsm": RichWorkbook(SheetData(HiddenRow("§", "§"))+
			"<headerFooter><oddHeader>§(headers and footers of printed sheets)</oddHeader></headerFooter>", "hidden"),
		"f.pptx": {"[Content_Types].xml", "<Types/>",
			"ppt/_rels/presentation.xml.rels", Relationships("slide", "1.xml"),
			"ppt/presentation.xml", `<p:presentation><p:sldId r:id="r1"/></p:presentation>`,
			"ppt/1.xml", "<p:sld><p:grpSp><p:sp>" + line + line + `</p:sp></p:grpSp><p:sp><p:cNvPr hidden="1"/>` +
				strings.Replace(line, "§", "§(hidden texts)", 1) + "</p:sp></p:sld>"},
		"f.epub": {"mimetype", "application/epub+zip",
			"META-INF/container.xml", `<container><rootfile full-path="book.opf"/></container>`,
			"book.opf", `<package><dc:title>§</dc:title><item id="a" href="a.xhtml"/><itemref idref="a"/></package>`,
			"a.xhtml", "<body><h1>§</h1><aside>§</aside><ruby>§ <rt>§(ruby annotations)</rt></ruby></body>"},
		"f.parquet": {"§ § §(binary values)"},
	}
	untested := Kinds()
	for name, parts := range files {
		untested = slices.DeleteFunc(untested, func(kind string) bool { return kind == kindOfName(name).name })
		w := wordList{counted: map[string]int{}}
		for i := range parts {
			parts[i] = w.fill(parts[i])
		}
		content := parts[0]
		switch {
		case len(parts) > 1:
			content = ZipOf(t, parts...)
		case name == "f.pdf":
			content = pdfOf("", content)
		case name == "f.parquet":
			content = parquetOf(t, []row{{w.stored[0], w.stored[1:], []byte{0xff}}})
		}
		got, err := ReadFile(name, []byte(content), Options{})
		if err != nil || got.Failures != nil {
			t.Errorf("%s: %v, %+v", name, err, got)
			continue
		}
		stored, _ := json.Marshal(got.Documents)
		for _, word := range w.stored {
			if !strings.Contains(string(stored), word) {
				t.Errorf("%s: %s is not in %s", name, word, stored)
			}
		}
		maps.DeleteFunc(w.counted, func(what string, n int) bool {
			return slices.Contains(got.LeftOut, Omission{what, n})
		})
		if len(w.counted) > 0 {
			t.Errorf("%s: %v is not in %v", name, w.counted, got.LeftOut)
		}
	}
	if len(untested) > 0 {
		t.Errorf("there is no file for %v", untested)
	}
}

func TestRecordsInheritFromWhatEnclosesThem(t *testing.T) {
	const ana, at = `"owner":{"type":"user","id":"ana"}`, `"timestamp":"2024-03-05T10:00:00Z","session":"s7"`
	for _, message := range []string{`{"role":"user","content":"x"}`, `{"content":"x"}`, `{"payload":{"text":"x"}}`} {
		for _, around := range []string{`"messages":[%s]`, `"message":%s`, `"days":{"monday":[%s]}`} {
			for field, owner := range map[string]string{"": ana, "uid": `"uid":"ana"`, "by.id": `"by":{"id":"ana"}`} {
				file := "{" + owner + "," + at + "," + fmt.Sprintf(around, message) + "}"
				got, err := ReadFile("f.json", []byte(file), Options{OwnerField: field})
				if err != nil || len(got.Documents) != 1 {
					t.Fatalf("%s: %+v, %v", file, got, err)
				}
				doc := got.Documents[0]
				hasOwner := doc.Owner != nil && *doc.Owner == wire.Owner{Type: "user", ID: "ana"}
				hasTime := doc.CreatedAt != nil && doc.CreatedAt.Year() == 2024
				hasSession := strings.Contains(fmt.Sprintf("%s %v", doc.Metadata, got.LeftOut), "session")
				if !hasOwner || !hasTime || !hasSession {
					t.Errorf("%s: %+v with %s", file, doc, doc.Metadata)
				}
			}
		}
	}
	own := `{` + ana + `,"messages":[{"owner":{"type":"user","id":"bo"},"text":"x"}]}`
	if got, err := ReadFile("f.json", []byte(own), Options{}); err != nil || got.Documents[0].Owner.ID != "bo" {
		t.Errorf("a message with an owner of its own: %+v, %v", got, err)
	}
	foreign := `{"owner":{"id":"ana"},"items":[{"text":"x"}]}`
	got, err := ReadFile("f.json", []byte(foreign), Options{})
	if err != nil || got.Documents[0].Owner != nil || !strings.Contains(string(got.Documents[0].Metadata), "ana") {
		t.Errorf("another program's field \"owner\": %+v, %v", got, err)
	}
	other := Options{Owner: &wire.Owner{Type: "user", ID: "bo"}}
	if _, err := ReadFile("f.json", []byte(`{`+ana+`,"messages":[{"text":"x"}]}`), other); err == nil {
		t.Error("one owner has imported the chat of another")
	}
}

func TestRecordsOfALargeObjectInherit(t *testing.T) {
	const ana = `"owner":{"type":"user","id":"ana"}`
	list := `"monday":[` + strings.Repeat(`{"text":"x"},`, 99) + `{"text":"x"}]`
	inheriting := 0
	count := func(rec record) bool {
		f := fields{}
		rec.addInherited(f)
		if rec.owner != nil && f["key"].text == "monday" && f["session"].text == "s7" {
			inheriting++
		}
		return true
	}
	in := &input{Options: &Options{}}
	err := readValues(in, strings.NewReader(`{`+ana+`,"session":"s7","days":{`+list+`}}`), 500, count)
	if err != nil || inheriting != 100 {
		t.Errorf("%d records have inherited: %v", inheriting, err)
	}
	if err := readValues(in, strings.NewReader(`{`+list+`,`+ana+`}`), 500, count); err == nil {
		t.Error("an owner below the records was dropped")
	}
}

// Whatever quotation marks the texts have, each row is stored with its own price, or its line is reported.
func TestQuotationMarksMergeNoRows(t *testing.T) {
	texts := []string{`a 24" monitor`, `"best" seller`, `"open`, `a size of 24"`, `"a desk, oak"`, "a cable", "a mouse"}
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 600 {
		lines := []string{"id,text,price"}
		for row := 1; row <= 6; row++ {
			lines = append(lines, fmt.Sprintf("%d,%s,%d", row, texts[random.IntN(len(texts))], 10*row))
		}
		table := strings.ReplaceAll(strings.Join(lines, "\n"), ",", []string{",", ";", "\t"}[i%3])
		got, err := ReadFile("f.csv", []byte(table), Options{})
		if err != nil || len(got.Documents) != 6 {
			t.Fatalf("%s\n%+v, %v", table, got, err)
		}
		for _, doc := range got.Documents {
			if string(doc.Metadata) != `{"price":`+doc.ID+`0}` {
				t.Fatalf("%s\nrow %s has %s", table, doc.ID, doc.Metadata)
			}
		}
	}
	for _, table := range []string{
		"id,text\n1,\"Hello\nWell, yes\"\n", "id,text,n\n1,\"a, b\nc, d, e\nf, g\",2\n",
		"id\ttext\n1\t\"func f() {\n\ta()\n\tb()\n\tc()\n}\"\n", "id\ttext\n1\t\"Steps:\n\twash\n\tdry\"\n",
	} {
		got, err := ReadFile("f.csv", []byte(table), Options{})
		if err != nil || len(got.Documents) != 1 || got.Failures != nil {
			t.Errorf("a value of several lines in %q: %+v, %v", table, got, err)
		}
	}
}

func TestNumbersInPartsOfMessagesAreCounted(t *testing.T) {
	const message = `{"content":[{"text":"Done"},{"type":"tool_use","id":"t1","input":{"amount":250,"urgent":true}}]}`
	got, err := ReadFile("f.json", []byte(message), Options{})
	if err != nil || !slices.Equal(got.LeftOut, []Omission{{"attributes of parts of messages", 2}}) {
		t.Errorf("%+v, %v", got, err)
	}
}

func TestWordsThatSearchesWouldMiss(t *testing.T) {
	const call = `{"role":"assistant","content":[{"type":"tool_use","input":{"letter":"It rains in Lyon"}}]}`
	for file, c := range map[string][2]string{
		"f.json":  {`{"title":"Chat","messages":[{"role":"user","content":"x"},` + call + `]}`, "It rains in Lyon|"},
		"f.jsonl": {`{"name":"Ana","observations":["Lives in Leeds","Vegan"]}`, "|Lives in Leeds⏎⏎Vegan|"},
		"f.log":   {"step \x1b[1;31mfailed\x1b[0m\n", "|step failed|"},
	} {
		if got := read(t, file, c[0], Options{}); !strings.Contains(got, c[1]) {
			t.Errorf("%s: got %s", file, got)
		}
	}
}

func TestALongTableWithoutTextsIsContinued(t *testing.T) {
	table := "part,count\n" + strings.Repeat(strings.Repeat("x", 500)+",1\n", 9000) + "last,2\n"
	got, err := ReadFile("f.csv", []byte(table), Options{})
	if err != nil || len(got.Documents) != 2 {
		t.Fatalf("%v", err)
	}
	rest := got.Documents[1]
	if end := rest.Content[len(rest.Content)-1]; rest.ID != "f.csv:2" || !strings.HasPrefix(end, "| part | count |") ||
		!strings.HasSuffix(end, "| last | 2 |") {
		t.Errorf("%s ends with %q", rest.ID, end)
	}
}

func TestAnUnreadPDFSaysSo(t *testing.T) {
	needPDFToText(t)
	const picture = "q %s 0 0 cm BI /W 2 /H 2 /BPC 8 /CS /G /F /AHx ID 00ff00ff> EI Q\n"
	stamp := pdfColumnAt(400, "Scanned with a phone")
	attached := "/Annots[<</Subtype/FileAttachment/Rect[0 0 9 9]/FS<</Type/Filespec/F(a.txt)/EF<</F 7 0 R>>>>>>]"
	rawCodes := strings.Replace(pdfOf("", pdfColumnAt(72, `7KH\003UHQW`)),
		"/Helvetica", "/Helvetica/Encoding<</Differences[3/uni0003]>>", 1)
	for want, file := range map[string]string{
		"[pictures:1 pictures that fill a page": pdfOf("", fmt.Sprintf(picture, "595 0 0 842")+stamp),
		"[pictures:1]":                          pdfOf("", fmt.Sprintf(picture, "50 0 0 50")+stamp),
		"[files inside PDF files:1]":            pdfWith("", attached, stamp),
		"which are stored garbled:1]":           rawCodes,
	} {
		if got := remarked(t, "f.pdf", file); !strings.Contains(got, want) {
			t.Errorf("got %s\nwant %s", got, want)
		}
	}
}

func TestANumberTypedAsTextGetsANote(t *testing.T) {
	sheet := SheetOf("id,text,price,zip\n1,x,12.5,01234\n")
	got, err := ReadFile("f.xlsx", []byte(ZipOf(t, ExcelParts(sheet)...)), Options{})
	if err != nil || len(got.Notes) != 1 || !strings.Contains(got.Notes[0], `"price"`) {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestRowsWithOwnersAreNeverOneDocument(t *testing.T) {
	for name, content := range tableFiles(t, "User ID,Town / ana,Leeds / bo,York") {
		got, err := ReadFile(name, []byte(content), Options{OwnerField: "user_id"})
		if err != nil || len(got.Documents) != 2 || got.Documents[1].Owner == nil || got.Documents[1].Owner.ID != "bo" {
			t.Errorf("%s: got %+v, %v", name, got, err)
		}
	}
}
