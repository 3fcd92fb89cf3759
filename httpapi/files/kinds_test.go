package files

import (
	"archive/tar"
	"archive/zip"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
	"golang.org/x/text/encoding"
	"golang.org/x/text/encoding/charmap"
	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/unicode/norm"

	"github.com/snipdb/snipdb/httpapi/files/internal/limit"
)

// read writes a file and returns what is read from it, one line per document: its id, title, texts and metadata, or
// its error.
func read(t *testing.T, name, content string, o Options) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), filepath.FromSlash(name))
	if err := os.WriteFile(file, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
	source, err := Open(file, o)
	if err != nil {
		t.Fatal(err)
	}
	return describe(source)
}

func describe(source Source) string {
	var out []string
	for item := range source.Items {
		doc := item.Doc
		texts := []string(doc.Content)
		for _, s := range doc.Snippets {
			texts = append(texts, fmt.Sprintf("%s%v", s.Content, []float32(s.Vector)))
		}
		line := fmt.Sprintf("%s|%s|%s|%s", doc.ID, doc.Title, strings.Join(texts, "¶"), []byte(doc.Metadata))
		if item.Err != nil {
			line = "error: " + item.Err.Error()
		}
		if errors.Is(item.Err, ErrSkip) {
			line = "skipped"
		}
		out = append(out, strings.ReplaceAll(line, "\n", "⏎"))
	}
	return strings.Join(out, "\n")
}

