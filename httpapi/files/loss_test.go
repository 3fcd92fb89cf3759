package files

import (
	"strings"
	"testing"

	"github.com/snipdb/snipdb/storage/snippet"
)

// Every text and value is in a document as it was written, or is counted as left out.
func TestNothingIsLostSilently(t *testing.T) {
	const page = `|{"format":"html","path":"f.html"}`
	long := strings.TrimSpace(strings.Repeat("A long sentence. ", 50))
	three := long + `\n\n` + long + `\n\n` + long
	for _, c := range []struct{ name, file, content, want string }{
		{"forms, asides and buttons", "f.html",
			"<form><p>a</p><aside>b</aside><h3><button>c</button></h3><textarea>d</textarea></form>",
			"f.html|f.html|a⏎⏎b¶### c⏎⏎d" + page},
		{"menus, and the footer of an article", "f.html",
			"<nav>x</nav><article>a<footer>b</footer></article><footer>x</footer><img alt=c>",
			"f.html|f.html|a⏎⏎b⏎⏎c" + page + "\nleft out: [menus and footers of pages:2 pictures:1]"},
		{"cells with blocks and spans", "f.html",
			"<table><tr><td colspan=2>h<td>i<tr><td rowspan=2>a<br>b<td><p>c<p>d<td>e|f<tr><td>g</table>",
			`f.html|f.html|| h |  | i |⏎|-|-|-|⏎| a b | c d | e\|f |⏎| a b | g |` + page},
		{"a table for layout", "f.html", "<table><tr><td>a<td>b<td><h1>H<a href=#h>¶</a></h1>c</table>",
			"f.html|f.html|a⏎⏎b¶# H⏎⏎c" + page},
		{"characters that Markdown would escape", "f.html", "<p>a_b &lt; c* &amp;lt;",
			"f.html|f.html|a_b < c* &lt;" + page},

		{"a text with an unknown name", "f.json", `[{"id":1,"title":"T","overview":"one two three","genre":"drama"}]`,
			`1|T|one two three⏎⏎genre: drama|{"genre":"drama","overview":"one two three"}`},
		{"the same in a table", "f.csv", "id,title,overview\n1,T,one two three\n",
			`1|T|one two three|{"overview":"one two three"}`},
		{"the same in an enclosing object", "f.json",
			`{"page":1,"results":[{"id":1,"title":"T"},{"id":2,"title":"U"}]}`,
			`1|T|T|{"page":1}` + "\n" + `2|U|U|{"page":1}`},
		{"the same inside an object", "f.json", `[{"id":1,"title":"T","more":{"not a text":1,"plot":"one two three"}}]`,
			`1|T|one two three|{"more":{"not a text":1,"plot":"one two three"}}`},
		{"Markdown in a text file", "f.txt", "# A \n\n## B\n\nx \ny",
			`f.txt|f.txt|## A > B⏎⏎x⏎y|{"format":"text","path":"f.txt"}`},
		{"a lone title", "f.ndjson", `{"id":"a","title":"T"}` + "\n" + `{"id":"b","title":"U","n":1}`,
			"a|T|T|\nb|U|U|{\"n\":1}"},
		{"a text in the metadata", "f.ndjson", `{"id":"a","metadata":{"text":"x"}}`, "a||x|"},
		{"a text beside nested documents", "f.json",
			`[{"id":"a","title":"T","plot":"aa bb cc dd ee ff gg hh","reviews":[{"text":"x"}]}]`,
			`f.json:1|T|x|{"key":"reviews","part_of":"a"}` + "\n" +
				`a|T|aa bb cc dd ee ff gg hh|{"plot":"aa bb cc dd ee ff gg hh"}`},
		{"long content", "f.ndjson", `{"id":"a","content":"` + three + `"}`,
			"a||" + long + "¶" + long + "¶" + long + "|"},
		{"an export stays as it is", "f.ndjson",
			`{"id":"a","title":"T","snippets":[]}` + "\n" + `{"id":"b","snippets":[{"content":"` + three + `"}]}`,
			"a|T||\nb||" + strings.ReplaceAll(three, `\n`, "⏎") + "[]|"},
		{"the same name in the metadata", "f.json", `[{"id":"a","text":"x","n":1,"metadata":{"n":2,"text":"y"}}]`,
			`a||x|{"n":1,"n_2":2,"text":"y","text_2":"y"}`},

		{"numbers and empty values in JSON", "f.json",
			`[{"id":"a","text":"x","f":1.0,"o":{"p":0.12345678901234567890,"q":1e999},"e":"","z":null,"values":[1,2]}]`,
			`a||x|{"e":"","f":1.0,"o":{"p":0.12345678901234567890,"q":1e999},"values":[1,2],"z":null}`},
		{"codes in a table", "f.csv",
			"text;gene;ip;house;version;tiny\nx;12E3;192.168.100.200;12;2024.1.2;1e-400\ny;;;12a;;\n",
			`f.csv:1||x⏎⏎gene: 12E3⏎tiny: 1e-400|` +
				`{"gene":"12E3","house":"12","ip":"192.168.100.200","tiny":"1e-400","version":"2024.1.2"}` + "\n" +
				`f.csv:2||y⏎⏎house: 12a|{"house":"12a"}`},
		{"codes in front matter", "f.md",
			"---\nzip: 01234\nversion: 1.10\nhex: 0x1F\nbig: 123456789012345678901234\nprice: 19.90\na: &a [no, 1]\n" +
				"b: *a\n---\nx",
			`f.md|f.md|x|{"a":["no",1],"b":["no",1],` +
				`"big":"123456789012345678901234","format":"markdown","hex":"0x1F","path":"f.md",` +
				`"price":19.90,"version":"1.10","zip":"01234"}`},

		{"Chroma with fields named like its own", "f.json",
			`{"ids":["a"],"documents":["x"],"metadatas":[{"content":"report","id":"b"}]}`,
			`a||x|{"content":"report","id":"b","id_2":"b"}`},
		{"LlamaIndex in Qdrant", "f.json",
			`[{"id":0,"vector":[1,2],"payload":{"_node_content":"{\"text\":\"x\"}","doc_id":"d"}}]`,
			`0||x[1 2]|{"doc_id":"d"}`},
		{"Elasticsearch, all actions", "f.ndjson",
			`{"index":{"_id":"a","routing":"u"}}` + "\n" + `{"id":7,"content":"x"}` + "\n" +
				`{"delete":{"_id":"b"}}` + "\n" +
				`{"update":{"_id":"c","retry_on_conflict":3}}` + "\n" + `{"doc":{"text":"y"}}`,
			"a||x|{\"id\":7}\nc||y|\nleft out: [delete actions of a bulk file:1]"},
		{"Elasticsearch with a nested text", "f.ndjson",
			`{"_id":"a","_source":{"n":1,"attachment":{"content":"x","language":"en"}}}`,
			`a||x|{"language":"en","n":1}`},

		{"the parts of a mail after one in an unknown encoding", "f.eml",
			"Subject: S\nContent-Type: multipart/mixed; boundary=b\n\n--b\nContent-Type: text/plain\n\nx\n" +
				"--b\nContent-Transfer-Encoding: x-uuencode\n\nbegin 644 a\n" +
				"--b\nContent-Type: text/plain\n\ny\n--b--\n",
			`f.eml|S|x⏎⏎y|{"format":"mail","path":"f.eml"}` +
				"\nleft out: [parts of messages in an unknown transfer encoding:1]"},
		{"the same after the first part", "f.eml",
			"Subject: S\nContent-Type: multipart/mixed; boundary=b\n\n" +
				"--b\nContent-Transfer-Encoding: x-uuencode\n\nbegin 644 a\n" +
				"--b\nContent-Type: text/plain\n\ny\n--b--\n",
			`f.eml|S|y|{"format":"mail","path":"f.eml"}` +
				"\nleft out: [parts of messages in an unknown transfer encoding:1]"},
		{"a mail whose only part has a misspelled encoding", "f.eml",
			"Subject: S\nContent-Transfer-Encoding: 8-bit\n\nx\n", `f.eml|S|x|{"format":"mail","path":"f.eml"}`},

		{"the name of a note", "Sourdough starter.md", "# Feeding\n\nx",
			`Sourdough starter.md|Feeding|# Feeding⏎⏎x⏎⏎File: Sourdough starter|` +
				`{"format":"markdown","path":"Sourdough starter.md"}`},
		{"a note that begins with a subheading", "Rye.md", "## Feeding\n\nx",
			`Rye.md|Rye.md|## Feeding⏎⏎x|{"format":"markdown","path":"Rye.md"}`},
		{"a note without a text", "Lisbon.md", "---\nn: 1\n---\n",
			`Lisbon.md|Lisbon.md|Lisbon|{"format":"markdown","n":1,"path":"Lisbon.md"}`},
		{"a notebook", "f.ipynb",
			`{"metadata":{"language_info":{"name":"python"}},` +
				`"cells":[{"cell_type":"markdown","source":["# T\n","Run:"]},` +
				`{"cell_type":"code","source":"# x\ny","outputs":[{}]}]}`,
			"f.ipynb|T|# T⏎⏎Run:⏎⏎```python⏎# x⏎y⏎```|" + `{"format":"notebook","path":"f.ipynb"}` +
				"\nleft out: [outputs of notebooks:1]"},
	} {
		if got := remarked(t, c.file, c.content); got != c.want {
			t.Errorf("%s:\n got %s\nwant %s", c.name, got, c.want)
		}
	}
}