func TestKindsOfFiles(t *testing.T) {
	const two = "a|A|x|{\"n\":1}\nb||y|"
	const pairs = `f.json:1||a|{"key":"ask"}` + "\n" + `f.json:2||b|{"key":"say"}` + "\n" + `f.json:3||c|{"key":"ask"}`
	const titleInMetadata = "a|A|x|{\"n\":1,\"title\":\"A\"}\nb||y|"
	for _, c := range []struct{ name, file, content, want string }{
		{"a document per line", "f.ndjson",
			`{"id":"a","title":"A","text":"x","n":1}` + "\n" + `{"id":"b","text":"y"}`, two},
		{"an array", "f.json", `[{"id":"a","name":"A","body":"x","n":1},
			{"_id":"b","page_content":"y"}]`, two},
		{"objects one after the other", "f.json",
			"{\n\"id\":\"a\",\"title\":\"A\",\"text\":\"x\",\"n\":1\n}\n{\n\"id\":\"b\",\"text\":\"y\"}", two},
		{"the form of the HTTP API", "f.json",
			`[{"id":"a","title":"A","content":"x","metadata":{"n":1}},{"id":"b","content":"y"}]`, two},
		{"an array without ids", "f.json", `[{"text":"x"},{"text":"y"}]`, "f.json:1||x|\nf.json:2||y|"},
		{"an id that is a number", "f.json", `[{"id":18446744073709551615,"text":"x","big":18446744073709551615}]`,
			`18446744073709551615||x|{"big":18446744073709551615}`},
		{"a record without a text", "f.json", `[{"id":"a","text":"x"},{"id":"b","n":1}]`,
			"a||x|\nerror: it has no text; name the field that has it with --text (there are n)"},
		{"a damaged array", "f.json", `[{"id":"a","text":"x"},{"id":"b","text":NaN}]`,
			"a||x|\nerror: reading stopped: the JSON is wrong after byte 40, at \"/1/text\": " +
				"invalid character 'N' at start of value; " +
				"NaN and Infinity are not JSON, so write null"},
		{"a comma at the end of an array", "f.json", `[{"id":"a","text":"x"},]`,
			"a||x|\nerror: reading stopped: the JSON is wrong after byte 22, " +
				"at \"\": invalid character ',' at start of value; remove the comma after the last value"},
		{"a comma at the end of an object", "f.json", `[{"id":"a","text":"x",}]`,
			"error: reading stopped: the JSON is wrong after byte 22, at \"/0\": invalid character '}' " +
				"at start of string (expecting '\"'); remove the comma after the last value"},
		{"what Python prints", "f.json", `[{'id': 'a', 'text': 'x'}]`,
			"error: reading stopped: the JSON is wrong after byte 2, at \"/0\": invalid character '\\'' " +
				"at start of string (expecting '\"'); this looks like Python, where json.dumps writes JSON"},

		{"Elasticsearch, an answer", "f.json",
			`{"took":3,"_shards":{"total":1},"hits":{"total":{"value":2},"hits":[
			{"_index":"i","_id":"a","_score":1,"_source":{"title":"A","text":"x","n":1,"id":"other"}},
			{"_index":"i","_id":"b","_score":1,"_source":{"text":"y"}}]}}`, "a|A|x|{\"id\":\"other\",\"n\":1}\nb||y|"},
		{"Elasticsearch, a document per line", "f.jsonl",
			`{"_index":"i","_id":"a","_source":{"title":"A","text":"x","n":1}}` + "\n" +
				`{"_index":"i","_id":"b","_source":{"text":"y"}}`, two},
		{"Elasticsearch, for the bulk API", "f.json",
			`{"index":{"_index":"i","_id":"a"}}` + "\n" + `{"title":"A","text":"x","n":1}` + "\n" +
				`{"create":{"_id":"b"}}` + "\n" + `{"text":"y"}` + "\n", two},
		{"Elasticsearch, for the bulk API, in the form of the HTTP API", "f.ndjson",
			`{"index":{"_id":"a"}}` + "\n" + `{"title":"A","content":"x"}`, "a|A|x|"},
		{"a mistake in the form of the HTTP API", "f.ndjson", `{"id":"a","snippets":[{"content":"x","vectr":[1,2]}]}`,
			`error: not a document: json: cannot unmarshal JSON string: ` +
				`unknown object member name "vectr" within "/snippets/0"`},
		{"JSON in a log", "f.log", `{"id":"a","content":"a PDF file begins with %PDF-1.7"}`,
			"a||a PDF file begins with %PDF-1.7|"},
		{"MongoDB", "f.json",
			`[{"_id":{"$oid":"a"},"title":"A","text":"x","n":1},{"_id":{"$oid":"b"},"text":"y"}]`, two},
		{"Pinecone", "f.json", `{"matches":[{"id":"a","values":[1,2],"metadata":{"text":"x"}}]}`, "a||x[1 2]|"},
		{"WordPress", "f.json", `[{"id":7,"title":{"rendered":"A"},"content":{"rendered":"<p>x <b>y</b></p>"}}]`,
			"7|A|x **y**|"},
		{"Qdrant", "f.json", `{"result":{"points":[{"id":"a","payload":{"title":"A","text":"x","n":1},"vector":null},
			{"id":"b","payload":{"page_content":"y","metadata":{}},"vector":[0.5,1]}],
			"next_page_offset":null},"status":"ok"}`,
			"a|A|x|{\"n\":1,\"title\":\"A\"}\nb||y[0.5 1]|"},
		{"Qdrant, with a sparse vector", "f.json",
			`[{"id":"a","payload":{"text":"x"},"vector":{"":[1,2],"sparse":{"indices":[7],"values":[1]}}}]`,
			"a||x[1 2]|"},
		{"Weaviate", "f.json",
			`{"objects":[{"class":"C","id":"a","properties":{"title":"A","text":"x","n":1},"vector":[1,2]}]}`,
			`a|A|x[1 2]|{"class":"C","n":1}`},
		{"Weaviate, an answer of GraphQL", "f.json",
			`{"data":{"Get":{"C":[{"title":"A","text":"x","tags":["t"],"_additional":{"id":"a"}}]}}}`,
			`a|A|x|{"key":"C","tags":["t"]}`},
		{"Chroma", "f.json",
			`{"ids":["a","b"],"documents":["x","y"],"metadatas":[{"title":"A","n":1},null],
			"embeddings":null,"uris":null}`, titleInMetadata},
		{"Chroma, an answer", "f.json",
			`{"ids":[["a","b"]],"documents":[["x","y"]],"metadatas":[[{"title":"A","n":1},null]],"distances":[[0,1]]}`,
			titleInMetadata},
		{"LangChain", "f.json",
			`[{"id":null,"page_content":"x","metadata":{"source":"s","id":"of the source"},"type":"Document"}]`,
			`f.json:1||x|{"id":"of the source","source":"s","type":"Document"}`},
		{"LangChain, serialized", "f.json",
			`[{"lc":1,"type":"constructor","id":["langchain","schema","document","Document"],
			"kwargs":{"page_content":"x","metadata":{"source":"s"}}}]`,
			`f.json:1||x|{"lc":1,"source":"s","type":"constructor"}`},
		{"LangChain, a store in memory", "f.json",
			`{"a":{"id":"a","vector":[1,2],"text":"x","metadata":{"n":1}},"b":{"id":"b","vector":[3,4],` +
				`"text":"y","metadata":{}}}`,
			"a||x[1 2]|{\"n\":1}\nb||y[3 4]|"},
		// Names of objects may repeat, so they are no ids.
		{"pairs of documents", "f.json",
			`[{"ask":{"text":"a"},"say":{"text":"b"}},{"ask":{"text":"c"},"say":{"text":"d"}}]`,
			pairs + "\n" + `f.json:4||d|{"key":"say"}`},
		{"pairs in the form of the HTTP API", "f.json",
			`[{"ask":{"content":"a"},"say":{"content":"b"}},{"ask":{"content":"c"}}]`,
			pairs},
		{"a chat with parts", "f.json", `[{"title":"Chat","conversation_id":"c","mapping":{
			"r":{"id":"r","message":null,"children":["m"]},
			"m":{"id":"m","parent":"r","message":{"id":"m1","author":{"role":"user"},
			"content":{"content_type":"text","parts":["Hi","there"]}}}}}]`,
			`m1|Chat|user: Hi⏎⏎there|{"author":{"role":"user"},"key":"m","parent":"r","part_of":"c","part_of_2":"m"}`},
		{"a chat with links", "f.json", `{"name":"Chat","id":7,"messages":[
			{"id":1,"type":"service","text":""},
			{"id":2,"from":"Ann","text":["see ",{"type":"link","text":"a.example"},"."]}]}`,
			"skipped\n" + `2|Chat|Ann: see a.example.|{"from":"Ann","part_of":"7"}`},

		{"a table", "f.csv", "id,title,text,n\na,A,x,1\nb,,y,\n", two},
		{"a table without ids", "f.tsv", "text\tn\nx\t1\n\"y\ty\"\t2\n",
			"f.tsv:1||x|{\"n\":1}\nf.tsv:2||y\ty|{\"n\":2}"},
		{"a quotation mark that isn't closed", "f.csv", "id,text\na,x\nb,\"y\nc,z,z\n",
			"a||x|\nerror: a quotation mark is not closed, or not doubled, so the row goes from line 3 to 4"},
		{"a quotation mark that isn't doubled", "f.csv", "id,text\na,5\" tube\nb,\"y, \"\"z\"\"\"\n",
			"a||5\" tube|\nb||y, \"z\"|"},
		{"a table saved as text", "f.txt", "id\ttitle\ttext\tn\na\tA\tx\t1\nb\t\ty\t\n", two},
		{"a quotation mark that isn't doubled, over rows", "f.tsv", "id\ttext\na\t5\" tube\nb\t\"y\" z\nc\t\"w\"\n",
			"a||5\" tube|\nb||\"y\" z|\nc||w|"},
		{"a table with space around the separators", "f.txt", "id | title | text\n1 | A | x\n", "1|A|x|"},
		{"a row with too many values", "f.csv", "id,text\na,x\nb,y, and z\n",
			"a||x|\nerror: the row has 3 values for 2 columns; put quotation marks around values with ','"},
		{"a table with one column", "f.csv", "text\nsee http://a b\ny\n", "f.csv:1||see http://a b|\nf.csv:2||y|"},
		{"a table without texts", "f.csv", "id,n\na,1\n",
			`f.csv|f.csv|| id | n |⏎|-|-|⏎| a | 1 ||{"format":"table","path":"f.csv"}`},
		{"the same id twice", "f.csv", "id,text\na,x\na,y\n",
			"a||x|\nerror: document 2 has this id, too; name a field with different values with --id"},
		{"codes are no numbers", "f.csv", "text,zip,version,parts,n\nx,01234,1.10,1.10,1.10\ny,8001,1.9,1.2.3,2\n",
			`f.csv:1||x|{"n":1.1,"parts":"1.10","version":"1.10","zip":"01234"}` + "\n" +
				`f.csv:2||y|{"n":2,"parts":"1.2.3","version":"1.9","zip":"8001"}`},

		{"Markdown", "f.md", "# Crane\n\nx\n", `f.md|Crane|# Crane⏎⏎x|{"format":"markdown","path":"f.md"}`},
		{"Markdown with front matter", "f.md", "---\ntitle: Crane\ntags: [a, b]\ndate: 2024-01-31\nid: 7\n---\nx\n",
			`f.md|Crane|x|{"date":"2024-01-31","format":"markdown","id":7,"path":"f.md","tags":["a","b"]}`},
		{"Markdown with TOML", "f.md", "+++\ntitle = \"Crane\"\nn = 1\n+++\nx\n",
			`f.md|Crane|x|{"format":"markdown","n":1,"path":"f.md"}`},
		{"Markdown with a rule", "f.md", "---\nx\n\n---\n", `f.md|f.md|x|{"format":"markdown","path":"f.md"}`},
		{"Markdown with front matter that is no YAML", "f.md", "---\ntitle: A: b\n---\nx\n",
			`f.md|A: b|x|{"format":"markdown","path":"f.md"}`},
		{"HTML", "f.html",
			"<title> Crane\n test</title><meta name=author content=Ann><nav>menu</nav><script>x()</script>" +
				"<h1>One</h1><p>a <b>b</b><ul><li>c</ul>",
			`f.html|Crane test|# One⏎⏎a **b**⏎⏎- c|{"author":"Ann","format":"html","path":"f.html"}`},
		{"HTML that names its encoding", "f.html", "<meta charset=koi8-r><title>\xfa\xd2\xc9</title>\xfa\xd2\xc9",
			`f.html|Зри|Зри|{"converted_from":"koi8-r","format":"html","path":"f.html"}`},
		{"text with a number in brackets", "f.txt", "[1] x", `f.txt|f.txt|[1] x|{"format":"text","path":"f.txt"}`},
		{"text", "f.txt", "x\n\ny\n", `f.txt|f.txt|x⏎⏎y|{"format":"text","path":"f.txt"}`},
		{"a message", "f.eml",
			"From: Ann <a@b.example>\nTo: c@b.example\nSubject: =?iso-8859-1?q?Z=FCrich?=\n" +
				"Date: Wed, 31 Jan 2024 10:00:00 +0100\nMessage-ID: <1@b>\n" +
				"MIME-Version: 1.0\nContent-Type: multipart/mixed; boundary=x\n\n" +
				"--x\nContent-Type: text/html\n\n<p>nur\n" +
				"--x\nContent-Type: text/plain; charset=iso-8859-1\n" +
				"Content-Transfer-Encoding: quoted-printable\n\nf=FCr\n--x\n" +
				"Content-Disposition: attachment; filename=a.pdf\n\nz\n--x--\n",
			`1@b|Zürich|Ann: nur⏎⏎für|{"attachments":["a.pdf"],` +
				`"date":"2024-01-31T09:00:00Z","format":"mail",` +
				`"from":"Ann <a@b.example>","path":"f.eml","to":"c@b.example"}`},
		{"a mailbox", "f.mbox",
			"From a@b Wed Jan 31 10:00:00 2024\nSubject: A\nMessage-ID: <a>\n\nx\nFrom here on\n>From there\n\n" +
				"From a@b Wed Jan 31 10:00:00 2024\nSubject: B\n\ny\n",
			`a|A|x⏎From here on⏎From there|{"format":"mail","path":"f.mbox"}` + "\n" +
				`f.mbox:2|B|y|{"format":"mail","path":"f.mbox"}`},
		{"an empty file", "f.json", "", ""},
		{"an empty line", "f.ndjson", "\uFEFF\r\n", ""},
		{"a document for another program", "f.odt", "PK\x03\x04",
			"error: reading stopped: .odt files can't be read; save it as .docx first"},
		{"a picture", "f.png", "\x89PNG\r\n\x1a\n\x00\x00\x00\rIHDR\x00\x01\x81",
			"error: reading stopped: it is no text, and no kind of file that can be read"},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := read(t, c.file, c.content, Options{})
			// Go's package chooses one of two wordings in each process.
			got = strings.ReplaceAll(got, "json: unable to", "json: cannot")
			if got != c.want {
				t.Errorf("\n got %s\nwant %s", got, c.want)
			}
		})
	}
}

// However people save a table, its documents are the same.
func TestFormsOfATable(t *testing.T) {
	const table = "id,title,text,price,day\na,Zürich,\"x, y\",1234.5,2024-01-31\nb,Genf,z,0.25,2024-02-01\n"
	want := read(t, "f.csv", table, Options{})
	if first, _, _ := strings.Cut(want, "\n"); first != `a|Zürich|x, y|{"day":"2024-01-31","price":1234.5}` {
		t.Fatalf("got %s", want)
	}
	german := strings.NewReplacer(`"x, y"`, "x, y", ",", ";", "x; y", "x, y", "1234.5", "1.234,5", "0.25", "0,25",
		"2024-01-31", "31.01.2024", "2024-02-01", "1.2.2024").Replace(table)
	encoder := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder()
	utf16, err := encoder.String(strings.ReplaceAll(table, "\n", "\r\n"))
	if err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{
		"Windows line ends":       strings.ReplaceAll(table, "\n", "\r\n"),
		"old Mac line ends":       strings.ReplaceAll(table, "\n", "\r"),
		"a byte order mark":       "\uFEFF" + table,
		"UTF-16":                  utf16,
		"German":                  german,
		"a line for Excel":        "sep=;\r\n" + german,
		"a title above the table": "Cities of Switzerland\n\n" + table,
		"empty rows and columns":  strings.ReplaceAll(table, "\n", ",,\n,,,,,,\n"),
		"other letter case and spaces": strings.Replace(table,
			"id,title,text,price,day", "ID, Title ,TEXT,Price, Day", 1),
		"letters with separate accents": strings.ReplaceAll(table, "ü", "u\u0308"),
		"American dates and thousands": strings.NewReplacer("1234.5", `"1,234.5"`, "2024-01-31", "1/31/2024",
			"2024-02-01", "2/1/2024").Replace(table),
		"dates in words": strings.NewReplacer(
			"2024-01-31", "31 Jan 2024", "2024-02-01", "1 Feb 2024").Replace(table),
	} {
		if got := read(t, "f.csv", text, Options{}); got != want {
			t.Errorf("%s:\n got %s\nwant %s", name, got, want)
		}
	}
}