func TestIDsOfDifferentFilesDontCollide(t *testing.T) {
	const chat = `{"messages":[{"id":1,"text":"x"}]}`
	dir := writeFiles(t, t.TempDir(), "a.csv", "id,text\n1,x\n", "b.csv", "id,text\n1,x\n2,y\n2,z\n",
		"c.ndjson", `{"id":"1","content":"x"}`, "d.json", "["+chat+","+chat+"]")
	want := "p/1 p/b.csv#1 p/2 line 4: document 3 has this id, too; name a field with different values with --id " +
		"p/c.ndjson#1 p/d.json#1 p/d.json:2"
	if got := idsIn(t, dir, Options{Prefix: "p/"}); got != want {
		t.Errorf("got %s", got)
	}
}

func TestLongAndOddPathsGetIDsThatFit(t *testing.T) {
	long := strings.Repeat("Протокол/", 20)
	dir := writeFiles(t, t.TempDir(), long+"a.txt", "x", long+"b.txt", "x", "new\nline.txt", "x", "caf\xe9.txt", "x")
	source, err := Open(dir, Options{})
	if err != nil {
		t.Fatal(err)
	}
	ids := map[string]bool{}
	for item := range source.Items {
		if ids[item.Doc.ID] = true; item.Err != nil || snippet.ValidateID("id", item.Doc.ID) != nil {
			t.Errorf("%q: %v", item.Doc.ID, item.Err)
		}
	}
	if len(ids) != 4 || !ids["café.txt"] {
		t.Errorf("got %v", ids)
	}
}

func TestATextWithTooManySnippetsIsContinued(t *testing.T) {
	dir := writeFiles(t, t.TempDir(), "f.md", strings.Repeat("# a\nb\n", snippet.MaxSnippets+1))
	if got := idsIn(t, dir, Options{}); got != "f.md f.md#2" {
		t.Errorf("got %s", got)
	}
}