func TestTimes(t *testing.T) {
	for cell, want := range map[string]string{
		"2024-01-31T10:00:00Z": "2024-01-31T10:00:00Z", "2024-01-31 15:30:00+0530": "2024-01-31T10:00:00Z",
		"2024-01-31 10:00": "2024-01-31T10:00:00", "31.1.2024, 10:00:00": "2024-01-31T10:00:00",
		"1/31/2024 10:00 PM":  "2024-01-31T22:00:00",
		"2024-01-31 00:00:00": "2024-01-31", "99/99/2024 is no date": "99/99/2024 is no date", "soon": "soon",
	} {
		got := read(t, "f.tsv", "text\tSent At\nx\t"+cell+"\n", Options{})
		if !strings.HasSuffix(got, `|{"sent_at":"`+want+`"}`) {
			t.Errorf("%s: got %s", cell, got)
		}
	}
}

func TestSeparators(t *testing.T) {
	for _, separator := range separators {
		text := strings.ReplaceAll("id,title,text,n\na,A,\"x, y: a/b#c*d!e\",1\nb,,\"y; z | w\",2\n",
			",", string(separator))
		text = strings.NewReplacer("x"+string(separator)+" y", "x, y").Replace(text)
		want := "a|A|x, y: a/b#c*d!e|{\"n\":1}\nb||y; z | w|{\"n\":2}"
		if got := read(t, "f.csv", text, Options{}); got != want {
			t.Errorf("%q:\n got %s\nwant %s", separator, got, want)
		}
	}
	if got := read(t, "f.csv", "id§text\na§x\n", Options{Separator: '§'}); got != "a||x|" {
		t.Errorf("a separator that the user names: %s", got)
	}
}

func TestUnclearValues(t *testing.T) {
	dates := "text;created\nx;01/02/2024\ny;03/04/2024\n"
	numbers := "text;n\nx;1.234\ny;5.678\n"
	for _, c := range []struct {
		text string
		o    Options
		want string
	}{
		{dates, Options{},
			`error: reading stopped: row 1 below the column names, column created: ` +
				`"01/02/2024" may be written day first or month first; ` +
				`say --dates day-first or --dates month-first (or --dates text to keep all as they are)`},
		{dates, Options{Dates: DayFirst}, `"2024-02-01"`},
		{dates, Options{Dates: MonthFirst}, `"2024-01-02"`},
		{dates, Options{Dates: AsText}, `"01/02/2024"`},
		{strings.Replace(dates, "03/04", "13/04", 1), Options{}, `"2024-02-01"`},
		{strings.Replace(dates, "03/04", "03/13", 1), Options{Dates: DayFirst}, `"01/02/2024" may be misread`},
		{strings.Replace(dates, "03/04", "13/04", 1), Options{Dates: MonthFirst}, `"01/02/2024" may be misread`},
		{strings.Replace(numbers, "5.678", "5.6", 1), Options{Decimals: Comma}, `"1.234" may be misread`},
		{"text,n\nx,1.234\ny,5.6\n", Options{Decimals: Comma}, `"1.234" may be misread`},
		{numbers, Options{},
			`"1.234" may be a thousand and more, or a fraction; say --decimals point or --decimals comma`},
		{numbers, Options{Decimals: Comma}, `{"n":1234}`},
		{numbers, Options{Decimals: Point}, `{"n":1.234}`},
		{numbers, Options{Decimals: AsText}, `{"n":"1.234"}`},
		{strings.ReplaceAll(numbers, ";", ","), Options{}, `{"n":1.234}`},
		{"text;created\nx;45322\n", Options{}, `"2024-01-31"`},
		{"text;n\nx;45322\n", Options{}, `{"n":45322}`},
		{"text;candidate;response_time\nx;45322;45322\n", Options{}, `{"candidate":45322,"response_time":45322}`},
		{"text,list,n\nx,\"1,2\",1.234\n", Options{}, `"n":1.234`},
	} {
		if got := read(t, "f.csv", c.text, c.o); !strings.Contains(got, c.want) {
			t.Errorf("%q with %+v:\n got %s\nwant %s", c.text, c.o, got, c.want)
		}
	}
}

func TestDropVectors(t *testing.T) {
	const text = `[{"id":"a","payload":{"text":"x"},"vector":{"small":[1,2],"large":[1,2,3]}}]`
	if got := read(t, "f.json", text, Options{DropVectors: true}); got != "a||x|" {
		t.Errorf("got %s", got)
	}
}

func TestNamedFields(t *testing.T) {
	const text = "nr;frage;antwort;text\n1;Wo?;Hier.;no\n"
	named := Options{ID: "Nr", Title: "Frage", Text: []string{"frage", "antwort"}, Prefix: "p/"}
	if got := read(t, "f.csv", text, named); got != `p/1|Wo?|Wo?⏎⏎Hier.|{"text":"no"}` {
		t.Errorf("got %s", got)
	}
	got := read(t, "f.ndjson", `{"a":"x","b":{"c":1}}`, Options{Text: []string{"z"}})
	if !strings.Contains(got, `there is no field "z" for --text; the fields are a, b`) {
		t.Errorf("got %s", got)
	}
}

func TestStandardInput(t *testing.T) {
	for text, want := range map[string]string{
		"\n":                     "", // what "<<< $nothing" gives
		"one\n":                  `p1||one|{"converted_from":"cp850","format":"text"}`,
		"id;text\n1;M\x81ller\n": "p1||Müller|",
	} {
		source, err := Stream(strings.NewReader(text), Options{Prefix: "p", Encoding: "cp850"})
		if err != nil {
			t.Fatal(err)
		}
		if got := describe(source); got != want {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

func compress[W io.Closer](t *testing.T, open func(io.Writer) (W, error), text string) string {
	t.Helper()
	var b bytes.Buffer
	w, err := open(&b)
	if err != nil {
		t.Fatal(err)
	}
	if out, ok := any(w).(io.Writer); ok && text != "" {
		_, err = io.WriteString(out, text)
	}
	if err := errors.Join(err, w.Close()); err != nil {
		t.Fatal(err)
	}
	return b.String()
}

func TestCompressedFilesAndArchives(t *testing.T) {
	const line = `{"id":"a","text":"x"}` + "\n"
	gz := func(text string) string {
		return compress(t, func(w io.Writer) (*gzip.Writer, error) { return gzip.NewWriter(w), nil }, text)
	}
	bz2, err := os.ReadFile("testdata/a.ndjson.bz2")
	if err != nil {
		t.Fatal(err)
	}
	for name, decompressor := range map[string]string{
		"f.ndjson.gz":  gz(line),
		"f.ndjson":     gz(line),
		"f.ndjson.zst": compress(t, func(w io.Writer) (*zstd.Encoder, error) { return zstd.NewWriter(w) }, line),
		"f.ndjson.xz":  compress(t, func(w io.Writer) (*xz.Writer, error) { return xz.NewWriter(w) }, line),
		"f.ndjson.bz2": string(bz2),
	} {
		if got := read(t, name, decompressor, Options{}); got != "a||x|" {
			t.Errorf("%s: got %s", name, got)
		}
	}
	twoParts := gz(line) + gz(strings.Replace(line, `"a"`, `"b"`, 1))
	if got := read(t, "f.ndjson.gz", twoParts, Options{}); got != "a||x|\nb||x|" {
		t.Errorf("two parts: got %s", got)
	}
	got := read(t, "f.ndjson.gz", gz(strings.Repeat(line, 100))[:30], Options{})
	if !strings.Contains(got, "the gzip data is damaged or incomplete") {
		t.Errorf("half a file: got %s", got)
	}

	names := []string{"d/a.txt", ".hidden/b.txt", "d/c.csv", "d/logo.png"}
	texts := []string{"x", "no", "id,text\nc,y\n", "png"}
	tarred := compress(t, func(w io.Writer) (*tar.Writer, error) {
		out := tar.NewWriter(w)
		for i, name := range names {
			if err := out.WriteHeader(&tar.Header{Name: name, Size: int64(len(texts[i])), Mode: 0o600}); err != nil {
				return nil, err
			}
			if _, err := io.WriteString(out, texts[i]); err != nil {
				return nil, err
			}
		}
		return out, nil
	}, "")
	zipped := compress(t, func(w io.Writer) (*zip.Writer, error) {
		out := zip.NewWriter(w)
		for i, name := range names {
			file, err := out.Create(name)
			if err != nil {
				return nil, err
			}
			if _, err = io.WriteString(file, texts[i]); err != nil {
				return nil, err
			}
		}
		return out, nil
	}, "")
	mac := compress(t, func(w io.Writer) (*zip.Writer, error) {
		out := zip.NewWriter(w)
		_, err := out.CreateHeader(&zip.FileHeader{Name: "Zürich.txt", NonUTF8: true})
		return out, err
	}, "")
	if got := read(t, "f.zip", mac, Options{}); !strings.HasPrefix(got, "Zürich.txt|") {
		t.Errorf("an archive from macOS: got %s", got)
	}
	const want = `d/a.txt|a.txt|x|{"format":"text","path":"d/a.txt"}` + "\nc||y|"
	for name, decompressor := range map[string]string{"f.tar": tarred, "f.tgz": gz(tarred), "f.zip": zipped} {
		if got := read(t, name, decompressor, Options{}); got != want {
			t.Errorf("%s: got %s", name, got)
		}
	}
}

// Settings and pictures among the documents of a folder are no mistake; documents that can't be read are.
func TestWhatAFolderLeavesOut(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"a.txt": "x", "b.odt": "PK\x03\x04", "logo.png": "png", "settings.json": `{"strict":true}`,
		"Thumbs.db": "\xd0\xcf\x11\xe0", "launch.json": "{\n// a comment\n}", "d.json": `[{"text":"y"}]`,
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(dir, link); err != nil {
		t.Fatal(err)
	}
	source, err := Open(link, Options{})
	if err != nil {
		t.Fatal(err)
	}
	want := `a.txt|a.txt|x|{"format":"text","path":"a.txt"}
error: .odt files can't be read; save it as .docx first
d.json:1||y|`
	got := describe(source)
	if got != want || fmt.Sprint(source.PassedOver) != "map[.db:1 .json without texts:2 .png:1]" {
		t.Errorf("got %s, %v", got, source.PassedOver)
	}

	empty := t.TempDir()
	if err := os.WriteFile(filepath.Join(empty, "logo.png"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if source, err = Open(empty, Options{}); err != nil {
		t.Fatal(err)
	}
	const nothing = "error: reading stopped: there is no file that can be imported (passed over: 1 .png)"
	if got := describe(source); got != nothing {
		t.Errorf("got %s", got)
	}
}

func TestPDF(t *testing.T) {
	page, err := os.ReadFile("testdata/crane.pdf")
	if err != nil {
		t.Fatal(err)
	}
	t.Run("with pdftotext", func(t *testing.T) {
		if _, err := exec.LookPath("pdftotext"); err != nil {
			t.Skip("pdftotext is not installed (Debian: poppler-utils)")
		}
		want := `f.pdf|Crane test|# Page 1⏎⏎The crane was tested & passed <twice>.|` +
			`{"author":"Ann","format":"pdf","path":"f.pdf"}`
		if got := read(t, "f.pdf", string(page), Options{}); !strings.HasPrefix(got, want) {
			t.Errorf("got %s", got)
		}
	})
	t.Setenv("PATH", "")
	if got := read(t, "f.pdf", string(page), Options{}); !strings.Contains(got, "apt install poppler-utils") {
		t.Errorf("without pdftotext: got %s", got)
	}
}

// An object that is too large for a document has the documents inside.
func TestLargeObject(t *testing.T) {
	const hit = `{"_id":"%d","_source":{"text":"%s"}}`
	text := strings.Repeat("x", 500)
	hits := make([]string, 100)
	for i := range hits {
		hits[i] = fmt.Sprintf(hit, i, text)
	}
	for _, export := range []string{
		`{"took":1,"hits":{"total":{"value":100},"hits":[` + strings.Join(hits, ",") + `]}}`,
		`{"ids":["` + strings.Repeat(`1","`, 99) + `2"],"documents":["` + strings.Repeat(text+`","`, 99) + text + `"]}`,
	} {
		found := 0
		err := readValues(&input{Options: &Options{}}, strings.NewReader(export), 10_000, func(rec record) bool {
			if rec.err == nil && rec.fields.find(textNames, func(v value) bool { return v.text == text }) != "" {
				found++
			}
			return true
		})
		if found != 100 || err != nil {
			t.Errorf("%.40s: %d documents, %v", export, found, err)
		}
	}
	endless := io.MultiReader(strings.NewReader(`[{"text":"`), strings.NewReader(strings.Repeat(text, 100)))
	err := readValues(&input{Options: &Options{}}, endless, 10_000, func(record) bool { return true })
	if !errors.Is(err, limit.ErrLarge) {
		t.Errorf("a document without an end: %v", err)
	}
}

// Imports share no mutable state: not in this package, and not in the libraries that decode, decompress, normalize and
// parse for it. Without the race detector, a shared decoder still shows as a crash or as garbled text.
func TestConcurrentImports_Race(t *testing.T) {
	const text = "Grüße aus Köln"
	encode := func(e encoding.Encoding, s string) string {
		encoded, err := e.NewEncoder().String(s)
		if err != nil {
			t.Fatal(err)
		}
		return encoded
	}
	compress := func(s string, open func(io.Writer) (io.WriteCloser, error)) string {
		var b bytes.Buffer
		w, err := open(&b)
		if err != nil {
			t.Fatal(err)
		}
		_, err = io.WriteString(w, s)
		if err = errors.Join(err, w.Close()); err != nil {
			t.Fatal(err)
		}
		return b.String()
	}
	decomposed := norm.NFD.String(text)
	table := "id;text;preis;datum\n" + "a;" + decomposed + ";１,５;31.01.2024\n"
	utf16 := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM)
	inputs := map[string]string{
		"JSON":   `{"id":"a","text":"` + decomposed + `","tags":["` + decomposed + `"]}`,
		"table":  table,
		"UTF-16": encode(utf16, table),
		"text":   text,
		"YAML":   "---\ntitle: Tür\n---\n" + text,
		"TOML":   "+++\ntitle = 'Tür'\n+++\n" + text,
		"HTML":   encode(charmap.ISO8859_2, `<html><meta charset="iso-8859-2"><table><tr><td>`+text+"</table>"),
		"mail": "From: =?iso-8859-15?q?J=F6rg?= <j@example.com>\nSubject: x\nMessage-Id: <a@example.com>\n" +
			"Content-Type: text/html; charset=iso-8859-15\n\n<p>" + encode(charmap.ISO8859_15, text),
		"gzip": compress(table, func(w io.Writer) (io.WriteCloser, error) { return gzip.NewWriter(w), nil }),
		"zstd": compress(table, func(w io.Writer) (io.WriteCloser, error) { return zstd.NewWriter(w) }),
		"xz":   compress(table, func(w io.Writer) (io.WriteCloser, error) { return xz.NewWriter(w) }),
	}

	// The first imports run concurrently too, so that caches which a library fills on first use are covered.
	var wg sync.WaitGroup
	for name, input := range inputs {
		for range 4 {
			wg.Go(func() {
				for range 10 {
					source, err := Stream(strings.NewReader(input), Options{Prefix: "p"})
					if err != nil {
						t.Errorf("%s: %v", name, err)
						return
					}
					if got := describe(source); !strings.Contains(got, text) || strings.Contains(got, "error: ") {
						t.Errorf("%s: got %s, want a document with %q", name, got, text)
						return
					}
				}
			})
		}
	}
	wg.Wait()
}
